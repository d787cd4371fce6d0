"""Runs as earlier releases stored them, each named by its commit; `cut_runs.py` made the archives."""

import hashlib
import tarfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from minrl.core import notes
from tests.in_process import run_minrl

HERE = Path(__file__).parent
RELEASES = ("6d0a0c2", "1564c43")  # the first, and the one before this folder


@dataclass(frozen=True)
class Stored:
    """A user's folder with `runs/`, in which `minrl` runs a command and returns its output."""

    release: str
    folder: Path
    minrl: Callable[..., str]

    def trial(self, variant: str, sweep: str = "fin") -> Path:
        return next((self.folder / "runs" / sweep).glob(f"{variant}-seed0-*"))


@pytest.fixture(autouse=True)
def hints_are_new(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(notes, "_printed", set())


@pytest.fixture(scope="module", params=RELEASES)
def stored(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stored]:
    """Fails where a test has changed a file; only the cache of points may be new."""
    folder = tmp_path_factory.mktemp(request.param)
    with tarfile.open(HERE / f"runs_{request.param}.tar.xz") as archive:
        archive.extractall(folder, filter="data")

    def minrl(*arguments: str | Path) -> str:
        done = run_minrl([*map(str, arguments)], folder, {"NO_COLOR": "1", "COLUMNS": "100", "HOME": str(folder)})
        assert done.returncode == 0, done.stderr
        return done.stdout

    before = _contents(folder)
    yield Stored(request.param, folder, minrl)
    assert _contents(folder) == before, "a command that only reads has changed the stored runs"


def _contents(folder: Path) -> dict[str, str]:
    files = (file for file in sorted(folder.rglob("*")) if file.is_file() and ".cache" not in file.parts)
    return {str(file.relative_to(folder)): hashlib.sha256(file.read_bytes()).hexdigest() for file in files}
