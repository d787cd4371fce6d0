"""Measures a sweep's folder, and deletes the weights of finished trials if the user asks for that."""

import shlex
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from rich.filesize import decimal

from minrl.core.commands import format_cli_command
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.file_sizes import iter_file_names, measure_size
from minrl.records.abandoned import ABANDONED_DIR
from minrl.records.directory import ENDS_DIR, OUTPUT_DIR
from minrl.records.earlier_ends import MODEL_DIRS
from minrl.records.temporary_files import remove_folder
from minrl.sweeps.planning.ledger import FINISHED_STATES, TrialRow, read_ledger, require_sweep
from minrl.sweeps.running.locks import lock_sweep

# minrl does not know the layout of a custom trainer's folder, so it goes by these.
WEIGHT_SUFFIXES = (".safetensors", ".pt", ".pth", ".ckpt", ".distcp", ".gguf", ".bin")


@dataclass(frozen=True)
class RemovedWeights:
    """The finished trials whose weights are gone, the bytes of these, and the unfinished trials, which keep theirs."""

    trials: Sequence[TrialRow]
    size: int
    skipped: Sequence[TrialRow]


def remove_weights(sweep: str, runs_dir: Path, variants: Sequence[str] = ()) -> RemovedWeights:
    """Deletes the models and checkpoints of the finished trials of these variants, by default of all.

    Raises `ConfigError` before it deletes anything if the sweep or a variant is unknown, or if the sweep is running.
    """
    sweep_dir = runs_dir / require_sweep(sweep, runs_dir)
    with lock_sweep(sweep_dir):
        rows = read_ledger(sweep_dir)
        known = list(dict.fromkeys(row.variant for row in rows))
        if unknown := next((name for name in variants if name not in known), None):
            raise ConfigError(f"no variant {unknown!r}{did_you_mean(unknown, known)}; there: {', '.join(known)}")
        chosen = [row for row in rows if row.variant in (variants or known)]
        finished = [row for row in chosen if row.state in FINISHED_STATES]
        paths = _list_weights(sweep_dir, finished)
        size = measure_size(paths)
        for path in paths:
            if path.is_dir():
                remove_folder(path)
            else:
                path.unlink()
    return RemovedWeights(finished, size, [row for row in chosen if row not in finished and row.path.exists()])


def _list_weights(sweep_dir: Path, rows: Iterable[TrialRow]) -> list[Path]:
    """The folders and files with the weights of these trials. Those that a link leads to are not the sweep's."""
    paths = []
    for trial in (row.path for row in rows):
        parents = (trial, *trial.glob(f"{ENDS_DIR}/step_*"), *trial.glob(f"{ABANDONED_DIR}/*"))
        paths += [parent / name for parent in parents for name in (*MODEL_DIRS, "checkpoints")]
        outputs = (Path(file) for parent in parents for file in iter_file_names(parent / OUTPUT_DIR))
        paths += [file for file in outputs if file.suffix in WEIGHT_SUFFIXES]
    root = sweep_dir.resolve()
    return [path for path in paths if path.exists() and not path.is_symlink() and path.resolve().is_relative_to(root)]


def describe_disk_use(sweep_dir: Path, rows: Sequence[TrialRow]) -> str:
    """The sweep's size, and how to free most of it."""
    text = f"disk: {decimal(measure_size([sweep_dir]))}"
    weights = measure_size(_list_weights(sweep_dir, [row for row in rows if row.state in FINISHED_STATES]))
    if not weights:
        return text
    command = format_cli_command(f"doctor --remove-weights {shlex.quote(sweep_dir.name)}", sweep_dir.parent)
    return f"{text}, with {decimal(weights)} of finished trials' weights, which `{command}` deletes"
