"""Reads the files of tools that record whole runs: MLflow, W&B, Hugging Face's trainers and TensorBoard."""

import os
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from fnmatch import fnmatchcase
from functools import lru_cache
from pathlib import Path
from typing import Any

from minrl.analysis.imports import LoggedRun
from minrl.analysis.imports.formats import tensorboard, trainer_state, wandb_files
from minrl.analysis.imports.formats.mlflow_runs import (
    DATABASE_SUFFIXES,
    PARENT_TAG,
    read_mlflow_database,
    read_mlruns_folder,
)
from minrl.analysis.imports.formats.sheet import Sheet
from minrl.analysis.imports.groups import group_into_lists
from minrl.analysis.runs.read_options import ReadOptions
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.values import join_truncated

KINDS = ("mlflow", "wandb", "trainer_state", "tensorboard")  # in order of preference


def detect_tracker(file: Path) -> str | None:
    """The tracker that has written this file; None for other files."""
    name = file.name
    if name.lower().endswith(DATABASE_SUFFIXES) or (
        _is_in_mlruns(str(file).removesuffix(name)) and _find_mlruns_root(file)
    ):
        return "mlflow"
    if fnmatchcase(name, wandb_files.FILE_GLOB):
        return "wandb"
    if name == trainer_state.FILE_NAME:
        return "trainer_state"
    return "tensorboard" if fnmatchcase(name, tensorboard.FILE_GLOB) else None


@lru_cache(1)  # files come folder by folder
def _is_in_mlruns(folder: str) -> bool:
    return any(part == "mlruns" or (len(part) == 32 and part.isalnum()) for part in Path(folder).parts)


def _find_mlruns_root(file: Path) -> Path | None:
    """The ``mlruns`` folder that contains this file, whatever its name is."""
    experiments = [folder for folder in file.parents if (folder / "meta.yaml").is_file()]
    return experiments[-1].parent if experiments else None


def runs_to_sheets(runs: Sequence[LoggedRun], file: Path) -> list[Sheet]:
    """A sheet for each run that the tracker has named. Its `part` is that name, with a number if it is taken."""
    parents = [run.name for run in runs if PARENT_TAG in run.tags]
    notes = [f"left out runs that only group other runs ({join_truncated(parents, 3)})"] if parents else []
    if sweeps := sorted({run.tags[keys.TAG_SWEEP] for run in runs if keys.TAG_SWEEP in run.tags}):
        notes.append(
            f"this store has sweeps of minrl ({join_truncated(sweeps, 3)}): to read one with its plan, name the sweep, "
            "and give the store as --tracking-uri"
        )
    sheets, seen = [], Counter[str]()
    for run in runs:
        if PARENT_TAG not in run.tags:
            seen[run.name] += 1
            part = run.name if seen[run.name] == 1 else f"{run.name} ({seen[run.name]})"
            sheets.append(Sheet((), file, part=part, notes=notes, run=run))
    return sheets


def read_tracker_files(
    kind: str,
    files: Sequence[Path],
    root: Path,
    options: ReadOptions,
    with_progress: Callable[[Iterable[Any]], Iterable[Any]],
) -> list[Sheet]:
    """Reads the runs in these files below `root`. Raises `ConfigError` for a corrupted file."""
    if kind == "mlflow":
        store_paths = dict.fromkeys(
            file if file.suffix.lower() in DATABASE_SUFFIXES else _find_mlruns_root(file) or file for file in files
        )
        stores = [store for store in store_paths if store.is_file()] or list(store_paths)
        if len(stores) > 1:
            raise ConfigError(f"{root} has {len(stores)} databases: name one, such as {stores[0]}")
        reader = read_mlflow_database if stores[0].is_file() else read_mlruns_folder
        return runs_to_sheets(reader(stores[0], options.experiment), stores[0])
    if kind == "wandb":
        runs = [wandb_files.read_wandb_file(file, options.step) for file in with_progress(files)]
        return runs_to_sheets(wandb_files.merge_resumed_runs(runs), Path(os.path.commonpath(files)))
    if kind == "trainer_state":
        newest = with_progress(trainer_state.select_newest_states(files).items())
        return [_name_by_folder(trainer_state.read_trainer_state(file), file, folder) for folder, file in newest]
    by_run = group_into_lists((tensorboard.infer_run_name(file.parent, root), file) for file in files)
    return [
        _name_by_folder(
            tensorboard.read_events(paths, name, root), paths[0], root / name if (root / name).exists() else root
        )
        for name, paths in with_progress(by_run.items())
    ]


def _name_by_folder(run: LoggedRun, file: Path, folder: Path) -> Sheet:
    return Sheet((), file, folder, run=replace(run, name=""))
