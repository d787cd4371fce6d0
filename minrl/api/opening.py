"""`open_study` and `import_runs`: from names, files, servers and data frames to a `Study`."""

from __future__ import annotations

import os
import re
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pandas as pd
import pyarrow as pa

from minrl.analysis.runs import ALL_KEYS
from minrl.analysis.runs.archive import BUILT_IN_ARCHIVES_DIR
from minrl.analysis.runs.manifest import is_safe_folder_name
from minrl.analysis.runs.read_options import ReadOptions
from minrl.analysis.runs.resolved_sources import ResolvedSources, list_stored_import_warnings
from minrl.api.arguments import PathLike, as_string_list, resolve_runs_dir, resolve_tracking_uri
from minrl.api.notes import NoteLogger
from minrl.api.runs_request import RunsRequest, read_runs, report_how_files_were_read, report_sweep_caveats
from minrl.api.sources import PYTHON_COMMAND, derive_study_name, read_external_sources, source_to_argument
from minrl.api.study import Study
from minrl.core.errors import ConfigError

BUILT_IN_ARCHIVE = BUILT_IN_ARCHIVES_DIR / "tiny.zip"
FRAME_STUDY_NAME = "data_frame"  # the name of a study that is read from one
_TEMP_DIR_PREFIX = "minrl-frames-"

Source = PathLike | pd.DataFrame | pd.Series


def open_study(
    sweeps: Source | Sequence[Source],
    runs_dir: PathLike | None = None,
    tracking_uri: str | None = None,
    *,
    variant: str | None = None,
    seed: str | None = None,
    pattern: str | None = None,
    axis: str | Sequence[str] = (),
    step: str | None = None,
    until: int | None = None,
    newest: bool = False,
    experiment: str | None = None,
    kind: str | None = None,
    metrics: str | Sequence[str] = (),
    accept_draft: bool = False,
) -> Study:
    """Opens runs for analysis, and logs the same notes and warnings as ``minrl compare``.

    The keyword-only arguments describe how to read the logs of other tools, like the options of ``minrl import``.

    Args:
        sweeps: One or more data frames, files, folders, study files, URLs, sweep files, archives, or names of sweeps or
            imported studies. ``"shipped"`` opens the built-in runs. A data frame is read like a table in a file, and
            the named levels of its index count as columns.
        runs_dir: The runs folder. Defaults to ``$MINRL_RUNS_DIR``, or else the nearest ``runs`` that has the sweep, in
            the current folder or above.
        tracking_uri: The MLflow store. Defaults to ``$MLFLOW_TRACKING_URI``, or else mlflow.db in the runs folder.
        variant: The column, key, parameter or tag that holds the variant.
        seed: The column, key, parameter or tag that holds the seed.
        pattern: How runs are named, such as ``"{variant}-s{seed}"``.
        axis: Settings that vary within every variant.
        step: The column or key that holds the step.
        until: The last step to read.
        newest: Whether to take the newest of several runs with the same variant and seed.
        experiment: The experiment to read, if an MLflow store has several.
        kind: The only kind of files to read, such as "wandb", "trainer_state", "tensorboard" or "table".
        metrics: Columns to read as metrics, whatever their names suggest.
        accept_draft: Confirms that minrl reads the files correctly, although they are ambiguous.

    Returns:
        The runs of all sources, pooled.

    Raises:
        ConfigError: If a source is not found or cannot be read, or the sources cannot be pooled.

    Example:
        >>> minrl.open_study("word_problems.zip")  # a built-in archive
        <Study word_problems_tuned: 50 runs of grpo, raftpp, ...>
    """
    options = ReadOptions(
        variant,
        seed,
        pattern,
        tuple(as_string_list(axis)),
        step,
        until,
        newest,
        experiment,
        kind,
        tuple(as_string_list(metrics)),
    )
    options = replace(options, accept_draft=accept_draft)
    notes = _TempPathHidingLogger()
    with _sources_as_cli_arguments(sweeps) as arguments:
        folder, uri = resolve_runs_dir(runs_dir), resolve_tracking_uri(tracking_uri)
        if runs_dir is None and not os.environ.get("MINRL_RUNS_DIR") and (project := _find_parent_project(arguments)):
            folder = project / "runs"
            arguments = [_resolve_in_project(name, project) for name in arguments]
        sources = RunsRequest(PYTHON_COMMAND, arguments, folder, uri, options).find(notes)
    sources = replace(sources, lines=_strip_temp_paths(sources.lines), warnings=_strip_temp_paths(sources.warnings))
    study = read_study(sources, notes, environments=True)
    report_sweep_caveats(study._sources, notes)
    study._pooled  # noqa: B018  # raises now if the sources cannot be pooled
    return study


def read_study(
    sources: ResolvedSources,
    notes: NoteLogger,
    metric_keys: Sequence[str] = ALL_KEYS,
    *,
    announces_draft: bool = True,
    environments: bool = False,
) -> Study:
    """Reads the runs, for `open_study` and for commands. announces_draft: as in `report_how_files_were_read`."""
    report_how_files_were_read(sources, notes, announces_draft)
    sweeps = read_runs(sources, metric_keys, notes, environments)
    if announces_draft:
        notes.add_draft(sweeps[: len(sweeps) - len(sources.others)])  # studies that were imported earlier
    warnings = [*sources.warnings, *list_stored_import_warnings(sweeps)]
    return Study(sweeps, sources.describe_import(sweeps), warnings, named=sources, notes=notes)


def import_runs(
    sources: Source | Sequence[Source],
    name: str | None = None,
    runs_dir: PathLike | None = None,
    *,
    variant: str | None = None,
    seed: str | None = None,
    pattern: str | None = None,
    axis: str | Sequence[str] = (),
    step: str | None = None,
    until: int | None = None,
    newest: bool = False,
    experiment: str | None = None,
    kind: str | None = None,
    force: bool = False,
    accept_draft: bool = False,
) -> Study:
    """Stores the runs of other tools in the runs folder, like ``minrl import``.

    Args:
        sources: One or more data frames, files, folders or URLs, as in `open_study`.
        name: The name under which commands and `open_study` find the study. Defaults to the source's name.
        runs_dir: The runs folder. Defaults to ``$MINRL_RUNS_DIR``, or else ``runs``.
        variant: The column, key, parameter or tag that holds the variant.
        seed: The column, key, parameter or tag that holds the seed.
        pattern: How runs are named, such as ``"{variant}-s{seed}"``.
        axis: Settings that vary within every variant.
        step: The column or key that holds the step.
        until: The last step to read.
        newest: Whether to take the newest of several runs with the same variant and seed.
        experiment: The experiment to read, if an MLflow store has several.
        kind: The only kind of files to read, such as "wandb", "trainer_state", "tensorboard" or "table".
        force: Whether to replace a study with this name.
        accept_draft: Confirms that minrl reads the files correctly, although they are ambiguous.

    Returns:
        The stored study.

    Raises:
        ConfigError: If a source is not found or cannot be read, or the name is taken.

    Example:
        >>> import pandas as pd
        >>> scores = pd.DataFrame({
        ...     "variant": ["old", "old", "new", "new"],
        ...     "seed": [0, 1, 0, 1],
        ...     "accuracy": [0.50, 0.52, 0.55, 0.58],
        ... })
        >>> minrl.import_runs(scores, "scores")
        <Study scores: 4 runs of new, old>
    """
    from minrl.analysis.imports.writing import (  # only here, because they need the readers
        resolve_import_target,
        write_imported_study,
    )

    folder = resolve_runs_dir(runs_dir)
    options = ReadOptions(
        variant, seed, pattern, tuple(as_string_list(axis)), step, until, newest, experiment, kind, (), accept_draft
    )
    with _sources_as_cli_arguments(sources) as arguments:
        name = name or derive_study_name(arguments, options)
        target = resolve_import_target(name, folder, force)
        reading = read_external_sources(arguments, options, name, "import")
    _TempPathHidingLogger().add_paragraph([*reading.lines, *reading.warnings])
    write_imported_study(reading.study, target, force)
    return open_study(name, folder)


def _find_parent_project(names: Sequence[str]) -> Path | None:
    """The nearest folder above this one whose `runs` has a named sweep, if this one has none of them.

    Jupyter runs a notebook in the notebook's own folder, and not where the user has started the sweep.
    """
    cwd = Path.cwd()
    sweeps = [Path(name).stem for name in names if _is_sweep_file(name)]
    sweeps += [name for name in names if not os.path.exists(name)]
    for folder in (cwd, *cwd.parents):
        if any(os.path.isdir(folder / "runs" / sweep) for sweep in sweeps if is_safe_folder_name(sweep)):
            return None if folder == cwd else folder
    return None


def _is_sweep_file(name: str) -> bool:
    return name.endswith((".yaml", ".yml"))


def _resolve_in_project(name: str, project: Path) -> str:
    if _is_sweep_file(name) and not os.path.exists(name):
        return str(project / name)
    return name


@contextmanager
def _sources_as_cli_arguments(sources: Source | Sequence[Source]) -> Iterator[list[str]]:
    """The sources as a command takes them. Within the block, each data frame is a temporary file."""
    source_list = list(sources) if isinstance(sources, Sequence) and not isinstance(sources, str) else [sources]
    if not source_list:
        raise ConfigError("no sweep is named: give the name of one, a file, a folder, a data frame, or 'shipped'")
    with tempfile.TemporaryDirectory(prefix=_TEMP_DIR_PREFIX) as folder:
        arguments = []
        for number, source in enumerate(source_list, start=1):
            if isinstance(source, pd.DataFrame | pd.Series):
                arguments.append(
                    _write_parquet(
                        pd.DataFrame(source),
                        Path(folder, f"{FRAME_STUDY_NAME}_{number}" if len(source_list) > 1 else FRAME_STUDY_NAME),
                    )
                )
            elif isinstance(source, str | os.PathLike):
                arguments.append(str(BUILT_IN_ARCHIVE) if source == "shipped" else source_to_argument(source))
            else:
                raise ConfigError(f"a {type(source).__name__} is no source: give a name, a path or a pandas data frame")
        try:
            yield arguments
        except ConfigError as error:
            error.args = _strip_temp_paths([str(error)])
            raise


class _TempPathHidingLogger(NoteLogger):
    """Never names the temporary file of a data frame."""

    def add(self, line: str) -> None:
        super().add(*_strip_temp_paths([line]))


def _strip_temp_paths(lines: Sequence[str]) -> tuple[str, ...]:
    """Removes the temporary paths of data frames from messages. A command with one keeps only its options."""
    folder = re.escape(os.path.join(tempfile.gettempdir(), _TEMP_DIR_PREFIX)) + r"\w+."
    without_commands = (re.sub(rf"`[^`]*{folder}[^`]*? (--[^`]*)`", r"`\1`", line) for line in lines)
    return tuple(re.sub(rf"{folder}|(?<={FRAME_STUDY_NAME})(_\d+)?\.parquet", r"\1", line) for line in without_commands)


def _write_parquet(frame: pd.DataFrame, file: Path) -> str:
    """Writes a data frame as Parquet, which keeps its types. A column that it cannot hold becomes text."""
    if frame.columns.name is not None and frame.columns.is_unique and None not in frame.index.names:
        frame = pd.DataFrame({"value": frame.stack()}).dropna()  # undoes a pivot, which says what its columns are
    names = ["/".join(filter(None, map(str, key))) if isinstance(key, tuple) else str(key) for key in frame.columns]
    frame = frame.set_axis(names, axis="columns")
    levels = [name for name in frame.index.names if name is not None and str(name) not in names]
    if not levels and frame.index.name is None and pd.api.types.is_string_dtype(frame.index):
        frame = frame.rename_axis("name")
        if "name" not in names:
            levels = ["name"]
    if levels:
        frame = frame.reset_index(levels)
    if frame.columns.has_duplicates:
        raise ConfigError(
            f"the data frame has two columns {frame.columns[frame.columns.duplicated()][0]!r}: rename one"
        )
    text_columns = [name for name in frame if not _fits_parquet(frame[name])]
    file = file.with_suffix(".parquet")
    frame.astype(dict.fromkeys(text_columns, "str")).to_parquet(file, index=False)
    return str(file)


def _fits_parquet(column: pd.Series[Any]) -> bool:
    try:
        return not pa.types.is_nested(pa.array(column, from_pandas=True).type)
    except pa.ArrowException, OverflowError:
        return False
