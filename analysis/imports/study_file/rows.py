"""Finds the files that a study file names, and turns each into rows. Placeholders in paths become columns."""

import os
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import takewhile
from pathlib import Path
from typing import Any

import pandas as pd

from minrl.analysis.imports import FileProgress, LoggedRun
from minrl.analysis.imports.formats import FORMATS, trackers
from minrl.analysis.imports.formats.json_rows import JsonRow
from minrl.analysis.imports.formats.settings import iter_flattened_items
from minrl.analysis.imports.formats.sheet import format_relative_path, read_file_head
from minrl.analysis.imports.formats.table_files import JSON_SUFFIXES, read_file_tables, read_json_documents
from minrl.analysis.imports.groups import group_into_lists
from minrl.analysis.imports.study_file.description import StudyFileSource
from minrl.analysis.imports.study_file.templates import LINE_WILDCARDS, PATH_WILDCARDS, compile_template, is_literal
from minrl.analysis.runs.read_options import ReadOptions
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.limits import check_value_count
from minrl.core.tables import normalize_column_name, table_to_frame
from minrl.core.tables.delimited import read_delimited
from minrl.core.tables.kinds import TABLE_SUFFIXES
from minrl.core.tables.text_files import find_format_suffix, name_file_in_errors, read_text
from minrl.core.values import join_truncated
from minrl.records.earlier_ends import skip_earlier_ends

VALUE_COLUMN = "value"  # the column of a single number in JSON, and of the cells that `columns` moves to rows
TOOL_FORMATS = {tool.kind: tool for tool in FORMATS if tool.kind != "sidecars"}
_FORMATS = ("table", "markdown", "json", "jsonl", "text", *trackers.KINDS, *TOOL_FORMATS)
_MAX_LINE_CHARS = 10_000  # characters of a line with a result
UNMATCHED = "files"  # in `ImportCounts.skipped`: the key `files` does not match this file


@dataclass
class ImportCounts:
    """Counts the files and rows that were read, and by key of the study file those that were excluded."""

    read: set[Path] = field(default_factory=set)
    skipped: dict[Path, str] = field(default_factory=dict)
    rows: int = 0
    used: int = 0
    excluded: Counter[str] = field(default_factory=Counter)

    def exclude(self, key: str, rows: int, is_new: bool = False) -> None:
        """Counts rows that `key` has excluded. With `is_new`, it also counts them as read."""
        if is_new:
            self.rows += rows
        self.excluded += Counter({key: rows})


@dataclass(frozen=True)
class FileTable:
    """The rows of a file. The index is each row's number in it. settings: columns with one value for all rows."""

    file: Path
    rows: pd.DataFrame
    settings: Mapping[str, str]


def read_source_tables(
    source: StudyFileSource, counts: ImportCounts, progress: FileProgress | None = None
) -> list[FileTable]:
    """Reads the files of a source. Raises `ConfigError` if none matches, or if one does not fit the study file."""
    if source.format not in (None, *_FORMATS):
        raise ConfigError(f"unknown format {source.format!r}{did_you_mean(str(source.format), _FORMATS)}")
    files = find_matching_files(source, counts)
    kind = source.format or (None if source.rows else trackers.detect_tracker(next(iter(files))))
    tables: list[FileTable] = []
    if kind in (*trackers.KINDS, *TOOL_FORMATS):
        for placeholders, paths in group_into_lists(
            (tuple(fields.items()), file) for file, fields in files.items()
        ).items():
            tables += [
                FileTable(table.file, table.rows, {**table.settings, **dict(placeholders)})
                for table in _read_tool_tables(str(kind), paths, source, counts)
            ]
        if not tables:
            raise ConfigError(f"files: {join_truncated(source.files, 3)} has no file of the format {kind}")
    else:
        for done, (file, fields) in enumerate(files.items(), 1):
            tables += [FileTable(file, rows, fields) for rows in _read_file_frames(file, source, counts)]
            counts.read.add(file)
            if progress is not None:
                progress(done, len(files))
    if source.lines is not None and not any(len(table.rows.columns) for table in tables):
        raise ConfigError(f"lines: no line of {join_truncated(source.files, 3)} contains {source.lines!r}")
    return [_rename_and_melt_columns(table, source) for table in tables]


def find_matching_files(source: StudyFileSource, counts: ImportCounts) -> dict[Path, dict[str, str]]:
    """The files, sorted, with the values of their placeholders. With the format of a tool, `files` may name folders."""
    subpath_regex = r"(?:/.+)?" if source.format in (*trackers.KINDS, *TOOL_FORMATS) else ""
    ignored = [compile_template(os.path.normpath(entry), PATH_WILDCARDS, after=r"(?:/.+)?") for entry in source.ignore]
    files: dict[Path, dict[str, str]] = {}
    for template in map(os.path.normpath, source.files):
        start = Path(*takewhile(is_literal, Path(template).parts))
        matcher = compile_template(template, PATH_WILDCARDS, after=subpath_regex)
        unmatched, before = [], len(files)
        for name in _walk_visible_files(source.folder, start):
            file = Path(os.path.abspath(source.folder / name))
            fields = matcher.match(name)
            if fields is None:
                unmatched.append(name)
                counts.skipped.setdefault(file, UNMATCHED)
            elif any(rule.match(name) is not None for rule in ignored):
                counts.skipped[file] = "ignore"
            else:
                files.setdefault(file, fields)
        if len(files) == before:
            same_suffix = [name for name in unmatched if Path(name).suffix == Path(template).suffix] or unmatched
            hint = f"; there are {join_truncated(same_suffix, 3)}" if same_suffix else ""
            further = "further " if before else ""
            raise ConfigError(f"files: {template} matches no {further}file{hint}")
    return dict(sorted(files.items()))


def _walk_visible_files(folder: Path, start: Path) -> Iterator[str]:
    """The files at or below `start`, without hidden ones, as paths from `folder`. No folder is entered twice."""
    top = os.path.join(folder, start)
    if os.path.isfile(top):
        yield str(start)
    entered = [Path(top).resolve()]

    def is_new(path: Path) -> bool:
        if not path.is_symlink():
            return True
        target = path.resolve()
        if any(target.is_relative_to(seen) or seen.is_relative_to(target) for seen in entered):
            return False
        entered.append(target)
        return True

    for directory, folders, names in os.walk(top, followlinks=True):
        skip_earlier_ends(folders, names)
        visible = sorted(name for name in folders if not name.startswith(".") or "__" in name)
        folders[:] = [name for name in visible if is_new(Path(directory, name))]
        prefix = os.path.normpath(os.path.join(start, os.path.relpath(directory, top)))
        yield from (name if prefix == "." else f"{prefix}/{name}" for name in sorted(names) if not name.startswith("."))


def _read_file_frames(file: Path, source: StudyFileSource, counts: ImportCounts) -> list[pd.DataFrame]:
    """Reads the tables of a file. An empty file gives one empty row, so that its run counts as failed."""
    if not file.stat().st_size:
        return [_numbered_rows_to_frame([(1, {})])]
    if source.lines is not None or source.format == "text":
        return [_read_matching_lines(file, source.lines, counts)]
    is_json = file.name.lower().removesuffix(".gz").endswith(JSON_SUFFIXES) or bool(source.rows)
    if source.format in ("json", "jsonl") or (is_json and source.format is None):
        return [_read_json_rows(file, source, counts)]
    if source.format == "table" and find_format_suffix(file) not in (*TABLE_SUFFIXES, ".md", ".markdown"):
        with name_file_in_errors(file):
            return [table_to_frame(read_delimited(read_text(file, is_lines=True), ",", source.referenced_columns))]
    tables = read_file_tables(file, source.referenced_columns)
    return [rows.assign(part=name) if len(tables) > 1 else rows for name, rows in tables.items()]


def _numbered_rows_to_frame(rows: Sequence[tuple[int, JsonRow]]) -> pd.DataFrame:
    return pd.DataFrame([row for _, row in rows], index=[number for number, _ in rows], dtype=object)


def _read_matching_lines(file: Path, template: str | None, counts: ImportCounts) -> pd.DataFrame:
    if template is None:
        raise ConfigError('the format text needs lines: add a line such as `lines: "step {step} acc={acc}"`')
    if file.suffix.lower() == ".gz":
        raise ConfigError(f"lines: {format_relative_path(file)} is compressed: unpack it first")
    matcher = compile_template(template, LINE_WILDCARDS, before=r".*?(?<![^\W\d_](?=\w))", after=".*")
    with name_file_in_errors(file):
        lines = read_text(file, is_lines=True).splitlines()
    matches = (
        (number, matcher.match(line) if len(line) < _MAX_LINE_CHARS else None) for number, line in enumerate(lines, 1)
    )
    rows = [(number, fields) for number, fields in matches if fields is not None]
    counts.exclude("lines", len(lines) - len(rows), is_new=True)
    return _numbered_rows_to_frame(rows or [(1, {})])


def _read_json_rows(file: Path, source: StudyFileSource, counts: ImportCounts) -> pd.DataFrame:
    documents, used_columns = read_json_documents(file), set(map(normalize_column_name, source.referenced_columns))
    path = [part.removesuffix("[]") for part in source.rows if part != "[]"]
    by_document = [list(_iter_rows_at_path(document, path, {}, {})) for document in documents]
    if not any(by_document) and path:
        first = documents[0] if documents else None
        hint = f"; it begins with the keys {join_truncated(list(first), 8)}" if isinstance(first, dict) else ""
        raise ConfigError(f"{format_relative_path(file)} has nothing at rows: {'.'.join(source.rows)}{hint}")
    counts.exclude("rows", sum(not walked for walked in by_document), is_new=True)
    rows = [item for walked in by_document for row in walked for item in _explode_list_columns(row, used_columns, file)]
    return _numbered_rows_to_frame(list(enumerate(rows or [{}], 1)))


def _iter_rows_at_path(node: Any, path: Sequence[str], inherited: JsonRow, fields: JsonRow) -> Iterator[JsonRow]:
    """The rows at this path in JSON. Each item of a list on the way gives its own rows.

    inherited: single values of the objects around `node`. fields: the placeholders matched so far.
    """
    if isinstance(node, list):
        for item in node:
            yield from _iter_rows_at_path(item, path, inherited, fields)
    elif not path:
        yield (
            inherited | (dict(iter_flattened_items(node)) if isinstance(node, dict) else {VALUE_COLUMN: node}) | fields
        )
    elif isinstance(node, dict):
        matcher = compile_template(path[0])
        keys = {key: match for key in node if (match := matcher.match(key)) is not None}
        keys = {key: match for key, match in keys.items() if isinstance(node[key], dict | list)} or keys
        siblings = dict(iter_flattened_items({key: value for key, value in node.items() if key not in keys}))
        inherited = inherited | {name: value for name, value in siblings.items() if not isinstance(value, list)}
        for key, match in keys.items():
            yield from _iter_rows_at_path(node[key], path[1:], inherited, fields | match)


def _explode_list_columns(row: JsonRow, used_columns: Collection[str], file: Path) -> Iterator[JsonRow]:
    """One row for each item, if columns that the study file names hold lists. Other lists are dropped."""
    lists = {name: value for name, value in row.items() if isinstance(value, list)}
    single = {name: value for name, value in row.items() if name not in lists} if lists else row
    lists = {name: value for name, value in lists.items() if normalize_column_name(name) in used_columns}
    if len(set(map(len, lists.values()))) > 1:
        sizes = ", ".join(f"{name} has {len(value)}" for name, value in lists.items())
        raise ConfigError(
            f"{format_relative_path(file)}: lists must be equally long, but {sizes}: give each its own entry of sources"
        )
    if not any(lists.values()):
        yield single
    for cells in zip(*lists.values(), strict=True):
        yield single | {
            name: str(cell) if isinstance(cell, dict | list) else cell for name, cell in zip(lists, cells, strict=True)
        }


def _read_tool_tables(
    kind: str, files: Sequence[Path], source: StudyFileSource, counts: ImportCounts
) -> Iterator[FileTable]:
    """The files of a known tool. Its format defines the columns step, benchmark, problem and response."""
    recognised = [
        path
        for path in files
        if (
            TOOL_FORMATS[kind].recognises(path, read_file_head(path))
            if kind in TOOL_FORMATS
            else trackers.detect_tracker(path) == kind
        )
    ]
    by_format = set(recognised)
    counts.skipped |= {file: "format" for file in files if file not in by_format}
    counts.read |= set(recognised)
    if recognised:
        yield from (
            _read_format_tables(kind, recognised, counts)
            if kind in TOOL_FORMATS
            else _read_tracker_tables(kind, recognised, source)
        )


def _read_format_tables(kind: str, files: Sequence[Path], counts: ImportCounts) -> Iterator[FileTable]:
    sheets, unused = TOOL_FORMATS[kind].read(files)
    counts.read -= unused.keys() - {sheet.file for sheet in sheets}
    counts.skipped |= {file: f"format ({reason})" for file, reason in unused.items()}
    for sheet in sheets:
        rows = (
            sheet.rows
            if isinstance(sheet.rows, pd.DataFrame)
            else _numbered_rows_to_frame(list(enumerate(map(dict, sheet.rows), 1)))
        )
        yield FileTable(
            sheet.file, rows.assign(response=range(len(rows))) if "problem" in rows else rows, sheet.settings
        )


def _read_tracker_tables(kind: str, files: Sequence[Path], source: StudyFileSource) -> Iterator[FileTable]:
    root = Path(os.path.commonpath([file.parent for file in files]))
    for part in trackers.read_tracker_files(kind, files, root, ReadOptions(experiment=source.experiment), iter):
        for run in (piece.run for piece in part.pieces):
            name = {"run": run.name or (part.named_by or root).name}
            yield FileTable(part.file or root, _run_to_frame(run), {**run.tags, **run.settings, **name})


def _run_to_frame(run: LoggedRun) -> pd.DataFrame:
    columns = {key: pd.Series(values, steps) for key, (steps, values) in run.metrics.items()}
    rows = pd.DataFrame(columns).sort_index() if columns else pd.DataFrame(index=[0])
    return rows.assign(step=rows.index).set_axis(range(1, len(rows) + 1))


def _rename_and_melt_columns(table: FileTable, source: StudyFileSource) -> FileTable:
    """Spells the columns as the study file does, and applies `columns`."""
    rows = table.rows.rename(columns=str)
    spellings = {normalize_column_name(name): name for name in source.referenced_columns}
    key_counts = Counter(map(normalize_column_name, rows.columns))
    rows = rows.rename(
        columns={
            column: spellings[key]
            for column in rows.columns
            if (key := normalize_column_name(column)) in spellings
            and key_counts[key] == 1
            and column not in source.referenced_columns
        }
    )
    if source.columns is not None:
        matcher = compile_template(source.columns)
        matches = {name: matcher.match(name) for name in rows.columns if name not in source.referenced_columns}
        melted = {name: fields for name, fields in matches.items() if fields is not None}
        if not melted:
            raise ConfigError(
                f"{format_relative_path(table.file)} has no columns like {source.columns}; it has "
                f"{join_truncated(list(rows.columns), 12)}"
            )
        rest = rows.drop(columns=list(melted))
        check_value_count(len(melted) * rest.size, table.file.stat().st_size)
        parts = [rest.assign(**fields).assign(**{VALUE_COLUMN: rows[name]}) for name, fields in melted.items()]
        rows = pd.concat(parts)
    return FileTable(table.file, rows, {**table.settings, **source.constants})
