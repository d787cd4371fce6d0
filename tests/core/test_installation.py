"""The command that installs a package, for every way in which minrl itself can have been installed."""

import json
import shlex
import subprocess
import sys
from importlib.metadata import Distribution
from pathlib import Path
from types import SimpleNamespace

import pytest

from minrl.core import installation
from minrl.core.errors import MissingError
from minrl.core.installation import (
    format_extra_install_command,
    format_install_command,
    installed_commit,
    installed_version,
    minrl_executable,
    require_full_install,
)

METADATA = """Metadata-Version: 2.4
Name: minrl
Version: 0.1.0
Requires-Dist: psutil>=6.0
Provides-Extra: models
Requires-Dist: accelerate>=1.10; extra == 'models'
Requires-Dist: gguf>=0.17; extra == 'models'
Provides-Extra: dev
Requires-Dist: gguf>=0.17; extra == 'dev'
Requires-Dist: pytest>=9.0; extra == 'dev'
"""
COMMIT = "1f3a" * 10


@pytest.fixture
def installed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """Makes minrl look as if it was installed from there, into an environment that is activated."""
    monkeypatch.setattr(installation, "_pip_prefix", lambda action: f"pip {action}")

    def install(origin: dict[str, object] | None, sources: Path = tmp_path, metadata: str = METADATA) -> None:
        record = sources / "minrl-0.1.0.dist-info"
        record.mkdir(parents=True)
        (record / "METADATA").write_text(metadata)
        if origin is not None:
            (record / "direct_url.json").write_text(json.dumps(origin))
        monkeypatch.setattr(installation, "_find_minrl_distribution", lambda: Distribution.at(record))

    return install


def test_an_extra_comes_from_the_same_source(installed, tmp_path: Path) -> None:
    folder = tmp_path / "my work"
    folder.mkdir()
    installed({"url": folder.as_uri(), "dir_info": {"editable": True}}, tmp_path / "site")
    assert format_extra_install_command("models") == f"pip install -e '{folder}[models]'"


@pytest.mark.parametrize(
    ("origin", "named"),
    [
        ({"url": "{there}", "dir_info": {}}, "{path}[models]"),
        ({"url": "{there}", "archive_info": {}}, "{path}[models]"),
        ({"url": "https://example.org/minrl.whl", "archive_info": {}}, "minrl[models] @ https://example.org/minrl.whl"),
        (
            {"url": "https://example.org/minrl.git", "vcs_info": {"vcs": "git", "commit_id": COMMIT}},
            f"minrl[models] @ git+https://example.org/minrl.git@{COMMIT}",
        ),
    ],
    ids=["folder", "wheel", "wheel from a server", "git"],
)
def test_each_kind_of_source_is_named_as_pip_takes_it(installed, tmp_path: Path, origin, named: str) -> None:
    installed({**origin, "url": origin["url"].format(there=tmp_path.as_uri())}, tmp_path / "site")
    assert shlex.split(format_extra_install_command("models")) == ["pip", "install", named.format(path=tmp_path)]


@pytest.mark.parametrize("origin", [None, {"url": "file:///no/longer/minrl.whl", "archive_info": {}}])
def test_without_the_source_the_packages_are_named(installed, origin: dict[str, object] | None) -> None:
    """minrl is on no public index: a command with its name alone would find nothing, or another project."""
    installed(origin)
    assert format_extra_install_command("models") == "pip install 'accelerate>=1.10' 'gguf>=0.17'"


def test_a_package_comes_with_its_extra_or_by_its_name(installed) -> None:
    installed(None)
    assert format_install_command("gguf") == format_extra_install_command("models")
    assert format_install_command("pytest") == "pip install pytest"
    assert format_install_command("adlfs") == "pip install adlfs"


SKINNY = """Metadata-Version: 2.4
Name: minrl-skinny
Version: 9.8.7
Requires-Dist: numpy>=2.0
Requires-Dist: pytest>=9.0; extra == 'full'
Requires-Dist: {}[tune]>=2.60; extra == 'full'
Requires-Dist: wandb>=0.32; extra == 'wandb'
"""
FROM_GIT = {
    "url": "https://example.org/minrl.git",
    "vcs_info": {"vcs": "git", "commit_id": COMMIT},
    "subdirectory": "skinny",
}
SOURCE = f"git+https://example.org/minrl.git@{COMMIT}#subdirectory=skinny"


def test_skinny_install_suggests_the_full_extra(installed) -> None:
    installed(FROM_GIT, metadata=SKINNY.format("not-installed"))
    with pytest.raises(MissingError, match="minrl sweep") as raised:
        require_full_install("minrl sweep")
    assert shlex.split(str(raised.value).partition(": ")[2]) == ["pip", "install", f"minrl-skinny[full] @ {SOURCE}"]
    assert installed_version() == "9.8.7"


def test_a_python_without_ray_gets_a_new_environment(installed, monkeypatch) -> None:
    installed(FROM_GIT, metadata=SKINNY.format("not-installed"))
    needed = (Path(__file__).parents[2] / ".python-version").read_text().strip()
    monkeypatch.setattr(installation, "sys", SimpleNamespace(**vars(sys) | {"version_info": (3, 15, 1)}))
    with pytest.raises(MissingError, match=f"Ray needs Python {needed}") as raised:
        require_full_install("minrl sweep")
    command = f"python{needed} -m venv minrl-env && minrl-env/bin/pip install 'minrl-skinny[full] @ {SOURCE}'"
    assert str(raised.value).endswith(command)


@pytest.mark.parametrize("metadata", [METADATA, SKINNY.format("numpy")], ids=["minrl", "with the extra"])
def test_a_full_installation_lacks_nothing(installed, metadata: str) -> None:
    installed(FROM_GIT, metadata=metadata)
    assert require_full_install("minrl sweep") is None


@pytest.mark.parametrize(("lacks", "extras"), [("not-installed", "wandb"), ("numpy", "full,wandb")])
@pytest.mark.parametrize(
    ("marker", "command"),
    [("CACHEDIR.TAG", "uvx --from {} minrl"), ("archive-v0/x/uv-receipt.toml", "uv tool install {}")],
)
def test_a_tool_of_uv_gets_a_new_environment(installed, tmp_path, monkeypatch, lacks, extras, marker, command) -> None:
    """Packages that pip adds to uv's cache would be lost."""
    installed(FROM_GIT, metadata=SKINNY.format(lacks))
    (tmp_path / "archive-v0" / "x").mkdir(parents=True)
    (tmp_path / marker).touch()
    monkeypatch.setattr(sys, "prefix", str(tmp_path / "archive-v0" / "x"))
    assert format_install_command("wandb") == command.format(f"'minrl-skinny[{extras}] @ {SOURCE}'")


def test_sources_without_an_installation_are_a_checkout(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(installation, "_find_minrl_distribution", lambda: None)
    monkeypatch.setattr(installation, "_pip_prefix", lambda action: f"pip {action}")
    root = Path(__file__).parents[2]
    assert shlex.split(format_extra_install_command("models")) == ["pip", "install", "-e", f"{root}[models]"]


def test_the_command_is_for_the_environment_that_runs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """`.venv/bin/minrl` runs without activation; the shell's `pip` is then another Python's."""
    python = tmp_path / "my env" / "bin" / "python"
    python.parent.mkdir(parents=True)
    monkeypatch.setattr(sys, "executable", str(python))
    monkeypatch.setattr(sys, "prefix", str(python.parent.parent))
    monkeypatch.setattr(installation, "PathFinder", SimpleNamespace(find_spec=lambda name: SimpleNamespace()))
    monkeypatch.setattr("shutil.which", lambda name: "/usr/bin/pip")
    assert format_install_command("adlfs") == f"'{python}' -m pip install adlfs"
    monkeypatch.setattr("shutil.which", lambda name: str(python.with_name("pip")))
    assert format_install_command("adlfs") == "pip install adlfs"

    # uv puts no pip into its environments.
    monkeypatch.setattr(installation, "PathFinder", SimpleNamespace(find_spec=lambda name: None))
    monkeypatch.delenv("VIRTUAL_ENV", raising=False)
    assert format_install_command("adlfs") == f"uv pip install --python '{python}' adlfs"
    monkeypatch.setenv("VIRTUAL_ENV", str(python.parent.parent))
    assert format_install_command("adlfs") == "uv pip install adlfs"


@pytest.mark.long
def test_setuptools_can_be_imported_after_looking_for_pip(environment: dict[str, str]) -> None:
    """vLLM and DeepSpeed import it."""
    code = (
        "from minrl.core.installation import format_install_command; format_install_command('adlfs'); import setuptools"
    )
    done = subprocess.run([sys.executable, "-c", code], env=environment, capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")


def test_an_installation_from_git_knows_its_commit(installed, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    origin = {"url": "https://example.org/minrl.git", "vcs_info": {"vcs": "git", "commit_id": COMMIT}}
    installed(origin)
    assert installed_commit() is None  # other sources are running, such as those of a checkout
    monkeypatch.setattr(installation, "CHECKOUT", tmp_path)
    assert installed_commit() == COMMIT


def test_minrl_is_named_as_the_shell_finds_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    own = tmp_path / ".venv" / "bin" / "minrl"
    own.parent.mkdir(parents=True)
    monkeypatch.setattr(sys, "executable", str(own.with_name("python")))
    monkeypatch.chdir(tmp_path)
    assert minrl_executable() == "minrl", "run from its sources"
    own.touch(0o755)
    monkeypatch.setenv("PATH", "/nowhere")
    assert minrl_executable() == ".venv/bin/minrl"
    (tmp_path / "elsewhere").mkdir()
    monkeypatch.chdir(tmp_path / "elsewhere")
    assert minrl_executable() == str(own)
    monkeypatch.setenv("PATH", str(own.parent))
    assert minrl_executable() == "minrl"
