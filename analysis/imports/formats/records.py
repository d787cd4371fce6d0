"""Turns JSON and JSON lines into sheets. Keys name columns, unless they name methods, seeds or steps."""

import re
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from minrl.analysis.imports.formats.json_rows import JsonRow
from minrl.analysis.imports.formats.sheet import Sheet
from minrl.analysis.imports.formats.table_files import read_json_documents
from minrl.analysis.measures.name_words import (
    SEED_COLUMNS,
    SETTING_NAME,
    STEP_COLUMNS,
    is_method_name,
    is_metric_name,
    is_result_metric,
)
from minrl.core.errors import ConfigError

_SCALAR_TYPES = {str, int, float, bool, type(None)}
_ARRAYS = "lists"  # the name of the sheet whose columns are lists of numbers
_NUMBERED_KEY = re.compile(r"(?P<prefix>(seed|(global_)?step|checkpoint)[-_ =]?)(?P<number>\d+)")
_MAX_NUMBERED_KEYS = 64  # more are ids of problems, and no parts of metrics such as pass_at_k/8
_WRAPPER_KEYS = ("data", "metrics", "results", "summary")  # no part of a column's name, as in verl's lines


def read_json_sheets(file: Path) -> list[Sheet]:
    """A sheet with a row for each object, and one for each list in these objects.

    Raises `ConfigError` if the file is neither JSON nor JSON lines, or if its keys are bare numbers.
    """
    if not file.stat().st_size:  # the log of a run that has failed
        return [Sheet([{}], file)]
    is_lines = file.suffix.lower() != ".json"
    documents = [document for document in read_json_documents(file) if isinstance(document, dict)]
    records = _iter_keyed_records(documents[0]) if len(documents) == 1 else documents
    tables: dict[str, list[JsonRow]] = defaultdict(list)
    for record in records:
        if sum(map(str.isdecimal, record)) > 1 and all(key.isdecimal() or key == "name" for key in record):
            raise ConfigError(
                f"{file} has numbers as keys, which may be seeds, steps or problems: name them with the key rows of a "
                "study file"
            )
        row, lists = _flatten_object(record)
        for name, rows in _iter_list_tables(row, lists, is_lines):
            tables[name] += rows
            # A count such as "correct": 94 only sums up the list's column of that name.
            row = {key: cell for key, cell in row.items() if not _is_count_of(key, cell, rows[0])}
        tables[""].append(row)
    return [Sheet(rows, file, is_log=is_lines, part=name) for name, rows in tables.items()]


def _is_count_of(key: str, cell: object, item: JsonRow) -> bool:
    return type(cell) is int and key in item and is_result_metric(key)


def _iter_keyed_records(content: JsonRow) -> Iterator[JsonRow]:
    """The objects in ``{"grpo": {"seed_0": {...}}}``, with these keys as columns. Other content is one record."""
    children = {key: value for key, value in content.items() if isinstance(value, dict) and key != "config"}
    names = {key: value for key, value in content.items() if isinstance(value, str) or key in SEED_COLUMNS}
    matches = list(filter(None, map(_NUMBERED_KEY.fullmatch, children)))
    if matches and len(matches) == len(children) and len({match["prefix"] for match in matches}) == 1:
        column = "seed" if matches[0]["prefix"].startswith("seed") else "step"
        values = [match["number"] for match in matches]
    elif len(children) > 1 and any(is_method_name(key) and not is_metric_name(key) for key in children):
        column, values = "name", list(children)
    else:
        wrapper = next((key for key in _WRAPPER_KEYS if key in children), None)
        inner = list(_iter_keyed_records(children[wrapper])) if wrapper else []
        if wrapper and inner[0] is not children[wrapper]:
            yield from (names | record for record in inner)
        else:
            yield content
        return
    for value, child in zip(values, children.values(), strict=True):
        yield from (names | record | {column: value} for record in _iter_keyed_records(child))


def _flatten_object(content: JsonRow) -> tuple[JsonRow, dict[str, list[Any]]]:
    """The single values by column, and the lists by their dotted path. ``{"a": {"b": 1}}`` has the column ``a/b``."""
    row: JsonRow = {}
    lists: dict[str, list[Any]] = {}
    if set(map(type, content.values())) <= _SCALAR_TYPES:
        return content, lists
    for key, value in content.items():
        if isinstance(value, dict):
            if len(value) > _MAX_NUMBERED_KEYS and all(map(str.isdecimal, value)):
                continue
            inner, inner_lists = _flatten_object(value)
            if key in _WRAPPER_KEYS and content.keys().isdisjoint(inner) and row.keys().isdisjoint(inner):
                row |= inner
            else:
                row |= {f"{key}/{name}": cell for name, cell in inner.items()}
            lists |= {f"{key}.{path}": items for path, items in inner_lists.items()}
        elif not isinstance(value, list):
            row[key] = value
        elif value:
            lists[key] = value
    return row, lists


def _iter_list_tables(row: JsonRow, lists: dict[str, list[Any]], is_line: bool) -> Iterator[tuple[str, list[JsonRow]]]:
    """The rows of each list of objects, and of the equally long lists of numbers, with the names of their run."""
    if not lists:
        return
    inherited = {
        key: value for key, value in row.items() if isinstance(value, str) or key in (*SEED_COLUMNS, *STEP_COLUMNS)
    }
    columns_by_length: dict[int, dict[str, list[Any]]] = defaultdict(dict)
    for path, items in lists.items():
        if SETTING_NAME.search(path):
            continue
        if all(isinstance(item, dict) for item in items):
            yield path, [inherited | _flatten_object(item)[0] for item in items]
        elif set(map(type, items)) <= _SCALAR_TYPES - {str}:
            columns_by_length[len(items)][path] = items
    for columns in columns_by_length.values():
        # The other lists are ids, tokens or the edges of a histogram.
        if any(map(is_result_metric if is_line else is_metric_name, columns)):
            rows = zip(*columns.values(), strict=True)
            yield _ARRAYS, [inherited | dict(zip(columns, cells, strict=True)) for cells in rows]
