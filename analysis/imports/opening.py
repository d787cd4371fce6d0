"""Opens what users name: minrl's sweeps, archives and imported studies, and files, folders and servers of other tools.

All commands on results and `open_study` call `find_sources`. The readers of other tools are imported only when needed.
"""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from minrl.analysis.imports.baseline_file import is_baseline
from minrl.analysis.imports.options import ReadOptions as ReadOptions  # commands import it from here
from minrl.analysis.imports.study_file.description import NAME, load_description, study_file_of
from minrl.analysis.runs import ALL_KEYS, IMPORTED, Runs, drafts
from minrl.analysis.runs.archive import ENDING
from minrl.analysis.runs.load import OnRead
from minrl.analysis.runs.manifest import is_folder_name
from minrl.analysis.runs.source import imported_study, label, open_sources, split_archive
from minrl.analysis.runs.stores.folders import FolderStore
from minrl.analysis.runs.stores.open import open_store, readable
from minrl.core.addresses import default_uri, public, sqlite_file
from minrl.core.commands import command as full_command
from minrl.core.errors import ConfigError, nearest
from minrl.core.files import local_path, read_json
from minrl.core.values import few
from minrl.trainer.records.plan import PLAN_FILE

if TYPE_CHECKING:
    from minrl.analysis.imports.study import Reading

PYTHON = "open_study"  # in place of a command, for advice
_JOINED = 3  # more sources are named after the first
_LONGEST_NAME = 120  # bytes


@dataclass(frozen=True)
class Sources:
    """What a user has named. minrl's own runs are read by `runs`, because a sweep may still be running.

    own: minrl's sweeps, sweep files, archives and imported studies.
    study: all other sources, read as one study.
    lines, warnings: how they were read. See also `lasting_warnings`.
    arguments: the words that open the same runs in another command.
    baselines: the runs of baseline files.
    """

    own: tuple[str, ...]
    runs_dir: Path
    tracking_uri: str | None = None
    study: Runs | None = None
    lines: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    arguments: tuple[str, ...] = ()
    baselines: tuple[Runs, ...] = ()

    @property
    def others(self) -> list[Runs]:
        """The runs that are already read."""
        if self.study is None:
            return list(self.baselines)
        return [self.study, *self.baselines]

    @property
    def label(self) -> str:
        """A title, which is also a file name for results."""
        return ",".join(filter(None, (label(self.own), *(runs.sweep for runs in self.others))))

    def describe_import(self, sweeps: Sequence[Runs]) -> Sequence[str]:
        """Lines on how the files were read. For a study that was imported earlier, the choices that it has stored."""
        return self.lines or [f"When imported: {choice['choice']}" for choice in drafts.choices(sweeps)]

    def runs(
        self, metric_keys: Sequence[str] = ALL_KEYS, progress: OnRead | None = None, environments: bool = False
    ) -> list[Runs]:
        """minrl's own runs as `open_sources` returns them, then the others."""
        sweeps = open_sources(self.own, self.runs_dir, self.tracking_uri, metric_keys, progress, environments)
        for stored in self.baselines:
            name = stored.runs["variant"].iloc[0]
            if any(other is not stored and name in set(other.runs["variant"]) for other in (*sweeps, *self.others)):
                raise ConfigError(f"the baseline {stored.source} has the name of other runs, {name}: rename the file")
        return [*sweeps, *self.others]


def find_sources(
    sources: Sequence[str],
    runs_dir: Path,
    tracking_uri: str | None = None,
    options: ReadOptions | None = None,
    command: str = "compare",
    progress: OnRead | None = None,
) -> Sources:
    """Sorts the names into minrl's own and others, and reads all others as one study. Advice names `command`.

    A sweep or an imported study wins over a folder of the same name. Raises `ConfigError` for a name that is not found,
    for sources that form no study, and for reading options without a source to which they apply.
    """
    options = options or ReadOptions()
    baseline_files = list(filter(is_baseline_file, sources))
    classifier = _Sorter(runs_dir, tracking_uri, command, is_read_anyway=bool(options.kind or options.experiment))
    names = [(source, classifier.find_minrl_source(source)) for source in sources if source not in baseline_files]
    sweeps = tuple(name for _, name in names if name is not None)
    external = [source for source, name in names if name is None]
    flags = options.arguments()
    arguments = (*sweeps, *map(public, external), *flags, *baseline_files)
    opened = Sources(sweeps, runs_dir, tracking_uri, warnings=tuple(classifier.warnings), arguments=arguments)
    if external:
        name = study_name(external, options)
        if _is_stored(name, runs_dir) or name in sweeps:  # or their results would overwrite each other
            name += "@files"
        result = read_files(external, options, name, command, progress)
        warnings = (*opened.warnings, *result.warnings)
        opened = replace(opened, study=result.study.runs(), lines=tuple(result.lines), warnings=warnings)
    elif flags:
        raise _unused_option_error(flags, sweeps, runs_dir, command)
    if not baseline_files:
        return opened
    from minrl.analysis.imports.baseline_runs import read_baseline  # only here, because it needs the readers

    baselines = tuple(read_baseline(local_path(file, "SOURCE")) for file in dict.fromkeys(baseline_files))
    return replace(opened, baselines=baselines)


def is_baseline_file(source: str) -> bool:
    """Whether a name is that of a file from `minrl compare --save-baseline`."""
    return source.lower().endswith(".json") and not _is_address(source) and is_baseline(local_path(source, "SOURCE"))


def read_files(
    sources: Sequence[str], options: ReadOptions, name: str, command: str, progress: OnRead | None = None
) -> Reading:
    """Files, folders and servers of other tools as one study. Raises `ConfigError` if they form none."""
    from minrl.analysis.imports.read_files import read

    # Archives need not exist as files, because they may be built in.
    paths = [source for source in sources if not _is_address(source) and not source.endswith(ENDING)]
    real_paths = [os.path.realpath(_existing(source)) if source in paths else source for source in sources]
    for source, real_path in zip(sources, real_paths, strict=True):
        if real_paths.count(real_path) > 1:
            raise ConfigError(f"{public(source)} is named twice: name it once")
    return read(sources, options, name, "compare" if command == PYTHON else command, progress)


def stated_baseline(sources: Sequence[str]) -> str | None:
    """The baseline of the study files among these sources. Raises `ConfigError` if one is not valid."""
    paths = (local_path(source, "SOURCE") for source in sources if source and not _is_address(source))
    files = list(filter(None, map(study_file_of, paths)))
    return load_description(files, ReadOptions()).baseline if files else None


def as_argument(source: str | os.PathLike[str]) -> str:
    """A source as text. A `Path` that exists stays a path, because `Path` drops the ``./`` that would mark it."""
    text = os.fspath(source)
    is_bare = not isinstance(source, str) and text == Path(text).name and Path(text).exists()
    return f"./{text}" if is_bare else text


def lasting_warnings(sources: Sequence[Runs]) -> list[str]:
    """The warnings that imported runs keep, because they apply to every result."""
    plans = [(runs.plan or {}).get(IMPORTED) or {} for runs in sources]
    return list(dict.fromkeys(str(line) for plan in plans for line in plan.get("warnings", ())))


def study_name(sources: Sequence[str], options: ReadOptions) -> str:
    """A name for these sources that is valid as a folder: ``results`` for ``../results/``, ``a+b`` for two files."""
    parts = list(dict.fromkeys(_short_name(source, options.experiment) for source in sources))
    name = "+".join(parts) if len(parts) <= _JOINED else f"{parts[0]}+{len(parts) - 1}_more"
    name = "".join(char if char.isprintable() and char not in "/\\:," else "_" for char in name).lstrip(".~- ")
    return name.encode()[:_LONGEST_NAME].decode(errors="ignore") or "study"


def _short_name(source: str, experiment: str | None) -> str:
    if _is_address(source):
        return experiment or re.split("[/?#]", public(source).partition("?")[0].rstrip("/"))[-1]
    path = Path(os.path.abspath(local_path(source, "SOURCE")))
    path = next(
        parent for parent in (path, *path.parents) if "*" not in str(parent) or parent.exists()
    )  # above a pattern
    path = path.parent if path.name == NAME else path
    return path.name if path.is_dir() else Path(path.name.removesuffix(".gz")).stem


class _Sorter:
    """Decides which names are minrl's own. is_read_anyway: a runs folder is read like a folder of another tool."""

    def __init__(self, runs_dir: Path, tracking_uri: str | None, command: str, is_read_anyway: bool) -> None:
        self._runs_dir, self._tracking_uri = runs_dir, tracking_uri
        self._uri = tracking_uri or default_uri(runs_dir)
        self._command, self._is_read_anyway = command, is_read_anyway
        self.warnings: list[str] = []

    def find_minrl_source(self, source: str) -> str | None:
        """The name for `open_sources`, or None for a source of another tool."""
        if not source:
            raise ConfigError("a name is empty: give a sweep, a file or a folder")
        if _is_address(source):
            return None
        path = local_path(source, "SOURCE")
        if path.is_file() and study_file_of(path) is not None:
            return None
        if not path.is_dir() and (path.suffix in (".yaml", ".yml") or split_archive(source)[0] is not None):
            return source
        is_name = source == path.name and is_folder_name(source) and not _is_pattern(source)
        if is_name and (_is_stored(source, self._runs_dir) or (not path.is_file() and self._is_in_store(source))):
            if path.exists() and not _is_sweep(path):
                kind = "imported study" if imported_study(self._runs_dir, source) else "sweep"
                other = "folder" if path.is_dir() else "file"
                self.warnings.append(f"{source} is the {kind} of this name: write ./{source} for the {other}")
            return source
        return self._resolve_folder(source, path) if _existing(source).is_dir() else None

    def _is_in_store(self, name: str) -> bool:
        """Whether the store has a sweep that the runs folder lacks. Raises `ConfigError` if it is no folder either."""
        is_folder, file = Path(name).exists(), sqlite_file(self._uri)
        sweeps, searched = [], str(self._runs_dir.absolute())
        if file is None or file.is_file():
            try:
                with readable(self._uri):
                    store = open_store(self._uri)
                    if store.runs(name, "trial") or store.runs(name, "sweep"):
                        return True
                    sweeps, searched = [] if is_folder else store.list_sweeps(), public(self._uri)
            except ConfigError as error:
                if not is_folder:
                    raise ConfigError(f"{name} not found as a file or folder, and {error}") from error
                self.warnings.append(f"{name} is read as a folder, because {error}")
        if is_folder:
            return False
        sweeps = sorted({*sweeps, *_stored_names(self._runs_dir)})
        suggestion = nearest(name, sorted({*sweeps, *_names_in(Path())}), most=3)
        hint = (
            f"It has {few(sweeps, 12)}"
            if sweeps
            else "Check the path, or give --runs-dir or --tracking-uri (in Python: runs_dir or tracking_uri)"
        )
        raise ConfigError(
            f"{name} not found{suggestion}: no such file or folder, and no sweep {name!r} in {searched}. {hint}"
        )

    def _resolve_folder(self, source: str, path: Path) -> str | None:
        folder = Path(os.path.abspath(path))
        if study_file_of(folder) is not None:
            return None
        if _is_sweep(folder):
            if folder.parent.resolve() == self._runs_dir.resolve():
                return folder.name
            command = self._format_open_command(folder.name, Path(os.path.normpath(path / "..")))
            raise ConfigError(f"{source} is a sweep in another runs folder: use {command}")
        if not self._is_read_anyway and (names := _studies_in(folder)):
            command = self._format_open_command(names[0], path)
            raise ConfigError(f"{source} is a runs folder with {few(names, 12)}: name one of them, as in {command}")
        return None

    def _format_open_command(self, name: str, runs_dir: Path) -> str:
        if self._command == PYTHON:
            return f"`{PYTHON}({name!r}, runs_dir={str(runs_dir)!r})`"
        target = [f"{name}{ENDING}"] if self._command == "export" else []
        return f"`{full_command(shlex.join([self._command, name, *target]), runs_dir, self._tracking_uri)}`"


def _unused_option_error(flags: Sequence[str], sweeps: Sequence[str], runs_dir: Path, command: str) -> ConfigError:
    flag = f"{flags[0].removeprefix('--')}=" if command == PYTHON else flags[0]
    if folder := next((name for name in sweeps if name == Path(name).name and Path(name).is_dir()), None):
        advice = f"leave it out, or write ./{folder} to read the folder"
    elif any(imported_study(runs_dir, name) for name in sweeps):
        advice = "leave it out, or import the files again with it and --force"
    else:
        advice = "leave it out"
    return ConfigError(f"{flag} is for reading files of other tools, not for {few(sweeps, 3)}: {advice}")


def _is_address(source: str) -> bool:
    return source.startswith("wandb:") or re.match(r"[a-z][\w+]*://", source) is not None


def _is_pattern(source: str) -> bool:
    """Whether it names files by ``*``, or a part of a file by ``#``."""
    if not re.search(r"[*?#[]", source) or Path(source).exists():
        return False
    from minrl.analysis.imports.detection.sources import exists

    return exists(source)


def _existing(source: str) -> Path:
    """The path. Raises `ConfigError` if it does not exist, with a similar name for its first missing part."""
    path = local_path(source, "SOURCE")
    if path.exists() or _is_pattern(source):
        return path
    missing = next((part for part in (path, *path.parents) if part.parent.exists()), path)
    suggestion = nearest(missing.name, _names_in(missing.parent))
    raise ConfigError(f"{source} not found{suggestion}: give a file or a folder that exists")


def _names_in(folder: Path) -> list[str]:
    try:
        return sorted(name for name in os.listdir(folder) if not name.startswith("."))
    except OSError:
        return []


def _is_stored(name: str, runs_dir: Path) -> bool:
    is_sweep = (runs_dir / name / PLAN_FILE).is_file() or FolderStore(runs_dir).list_trial_folders(name) is not None
    return is_sweep or imported_study(runs_dir, name) is not None


def _is_sweep(folder: Path) -> bool:
    """Whether minrl wrote this folder. Other tools may have a plan.json, too."""
    try:
        trials = read_json(folder / PLAN_FILE).get("trials")
    except (OSError, ValueError, RecursionError):
        return False
    return isinstance(trials, list) and all(isinstance(trial, dict) and "trial_id" in trial for trial in trials)


def _stored_names(runs_dir: Path) -> list[str]:
    sweeps = [name for name in _names_in(runs_dir) if _is_sweep(runs_dir / name)]
    return [*sweeps, *(name.removesuffix(ENDING) for name in _names_in(runs_dir / IMPORTED) if name.endswith(ENDING))]


def _studies_in(folder: Path) -> list[str]:
    """The sweeps and imported studies in a runs folder.

    Empty for a folder with other files and no sweep, because TensorBoard also writes to ``runs/``.
    """
    names = _stored_names(folder)
    has_sweep = any(_is_sweep(folder / name) for name in names)
    return names if has_sweep or set(_names_in(folder)) <= {*names, IMPORTED, "compare", "claims", "reports"} else []
