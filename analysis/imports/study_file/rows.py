"""Finds the files that a study file names, and turns each into rows. Placeholders in paths become columns."""

import os
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import takewhile
from pathlib import Path
from typing import Any

import pandas as pd

from minrl.analysis.imports import LoggedRun
from minrl.analysis.imports.formats import trackers
from minrl.analysis.imports.formats.json_rows import JsonRow
from minrl.analysis.imports.formats.opener import ALL_COLUMNS, RUN_COLUMNS, TOOL_FORMATS, TOOL_KINDS, FileOpener
from minrl.analysis.imports.formats.settings import iter_flattened_items
from minrl.analysis.imports.formats.sheet import Sheet, format_relative_path, read_file_head
from minrl.analysis.imports.formats.table_files import JSON_SUFFIXES, read_json_documents
from minrl.analysis.imports.groups import group_into_lists
from minrl.analysis.imports.study_file.counts import ImportCounts
from minrl.analysis.imports.study_file.description import StudyFileSource
from minrl.analysis.imports.study_file.table import FileTable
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

RUN_PATH = "run_path"  # the column with the path that names the run of a tool
VALUE_COLUMN = "value"  # the column of a single number in JSON, and of the cells that `columns` moves to rows
_FORMATS = ("table", "markdown", "json", "jsonl", "records", "text", "printed", *TOOL_KINDS)
_MAX_LINE_CHARS = 10_000  # characters of a line with a result
_MARKDOWN_SUFFIXES = (".md", ".markdown")
_NO_ROWS = pd.DataFrame()


def open_source(source: StudyFileSource, opener: FileOpener, counts: ImportCounts) -> list[tuple[Sheet, FileTable]]:
    """The sheets of a source, each with a table that has its further columns, and no rows yet.

    Raises `ConfigError` if no file matches, or if one does not fit the study file.
    """
    if source.format not in (None, *_FORMATS):
        raise ConfigError(f"unknown format {source.format!r}{did_you_mean(str(source.format), _FORMATS)}")
    opened, wanted = [], set(source.tables)
    for sheet, placeholders in _open_sheets(source, opener, counts):
        names = name_sheet(sheet, source.folder)
        if not wanted or not wanted.isdisjoint((sheet.part, *names)):
            config = opener.read_config(sheet.file.parent, source.config)
            settings = config | list_sheet_settings(sheet, source.folder, source.format)
            fixed = placeholders | dict(source.constants)
            opened.append((sheet, FileTable(sheet.file, _NO_ROWS, settings | fixed, frozenset(fixed), names)))
    if not opened:
        raise ConfigError(f"tables: {join_truncated(source.files, 3)} has no {join_truncated(source.tables, 3)}")
    return opened


def name_sheet(sheet: Sheet, folder: Path) -> tuple[str, str]:
    """The names by which a study file in `folder` means the sheet's file, and only this sheet."""
    path = os.path.relpath(sheet.file, folder)
    return path, f"{path}#{sheet.part}"


def list_sheet_settings(sheet: Sheet, folder: Path, file_format: str | None) -> dict[str, str]:
    """The columns that have one value in all rows of a sheet, and are not in the file's table."""
    settings = dict(sheet.settings)
    if sheet.run is not None:
        settings = {**sheet.run.tags, **sheet.run.settings, "run": sheet.run.name or (sheet.named_by or folder).name}
    elif sheet.part and file_format not in TOOL_KINDS:
        settings["part"] = sheet.part
    if sheet.named_by is not None or file_format in TOOL_FORMATS:
        settings[RUN_PATH] = os.path.relpath(sheet.named_by or sheet.file, folder)
    return settings


def _open_sheets(
    source: StudyFileSource, opener: FileOpener, counts: ImportCounts
) -> Iterator[tuple[Sheet, dict[str, str]]]:
    """Each sheet with the values of the placeholders in its path."""
    if source.files[0] in opener.servers:
        yield from ((sheet, {}) for sheet in opener.servers[source.files[0]])
        return
    files = find_matching_files(source, counts)
    kind = source.format or (None if source.rows else trackers.detect_tracker(next(iter(files))))
    if kind not in TOOL_KINDS:
        for file in opener.with_progress(files):
            yield from ((sheet, files[file]) for sheet in _open_file(file, source, opener, counts))
            counts.read.add(file)
        return
    recognised = select_tool_files(str(kind), files)
    counts.skipped |= dict.fromkeys(sorted(files.keys() - set(recognised)), "format")
    if not recognised:
        raise ConfigError(f"files: {join_truncated(source.files, 3)} has no file of the format {kind}")
    counts.read |= set(recognised)
    options = ReadOptions(experiment=source.experiment, step=source.roles.get("step") if source.is_auto else None)
    for fields, paths in group_into_lists((tuple(files[file].items()), file) for file in recognised).items():
        root = Path(os.path.abspath(source.folder / _find_literal_start(source.files[0])))
        if not source.is_auto or not all(root in path.parents for path in paths):
            root = Path(os.path.commonpath([path.parent for path in paths]))
        sheets, unused = opener.open_tool(str(kind), paths, root, options)
        counts.read -= unused.keys() - {sheet.file for sheet in sheets}
        counts.skipped |= {file: f"format ({reason})" for file, reason in unused.items()}
        yield from ((sheet, dict(fields)) for sheet in sheets)


def select_tool_files(kind: str, files: Collection[Path]) -> list[Path]:
    """The files that this tool has written. A tracker's only file may have any name."""
    if kind in TOOL_FORMATS:
        return [file for file in files if TOOL_FORMATS[kind].recognises(file, read_file_head(file))]
    return [file for file in files if trackers.detect_tracker(file) == kind or len(files) == 1]


def find_matching_files(source: StudyFileSource, counts: ImportCounts) -> dict[Path, dict[str, str]]:
    """The files, sorted, with the values of their placeholders. With the format of a tool, `files` may name folders."""
    subpath_regex = r"(?:/.+)?" if source.format in TOOL_KINDS else ""
    ignored = [compile_template(os.path.normpath(entry), PATH_WILDCARDS, after=r"(?:/.+)?") for entry in source.ignore]
    files: dict[Path, dict[str, str]] = {}
    for template in map(os.path.normpath, source.files):
        unmatched, before = [], len(files)
        for name, fields in _match_template(source.folder, template, subpath_regex):
            if fields is None:
                unmatched.append(name)
                continue
            file = Path(os.path.abspath(source.folder / name))
            if any(rule.match(name) is not None for rule in ignored):
                counts.skipped[file] = "ignore"
            else:
                files.setdefault(file, fields)
        counts.unmatched += [(source.folder, name) for name in unmatched]
        if len(files) == before:
            same_suffix = [name for name in unmatched if Path(name).suffix == Path(template).suffix] or unmatched
            hint = f"; there are {join_truncated(same_suffix, 3)}" if same_suffix else ""
            further = "further " if before else ""
            raise ConfigError(f"files: {template} matches no {further}file{hint}")
    order = sorted(files, key=lambda file: (file.parent, file.name)) if source.is_auto else sorted(files)
    return {file: files[file] for file in order}


def _find_literal_start(template: str) -> Path:
    return Path(*takewhile(is_literal, Path(template).parts))


def _match_template(folder: Path, template: str, subpath_regex: str) -> Iterator[tuple[str, dict[str, str] | None]]:
    """The files in the folders that a template is about, with their placeholders; None for those that do not match."""
    if os.path.isfile(folder / template):  # also if its name has a star or braces
        yield template, {}
        return
    matcher = compile_template(template, PATH_WILDCARDS, after=subpath_regex)
    yield from ((name, matcher.match(name)) for name in _walk_visible_files(folder, _find_literal_start(template)))


def _walk_visible_files(folder: Path, start: Path) -> Iterator[str]:
    """The files below `start`, without hidden ones, as paths from `folder`. No folder is entered twice."""
    top = os.path.join(folder, start)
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


def _open_file(file: Path, source: StudyFileSource, opener: FileOpener, counts: ImportCounts) -> list[Sheet]:
    """The sheets of a file. An empty file gives one empty row, so that its run counts as failed."""
    file_format = source.format or infer_file_format(file, source.rows)
    if not file.stat().st_size and file_format != "records":
        rows = _numbered_rows_to_frame([(1, {})])
    elif source.lines is not None or file_format == "text":
        rows = _read_matching_lines(file, source.lines, counts)
    elif file_format in ("json", "jsonl"):
        rows = _read_json_rows(file, source, counts)
    elif source.format == "table" and find_format_suffix(file) not in (*TABLE_SUFFIXES, *_MARKDOWN_SUFFIXES):
        with name_file_in_errors(file):
            rows = table_to_frame(read_delimited(read_text(file, is_lines=True), ",", source.referenced_columns))
    elif sheets := opener.open_file(file_format, file, source.referenced_columns):
        return sheets
    else:
        raise ConfigError(f"{file} has no table")
    return [Sheet(rows, file)]


def infer_file_format(file: Path, rows: Sequence[str] = ()) -> str:
    """The format of a file if the study file states none. rows: its key of that name."""
    if rows or file.name.lower().removesuffix(".gz").endswith(JSON_SUFFIXES):
        return "json"
    return "markdown" if file.suffix.lower() in _MARKDOWN_SUFFIXES else "table"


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


def read_source_tables(source: StudyFileSource, opener: FileOpener, counts: ImportCounts) -> list[FileTable]:
    """The tables of a source that states its metrics. A tool's format defines step, problem and response."""
    tables = []
    for sheet, table in open_source(source, opener, counts):
        if sheet.run is not None:
            rows = _run_to_frame(sheet.run)
        elif source.columns in (RUN_COLUMNS, ALL_COLUMNS):
            rows = opener.get_frame(sheet, source.columns).table
        else:
            rows = pd.DataFrame(sheet.rows).rename(columns=str)
        if source.format in TOOL_FORMATS and "problem" in rows:
            rows = rows.assign(response=range(len(rows)))
        rows = melt_columns(rows.rename(columns=match_spellings(rows.columns, source)), table.file, source)
        tables.append(replace(table, rows=rows))
    if source.lines is not None and not any(len(table.rows.columns) for table in tables):
        raise ConfigError(f"lines: no line of {join_truncated(source.files, 3)} contains {source.lines!r}")
    return tables


def _run_to_frame(run: LoggedRun) -> pd.DataFrame:
    columns = {key: pd.Series(values, steps) for key, (steps, values) in run.metrics.items()}
    rows = pd.DataFrame(columns).sort_index() if columns else pd.DataFrame(index=[0])
    return rows.assign(step=rows.index).set_axis(range(1, len(rows) + 1))


def match_spellings(columns: Iterable[str], source: StudyFileSource) -> dict[str, str]:
    """The study file's name for each column that it spells in another case, or with other separators."""
    spellings = {normalize_column_name(name): name for name in source.referenced_columns}
    by_key = group_into_lists((normalize_column_name(name), name) for name in columns)
    return {
        names[0]: spellings[key]
        for key, names in by_key.items()
        if key in spellings and len(names) == 1 and names[0] not in source.referenced_columns
    }


def melt_columns(rows: pd.DataFrame, file: Path, source: StudyFileSource) -> pd.DataFrame:
    """Applies the pattern in the key ``columns``."""
    if source.columns is None or source.columns in (RUN_COLUMNS, ALL_COLUMNS):
        return rows
    matcher = compile_template(source.columns)
    matches = {name: matcher.match(name) for name in rows.columns if name not in source.referenced_columns}
    melted = {name: fields for name, fields in matches.items() if fields is not None}
    if not melted:
        raise ConfigError(
            f"{format_relative_path(file)} has no columns like {source.columns}; it has "
            f"{join_truncated(list(rows.columns), 12)}"
        )
    rest = rows.drop(columns=list(melted))
    check_value_count(len(melted) * rest.size, file.stat().st_size)
    return pd.concat([rest.assign(**fields).assign(**{VALUE_COLUMN: rows[name]}) for name, fields in melted.items()])
