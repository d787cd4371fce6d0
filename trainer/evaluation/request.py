"""What the user asks of an evaluation. It needs no PyTorch, so that mistakes are reported at once."""

import os
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from minrl.core.errors import ConfigError


@dataclass(frozen=True)
class EvaluationRequest:
    """What the user asks for. Models are named as the user wrote them.

    If `problems` is None, all are used. If `max_response_length` is None, it is chosen. A trial's record may name a
    task in a module of `allowed_code`.
    """

    model: str
    overrides: Sequence[str] = ()
    data: Sequence[str] = ()
    against: str | None = None
    k: int = 4
    problems: int | None = None
    seed: int = 0
    max_response_length: int | None = None
    runs_dir: Path = Path("runs")
    allowed_code: Sequence[str] = ()
    temperature: float | None = None  # if this or `top_p` is None, it is that of the trial's evaluations, or 1
    top_p: float | None = None
    single_turn: bool = False  # without the tools, replies and stop strings of any task


def choose_default_k(temperature: float | None) -> int:
    """The number of responses to each problem. Greedy responses would all be equal."""
    return 1 if temperature == 0 else 4


def check_output_folder(out: Path) -> None:
    """Raises `ConfigError` if `results.write_results` could not write to `out`, before hours of sampling."""
    if out.exists() and not out.is_dir():
        raise ConfigError(f"--out {out} is a file: give a folder")
    if out.is_dir() and any(out.iterdir()):
        raise ConfigError(f"--out {out} is not empty: give a folder that is new or empty")
    existing_parent = next(folder for folder in out.absolute().parents if folder.exists())
    try:
        os.rmdir(tempfile.mkdtemp(dir=existing_parent, prefix=f".{out.name}.", suffix=".tmp"))
    except OSError as error:
        raise ConfigError(f"--out {out} cannot be made in {existing_parent}: {error.strerror}") from error
