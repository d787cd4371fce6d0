"""Finds the files that a study file names, and turns each into rows. Placeholders in paths become columns."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import takewhile
from pathlib import Path
from typing import Any

import pandas as pd

from minrl.analysis.imports import LoggedRun, Progress
from minrl.analysis.imports.formats import FORMATS, trackers
from minrl.analysis.imports.formats.json_rows import Row
from minrl.analysis.imports.formats.settings import flat_items
from minrl.analysis.imports.formats.sheet import shown, start_of
from minrl.analysis.imports.formats.table_files import JSON_ENDINGS, documents_in, tables_in
from minrl.analysis.imports.groups import lists_by_key
from minrl.analysis.imports.options import ReadOptions
from minrl.analysis.imports.study_file.description import Source
from minrl.analysis.imports.study_file.templates import LINE, PATH, is_literal, pattern
from minrl.core.encodings import decoded
from minrl.core.errors import ConfigError, nearest
from minrl.core.limits import check_values, lines_of
from minrl.core.tables import name_key
from minrl.core.values import few

VALUE = "value"  # the column of a single number in JSON, and of the cells that `columns` moves to rows
TOOLS = {tool.kind: tool for tool in FORMATS if tool.kind != "sidecars"}
_FORMATS = ("table", "markdown", "json", "jsonl", "text", *trackers.KINDS, *TOOLS)
_LONGEST_LINE = 10_000  # characters of a line with a result
UNMATCHED = "files"  # in `Ledger.skipped`: the key `files` does not match this file


@dataclass
class Ledger:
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
class Table:
    """The rows of a file. The index is each row's number in it. settings: columns with one value for all rows."""

    file: Path
    rows: pd.DataFrame
    settings: Mapping[str, str]


def tables_of(source: Source, counts: Ledger, progress: Progress | None = None) -> list[Table]:
    """Reads the files of a source. Raises `ConfigError` if none matches, or if one does not fit the study file."""
    if source.format not in (None, *_FORMATS):
        raise ConfigError(f"unknown format {source.format!r}{nearest(str(source.format), _FORMATS)}")
    files = matching(source, counts)
    kind = source.format or (None if source.rows else trackers.kind_of(next(iter(files))))
    tables: list[Table] = []
    if kind in (*trackers.KINDS, *TOOLS):
        for placeholders, paths in lists_by_key(
            (tuple(fields.items()), file) for file, fields in files.items()
        ).items():
            tables += [
                Table(table.file, table.rows, {**table.settings, **dict(placeholders)})
                for table in _of_tool(str(kind), paths, source, counts)
            ]
        if not tables:
            raise ConfigError(f"files: {few(source.files, 3)} has no file of the format {kind}")
    else:
        for done, (file, fields) in enumerate(files.items(), 1):
            tables += [Table(file, rows, fields) for rows in _of_file(file, source, counts)]
            counts.read.add(file)
            if progress is not None:
                progress(done, len(files))
    if source.lines is not None and not any(len(table.rows.columns) for table in tables):
        raise ConfigError(f"lines: no line of {few(source.files, 3)} contains {source.lines!r}")
    return [_shaped(table, source) for table in tables]


def matching(source: Source, counts: Ledger) -> dict[Path, dict[str, str]]:
    """The files, sorted, with the values of their placeholders. With the format of a tool, `files` may name folders."""
    subpath_regex = r"(?:/.+)?" if source.format in (*trackers.KINDS, *TOOLS) else ""
    ignored = [pattern(os.path.normpath(entry), PATH, after=r"(?:/.+)?") for entry in source.ignore]
    files: dict[Path, dict[str, str]] = {}
    for template in map(os.path.normpath, source.files):
        start = Path(*takewhile(is_literal, Path(template).parts))
        matcher = pattern(template, PATH, after=subpath_regex)
        unmatched, before = [], len(files)
        for name in _files_below(source.folder, start):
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
            hint = f"; there are {few(same_suffix, 3)}" if same_suffix else ""
            further = "further " if before else ""
            raise ConfigError(f"files: {template} matches no {further}file{hint}")
    return dict(sorted(files.items()))


def _files_below(folder: Path, start: Path) -> Iterator[str]:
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
        visible = sorted(name for name in folders if not name.startswith(".") or "__" in name)
        folders[:] = [name for name in visible if is_new(Path(directory, name))]
        prefix = os.path.normpath(os.path.join(start, os.path.relpath(directory, top)))
        yield from (name if prefix == "." else f"{prefix}/{name}" for name in sorted(names) if not name.startswith("."))


def _of_file(file: Path, source: Source, counts: Ledger) -> list[pd.DataFrame]:
    """Reads the tables of a file. An empty file gives one empty row, so that its run counts as failed."""
    if not file.stat().st_size:
        return [_frame([(1, {})])]
    if source.lines is not None or source.format == "text":
        return [_of_lines(file, source.lines, counts)]
    is_json = file.name.lower().removesuffix(".gz").endswith(JSON_ENDINGS) or bool(source.rows)
    if source.format in ("json", "jsonl") or (is_json and source.format is None):
        return [_of_json(file, source, counts)]
    tables = tables_in(file, source.referenced_columns)
    return [rows.assign(part=name) if len(tables) > 1 else rows for name, rows in tables.items()]


def _frame(rows: Sequence[tuple[int, Row]]) -> pd.DataFrame:
    return pd.DataFrame([row for _, row in rows], index=[number for number, _ in rows], dtype=object)


def _of_lines(file: Path, template: str | None, counts: Ledger) -> pd.DataFrame:
    if template is None:
        raise ConfigError('the format text needs lines: add a line such as `lines: "step {step} acc={acc}"`')
    if file.suffix.lower() == ".gz":
        raise ConfigError(f"lines: {shown(file)} is compressed: unpack it first")
    matcher = pattern(template, LINE, before=r".*?(?<![^\W\d_](?=\w))", after=".*")
    lines = decoded(b"".join(lines_of(file))).splitlines()
    matches = (
        (number, matcher.match(line) if len(line) < _LONGEST_LINE else None) for number, line in enumerate(lines, 1)
    )
    rows = [(number, fields) for number, fields in matches if fields is not None]
    counts.exclude("lines", len(lines) - len(rows), is_new=True)
    return _frame(rows or [(1, {})])


def _of_json(file: Path, source: Source, counts: Ledger) -> pd.DataFrame:
    documents, used_columns = documents_in(file), set(map(name_key, source.referenced_columns))
    path = [part.removesuffix("[]") for part in source.rows if part != "[]"]
    by_document = [list(_walk(document, path, {}, {})) for document in documents]
    if not any(by_document) and path:
        first = documents[0] if documents else None
        hint = f"; it begins with the keys {few(list(first), 8)}" if isinstance(first, dict) else ""
        raise ConfigError(f"{shown(file)} has nothing at rows: {'.'.join(source.rows)}{hint}")
    counts.exclude("rows", sum(not walked for walked in by_document), is_new=True)
    rows = [item for walked in by_document for row in walked for item in _with_lists_as_rows(row, used_columns, file)]
    return _frame(list(enumerate(rows or [{}], 1)))


def _walk(node: Any, path: Sequence[str], inherited: Row, fields: Row) -> Iterator[Row]:
    """The rows at this path in JSON. Each item of a list on the way gives its own rows.

    inherited: single values of the objects around `node`. fields: the placeholders matched so far.
    """
    if isinstance(node, list):
        for item in node:
            yield from _walk(item, path, inherited, fields)
    elif not path:
        yield inherited | (dict(flat_items(node)) if isinstance(node, dict) else {VALUE: node}) | fields
    elif isinstance(node, dict):
        matcher = pattern(path[0])
        keys = {key: match for key in node if (match := matcher.match(key)) is not None}
        keys = {key: match for key, match in keys.items() if isinstance(node[key], dict | list)} or keys
        siblings = dict(flat_items({key: value for key, value in node.items() if key not in keys}))
        inherited = inherited | {name: value for name, value in siblings.items() if not isinstance(value, list)}
        for key, match in keys.items():
            yield from _walk(node[key], path[1:], inherited, fields | match)


def _with_lists_as_rows(row: Row, used_columns: Collection[str], file: Path) -> Iterator[Row]:
    """One row for each item, if columns that the study file names hold lists. Other lists are dropped."""
    lists = {name: value for name, value in row.items() if isinstance(value, list)}
    single = {name: value for name, value in row.items() if name not in lists} if lists else row
    lists = {name: value for name, value in lists.items() if name_key(name) in used_columns}
    if len(set(map(len, lists.values()))) > 1:
        sizes = ", ".join(f"{name} has {len(value)}" for name, value in lists.items())
        raise ConfigError(f"{shown(file)}: lists must be equally long, but {sizes}: give each its own entry of sources")
    if not any(lists.values()):
        yield single
    for cells in zip(*lists.values(), strict=True):
        yield single | {
            name: str(cell) if isinstance(cell, dict | list) else cell for name, cell in zip(lists, cells, strict=True)
        }


def _of_tool(kind: str, files: Sequence[Path], source: Source, counts: Ledger) -> Iterator[Table]:
    """The files of a known tool. Its format defines the columns step, benchmark, problem and response."""
    recognised = [
        path
        for path in files
        if (TOOLS[kind].recognises(path, start_of(path)) if kind in TOOLS else trackers.kind_of(path) == kind)
    ]
    by_format = set(recognised)
    counts.skipped |= {file: "format" for file in files if file not in by_format}
    counts.read |= set(recognised)
    if recognised:
        yield from _of_format(kind, recognised, counts) if kind in TOOLS else _of_tracker(kind, recognised, source)


def _of_format(kind: str, files: Sequence[Path], counts: Ledger) -> Iterator[Table]:
    sheets, unused = TOOLS[kind].read(files)
    counts.read -= unused.keys() - {sheet.file for sheet in sheets}
    counts.skipped |= {file: f"format ({reason})" for file, reason in unused.items()}
    for sheet in sheets:
        rows = sheet.rows if isinstance(sheet.rows, pd.DataFrame) else _frame(list(enumerate(map(dict, sheet.rows), 1)))
        yield Table(sheet.file, rows.assign(response=range(len(rows))) if "problem" in rows else rows, sheet.settings)


def _of_tracker(kind: str, files: Sequence[Path], source: Source) -> Iterator[Table]:
    root = Path(os.path.commonpath([file.parent for file in files]))
    for part in trackers.read(kind, files, root, ReadOptions(experiment=source.experiment), iter):
        for run in (piece.run for piece in part.pieces):
            name = {"run": run.name or (part.named_by or root).name}
            yield Table(part.file or root, _of_run(run), {**run.tags, **run.settings, **name})


def _of_run(run: LoggedRun) -> pd.DataFrame:
    columns = {key: pd.Series(values, steps) for key, (steps, values) in run.metrics.items()}
    rows = pd.DataFrame(columns).sort_index() if columns else pd.DataFrame(index=[0])
    return rows.assign(step=rows.index).set_axis(range(1, len(rows) + 1))


def _shaped(table: Table, source: Source) -> Table:
    """Spells the columns as the study file does, and applies `columns`."""
    rows = table.rows.rename(columns=str)
    spellings = {name_key(name): name for name in source.referenced_columns}
    key_counts = Counter(map(name_key, rows.columns))
    rows = rows.rename(
        columns={
            column: spellings[key]
            for column in rows.columns
            if (key := name_key(column)) in spellings
            and key_counts[key] == 1
            and column not in source.referenced_columns
        }
    )
    if source.columns is not None:
        matcher = pattern(source.columns)
        matches = {name: matcher.match(name) for name in rows.columns if name not in source.referenced_columns}
        melted = {name: fields for name, fields in matches.items() if fields is not None}
        if not melted:
            raise ConfigError(
                f"{shown(table.file)} has no columns like {source.columns}; it has {few(list(rows.columns), 12)}"
            )
        rest = rows.drop(columns=list(melted))
        check_values(len(melted) * rest.size, table.file.stat().st_size)
        parts = [rest.assign(**fields).assign(**{VALUE: rows[name]}) for name, fields in melted.items()]
        rows = pd.concat(parts)
    return Table(table.file, rows, {**table.settings, **source.constants})
