"""Finds out what a path or an address contains, and reads it."""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from pathlib import Path
from shlex import quote
from typing import TypeVar

from analysis.imports import LoggedRun, lines, tensorboard, trainer_state, wandb_files
from analysis.imports.columns import Columns
from analysis.imports.files import is_table, read_frame
from analysis.imports.mlflow_runs import DATABASES, read_database, read_folder, read_server
from analysis.imports.settings import with_model
from analysis.imports.tables import runs_of
from analysis.imports.wandb_server import project_of, read_project
from trainer.errors import ConfigError
from trainer.files import local_path
from trainer.terminal import inert

Item = TypeVar("Item")
Progress = Callable[[int, int], None]  # arguments: files read so far, files to read


@dataclass(frozen=True)
class Options:
    """The user's options for a source. kind: one of `KINDS`, if a folder contains several."""

    kind: str | None = None
    experiment: str | None = None
    columns: Columns = field(default_factory=Columns)
    progress: Progress | None = None


# For each kind, a test for its files. If a folder has several kinds, the first one is read.
KINDS: Mapping[str, Callable[[Path], bool]] = {
    "mlflow": lambda file: file.suffix.lower() in DATABASES or (file.name == "meta.yaml" and file.parent.name == "0"),
    "wandb": lambda file: fnmatchcase(file.name, wandb_files.PATTERN),
    "trainer_state": lambda file: file.name == trainer_state.NAME,
    "tensorboard": lambda file: fnmatchcase(file.name, tensorboard.PATTERN),
    "jsonl": lambda file: file.suffix.lower() in lines.JSON_LINES,
    "table": lambda file: is_table(file) and file.suffix.lower() != ".json",
    "console": lambda file: file.suffix.lower() in lines.CONSOLES,
}


def read_source(given: str, options: Options) -> list[LoggedRun]:
    """The runs of a file, a folder, an MLflow server or a W&B project. Raises `ConfigError` if there are none."""
    path = None
    if (project := project_of(given)) is not None:
        found = read_project(project, options.progress)
    elif given.startswith(("http://", "https://")):
        found = read_server(given, options.experiment)
    else:
        path = local_path(given, "SOURCE")
        if path.suffix.lower() == ".zip" and not path.is_dir():
            raise ConfigError(
                f"{given} is a zip file: unpack it first. "
                f"An archive from `minrl export` needs no import: `minrl compare {quote(given)}`"
            )
        if not path.exists():
            raise ConfigError(f"{given} not found: give a file or a folder of logged runs, or the address of a server")
        found = _of_folder(path, options) if path.is_dir() else _of_file(path, options)
    if not found:
        raise ConfigError(f"{given} has no runs")
    names = _without_common_folder([run.name for run in found])
    written = 0 if path is None else round(1000 * path.stat().st_mtime)
    return [
        replace(
            run,
            name=inert(name),
            settings={inert(key): inert(value) for key, value in with_model(run.settings).items()},
            metrics={inert(key): series for key, series in run.metrics.items()},
            started_ms=run.started_ms or written,
        )
        for run, name in zip(found, names, strict=True)
    ]


def read_table(path: Path, columns: Columns) -> list[LoggedRun]:
    """The runs of one table."""
    expected = [name for name in (columns.asked.variant, columns.asked.seed, columns.step) if name is not None]
    return runs_of(read_frame(path, expected), path.name, columns)


def _of_file(path: Path, options: Options) -> list[LoggedRun]:
    kind = options.kind or next((name for name, is_of in KINDS.items() if is_of(path)), "table")
    if kind == "jsonl" and not lines.has_steps(path):
        kind = "table"
    return _READERS[kind]([path], path.parent, options)


def _of_folder(folder: Path, options: Options) -> list[LoggedRun]:
    if options.kind in (None, "mlflow") and any(folder.glob("*/meta.yaml")):
        return read_folder(folder, options.experiment)
    by_kind: dict[str, list[Path]] = defaultdict(list)
    for file in _files(folder):
        for name, is_of in KINDS.items():
            if is_of(file):
                by_kind[name].append(file)
                break
    if options.kind is not None and options.kind not in by_kind:
        there = ", ".join(by_kind) or "none"
        raise ConfigError(f"{folder} has no files of the kind {options.kind!r}, only {there}")
    kind = options.kind or next((name for name in KINDS if name in by_kind), None)
    if kind is None:
        raise ConfigError(
            f"{folder} has no logged runs: minrl reads W&B, TensorBoard, MLflow, trainer_state.json, JSON lines, "
            "tables and verl's console"
        )
    return _READERS[kind](by_kind[kind], folder, options)


def _files(folder: Path) -> Iterable[Path]:
    """All files in the folder, sorted. Links to folders are not followed: W&B's ``latest-run`` repeats another run."""
    for place, folders, names in os.walk(folder):
        folders[:] = sorted(name for name in folders if not name.startswith("."))
        yield from (Path(place, name) for name in sorted(names) if not name.startswith("."))


def _mlflow(files: Sequence[Path], root: Path, options: Options) -> list[LoggedRun]:
    if len(files) > 1:
        raise ConfigError(f"{root} has {len(files)} databases: name one, such as {files[0]}")
    if files[0].name == "meta.yaml":
        return read_folder(files[0].parents[1], options.experiment)
    return read_database(files[0], options.experiment)


def _wandb(files: Sequence[Path], _: Path, options: Options) -> list[LoggedRun]:
    return wandb_files.joined([wandb_files.read_wandb(file) for file in _counted(files, options)])


def _states(files: Sequence[Path], root: Path, options: Options) -> list[LoggedRun]:
    newest = trainer_state.newest_states(files)
    return [trainer_state.read_state(newest[folder], _name(folder, root)) for folder in _counted([*newest], options)]


def _events(files: Sequence[Path], root: Path, options: Options) -> list[LoggedRun]:
    by_run: dict[str, list[Path]] = defaultdict(list)
    for file in files:
        by_run[tensorboard.run_name(file.parent, root)].append(file)
    return [tensorboard.read_events(by_run[name], name, root) for name in _counted([*by_run], options)]


def _json_lines(files: Sequence[Path], root: Path, options: Options) -> list[LoggedRun]:
    return [lines.read_json_lines(file, _name(file.with_suffix(""), root)) for file in _counted(files, options)]


def _consoles(files: Sequence[Path], root: Path, options: Options) -> list[LoggedRun]:
    return [lines.read_console(file, _name(file.with_suffix(""), root)) for file in _counted(files, options)]


def _tables(files: Sequence[Path], root: Path, options: Options) -> list[LoggedRun]:
    """The runs of several tables. Each table may be a run, or a chart with one metric of all runs."""
    found = [run for file in _counted(files, options) for run in read_table(file, options.columns)]
    merged: dict[tuple[str, ...], LoggedRun] = {}
    for run in found:
        same = merged.get(mark := (run.name, *sorted(run.settings.values())))
        if same is not None and not set(same.metrics) & set(run.metrics):
            run = replace(run, metrics={**same.metrics, **run.metrics})
        elif same is not None:
            mark = (*mark, run.source)
        merged[mark] = run
    return list(merged.values())


_READERS: Mapping[str, Callable[[Sequence[Path], Path, Options], list[LoggedRun]]] = {
    "mlflow": _mlflow,
    "wandb": _wandb,
    "trainer_state": _states,
    "tensorboard": _events,
    "jsonl": _json_lines,
    "table": _tables,
    "console": _consoles,
}


def _without_common_folder(names: Sequence[str]) -> list[str]:
    """Removes a folder that all names have in common: ``my_project/grpo-s0`` becomes ``grpo-s0``."""
    parts = [name.split("/") for name in names]
    while all(len(each) > 1 for each in parts) and len({each[0] for each in parts}) == 1:
        parts = [each[1:] for each in parts]
    return ["/".join(each) for each in parts]


def _name(path: Path, root: Path) -> str:
    """The name of a run: its path within the source, or the folder's name if it is the source itself."""
    return root.name if path == root else path.relative_to(root).as_posix()


def _counted(items: Sequence[Item], options: Options) -> Iterable[Item]:
    for number, item in enumerate(items):
        yield item
        if options.progress is not None:
            options.progress(number + 1, len(items))
