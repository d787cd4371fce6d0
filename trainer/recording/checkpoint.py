"""Saves and restores a trial between two steps. On a CPU, a resumed trial computes the same bits.

There is no random state to save, because every seed is derived from names and the step. Checkpoint folders are written
atomically. Two are kept, because a disk may return corrupted data, which torch would load without an error.
"""

import shutil
from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

import torch

from minrl.core.files import atomic_folder, atomic_path
from minrl.records.abandoned import move_aside
from minrl.records.checksums import find_zip_corruption
from minrl.records.directory import list_saved_steps
from minrl.trainer.engines.sharded_checkpoints import FILES_KEY, load_sharded_state


@dataclass
class TrialProgress:
    """What a trial counts and remembers besides its steps. Every checkpoint contains it."""

    step: int = 0
    generated_tokens: int = 0
    trained_tokens: int = 0
    wall_time_s: float = 0.0
    sync_floor: float | None = None  # see `trainer.step.sync_check`
    pass_rate: float | None = None  # the share of the last step's groups that passed the filter of dynamic sampling


def has_checkpoint(folder: Path, step: int) -> bool:
    return (folder / f"step_{step}").exists()


def save_checkpoint(
    folder: Path,
    progress: TrialProgress,
    engine_state: dict[str, Any],
    write_parts: Callable[[Path], None] | None = None,
) -> None:
    """Writes ``step_<k>/state.pt``, and removes the earlier checkpoints except the newest.

    write_parts: adds the files of an engine with several ranks. `engine_state` is then their layout
    (`trainer.engines.sharded_checkpoints`).
    """
    target = folder / f"step_{progress.step}"
    for leftover in folder.glob(".step_*.tmp"):  # of a killed process, perhaps on another host
        shutil.rmtree(leftover)
    prune_checkpoints(folder, keep=1)
    with atomic_folder(target) as temporary:
        if write_parts is not None:
            write_parts(temporary)
        with atomic_path(temporary / "state.pt") as temporary_file, open(temporary_file, "wb") as file:
            torch.save({"progress": asdict(progress), "engine": engine_state}, file)


def prune_checkpoints(folder: Path, keep: int) -> None:
    """Removes all checkpoints except the newest `keep`. If that is 0, it removes the empty folder too."""
    for step in list_saved_steps(folder)[keep:]:
        shutil.rmtree(folder / f"step_{step}")
    if not keep:
        with suppress(OSError):  # it has files of the user
            folder.rmdir()


def load_latest_checkpoint(folder: Path, mmap: bool = False) -> tuple[TrialProgress, dict[str, Any]] | None:
    """The newest intact checkpoint in `folder`, or None. Corrupted ones are moved aside. See `read_checkpoint`."""
    for step in list_saved_steps(folder):
        if not isinstance(result := read_checkpoint(folder / f"step_{step}", mmap), str):
            return result
        move_aside(folder.parent, [folder / f"step_{step}"], f"{result}, so the trial repeats its steps")
        with suppress(FileNotFoundError):  # if it is still here, it is empty
            (folder / f"step_{step}").rmdir()
    return None


def read_checkpoint(checkpoint: Path, mmap: bool = False) -> tuple[TrialProgress, dict[str, Any]] | str:
    """The content of one checkpoint, or what is wrong with it. Raises `OSError` if a read fails.

    With `mmap`, only the tensors that are used are read.
    """
    if fault := find_zip_corruption(checkpoint / "state.pt"):
        return fault
    content = torch.load(checkpoint / "state.pt", map_location="cpu", weights_only=True, mmap=mmap)
    state = content["engine"]
    files = [checkpoint / name for name in state.get(FILES_KEY, ())]
    if fault := next(filter(None, map(find_zip_corruption, files)), None):
        return fault
    return TrialProgress(**content["progress"]), load_sharded_state(state, files) if files else state
