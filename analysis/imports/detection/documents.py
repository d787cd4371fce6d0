"""Turns JSON and JSON lines of any nesting into sheets."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from minrl.analysis.imports.formats.json_rows import Row
from minrl.analysis.imports.formats.sheet import Sheet
from minrl.analysis.imports.formats.table_files import json_in
from minrl.analysis.imports.words import (
    BASELINES,
    FINAL,
    SETTING,
    SPLITS,
    STEPS,
    USUAL_SEEDS,
    are_benchmarks,
    has_word,
    is_result,
    names_measure,
    names_method,
)
from minrl.core.tables.json_rows import rows_of

_SCALARS = {str, int, float, bool, type(None)}
_WRAPPER = re.compile(r"(\w+_)?(data|metrics|results?|summary|stats|values|aggregated?)", re.IGNORECASE)
_OF_RUNS = re.compile(r"(\w+_)?(runs|models|methods|variants|experiments|conditions|algorithms|arms)", re.IGNORECASE)
_OF_SETS = re.compile(r"(\w+_)?(benchmarks?|datasets?|tasks)", re.IGNORECASE)
_BREAKDOWN = re.compile(r"(^|_)(per|by)_|distribution|breakdown|confusion", re.IGNORECASE)
_STEP = re.compile(r"(?:(?:global_)?step|checkpoint|ckpt|iter(?:ation)?|epoch)?[-_ =]?\d+", re.IGNORECASE)
_SEED = re.compile(r"seed[-_ =]?\d+", re.IGNORECASE)
_OF_PROBLEM = re.compile(r"question|problem|prompt|input|answer|truth|^(idx|index|id|uid)$|_id$", re.IGNORECASE)
_IDS = ("idx", "index", "id", "problem_id", "question_id")
_INHERITED = {*STEPS, *_IDS, "seed", "checkpoint", "epoch", "k", "n_samples"}
_PLURALS = {"seeds": "seed", "steps": "step", "iterations": "iteration", "epochs": "epoch", "checkpoints": "step"}


def read_json(file: Path) -> list[Sheet]:
    """The tables in a file of JSON or of JSON lines. Raises `ConfigError` if it is neither."""
    is_lines = file.suffix.lower() != ".json"
    content = json_in(file)
    tables = _Tables()
    if isinstance(content, dict) and _is_frame(content):
        content = list(rows_of(content))
    tables.add(content, "", {})
    parts = {name if len(tables.rows) > 1 else "": rows for name, rows in tables.rows.items()}
    return [Sheet(rows, file, is_log=is_lines, part=name, notes=tables.notes) for name, rows in parts.items()]


def _is_frame(content: Mapping[str, Any]) -> bool:
    """Whether pandas wrote it, by columns or in its form "split"."""
    columns = [value for value in content.values() if isinstance(value, dict) and value]
    are_numbered = (list(column) == list(map(str, range(len(column)))) and _is_flat(column) for column in columns)
    by_column = len(columns) == len(content) and all(are_numbered)
    return (bool(content) and by_column) or all(isinstance(content.get(key), list) for key in ("columns", "data"))


@dataclass
class _Fields:
    """Sorts the content of one JSON object, and of the objects in it.

    above: the values that it inherits. row: single values. lists: by their path.
    keyed: objects whose keys are values of a column, such as ``{"grpo": {...}, "raft": {...}}``. Each has its name,
    that column and its entries.
    """

    above: Row
    row: Row = field(default_factory=dict)
    lists: dict[str, list[Any]] = field(default_factory=dict)
    keyed: list[tuple[str, str, Row]] = field(default_factory=list)

    def add(self, content: Row, prefix: str = "", name: str = "") -> None:
        if (column := _of_numbers(content, prefix)) is not None:
            metric = prefix.rstrip("/") or "value"
            self.keyed.append((name, column, {key: {metric: value} for key, value in content.items()}))
            return
        if not prefix and _is_flat(content) and self.row.keys().isdisjoint(content):
            self.row.update(content)
            return
        similar = {} if SETTING.search(prefix) or _BREAKDOWN.search(prefix) else _similar_entries(content)
        if similar and (column := _column_of(name, list(similar))) and column not in self.above:
            self.keyed.append((name, column, similar))
        else:
            similar = {}
        for key, value in content.items():
            if key in similar:
                continue
            path = f"{prefix}{key}"
            if isinstance(value, dict):
                self.add(value, self._make_child_prefix(content, prefix, key), key)
            elif not isinstance(value, list):
                self.row[path if path not in self.row else f"{name}/{key}"] = value
            elif value and not SETTING.search(prefix):
                self.lists[path] = value

    def _make_child_prefix(self, content: Row, prefix: str, key: str) -> str:
        """The prefix for the object at this key. Words such as ``metrics`` are left out if no names then collide."""
        path, wrapper = f"{prefix}{key}", _WRAPPER.fullmatch(key)
        if wrapper and has_word(key, SPLITS):
            path = prefix + wrapper[1].rstrip("_")
        elif wrapper and all(f"{prefix}{inner}" not in self.row and inner not in content for inner in content[key]):
            path = prefix.rstrip("/")
        return f"{path}/" if path else ""

    def take_arrays(self) -> list[dict[str, list[Any]]]:
        """The lists of numbers, as one table for each length.

        If the object is about one step or problem, a list of results holds its responses, and `row` gets their mean.
        """
        is_single = any(key in STEPS or _OF_PROBLEM.search(key) for key in self.row) or "step" in self.above
        has_counter = not self.lists.keys().isdisjoint(_PLURALS)
        by_length: dict[int, dict[str, list[Any]]] = defaultdict(dict)
        for name, values in self.lists.items():
            if set(map(type, values)) <= _SCALARS - {str}:
                if not is_single or (len(values) > 1 and has_counter):
                    by_length[len(values)][_PLURALS.get(name, name)] = values
                elif is_result(name) and (numbers := [value for value in values if value is not None]):
                    self.row.setdefault(name, sum(numbers) / len(numbers))
        return [  # the others are ids, tokens or the edges of a histogram
            columns
            for columns in by_length.values()
            if any(names_measure(name) or names_method(name) or name == "step" for name in columns)
        ]


class _Tables:
    """Collects rows by the path to their list. A row inherits what names the rows around it."""

    def __init__(self) -> None:
        self.rows: dict[str, list[Row]] = defaultdict(list)
        self.notes: list[str] = []

    def add(self, content: Any, table: str, inherited: Row) -> None:
        if isinstance(content, dict):
            self._add_object(content, table, inherited)
        elif isinstance(content, list):
            for record in content:
                if isinstance(record, dict):
                    if (row := record if _is_flat(record) else _unwrapped(record)) is not None:
                        self.rows[table].append(inherited | row if inherited else row)
                    else:
                        self._add_object(record, table, inherited)

    def _add_object(self, content: Row, table: str, inherited: Row) -> None:
        fields = _Fields(inherited)
        fields.add(content)
        if not fields.lists and not fields.keyed:
            self.rows[table].append(inherited | fields.row)
            return
        arrays = fields.take_arrays()
        if not all(isinstance(value, str) for value in fields.row.values()):
            self.rows[table].append(inherited | fields.row)
        identifiers = {key: value for key, value in fields.row.items() if isinstance(value, str) or key in _INHERITED}
        identifiers.pop("steps", None)
        identifiers = inherited | identifiers
        for columns in arrays:
            rows = (dict(zip(columns, cells, strict=True)) for cells in zip(*columns.values(), strict=True))
            self.rows[_table_name(table, next(iter(columns)))] += [identifiers | row for row in rows]
        for name, values in fields.lists.items():
            self._add_list(name, values, table, identifiers)
        for name, column, children in fields.keyed:
            self._add_keyed_objects(column, children, _table_name(table, name or column), identifiers)

    def _add_list(self, name: str, values: list[Any], table: str, inherited: Row) -> None:
        """Adds a list of objects, or of pairs of a step and a value."""
        if isinstance(values[0], dict):
            self.add(_with_clear_keys(name, values), _table_name(table, name), inherited)
        elif all(isinstance(pair, list) and len(pair) == 2 and type(pair[0]) is int for pair in values):
            self.rows[_table_name(table, "curves")] += [
                inherited | {"step": step, name: value} for step, value in values
            ]

    def _add_keyed_objects(self, column: str, children: Row, table: str, inherited: Row) -> None:
        for key, child in children.items():
            self.add(child, table, inherited | {column: key})
        if column == "step" and len(children) > 1 and all(len(key) == 1 for key in children):
            self.notes = ["keys such as 1 and 2 count as steps: if they are seeds, add `--seed step`"]


def _is_flat(content: Row) -> bool:
    return set(map(type, content.values())) <= _SCALARS


def _unwrapped(content: Row) -> Row | None:
    """Flattens a line such as verl's ``{"step": 1, "data": {...}}``, as a fast path. None for other forms."""
    name = "data" if "data" in content else "metrics"
    if type(inner := content.get(name)) is not dict:
        return None
    row: Row = {key: value for key, value in content.items() if key != name} | inner
    return row if len(row) == len(content) - 1 + len(inner) and _is_flat(row) else None


def _with_clear_keys(name: str, records: list[Any]) -> list[Any]:
    """Names ``value`` after its list, such as ``reward``. In a list of datasets or categories, ``name`` is no run."""
    last = name.rpartition("/")[2]
    if "value" in records[0] and names_measure(name):
        records = _renamed(records, "value", name)
    if _OF_SETS.fullmatch(last) or last == "categories":
        records = _renamed(records, "name", "category" if last == "categories" else "benchmark")
    return records


def _renamed(records: list[Any], old: str, new: str) -> list[Row]:
    return [{new if key == old else key: value for key, value in row.items()} for row in records if type(row) is dict]


def _of_numbers(content: Row, prefix: str) -> str | None:
    """The column for the keys of ``{"100": 0.3, "200": 0.4}``, if they are steps or seeds."""
    is_curve = len(content) > 1 and all(_STEP.fullmatch(key) and type(value) is float for key, value in content.items())
    is_metric = not prefix or (names_measure(prefix) and not re.search(r"pass|maj|@|(^|_)k\b|level", prefix))
    return _column_of("", list(content)) if is_curve and is_metric and not _BREAKDOWN.search(prefix) else None


def _table_name(table: str, name: str) -> str:
    return f"{table}/{name}" if table else name


def _similar_entries(content: Mapping[str, Any]) -> Row:
    """The largest group of entries with the same form, if it has several."""
    signatures = {
        key: signature
        for key, value in content.items()
        if (signature := _form(value)) and not SETTING.search(f"{key}/")
    }
    groups = [
        [key for key, signature in signatures.items() if 2 * len(signature & first) >= min(len(signature), len(first))]
        for first in list(signatures.values())[:5]
    ]
    largest = max(groups, key=len, default=[])
    is_one_step = len(content) == 1 == len(largest) and _STEP.fullmatch(largest[0])
    return {key: content[key] for key in largest} if len(largest) > 1 or is_one_step else {}


def _form(value: Any) -> frozenset[str]:
    if isinstance(value, list) and value and isinstance(value[0], dict):
        return frozenset(f"[{key}" for key in value[0])
    return frozenset(value) if isinstance(value, dict) else frozenset()


def _column_of(container: str, keys: Sequence[str]) -> str | None:
    """The column whose values these keys are; None if they are parts of the names of metrics."""
    if _are_seeds(container, keys):
        return "seed"
    numbered = list(filter(_STEP.fullmatch, keys))
    if numbered and all(key in numbered or has_word(key, FINAL | BASELINES) for key in keys):
        return "step" if len(numbered) > 1 or not (numbered[0].isdigit() and container) else None
    if _OF_SETS.fullmatch(container) or are_benchmarks(keys):
        return "benchmark"
    if _OF_RUNS.fullmatch(container) or any(names_method(key) and not names_measure(key) for key in keys):
        return "name"
    if any(map(_is_part_of_metric, keys)):
        return None
    return "group" if not container or _WRAPPER.fullmatch(container) else None


def _are_seeds(container: str, keys: Sequence[str]) -> bool:
    if not all(map(str.isdigit, keys)):
        return all(map(_SEED.fullmatch, keys))
    if container.endswith(("seed", "seeds")):
        return True
    return len(keys) <= 10 and not USUAL_SEEDS.isdisjoint(map(int, keys)) and any(int(key) % 5 for key in keys)


def _is_part_of_metric(key: str) -> bool:
    return has_word(key, SPLITS) or names_measure(key) or bool(_BREAKDOWN.search(key))
