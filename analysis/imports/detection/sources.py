"""Finds the files of sources, and reads each with the reader of its kind."""

from __future__ import annotations

import glob
import os
import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from shlex import quote

from minrl.analysis.imports import LoggedRun, baseline_file
from minrl.analysis.imports.detection.files import READERS, TABLES, is_table, read_packed_log
from minrl.analysis.imports.detection.tables import NoNumbersError, part_of
from minrl.analysis.imports.detection.texts import read_printed
from minrl.analysis.imports.formats import FORMATS, console, sidecars, trackers
from minrl.analysis.imports.formats.mlflow_runs import read_server
from minrl.analysis.imports.formats.settings import read_settings, with_model
from minrl.analysis.imports.formats.sheet import Format, Sheet, Skip
from minrl.analysis.imports.formats.wandb_server import project_of, read_project
from minrl.analysis.imports.groups import lists_by_key
from minrl.analysis.imports.options import ReadOptions
from minrl.analysis.imports.pieces import Part, Piece
from minrl.core.errors import ConfigError
from minrl.core.files import local_path
from minrl.core.limits import VALUES, LimitError
from minrl.core.terminal import escape_all

Progress = Callable[[int, int], None]  # arguments: files read so far, files to read

ENDINGS: Mapping[str, tuple[str, ...]] = {
    "jsonl": (".jsonl", ".ndjson"),
    "json": (".json",),
    "markdown": (".md", ".markdown"),
    "console": (".log", ".txt", ".out"),
}
_BY_ENDING = dict.fromkeys(TABLES, "table") | {end: kind for kind, endings in ENDINGS.items() for end in endings}
_KINDS_OF_TOOLS = [known.kind for known in FORMATS if known.kind not in ("console", "sidecars")]
KINDS = tuple(dict.fromkeys((*trackers.KINDS, *_KINDS_OF_TOOLS, "jsonl", "table", *ENDINGS)))
NO_NUMBERS, OTHER_FILES, SETTINGS_READ = Skip.NO_NUMBERS, Skip.OTHER_FILES, Skip.SETTINGS_READ
_SETTINGS = re.compile(
    r"(^|[-_.])(config|configs|cfg|args|hparams|params|settings|meta|metadata|manifest)\.(json|ya?ml)$", re.IGNORECASE
)
_OURS = ({"index.html", "late_means.csv"}, {"claims.html"}, {"differences.html"}, {"pyvenv.cfg"})
_OUR_FOLDERS = {"compare", "claims", "reports"}  # where minrl writes by default; elsewhere, it names what it skips
_OF_TOOLS = (".git", ".ipynb_checkpoints", "__pycache__", "__MACOSX", "node_modules")
_PACKED = "compressed console"
# Whole files that cannot have results. Their readers would need a hundred times as long to find that out.
_ONLY_TEXT = {
    "markdown": re.compile(rb"[^|]*"),
    "console": re.compile(rb"[A-Za-z][^:=,;|\t\n]*\n?|[A-Za-z][^\d,;|\t]*"),
    "json": re.compile(rb'\s*\{(?:\s*"\w+"\s*:\s*"[A-Za-z]+ [^"\\]*"\s*+,?)++\}\s*'),
}
_START = 1 << 16  # bytes that show the format of a file


@dataclass
class Found:
    """What the sources contain.

    root: the folder above all of them. skipped: the reason for each file that gave nothing. errors: of those that
    cannot be read. other_kinds: the kind of those that another tool's files make unnecessary.
    """

    root: Path = Path()
    parts: list[Part] = field(default_factory=list)
    skipped: dict[Path, str] = field(default_factory=dict)
    errors: dict[Path, ConfigError] = field(default_factory=dict)
    other_kinds: dict[Path, str] = field(default_factory=dict)
    values: int = 0

    def add(self, part: Part) -> None:
        """Raises `LimitError` if the study gets too large."""
        self.values += sum(len(steps) for piece in part.pieces for steps, _ in piece.run.metrics.values())
        if self.values > VALUES:
            raise LimitError(f"{part.file}: the study has more than the limit of {VALUES:,} values: give fewer runs")
        self.parts.append(replace(part, pieces=[replace(piece, run=_safe(piece.run, part)) for piece in part.pieces]))


def read_sources(given: Sequence[str], options: ReadOptions, progress: Progress | None = None) -> Found:
    """Reads files, folders, patterns with ``*``, MLflow servers and W&B projects.

    Raises `ConfigError` if one of them gives no values.
    """
    if options.kind is not None and options.kind not in KINDS:
        raise ConfigError(f"--kind {options.kind} is unknown: choose one of {', '.join(KINDS)}")
    found, folders = Found(), []
    for place, source in enumerate(given):
        before = len(found.parts)
        if (project := project_of(source)) is not None:
            found.add(trackers.part_of("wandb", read_project(project, progress, options.step), None, options.step))
        elif source.startswith(("http://", "https://")):
            found.add(trackers.part_of("mlflow", read_server(source, options.experiment)))
        else:
            folders.append(_read_path(source, options, found, progress))
        if not any(part.pieces for part in found.parts[before:]):
            raise ConfigError(f"{source} has no runs")
        found.parts[before:] = [replace(part, source=place) for part in found.parts[before:]]
    found.root = Path(os.path.commonpath(folders)) if folders else Path()
    return found


def _read_path(source: str, options: ReadOptions, found: Found, progress: Progress | None) -> Path:
    """Adds the parts of a file, a folder or a pattern, and returns the folder that contains them."""
    path, title = _path_and_part(source)
    if path.suffix.lower() == ".zip" and not path.is_dir():
        raise ConfigError(
            f"{source} is a zip file: unpack it first. "
            f"An archive from `minrl export` needs no import: `minrl compare {quote(source)}`"
        )
    if path.suffix.lower() == ".ipynb":
        raise ConfigError(f"{source} is a notebook: save its table of results as CSV, and give that file")
    matches = _matches(path)
    if not matches:
        raise ConfigError(f"{source} not found: give a file or a folder of logged runs, or the address of a server")
    folder = path if path.is_dir() else Path(os.path.commonpath([each.parent for each in matches]))
    files = [file for each in matches for file in (_files(each, found.skipped) if each.is_dir() else [each])]
    before = len(found.parts)
    _Reader(found, options, progress, is_named=path.is_file()).read(files, folder)
    if title is not None:
        titles = [part.title for part in found.parts[before:]]
        if title not in titles:
            raise ConfigError(f"{source}: the file has no such part; it has {', '.join(map(repr, titles))}")
        found.parts[before:] = [part for part in found.parts[before:] if part.title == title]
    if not any(part.pieces for part in found.parts[before:]):
        raise _nothing(source, files, found)
    return folder


def exists(source: str) -> bool:
    """Whether a path, a pattern or ``FILE#PART`` names any file or folder."""
    return bool(_matches(_path_and_part(source)[0]))


def _path_and_part(source: str) -> tuple[Path, str | None]:
    path = Path(os.path.abspath(local_path(source, "SOURCE")))
    if "#" in source and not _matches(path):
        return Path(str(path).rpartition("#")[0]), source.rpartition("#")[2]
    return path, None


def _matches(path: Path) -> list[Path]:
    return [path] if path.exists() else sorted(map(Path, glob.glob(str(path), recursive=True)))


def _nothing(source: str, files: Sequence[Path], found: Found) -> ConfigError:
    errors = [found.errors[file] for file in files if file in found.errors]
    grave = [error for error in errors if len(files) == 1 or not isinstance(error, NoNumbersError)]
    if grave:
        return grave[0]
    if len(files) == 1 and found.skipped.get(files[0], OTHER_FILES) != OTHER_FILES:
        return ConfigError(f"{source} has no runs: {found.skipped[files[0]]}")
    return ConfigError(
        f"{source} has no logged runs: minrl reads W&B, TensorBoard, MLflow, trainer_state.json, JSON, JSON lines, "
        "tables, Markdown and console logs"
    )


def _files(folder: Path, skipped: dict[Path, str]) -> Iterator[Path]:
    """All files in the folder, sorted, without minrl's own results and Python environments.

    Links to folders are not followed: W&B's ``latest-run`` repeats another run.
    """
    for place, folders, names in os.walk(folder):
        if Path(place) != folder and any(marks <= {*names} for marks in _OURS):
            if "pyvenv.cfg" not in names and _OUR_FOLDERS.isdisjoint(Path(place).relative_to(folder).parts[:-1]):
                skipped[Path(place)] = "folders with minrl's own results"
            folders.clear()
            continue
        # lm-evaluation-harness writes the results of ./model to .__model.
        hidden = [name for name in folders if name.startswith(".") and "__" not in name]
        skipped |= {Path(place, name): "hidden folders" for name in sorted(hidden) if name not in _OF_TOOLS}
        folders[:] = sorted({*folders} - {*hidden, *_OF_TOOLS})
        links = [Path(place, name) for name in folders if Path(place, name).is_symlink()]
        skipped |= dict.fromkeys(links, "links to folders")
        dotted = [Path(place, name) for name in sorted(names) if name.startswith(".") and is_table(Path(name))]
        skipped |= dict.fromkeys(dotted, "hidden files")
        parent, listed = Path(place), (name for name in sorted(names) if not name.startswith((".", "~$")))
        yield from (parent / name for name in listed if os.path.isfile(f"{place}/{name}"))


class _Reader:
    """Reads the files of one source. is_named: the user has named the file, so it is read whatever its name is."""

    def __init__(self, found: Found, options: ReadOptions, progress: Progress | None, is_named: bool) -> None:
        self.found, self.options, self.progress, self.is_named = found, options, progress, is_named
        self.done = self.total = 0

    def read(self, files: Sequence[Path], folder: Path) -> None:
        by_reader: dict[str | Format, list[Path]] = lists_by_key((self._reader_of(file), file) for file in files)
        for reason in Skip:
            self.found.skipped |= dict.fromkeys(by_reader.pop(reason, ()), reason)
        settings, before = by_reader.pop("settings", []), len(self.found.parts)
        kinds = {reader: reader if isinstance(reader, str) else reader.kind for reader in by_reader}
        kinds[_PACKED] = "console"
        if (asked := self.options.kind) is not None and not self.is_named:
            if asked not in (there := sorted({kinds[reader] for reader in by_reader})):
                raise ConfigError(f"{folder} has no files of the kind {asked!r}, only {', '.join(there) or 'none'}")
            by_reader = {reader: them for reader, them in by_reader.items() if kinds[reader] == asked}
        self.total = sum(map(len, by_reader.values()))
        has_runs = self._trackers(by_reader, folder)
        for reader, them in by_reader.items():
            if has_runs and kinds[reader] == "console":
                self.found.other_kinds |= dict.fromkeys(them, "console")
            elif reader == _PACKED:
                for file in self._counted(them):
                    self._add("console", file, partial(read_packed_log, file))
            elif isinstance(reader, Format):
                self._of_format(reader, them)
            else:
                for file in self._counted(them):
                    self._add(reader, file, partial(READERS[reader], file, self.options))
        self._add_settings(settings, before)

    def _reader_of(self, file: Path) -> str | Format:
        """A kind, a known format, or the reason to skip the file."""
        asked = self.options.kind if self.is_named else None
        tracker = trackers.kind_of(file)
        if asked in trackers.KINDS or (tracker and asked is None):
            return asked or str(tracker)
        if file.suffix == ".gz" and re.search(r"\.(log|out)\b", file.name):
            return _PACKED
        kind = self._kind_by_name(file)
        if (kind or file.suffix in (".eval", *console.SUFFIXES)) and (reader := self._reader_by_content(file, kind)):
            return reader
        return str(asked) if asked in READERS else kind or OTHER_FILES

    def _kind_by_name(self, file: Path) -> str:
        suffix = file.suffix
        if not self.is_named and suffix.lower() in (".json", ".yaml", ".yml") and _SETTINGS.search(file.name):
            return "settings"
        ending = Path(file.stem).suffix if suffix == ".gz" else suffix
        ending = ".log" if suffix[1:].isdecimal() and file.stem.endswith(".log") else ending.lower()
        return _BY_ENDING.get(ending, "table" if self.is_named else "")

    def _reader_by_content(self, file: Path, kind: str) -> Format | Skip | None:
        with open(file, "rb", buffering=0) as opened:
            start = opened.read(_START)
        if not self.is_named and len(start) < _START and kind in _ONLY_TEXT and _ONLY_TEXT[kind].fullmatch(start):
            return Skip.NO_TABLE if kind == "markdown" else NO_NUMBERS
        if not self.is_named and baseline_file.is_baseline(file):
            return Skip.BASELINE
        allowed = (known for known in FORMATS if self.options.kind in (None, known.kind) or known is sidecars.FORMAT)
        known = next((known for known in allowed if known.recognises(file, start)), None)
        if known is sidecars.FORMAT:
            return None if self.is_named or file.name == "config.json" else Skip.SIDECAR
        return known

    def _trackers(self, by_reader: dict[str | Format, list[Path]], folder: Path) -> bool:
        """Reads only the first tracker with several runs, because trainers log to several. False if there is none."""
        best: list[Part] = []
        others = len(by_reader) > 1
        there = {kind: by_reader.pop(kind) for kind in trackers.KINDS if kind in by_reader}
        for kind, files in there.items():
            if sum(len(part.pieces) for part in best) > 1:
                break
            try:
                parts = trackers.read(kind, files, folder, self.options, self._counted)
            except trackers.NoStoreError as error:
                if not others:
                    raise
                self.found.errors |= dict.fromkeys(files, error)
                continue
            best = max(best, parts, key=lambda each: sum(len(part.pieces) for part in each))
        for part in best:
            self.found.add(part)
        for kind in (kind for kind in there if not best or kind != best[0].kind):
            self.found.other_kinds |= {file: kind for file in there[kind] if file not in self.found.errors}
        return sum(len(part.pieces) for part in best) > 1

    def _of_format(self, known: Format, files: Sequence[Path]) -> None:
        for together in [[file] for file in files] if known is console.FORMAT else [files]:
            sheets, unused = known.read(together)
            self.found.skipped |= unused
            for sheet in self._counted(sheets):
                self._add(known.kind, sheet.file, partial(list, [sheet]))
            if known is console.FORMAT:
                self._add(known.kind, together[0], partial(read_printed, together[0], only_results=bool(sheets)))

    def _add(self, kind: str, file: Path, read: Callable[[], Sequence[Sheet]]) -> None:
        """Adds the parts of a file, or why it has none. An empty log is a run that has failed."""
        found = self.found
        try:
            if kind == "jsonl" and not self.is_named and not file.stat().st_size:
                found.add(Part(kind, [Piece(LoggedRun("", str(file), {}, {}))], file, file))
                return
            problems = [problem for sheet in read() if (problem := self._add_sheet(kind, sheet))]
        except LimitError:
            raise
        except ConfigError as error:
            problems = [error]
        is_used = bool(found.parts) and found.parts[-1].file == file
        grave = [error for error in problems if not isinstance(error, NoNumbersError)]
        if grave or (problems and not is_used):
            found.errors[file] = (grave or problems)[0]
        elif is_used and found.skipped.get(file) == Skip.NO_METRICS:
            del found.skipped[file]
        elif not is_used:
            found.skipped.setdefault(file, Skip.NO_TABLE if kind == "markdown" else NO_NUMBERS)

    def _add_sheet(self, kind: str, sheet: Sheet) -> ConfigError | None:
        try:
            part = part_of(sheet, kind, self.options)
        except ConfigError as error:
            return error
        self.found.add(part)
        return None

    def _add_settings(self, files: Sequence[Path], before: int) -> None:
        """Gives runs the settings that lie in their own folder."""
        parts = self.found.parts
        by_folder: dict[Path, list[int]] = defaultdict(list)
        for place in range(before, len(parts)):
            if (file := parts[place].file) is not None and not parts[place].names_runs:
                by_folder[file.parent].append(place)
        for file in files:
            settings = read_settings(file) if file.parent in by_folder else {}
            self.found.skipped[file] = SETTINGS_READ if settings else "settings of no run"
            for place in by_folder.get(file.parent, ()):
                part = parts[place]
                runs = (replace(piece.run, settings=with_model(settings) | piece.run.settings) for piece in part.pieces)
                pieces = [replace(piece, run=_safe(run, part)) for piece, run in zip(part.pieces, runs, strict=True)]
                parts[place] = replace(part, pieces=pieces)

    def _counted(self, items: Iterable[trackers.Item]) -> Iterator[trackers.Item]:
        for item in items:
            yield item
            self.done += 1
            if self.progress is not None:
                self.progress(min(self.done, self.total), self.total)


def _safe(run: LoggedRun, part: Part) -> LoggedRun:
    """The run without control characters in its names, and with the time of its file if it has none."""
    return replace(
        run,
        name=escape_all(run.name),
        settings={escape_all(key): escape_all(value) for key, value in with_model(run.settings).items()},
        metrics={escape_all(key): series for key, series in run.metrics.items()},
        started_ms=run.started_ms or (0 if part.file is None else round(1000 * part.file.stat().st_mtime)),
    )
