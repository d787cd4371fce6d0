"""Finds the files of sources, and reads each with the reader of its kind."""

import glob
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from shlex import quote

from minrl.analysis.imports import baseline_file
from minrl.analysis.imports.detection.parts import FilePart, FoundPiece, ToolFiles
from minrl.analysis.imports.detection.tables import parse_sheet
from minrl.analysis.imports.formats import FORMATS, console, sidecars, trackers
from minrl.analysis.imports.formats.mlflow_runs import NoStoreError
from minrl.analysis.imports.formats.opener import FileOpener
from minrl.analysis.imports.formats.sheet import (
    HEAD_BYTES,
    NoNumbersError,
    Sheet,
    SkipReason,
    ToolFormat,
    read_file_head,
)
from minrl.analysis.imports.groups import group_into_lists
from minrl.analysis.imports.study_file.sheet_values import complete_run
from minrl.analysis.runs.read_options import ReadOptions
from minrl.core.errors import ConfigError
from minrl.core.files import parse_user_path
from minrl.core.limits import MAX_VALUES, LimitError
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
_FORMAT_BY_KIND = {
    "json": "records",
    "jsonl": "records",
    "console": "printed",
    "markdown": "markdown",
    "table": "table",
}
_TEXT_SUFFIXES = frozenset((".csv", ".tsv", *(suffix for suffixes in SUFFIXES_BY_KIND.values() for suffix in suffixes)))
_RESULT_WORD = re.compile(
    rb"acc|reward|score|loss|pass|correct|success|solved|match|\bem\b|f1\"|result|metric|step|iter|epoch|seed", re.I
)
_MAX_OTHER_FILES = 300  # small files without a `_RESULT_WORD`. More of them next to results are data, or a cache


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
    opener: FileOpener = field(default_factory=FileOpener)

    def add(self, part: FilePart) -> None:
        """Raises `LimitError` if the study gets too large."""
        self.values += sum(len(steps) for piece in part.pieces for steps, _ in piece.run.metrics.values())
        if self.values > MAX_VALUES:
            raise LimitError(
                f"{part.file}: the study has more than the limit of {MAX_VALUES:,} values: give fewer runs"
            )
        self.parts.append(part)


def read_sources(sources: Sequence[str], options: ReadOptions, opener: FileOpener) -> SourceContents:
    """Reads files, folders, patterns with ``*``, MLflow servers and W&B projects.

    Raises `ConfigError` if one of them gives no values.
    """
    if options.kind is not None and options.kind not in FILE_KINDS:
        raise ConfigError(f"--kind {options.kind} is unknown: choose one of {', '.join(FILE_KINDS)}")
    contents = SourceContents(find_common_folder(sources), opener=opener)
    for index, source in enumerate(sources):
        first_new = len(contents.parts)
        if server := opener.open_server(source, options):
            contents.add(_build_tracker_part(*server, options))
        else:
            _read_path(source, options, contents)
        if not any(part.pieces for part in contents.parts[first_new:]):
            raise ConfigError(f"{source} has no runs")
        contents.parts[first_new:] = [replace(part, source=index) for part in contents.parts[first_new:]]
    return contents


def _read_path(source: str, options: ReadOptions, contents: SourceContents) -> None:
    """Adds the parts of a file, a folder or a pattern."""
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
    folder = find_common_folder([source])
    files: list[Path] = []
    for match in matches:
        if match.is_dir():
            files.extend(_walk_files(match, contents.skipped))
        else:
            files.append(match)
    first_new = len(contents.parts)
    _SourceFileReader(contents, options, folder, is_named=path.is_file()).read(files)
    if title is not None:
        titles = [part.title for part in contents.parts[first_new:]]
        if title not in titles:
            raise ConfigError(f"{source}: the file has no such part; it has {', '.join(map(repr, titles))}")
        contents.parts[first_new:] = [part for part in contents.parts[first_new:] if part.title == title]
    if not any(part.pieces for part in contents.parts[first_new:]):
        raise _make_no_runs_error(source, files, contents)


def find_common_folder(sources: Sequence[str]) -> Path:
    """The folder that contains all of these sources; the working folder if none is a local file or folder."""
    folders = []
    for source in sources:
        if "://" not in source:
            path = _split_path_and_part(source)[0]
            folders += [path] if path.is_dir() else [match.parent for match in _expand_glob(path)]
    return Path(os.path.commonpath(folders)) if folders else Path.cwd()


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
        visible = (f"{directory}/{name}" for name in sorted(names) if not name.startswith((".", "~$")))
        yield from map(Path, filter(os.path.isfile, visible))


def _find_links_and_hidden_tables(directory: str, folders: Sequence[str], names: Sequence[str]) -> dict[Path, str]:
    links = [Path(directory, name) for name in folders if Path(directory, name).is_symlink()]
    hidden = (Path(directory, name) for name in sorted(names) if name.startswith("."))
    tables = [file for file in hidden if file.suffix.lower() in _TABLE_SUFFIXES]
    return dict.fromkeys(links, "links to folders") | dict.fromkeys(tables, "hidden files")


class _SourceFileReader:
    """Reads the files of one source. is_named: the user has named the file, so it is read whatever its name is."""

    def __init__(self, contents: SourceContents, options: ReadOptions, folder: Path, is_named: bool) -> None:
        self.contents, self.opener = contents, contents.opener
        self.options = options
        self.folder = folder
        self.is_named = is_named

    def read(self, files: Sequence[Path]) -> None:
        by_reader: dict[str | ToolFormat, list[Path]] = group_into_lists(
            (self._choose_reader(file), file) for file in self._skip_unrelated_files(files)
        )
        for reason in SkipReason:
            self.contents.skipped |= dict.fromkeys(by_reader.pop(reason, ()), reason)
        settings, first_new = by_reader.pop("settings", []), len(self.contents.parts)
        kinds = {reader: reader if isinstance(reader, str) else reader.kind for reader in by_reader}
        if (user_kind := self.options.kind) is not None and not self.is_named:
            if user_kind not in (present := sorted({kinds[reader] for reader in by_reader})):
                listed = ", ".join(present) or "none"
                raise ConfigError(f"{self.folder} has no files of the kind {user_kind!r}, only {listed}")
            by_reader = {reader: paths for reader, paths in by_reader.items() if kinds[reader] == user_kind}
        has_runs = self._read_best_tracker(by_reader)
        for reader, paths in by_reader.items():
            if has_runs and kinds[reader] == "console":
                self.contents.other_kinds |= dict.fromkeys(paths, "console")
            elif isinstance(reader, ToolFormat):
                sheets, unused = self.opener.open_tool(reader.kind, paths, self.folder, self.options)
                self.contents.skipped |= unused
                tool_files = ToolFiles(self.folder, tuple(paths))
                for sheet in sheets:
                    self._add_sheets(reader.kind, sheet.file, [sheet], tool_files)
            else:
                for file in self.opener.with_progress(paths):
                    self._add_file(reader, file)
        self._add_settings(settings, first_new)

    def _skip_unrelated_files(self, files: Sequence[Path]) -> Sequence[Path]:
        """Leaves out a mass of files that no word connects with results, because each would take milliseconds."""
        if len(files) <= _MAX_OTHER_FILES:
            return files
        words = re.compile(
            b"|".join([_RESULT_WORD.pattern, *(re.escape(name.encode()) for name in self.options.metrics)]), re.I
        )
        texts = [file for file in files if file.suffix in _TEXT_SUFFIXES and not _SETTINGS_FILE.search(file.name)]
        unrelated = [
            file for file in texts if 0 < len(head := read_file_head(file)) < HEAD_BYTES and not words.search(head)
        ]
        skipped = dict.fromkeys(unrelated, SkipReason.UNRELATED)
        others = [file for file in files if file not in skipped]
        if len(unrelated) <= _MAX_OTHER_FILES or (
            len(unrelated) == len(texts) and not any(map(trackers.detect_tracker, others))
        ):
            return files
        self.contents.skipped |= skipped
        return others

    def _choose_reader(self, file: Path) -> str | ToolFormat:
        """A kind, a known format, or the reason to skip the file."""
        user_kind = self.options.kind if self.is_named else None
        tracker = trackers.detect_tracker(file)
        if user_kind in trackers.KINDS or (tracker and user_kind is None):
            return user_kind or str(tracker)
        if file.suffix == ".gz" and re.search(r"\.(log|out)\b", file.name):
            return "console"
        kind = self._infer_kind_from_name(file)
        if (kind or file.suffix in (".eval", *console.SUFFIXES)) and (reader := self._detect_format(file)):
            return reader
        return str(user_kind) if user_kind in _FORMAT_BY_KIND else kind or SkipReason.OTHER_FILES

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

    def _read_best_tracker(self, by_reader: dict[str | ToolFormat, list[Path]]) -> bool:
        """Reads only the first tracker with several runs, because trainers log to several. False if there is none."""
        best: list[FilePart] = []
        has_other_files = len(by_reader) > 1
        by_tracker = {kind: by_reader.pop(kind) for kind in trackers.KINDS if kind in by_reader}
        for kind, files in by_tracker.items():
            if sum(len(part.pieces) for part in best) > 1:
                break
            try:
                sheets, _ = self.opener.open_tool(kind, files, self.folder, self.options)
            except NoStoreError as error:
                if not has_other_files:
                    raise
                self.contents.errors |= dict.fromkeys(files, error)
                continue
            tool_files = ToolFiles(self.folder, tuple(files))
            by_folder = group_into_lists((sheet.named_by, sheet) for sheet in sheets)
            parts = [_build_tracker_part(kind, group, self.options, tool_files) for group in by_folder.values()]
            best = max(best, parts, key=lambda candidate: sum(len(part.pieces) for part in candidate))
        for part in best:
            self.contents.add(part)
        for kind in by_tracker:
            if not best or kind != best[0].kind:
                self.contents.other_kinds |= {
                    file: kind for file in by_tracker[kind] if file not in self.contents.errors
                }
        return sum(len(part.pieces) for part in best) > 1

    def _add_file(self, kind: str, file: Path) -> None:
        """Adds the parts of a file that any script may have written."""
        columns = list(filter(None, (self.options.variant, self.options.seed, self.options.step)))
        try:
            sheets = self.opener.open_file(_FORMAT_BY_KIND[kind], file, columns)
        except LimitError:
            raise
        except ConfigError as error:
            self.contents.errors[file] = error
        else:
            self._add_sheets(kind, file, sheets)

    def _add_sheets(self, kind: str, file: Path, sheets: Sequence[Sheet], tool_files: ToolFiles | None = None) -> None:
        """Adds a part for each sheet, or why the file has none."""
        contents, errors = self.contents, []
        for sheet in sheets:
            try:
                part = parse_sheet(
                    sheet, kind, kind if tool_files else _FORMAT_BY_KIND[kind], self.options, self.opener
                )
            except ConfigError as error:
                errors.append(error)
            else:
                contents.add(replace(part, tool_files=tool_files))
        is_used = bool(contents.parts) and contents.parts[-1].file == file
        serious = [error for error in errors if not isinstance(error, NoNumbersError)]
        if serious or (errors and not is_used):
            contents.errors[file] = (serious or errors)[0]
        elif not is_used:
            contents.skipped.setdefault(file, SkipReason.NO_TABLE if kind == "markdown" else SkipReason.NO_NUMBERS)

    def _add_settings(self, files: Sequence[Path], first_new: int) -> None:
        """Gives runs the settings that lie in their own folder."""
        parts, names = self.contents.parts, group_into_lists((file.parent, file.name) for file in files)
        self.contents.skipped |= dict.fromkeys(files, "settings of no run")
        for index, part in enumerate(parts[first_new:], first_new):
            if part.file is None or part.names_runs or (folder := part.file.parent) not in names:
                continue
            config = tuple(name for name in names[folder] if self.opener.read_config(folder, [name]))
            self.contents.skipped |= {folder / name: SkipReason.SETTINGS_READ for name in config}
            settings = self.opener.read_config(folder, config)
            pieces = [replace(piece, run=complete_run(piece.run, piece.sheet, settings)) for piece in part.pieces]
            parts[index] = replace(part, pieces=pieces, config=config)


def _build_tracker_part(
    kind: str, sheets: Sequence[Sheet], options: ReadOptions, tool_files: ToolFiles | None = None
) -> FilePart:
    """A part for runs of a tracker. Without `tool_files`, they are from a server."""
    pieces = [FoundPiece(complete_run(sheet.run, sheet, {}), sheet=sheet) for sheet in sheets if sheet.run]
    step = (kind == "wandb" and options.step) or "step"
    part = FilePart(kind, kind, pieces, columns=[step], roles={"step": step}, tool_files=tool_files)
    return replace(part, file=sheets[0].file, named_by=sheets[0].named_by) if tool_files else part
