"""Writes an imported study as an archive to the runs folder, where all commands find it by its name."""

from pathlib import Path

import numpy as np

from minrl.analysis.imports.study import ImportedStudy
from minrl.analysis.runs import Runs
from minrl.analysis.runs.archive import ARCHIVE_SUFFIX
from minrl.analysis.runs.archive_writer import write_streamed_archive
from minrl.analysis.runs.frames import build_metric_table
from minrl.analysis.runs.manifest import is_safe_folder_name
from minrl.analysis.runs.source import imported_archive_path
from minrl.analysis.runs.stores.history import MetricHistory
from minrl.core.errors import ConfigError
from minrl.core.gitignore import ignore_in_git_if_new
from minrl.core.terminal import with_progress_bar
from minrl.records.plan import find_plan_file


def resolve_import_target(name: str, runs_dir: Path, replace: bool) -> Path:
    """The file for the study. Raises `ConfigError` if the name is taken or not valid."""
    if (
        not is_safe_folder_name(name)
        or name.endswith((ARCHIVE_SUFFIX, ".yaml", ".yml", ".csv", ".html"))
        or "," in name
    ):
        raise ConfigError(f"--name {name!r} cannot be the name of a study: use letters, digits, - and _")
    if find_plan_file(runs_dir / name) is not None:
        raise ConfigError(f"{runs_dir} has a sweep called {name!r}: choose another --name")
    target = imported_archive_path(runs_dir, name)
    if target.exists() and not replace:
        raise ConfigError(f"{target} exists: give --force to replace it, or another --name")
    return target


def write_imported_study(study: ImportedStudy, target: Path, replace: bool = True) -> None:
    """Writes the study. If this fails, no file is left.

    Without `replace`, raises `ConfigError` if the file exists, also if another import has just written it.
    """
    codes, integers = np.empty(0, np.int32), np.empty(0, np.int64)
    empty_metrics = build_metric_table(
        MetricHistory((), (), codes, codes, integers, np.empty(0), integers), study.table, study.axes
    )
    grid_cells = tuple(dict.fromkeys(study.table["point"]))
    runs = Runs(
        study.name,
        study.table,
        empty_metrics,
        study.axes,
        grid_cells,
        source=str(target),
        problems=study.problems,
        imported=study.metadata,
    )
    if not target.parent.exists():
        target.parent.mkdir(parents=True, exist_ok=True)
        ignore_in_git_if_new(target.parent)
    write_streamed_archive(
        target, runs, with_progress_bar(study.iter_histories(), f"writing {study.name}", len(study.table)), replace
    )
