"""Opens what users name: minrl's sweeps, archives and imported studies, and files, folders and servers of other tools.

All commands on results and `open_study` call `resolve_sources`. The readers of other tools are imported only when
needed.
"""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from minrl.analysis.imports.baseline_file import has_baseline_format
from minrl.analysis.imports.study_file.description import STUDY_FILE_NAME, find_study_file, load_study_files
from minrl.analysis.runs import IMPORTED
from minrl.analysis.runs.archive import ARCHIVE_SUFFIX
from minrl.analysis.runs.load import ReadProgress
from minrl.analysis.runs.manifest import is_safe_folder_name
from minrl.analysis.runs.read_options import ReadOptions
from minrl.analysis.runs.resolved_sources import ResolvedSources
from minrl.analysis.runs.source import find_imported_archive, parse_archive_source
from minrl.analysis.runs.stores.folders import FolderStore
from minrl.analysis.runs.stores.open import open_store, translate_store_errors
from minrl.core.addresses import default_tracking_uri, parse_sqlite_path, redact_credentials
from minrl.core.commands import format_cli_command
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.files import parse_user_path, read_json
from minrl.core.values import join_truncated
from minrl.records.plan import PLAN_FILE, find_plan_file, list_submission_files
from minrl.records.tracking.database import query_trial_states
from minrl.records.tracking.sweep_choice import strip_sweep_id

if TYPE_CHECKING:
    from minrl.analysis.imports.study import ImportResult

PYTHON_COMMAND = "open_study"  # in place of a command, for advice
_MAX_JOINED_NAMES = 3  # more sources are named after the first
_MAX_NAME_BYTES = 120  # bytes


def resolve_sources(
    sources: Sequence[str],
    runs_dir: Path,
    tracking_uri: str | None = None,
    options: ReadOptions | None = None,
    command: str = "compare",
    progress: ReadProgress | None = None,
) -> ResolvedSources:
    """Sorts the names into minrl's own and others, and reads all others as one study. Advice names `command`.

    A sweep or an imported study wins over a folder of the same name. Raises `ConfigError` for a name that is not found,
    for sources that form no study, and for reading options without a source to which they apply.
    """
    options = options or ReadOptions()
    baseline_files = list(filter(is_baseline_file, sources))
    classifier = _SourceClassifier(
        runs_dir, tracking_uri, command, is_read_anyway=bool(options.kind or options.experiment)
    )
    names = [(source, classifier.find_minrl_source(source)) for source in sources if source not in baseline_files]
    sweeps = tuple(name for _, name in names if name is not None)
    external = [source for source, name in names if name is None]
    flags = options.arguments()
    opened = ResolvedSources(sweeps, runs_dir, tracking_uri, warnings=tuple(classifier.warnings))
    opened = replace(opened, names=(*sweeps, *map(redact_credentials, external), *baseline_files), options=options)
    if external:
        name = derive_study_name(external, options)
        if _exists_in_runs_dir(name, runs_dir) or name in sweeps:  # or their results would overwrite each other
            name += "@files"
        result = read_external_sources(external, options, name, command, progress)
        warnings = (*opened.warnings, *result.warnings)
        opened = replace(opened, study=result.study.runs(), lines=tuple(result.lines), warnings=warnings)
    elif flags:
        if sweeps and all(find_imported_archive(runs_dir, name) is None for name in sweeps):
            opened = replace(opened, until=options.until)
            flags = replace(options, until=None).arguments()
        if flags:
            raise _make_unused_option_error(flags, sweeps, runs_dir, command)
    if not baseline_files:
        return opened
    from minrl.analysis.imports.baseline_runs import read_baseline  # only here, because it needs the readers

    baselines = tuple(read_baseline(parse_user_path(file, "SOURCE")) for file in dict.fromkeys(baseline_files))
    return replace(opened, baselines=baselines)


def is_baseline_file(source: str) -> bool:
    """Whether a name is that of a file from `minrl compare --save-baseline`."""
    return (
        source.lower().endswith(".json")
        and not _is_url(source)
        and has_baseline_format(parse_user_path(source, "SOURCE"))
    )


def read_external_sources(
    sources: Sequence[str], options: ReadOptions, name: str, command: str, progress: ReadProgress | None = None
) -> ImportResult:
    """Files, folders and servers of other tools as one study. Raises `ConfigError` if they form none."""
    from minrl.analysis.imports.read_files import read_or_detect_study

    # Archives need not exist as files, because they may be built in.
    paths = [source for source in sources if not _is_url(source) and not source.endswith(ARCHIVE_SUFFIX)]
    real_paths = [os.path.realpath(_require_existing_path(source)) if source in paths else source for source in sources]
    for source, real_path in zip(sources, real_paths, strict=True):
        if real_paths.count(real_path) > 1:
            raise ConfigError(f"{redact_credentials(source)} is named twice: name it once")
    return read_or_detect_study(sources, options, name, "compare" if command == PYTHON_COMMAND else command, progress)


def read_study_file_baseline(sources: Sequence[str]) -> str | None:
    """The baseline of the study files among these sources. Raises `ConfigError` if one is not valid."""
    paths = (parse_user_path(source, "SOURCE") for source in sources if source and not _is_url(source))
    files = list(filter(None, map(find_study_file, paths)))
    return load_study_files(files, ReadOptions()).baseline if files else None


def source_to_argument(source: str | os.PathLike[str]) -> str:
    """A source as text. A `Path` that exists stays a path, because `Path` drops the ``./`` that would mark it."""
    text = os.fspath(source)
    is_bare = not isinstance(source, str) and text == Path(text).name and Path(text).exists()
    return f"./{text}" if is_bare else text


def derive_study_name(sources: Sequence[str], options: ReadOptions) -> str:
    """A name for these sources that is valid as a folder: ``results`` for ``../results/``, ``a+b`` for two files."""
    parts = list(dict.fromkeys(_shorten_source_name(source, options.experiment) for source in sources))
    name = "+".join(parts) if len(parts) <= _MAX_JOINED_NAMES else f"{parts[0]}+{len(parts) - 1}_more"
    name = "".join(char if char.isprintable() and char not in "/\\:," else "_" for char in name).lstrip(".~- ")
    return name.encode()[:_MAX_NAME_BYTES].decode(errors="ignore") or "study"


def _shorten_source_name(source: str, experiment: str | None) -> str:
    if _is_url(source):
        return experiment or re.split("[/?#]", redact_credentials(source).partition("?")[0].rstrip("/"))[-1]
    path = Path(os.path.abspath(parse_user_path(source, "SOURCE")))
    # For a pattern, take the folder above it.
    path = next(parent for parent in (path, *path.parents) if "*" not in str(parent) or parent.exists())
    path = path.parent if path.name == STUDY_FILE_NAME else path
    return path.name if path.is_dir() else Path(path.name.removesuffix(".gz")).stem


class _SourceClassifier:
    """Decides which names are minrl's own. is_read_anyway: a runs folder is read like a folder of another tool."""

    def __init__(self, runs_dir: Path, tracking_uri: str | None, command: str, is_read_anyway: bool) -> None:
        self._runs_dir, self._tracking_uri = runs_dir, tracking_uri
        self._uri = tracking_uri or default_tracking_uri(runs_dir)
        self._command, self._is_read_anyway = command, is_read_anyway
        self.warnings: list[str] = []

    def find_minrl_source(self, source: str) -> str | None:
        """The name for `open_sources`, or None for a source of another tool."""
        if not source:
            raise ConfigError("a name is empty: give a sweep, a file or a folder")
        if _is_url(source):
            return None
        path = parse_user_path(source, "SOURCE")
        if path.is_file() and find_study_file(path) is not None:
            return None
        if not path.is_dir() and (path.suffix in (".yaml", ".yml") or parse_archive_source(source)[0] is not None):
            return source
        is_name = source == path.name and is_safe_folder_name(source) and not _is_glob_or_part(source)
        if is_name and (
            _exists_in_runs_dir(source, self._runs_dir) or (not path.is_file() and self._is_in_store(source))
        ):
            if path.exists() and not _is_sweep_folder(path):
                kind = "imported study" if find_imported_archive(self._runs_dir, source) else "sweep"
                other = "folder" if path.is_dir() else "file"
                self.warnings.append(f"{source} is the {kind} of this name: write ./{source} for the {other}")
            return source
        return self._resolve_folder(source, path) if _require_existing_path(source).is_dir() else None

    def _is_in_store(self, name: str) -> bool:
        """Whether the store has a sweep that the runs folder lacks. Raises `ConfigError` if it is no folder either."""
        is_folder, file = Path(name).exists(), parse_sqlite_path(self._uri)
        sweeps, searched = [], str(self._runs_dir.absolute())
        if file is None or file.is_file():
            try:
                with translate_store_errors(self._uri):
                    if (
                        is_folder and file is not None and not query_trial_states(file, name)
                    ):  # without importing MLflow
                        return False
                    store = open_store(self._uri)
                    if any(
                        store.runs(name if is_folder else strip_sweep_id(name), kind) for kind in ("sweep", "trial")
                    ):
                        return True
                    sweeps, searched = [] if is_folder else store.list_sweeps(), redact_credentials(self._uri)
            except ConfigError as error:
                if not is_folder:
                    raise ConfigError(f"{name} not found as a file or folder, and {error}") from error
                self.warnings.append(f"{name} is read as a folder, because {error}")
        if is_folder:
            return False
        sweeps = sorted({*sweeps, *_list_sweeps_and_imports(self._runs_dir)})
        suggestion = did_you_mean(name, sorted({*sweeps, *_list_visible_entries(Path())}), most=3)
        hint = (
            f"It has {join_truncated(sweeps, 12)}"
            if sweeps
            else "Check the path, or give --runs-dir or --tracking-uri (in Python: runs_dir or tracking_uri)"
        )
        raise ConfigError(
            f"{name} not found{suggestion}: no such file or folder, and no sweep {name!r} in {searched}. {hint}"
        )

    def _resolve_folder(self, source: str, path: Path) -> str | None:
        folder = Path(os.path.abspath(path))
        if find_study_file(folder) is not None:
            return None
        if _is_sweep_folder(folder):
            if folder.parent.resolve() == self._runs_dir.resolve():
                return folder.name
            command = self._format_open_command(folder.name, Path(os.path.normpath(path / "..")))
            raise ConfigError(f"{source} is a sweep in another runs folder: use {command}")
        if not self._is_read_anyway and (names := _list_studies_if_runs_dir(folder)):
            command = self._format_open_command(names[0], path)
            raise ConfigError(
                f"{source} is a runs folder with {join_truncated(names, 12)}: name one of them, as in {command}"
            )
        return None

    def _format_open_command(self, name: str, runs_dir: Path) -> str:
        if self._command == PYTHON_COMMAND:
            return f"`{PYTHON_COMMAND}({name!r}, runs_dir={str(runs_dir)!r})`"
        target = [f"{name}{ARCHIVE_SUFFIX}"] if self._command == "export" else []
        return f"`{format_cli_command(shlex.join([self._command, name, *target]), runs_dir, self._tracking_uri)}`"


def _make_unused_option_error(flags: Sequence[str], sweeps: Sequence[str], runs_dir: Path, command: str) -> ConfigError:
    flag = f"{flags[0].removeprefix('--')}=" if command == PYTHON_COMMAND else flags[0]
    if folder := next((name for name in sweeps if name == Path(name).name and Path(name).is_dir()), None):
        advice = f"leave it out, or write ./{folder} to read the folder"
    elif any(find_imported_archive(runs_dir, name) for name in sweeps):
        advice = "leave it out, or import the files again with it and --force"
    else:
        advice = "leave it out"
    return ConfigError(f"{flag} is for reading files of other tools, not for {join_truncated(sweeps, 3)}: {advice}")


def _is_url(source: str) -> bool:
    return source.startswith("wandb:") or re.match(r"[a-z][\w+]*://", source) is not None


def _is_glob_or_part(source: str) -> bool:
    """Whether it names files by ``*``, or a part of a file by ``#``."""
    if not re.search(r"[*?#[]", source) or Path(source).exists():
        return False
    from minrl.analysis.imports.detection.sources import source_exists

    return source_exists(source)


def _require_existing_path(source: str) -> Path:
    """The path. Raises `ConfigError` if it does not exist, with a similar name for its first missing part."""
    path = parse_user_path(source, "SOURCE")
    if path.exists() or _is_glob_or_part(source):
        return path
    missing = next((part for part in (path, *path.parents) if part.parent.exists()), path)
    suggestion = did_you_mean(missing.name, _list_visible_entries(missing.parent))
    raise ConfigError(f"{source} not found{suggestion}: give a file or a folder that exists")


def _list_visible_entries(folder: Path) -> list[str]:
    try:
        return sorted(name for name in os.listdir(folder) if not name.startswith("."))
    except OSError:
        return []


def _exists_in_runs_dir(name: str, runs_dir: Path) -> bool:
    is_sweep = find_plan_file(runs_dir / name) or FolderStore(runs_dir).list_trial_folders(name)
    return bool(is_sweep) or find_imported_archive(runs_dir, name) is not None


def _is_sweep_folder(folder: Path) -> bool:
    """Whether minrl wrote this folder. Other tools may have a plan.json, too."""
    if list_submission_files(folder):
        return True
    try:
        trials = read_json(folder / PLAN_FILE).get("trials")
    except OSError, ValueError, RecursionError:
        return False
    return isinstance(trials, list) and all(isinstance(trial, dict) and "trial_id" in trial for trial in trials)


def _list_sweeps_and_imports(runs_dir: Path) -> list[str]:
    sweeps = [name for name in _list_visible_entries(runs_dir) if _is_sweep_folder(runs_dir / name)]
    return [
        *sweeps,
        *(
            name.removesuffix(ARCHIVE_SUFFIX)
            for name in _list_visible_entries(runs_dir / IMPORTED)
            if name.endswith(ARCHIVE_SUFFIX)
        ),
    ]


def _list_studies_if_runs_dir(folder: Path) -> list[str]:
    """The sweeps and imported studies in a runs folder.

    Empty for a folder with other files and no sweep, because TensorBoard also writes to ``runs/``.
    """
    names = _list_sweeps_and_imports(folder)
    has_sweep = any(_is_sweep_folder(folder / name) for name in names)
    return (
        names
        if has_sweep or set(_list_visible_entries(folder)) <= {*names, IMPORTED, "compare", "claims", "reports"}
        else []
    )
