"""Finds the files of sources, and reads each with the reader of its kind."""

import glob
import gzip
import os
import re
import shutil
import tempfile
import zlib
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from shlex import quote

from minrl.analysis.imports import FileProgress, LoggedRun, baseline_file
from minrl.analysis.imports.detection.json_tables import read_json_sheets
from minrl.analysis.imports.detection.printed_metrics import read_printed_metrics
from minrl.analysis.imports.detection.tables import NoNumbersError, parse_sheet
from minrl.analysis.imports.formats import FORMATS, console, sidecars, trackers
from minrl.analysis.imports.formats.markdown import read_markdown_tables
from minrl.analysis.imports.formats.mlflow_runs import NoStoreError, read_mlflow_server
from minrl.analysis.imports.formats.settings import normalize_model_key, read_settings_file
from minrl.analysis.imports.formats.sheet import (
    Sheet,
    SkipReason,
    ToolFormat,
    make_virtual_table_path,
    read_file_head,
)
from minrl.analysis.imports.formats.table_files import read_file_tables
from minrl.analysis.imports.formats.wandb_server import parse_wandb_project, read_wandb_project
from minrl.analysis.imports.groups import group_into_lists
from minrl.analysis.imports.pieces import FilePart, RunPiece
from minrl.analysis.runs.read_options import ReadOptions
from minrl.core.errors import ConfigError
from minrl.core.files import parse_user_path
from minrl.core.limits import MAX_VALUES, LimitError
from minrl.core.tables.sizes import check_text_size
from minrl.core.terminal import escape_unprintable
from minrl.records.earlier_ends import skip_earlier_ends

_TABLE_SUFFIXES = (".csv", ".tsv", ".parquet", ".json", ".jsonl", ".ndjson", ".xlsx", ".xls", ".arrow", ".feather")
SUFFIXES_BY_KIND: Mapping[str, tuple[str, ...]] = {
    "jsonl": (".jsonl", ".ndjson"),
    "json": (".json",),
    "markdown": (".md", ".markdown"),
    "console": (".log", ".txt", ".out"),
}
_KIND_BY_SUFFIX = dict.fromkeys(_TABLE_SUFFIXES, "table") | {
    end: kind for kind, endings in SUFFIXES_BY_KIND.items() for end in endings
}
_TOOL_KINDS = [tool.kind for tool in FORMATS if tool.kind not in ("console", "sidecars")]
FILE_KINDS = tuple(dict.fromkeys((*trackers.KINDS, *_TOOL_KINDS, "jsonl", "table", *SUFFIXES_BY_KIND)))
_SETTINGS_FILE = re.compile(
    r"(^|[-_.])(config|configs|cfg|args|hparams|params|settings|meta|metadata|manifest)\.(json|ya?ml)$", re.IGNORECASE
)
# Files that mark a folder with minrl's own results, or a Python environment.
_SKIPPED_FOLDER_MARKS = ({"index.html", "late_means.csv"}, {"claims.html"}, {"differences.html"}, {"pyvenv.cfg"})
# minrl's default output folders, which are skipped without a note.
_MINRL_OUTPUT_FOLDERS = {"compare", "claims", "reports"}
_IGNORED_FOLDERS = (".git", ".ipynb_checkpoints", "__pycache__", "__MACOSX", "node_modules")
_GZIP_CONSOLE = "compressed console"


@dataclass
class SourceContents:
    """What the sources contain.

    root: the folder above all of them. skipped: the reason for each file without values.
    errors: for files that cannot be read. values: the number of values in all parts.
    other_kinds: the kind of each file that was not read, because another tool's files have the same runs.
    """

    root: Path = Path()
    parts: list[FilePart] = field(default_factory=list)
    skipped: dict[Path, str] = field(default_factory=dict)
    errors: dict[Path, ConfigError] = field(default_factory=dict)
    other_kinds: dict[Path, str] = field(default_factory=dict)
    values: int = 0

    def add(self, part: FilePart) -> None:
        """Raises `LimitError` if the study gets too large."""
        self.values += sum(len(steps) for piece in part.pieces for steps, _ in piece.run.metrics.values())
        if self.values > MAX_VALUES:
            raise LimitError(
                f"{part.file}: the study has more than the limit of {MAX_VALUES:,} values: give fewer runs"
            )
        pieces = [replace(piece, run=_sanitize_run(piece.run, part)) for piece in part.pieces]
        self.parts.append(replace(part, pieces=pieces))


def read_sources(sources: Sequence[str], options: ReadOptions, progress: FileProgress | None = None) -> SourceContents:
    """Reads files, folders, patterns with ``*``, MLflow servers and W&B projects.

    Raises `ConfigError` if one of them gives no values.
    """
    if options.kind is not None and options.kind not in FILE_KINDS:
        raise ConfigError(f"--kind {options.kind} is unknown: choose one of {', '.join(FILE_KINDS)}")
    contents, folders = SourceContents(), []
    for index, source in enumerate(sources):
        first_new = len(contents.parts)
        if (project := parse_wandb_project(source)) is not None:
            contents.add(
                trackers.build_tracker_part(
                    "wandb", read_wandb_project(project, progress, options.step), None, options.step
                )
            )
        elif source.startswith(("http://", "https://")):
            contents.add(trackers.build_tracker_part("mlflow", read_mlflow_server(source, options.experiment)))
        else:
            folders.append(_read_path(source, options, contents, progress))
        if not any(part.pieces for part in contents.parts[first_new:]):
            raise ConfigError(f"{source} has no runs")
        contents.parts[first_new:] = [replace(part, source=index) for part in contents.parts[first_new:]]
    contents.root = Path(os.path.commonpath(folders)) if folders else Path()
    return contents


def _read_path(source: str, options: ReadOptions, contents: SourceContents, progress: FileProgress | None) -> Path:
    """Adds the parts of a file, a folder or a pattern, and returns the folder that contains them."""
    path, title = _split_path_and_part(source)
    if path.suffix.lower() == ".zip" and not path.is_dir():
        raise ConfigError(
            f"{source} is a zip file: unpack it first. "
            f"An archive from `minrl export` needs no import: `minrl compare {quote(source)}`"
        )
    if path.suffix.lower() == ".ipynb":
        raise ConfigError(f"{source} is a notebook: save its table of results as CSV, and give that file")
    matches = _expand_glob(path)
    if not matches:
        raise ConfigError(f"{source} not found: give a file or a folder of logged runs, or the address of a server")
    folder = path if path.is_dir() else Path(os.path.commonpath([match.parent for match in matches]))
    files: list[Path] = []
    for match in matches:
        if match.is_dir():
            files.extend(_walk_files(match, contents.skipped))
        else:
            files.append(match)
    first_new = len(contents.parts)
    _SourceFileReader(contents, options, progress, is_named=path.is_file()).read(files, folder)
    if title is not None:
        titles = [part.title for part in contents.parts[first_new:]]
        if title not in titles:
            raise ConfigError(f"{source}: the file has no such part; it has {', '.join(map(repr, titles))}")
        contents.parts[first_new:] = [part for part in contents.parts[first_new:] if part.title == title]
    if not any(part.pieces for part in contents.parts[first_new:]):
        raise _make_no_runs_error(source, files, contents)
    return folder


def source_exists(source: str) -> bool:
    """Whether a path, a pattern or ``FILE#PART`` names any file or folder."""
    return bool(_expand_glob(_split_path_and_part(source)[0]))


def _split_path_and_part(source: str) -> tuple[Path, str | None]:
    path = Path(os.path.abspath(parse_user_path(source, "SOURCE")))
    if "#" in source and not _expand_glob(path):
        return Path(str(path).rpartition("#")[0]), source.rpartition("#")[2]
    return path, None


def _expand_glob(path: Path) -> list[Path]:
    return [path] if path.exists() else sorted(map(Path, glob.glob(str(path), recursive=True)))


def _make_no_runs_error(source: str, files: Sequence[Path], contents: SourceContents) -> ConfigError:
    errors = [contents.errors[file] for file in files if file in contents.errors]
    serious = [error for error in errors if len(files) == 1 or not isinstance(error, NoNumbersError)]
    if serious:
        return serious[0]
    if len(files) == 1 and contents.skipped.get(files[0], SkipReason.OTHER_FILES) != SkipReason.OTHER_FILES:
        return ConfigError(f"{source} has no runs: {contents.skipped[files[0]]}")
    return ConfigError(
        f"{source} has no logged runs: minrl reads W&B, TensorBoard, MLflow, trainer_state.json, JSON, JSON lines, "
        "tables, Markdown and console logs"
    )


def _walk_files(folder: Path, skipped: dict[Path, str]) -> Iterator[Path]:
    """All files in the folder, sorted, without minrl's own results and Python environments.

    Links to folders are not followed: W&B's ``latest-run`` repeats another run.
    """
    for directory, folders, names in os.walk(folder):
        skip_earlier_ends(folders, names)
        if Path(directory) != folder and any(marks <= set(names) for marks in _SKIPPED_FOLDER_MARKS):
            if "pyvenv.cfg" not in names and _MINRL_OUTPUT_FOLDERS.isdisjoint(
                Path(directory).relative_to(folder).parts[:-1]
            ):
                skipped[Path(directory)] = "folders with minrl's own results"
            folders.clear()
            continue
        # lm-evaluation-harness writes the results of ./model to .__model.
        hidden = [name for name in folders if name.startswith(".") and "__" not in name]
        skipped |= {Path(directory, name): "hidden folders" for name in sorted(hidden) if name not in _IGNORED_FOLDERS}
        folders[:] = sorted(set(folders) - {*hidden, *_IGNORED_FOLDERS})
        skipped |= _find_links_and_hidden_tables(directory, folders, names)
        parent = Path(directory)
        visible = (name for name in sorted(names) if not name.startswith((".", "~$")))
        yield from (parent / name for name in visible if os.path.isfile(f"{directory}/{name}"))


def _find_links_and_hidden_tables(directory: str, folders: Sequence[str], names: Sequence[str]) -> dict[Path, str]:
    links = [Path(directory, name) for name in folders if Path(directory, name).is_symlink()]
    hidden = (Path(directory, name) for name in sorted(names) if name.startswith("."))
    tables = [file for file in hidden if file.suffix.lower() in _TABLE_SUFFIXES]
    return dict.fromkeys(links, "links to folders") | dict.fromkeys(tables, "hidden files")


class _SourceFileReader:
    """Reads the files of one source. is_named: the user has named the file, so it is read whatever its name is."""

    def __init__(
        self, contents: SourceContents, options: ReadOptions, progress: FileProgress | None, is_named: bool
    ) -> None:
        self.contents = contents
        self.options = options
        self.progress = progress
        self.is_named = is_named
        self.done = self.total = 0

    def read(self, files: Sequence[Path], folder: Path) -> None:
        by_reader: dict[str | ToolFormat, list[Path]] = group_into_lists(
            (self._choose_reader(file), file) for file in files
        )
        for reason in SkipReason:
            self.contents.skipped |= dict.fromkeys(by_reader.pop(reason, ()), reason)
        settings, first_new = by_reader.pop("settings", []), len(self.contents.parts)
        kinds = {reader: reader if isinstance(reader, str) else reader.kind for reader in by_reader}
        kinds[_GZIP_CONSOLE] = "console"
        if (user_kind := self.options.kind) is not None and not self.is_named:
            if user_kind not in (present := sorted({kinds[reader] for reader in by_reader})):
                listed = ", ".join(present) or "none"
                raise ConfigError(f"{folder} has no files of the kind {user_kind!r}, only {listed}")
            by_reader = {reader: paths for reader, paths in by_reader.items() if kinds[reader] == user_kind}
        self.total = sum(map(len, by_reader.values()))
        has_runs = self._read_best_tracker(by_reader, folder)
        for reader, paths in by_reader.items():
            if has_runs and kinds[reader] == "console":
                self.contents.other_kinds |= dict.fromkeys(paths, "console")
            elif reader == _GZIP_CONSOLE:
                for file in self._with_progress(paths):
                    self._add_file("console", file, partial(_read_gzip_log, file))
            elif isinstance(reader, ToolFormat):
                self._read_with_format(reader, paths)
            else:
                for file in self._with_progress(paths):
                    self._add_file(reader, file, partial(READERS[reader], file, self.options))
        self._add_settings(settings, first_new)

    def _choose_reader(self, file: Path) -> str | ToolFormat:
        """A kind, a known format, or the reason to skip the file."""
        user_kind = self.options.kind if self.is_named else None
        tracker = trackers.detect_tracker(file)
        if user_kind in trackers.KINDS or (tracker and user_kind is None):
            return user_kind or str(tracker)
        if file.suffix == ".gz" and re.search(r"\.(log|out)\b", file.name):
            return _GZIP_CONSOLE
        kind = self._infer_kind_from_name(file)
        if (kind or file.suffix in (".eval", *console.SUFFIXES)) and (reader := self._detect_format(file)):
            return reader
        return str(user_kind) if user_kind in READERS else kind or SkipReason.OTHER_FILES

    def _infer_kind_from_name(self, file: Path) -> str:
        suffix = file.suffix
        if not self.is_named and suffix.lower() in (".json", ".yaml", ".yml") and _SETTINGS_FILE.search(file.name):
            return "settings"
        ending = Path(file.stem).suffix if suffix == ".gz" else suffix
        ending = ".log" if suffix[1:].isdecimal() and file.stem.endswith(".log") else ending.lower()
        return _KIND_BY_SUFFIX.get(ending, "table" if self.is_named else "")

    def _detect_format(self, file: Path) -> ToolFormat | SkipReason | None:
        start = read_file_head(file)
        if not self.is_named and baseline_file.has_baseline_format(file):
            return SkipReason.BASELINE
        allowed = (tool for tool in FORMATS if self.options.kind in (None, tool.kind) or tool is sidecars.FORMAT)
        tool = next((tool for tool in allowed if tool.recognises(file, start)), None)
        if tool is sidecars.FORMAT:
            return None if self.is_named or file.name == "config.json" else SkipReason.SIDECAR
        return tool

    def _read_best_tracker(self, by_reader: dict[str | ToolFormat, list[Path]], folder: Path) -> bool:
        """Reads only the first tracker with several runs, because trainers log to several. False if there is none."""
        best: list[FilePart] = []
        has_other_files = len(by_reader) > 1
        by_tracker = {kind: by_reader.pop(kind) for kind in trackers.KINDS if kind in by_reader}
        for kind, files in by_tracker.items():
            if sum(len(part.pieces) for part in best) > 1:
                break
            try:
                parts = trackers.read_tracker_files(kind, files, folder, self.options, self._with_progress)
            except NoStoreError as error:
                if not has_other_files:
                    raise
                self.contents.errors |= dict.fromkeys(files, error)
                continue
            best = max(best, parts, key=lambda candidate: sum(len(part.pieces) for part in candidate))
        for part in best:
            self.contents.add(part)
        for kind in by_tracker:
            if not best or kind != best[0].kind:
                self.contents.other_kinds |= {
                    file: kind for file in by_tracker[kind] if file not in self.contents.errors
                }
        return sum(len(part.pieces) for part in best) > 1

    def _read_with_format(self, tool: ToolFormat, files: Sequence[Path]) -> None:
        sheets, unused = tool.read(files)
        self.contents.skipped |= unused
        for sheet in self._with_progress(sheets):
            self._add_file(tool.kind, sheet.file, partial(list, [sheet]))

    def _add_file(self, kind: str, file: Path, read: Callable[[], Sequence[Sheet]]) -> None:
        """Adds the parts of a file, or why it has none. An empty log is a run that has failed."""
        contents = self.contents
        try:
            if kind == "jsonl" and not self.is_named and not file.stat().st_size:
                contents.add(FilePart(kind, [RunPiece(LoggedRun("", str(file), {}, {}))], file, file))
                return
            errors = [sheet_error for sheet in read() if (sheet_error := self._add_sheet(kind, sheet))]
        except LimitError:
            raise
        except ConfigError as error:
            errors = [error]
        is_used = bool(contents.parts) and contents.parts[-1].file == file
        serious = [error for error in errors if not isinstance(error, NoNumbersError)]
        if serious or (errors and not is_used):
            contents.errors[file] = (serious or errors)[0]
        elif not is_used:
            contents.skipped.setdefault(file, SkipReason.NO_TABLE if kind == "markdown" else SkipReason.NO_NUMBERS)

    def _add_sheet(self, kind: str, sheet: Sheet) -> ConfigError | None:
        try:
            part = parse_sheet(sheet, kind, self.options)
        except ConfigError as error:
            return error
        self.contents.add(part)
        return None

    def _add_settings(self, files: Sequence[Path], first_new: int) -> None:
        """Gives runs the settings that lie in their own folder."""
        parts = self.contents.parts
        by_folder: dict[Path, list[int]] = defaultdict(list)
        for index in range(first_new, len(parts)):
            if (file := parts[index].file) is not None and not parts[index].names_runs:
                by_folder[file.parent].append(index)
        for file in files:
            settings = read_settings_file(file) if file.parent in by_folder else {}
            self.contents.skipped[file] = SkipReason.SETTINGS_READ if settings else "settings of no run"
            for index in by_folder.get(file.parent, ()):
                part = parts[index]
                runs = (
                    replace(piece.run, settings=normalize_model_key(settings) | piece.run.settings)
                    for piece in part.pieces
                )
                pieces = [
                    replace(piece, run=_sanitize_run(run, part)) for piece, run in zip(part.pieces, runs, strict=True)
                ]
                parts[index] = replace(part, pieces=pieces)

    def _with_progress[Item](self, items: Iterable[Item]) -> Iterator[Item]:
        for item in items:
            yield item
            self.done += 1
            if self.progress is not None:
                self.progress(min(self.done, self.total), self.total)


def _sanitize_run(run: LoggedRun, part: FilePart) -> LoggedRun:
    """The run without control characters in its names, and with the time of its file if it has none."""
    return replace(
        run,
        name=escape_unprintable(run.name),
        settings={
            escape_unprintable(key): escape_unprintable(value)
            for key, value in normalize_model_key(run.settings).items()
        },
        metrics={escape_unprintable(key): series for key, series in run.metrics.items()},
        started_ms=run.started_ms or (0 if part.file is None else round(1000 * part.file.stat().st_mtime)),
    )


# --- files that any script may have written ---------------------------------------------------------------------------


def _read_table_sheets(file: Path, options: ReadOptions) -> list[Sheet]:
    tables = read_file_tables(
        file, [name for name in (options.variant, options.seed, options.step) if name is not None]
    )
    if len(tables) < 2:
        return [Sheet(rows, file) for rows in tables.values()]
    return [Sheet(rows, file, make_virtual_table_path(file, name), part=name) for name, rows in tables.items()]


def _read_gzip_log(file: Path) -> list[Sheet]:
    """Reads console output in a ``.gz`` file. Raises `ConfigError` if it is corrupted or too large."""
    with tempfile.TemporaryDirectory() as folder:
        plain = Path(folder, "unpacked.log")
        try:
            with gzip.open(file) as packed, open(plain, "wb") as copy:
                check_text_size(packed, is_packed=True, is_lines=True)
                packed.seek(0)
                shutil.copyfileobj(packed, copy)
        except LimitError as error:
            raise LimitError(f"{file}: {error}") from None
        except (OSError, EOFError, zlib.error) as error:
            raise ConfigError(f"{file} cannot be unpacked: {error}") from error
        sheets = console.FORMAT.read([plain])[0] or read_printed_metrics(plain)
    return [replace(sheet, file=file) for sheet in sheets]


READERS: Mapping[str, Callable[[Path, ReadOptions], Sequence[Sheet]]] = {
    "table": _read_table_sheets,
    "jsonl": lambda file, _: read_json_sheets(file),
    "json": lambda file, _: read_json_sheets(file),
    "markdown": lambda file, _: read_markdown_tables(file),
    "console": lambda file, _: read_printed_metrics(file),
}
