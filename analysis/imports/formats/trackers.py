"""Reads the files of tools that record whole runs: MLflow, W&B, Hugging Face's trainers and TensorBoard."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from fnmatch import fnmatchcase
from functools import lru_cache
from pathlib import Path
from typing import Any

from minrl.analysis.imports import LoggedRun
from minrl.analysis.imports.formats import tensorboard, trainer_state, wandb_files
from minrl.analysis.imports.formats.mlflow_runs import DATABASES, PARENT, read_database, read_folder
from minrl.analysis.imports.groups import lists_by_key
from minrl.analysis.imports.options import ReadOptions
from minrl.analysis.imports.pieces import Part, Piece
from minrl.core.errors import ConfigError
from minrl.core.values import few

KINDS = ("mlflow", "wandb", "trainer_state", "tensorboard")  # in order of preference


def kind_of(file: Path) -> str | None:
    """The tracker that has written this file; None for other files."""
    name = file.name
    if name.lower().endswith(DATABASES) or (_is_in_mlruns(str(file).removesuffix(name)) and _store_of(file)):
        return "mlflow"
    if fnmatchcase(name, wandb_files.PATTERN):
        return "wandb"
    if name == trainer_state.NAME:
        return "trainer_state"
    return "tensorboard" if fnmatchcase(name, tensorboard.PATTERN) else None


@lru_cache(1)  # files come folder by folder
def _is_in_mlruns(folder: str) -> bool:
    return any(part == "mlruns" or (len(part) == 32 and part.isalnum()) for part in Path(folder).parts)


def _store_of(file: Path) -> Path | None:
    """The ``mlruns`` folder that contains this file, whatever its name is."""
    experiments = [folder for folder in file.parents if (folder / "meta.yaml").is_file()]
    return experiments[-1].parent if experiments else None


def part_of(kind: str, runs: Sequence[LoggedRun], file: Path | None = None, counter: str | None = None) -> Part:
    """A part for runs that the tracker has named."""
    parents = [run.name for run in runs if PARENT in run.tags]
    notes = [f"left out runs that only group other runs ({few(parents, 3)})"] if parents else []
    return Part(kind, [Piece(run) for run in runs if PARENT not in run.tags], file, notes=notes, counter=counter)


def read(
    kind: str,
    files: Sequence[Path],
    root: Path,
    options: ReadOptions,
    with_progress: Callable[[Iterable[Any]], Iterable[Any]],
) -> list[Part]:
    """Reads the runs in these files below `root`. Raises `ConfigError` for a corrupted file."""
    if kind == "mlflow":
        store_paths = dict.fromkeys(
            file if file.suffix.lower() in DATABASES else _store_of(file) or file for file in files
        )
        stores = [store for store in store_paths if store.is_file()] or list(store_paths)
        if len(stores) > 1:
            raise ConfigError(f"{root} has {len(stores)} databases: name one, such as {stores[0]}")
        reader = read_database if stores[0].is_file() else read_folder
        return [part_of(kind, reader(stores[0], options.experiment), stores[0])]
    if kind == "wandb":
        runs = [wandb_files.read_wandb(file, options.step) for file in with_progress(files)]
        return [part_of(kind, wandb_files.joined(runs), Path(os.path.commonpath(files)), options.step)]
    if kind == "trainer_state":
        newest = with_progress(trainer_state.newest_states(files).items())
        return [_named_by_folder(kind, trainer_state.read_state(file), file, folder) for folder, file in newest]
    by_run = lists_by_key((tensorboard.run_name(file.parent, root), file) for file in files)
    return [
        _named_by_folder(
            kind, tensorboard.read_events(paths, name, root), paths[0], root / name if (root / name).exists() else root
        )
        for name, paths in with_progress(by_run.items())
    ]


def _named_by_folder(kind: str, run: LoggedRun, file: Path, folder: Path) -> Part:
    return Part(kind, [Piece(replace(run, name=""))], file, folder)
