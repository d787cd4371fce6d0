"""Turns JSON and JSON lines of any nesting into sheets."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from minrl.analysis.measures.name_words import (
    BASELINE_WORDS,
    COMMON_SEEDS,
    FINAL_WORDS,
    SETTING_NAME,
    SPLIT_WORDS,
    STEP_COLUMNS,
    are_benchmark_names,
    has_word,
    is_method_name,
    is_metric_name,
    is_result_metric,
)
from minrl.extras.imports.formats.json_rows import JsonRow
from minrl.extras.imports.formats.sheet import Sheet
from minrl.extras.imports.formats.table_files import read_json_or_jsonl

_SCALAR_TYPES = {str, int, float, bool, type(None)}
_WRAPPER_KEY = re.compile(r"(\w+_)?(data|metrics|results?|summary|stats|values|aggregated?)", re.IGNORECASE)
_RUNS_KEY = re.compile(r"(\w+_)?(runs|models|methods|variants|experiments|conditions|algorithms|arms)", re.IGNORECASE)
_BENCHMARKS_KEY = re.compile(r"(\w+_)?(benchmarks?|datasets?|tasks)", re.IGNORECASE)
_BREAKDOWN = re.compile(r"(^|_)(per|by)_|distribution|breakdown|confusion", re.IGNORECASE)
_STEP = re.compile(r"(?:(?:global_)?step|checkpoint|ckpt|iter(?:ation)?|epoch)?[-_ =]?\d+", re.IGNORECASE)
_SEED = re.compile(r"seed[-_ =]?\d+", re.IGNORECASE)
_PROBLEM_KEY = re.compile(r"question|problem|prompt|input|answer|truth|^(idx|index|id|uid)$|_id$", re.IGNORECASE)
_IDS = ("idx", "index", "id", "problem_id", "question_id")
_INHERITED_KEYS = {*STEP_COLUMNS, *_IDS, "seed", "checkpoint", "epoch", "k", "n_samples"}
_PLURALS = {"seeds": "seed", "steps": "step", "iterations": "iteration", "epochs": "epoch", "checkpoints": "step"}


def read_json_sheets(file: Path) -> list[Sheet]:
    """The tables in a file of JSON or of JSON lines. Raises `ConfigError` if it is neither."""
    is_lines = file.suffix.lower() != ".json"
    content = read_json_or_jsonl(file)
    tables = _JsonTableBuilder()
    if isinstance(content, dict) and _is_pandas_json(content):
        content = _list_pandas_rows(content)
    tables.add(content, "", {})
    parts = {name if len(tables.rows) > 1 else "": rows for name, rows in tables.rows.items()}
    return [Sheet(rows, file, is_log=is_lines, part=name, notes=tables.notes) for name, rows in parts.items()]


def _is_pandas_json(content: Mapping[str, Any]) -> bool:
    """Whether pandas wrote it, by columns or in its form "split"."""
    columns = [value for value in content.values() if isinstance(value, dict) and value]
    are_numbered = (list(column) == list(map(str, range(len(column)))) and _is_flat(column) for column in columns)
    by_column = len(columns) == len(content) and all(are_numbered)
    is_split = all(isinstance(content.get(key), list) for key in ("columns", "data"))
    return (bool(content) and by_column) or (is_split and all(isinstance(row, list) for row in content["data"]))


def _list_pandas_rows(content: Mapping[str, Any]) -> list[dict[str, Any]]:
    if isinstance(content.get("data"), list):
        return [dict(zip(content["columns"], row, strict=False)) for row in content["data"]]
    return [{name: column.get(row) for name, column in content.items()} for row in next(iter(content.values()))]


@dataclass
class _JsonObjectFields:
    """Sorts the content of one JSON object, and of the objects in it.

    above: the values that it inherits. row: single values. lists: by their path.
    keyed: objects whose keys are values of a column, such as ``{"grpo": {...}, "raft": {...}}``. Each has its name,
    that column and its entries.
    """

    above: JsonRow
    row: JsonRow = field(default_factory=dict)
    lists: dict[str, list[Any]] = field(default_factory=dict)
    keyed: list[tuple[str, str, JsonRow]] = field(default_factory=list)

    def add(self, content: JsonRow, prefix: str = "", name: str = "") -> None:
        if (column := _infer_numeric_key_column(content, prefix)) is not None:
            metric = prefix.rstrip("/") or "value"
            self.keyed.append((name, column, {key: {metric: value} for key, value in content.items()}))
            return
        if not prefix and _is_flat(content) and self.row.keys().isdisjoint(content):
            self.row.update(content)
            return
        similar = {} if SETTING_NAME.search(prefix) or _BREAKDOWN.search(prefix) else _select_similar_entries(content)
        if similar and (column := _infer_column_from_keys(name, list(similar))) and column not in self.above:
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
            elif value and not SETTING_NAME.search(prefix):
                self.lists[path] = value

    def _make_child_prefix(self, content: JsonRow, prefix: str, key: str) -> str:
        """The prefix for the object at this key. Words such as ``metrics`` are left out if no names then collide."""
        path, wrapper = f"{prefix}{key}", _WRAPPER_KEY.fullmatch(key)
        if wrapper and has_word(key, SPLIT_WORDS):
            path = prefix + wrapper[1].rstrip("_")
        elif wrapper and all(f"{prefix}{inner}" not in self.row and inner not in content for inner in content[key]):
            path = prefix.rstrip("/")
        return f"{path}/" if path else ""

    def take_arrays(self) -> list[dict[str, list[Any]]]:
        """The lists of numbers, as one table for each length.

        If the object is about one step or problem, a list of results holds its responses, and `row` gets their mean.
        """
        is_single = any(key in STEP_COLUMNS or _PROBLEM_KEY.search(key) for key in self.row) or "step" in self.above
        has_counter = not self.lists.keys().isdisjoint(_PLURALS)
        by_length: dict[int, dict[str, list[Any]]] = defaultdict(dict)
        for name, values in self.lists.items():
            if set(map(type, values)) <= _SCALAR_TYPES - {str}:
                if not is_single or (len(values) > 1 and has_counter):
                    by_length[len(values)][_PLURALS.get(name, name)] = values
                elif is_result_metric(name) and (numbers := [value for value in values if value is not None]):
                    self.row.setdefault(name, sum(numbers) / len(numbers))
        return [  # the others are ids, tokens or the edges of a histogram
            columns
            for columns in by_length.values()
            if any(is_metric_name(name) or is_method_name(name) or name == "step" for name in columns)
        ]


class _JsonTableBuilder:
    """Collects rows by the path to their list. A row inherits what names the rows around it."""

    def __init__(self) -> None:
        self.rows: dict[str, list[JsonRow]] = defaultdict(list)
        self.notes: list[str] = []

    def add(self, content: Any, table: str, inherited: JsonRow) -> None:
        if isinstance(content, dict):
            self._add_object(content, table, inherited)
        elif isinstance(content, list):
            for record in content:
                if isinstance(record, dict):
                    if (row := record if _is_flat(record) else _unwrap_data_field(record)) is not None:
                        self.rows[table].append(inherited | row if inherited else row)
                    else:
                        self._add_object(record, table, inherited)

    def _add_object(self, content: JsonRow, table: str, inherited: JsonRow) -> None:
        fields = _JsonObjectFields(inherited)
        fields.add(content)
        if not fields.lists and not fields.keyed:
            self.rows[table].append(inherited | fields.row)
            return
        arrays = fields.take_arrays()
        if not all(isinstance(value, str) for value in fields.row.values()):
            self.rows[table].append(inherited | fields.row)
        identifiers = {
            key: value for key, value in fields.row.items() if isinstance(value, str) or key in _INHERITED_KEYS
        }
        identifiers.pop("steps", None)
        identifiers = inherited | identifiers
        for columns in arrays:
            rows = (dict(zip(columns, cells, strict=True)) for cells in zip(*columns.values(), strict=True))
            self.rows[_join_table_name(table, next(iter(columns)))] += [identifiers | row for row in rows]
        for name, values in fields.lists.items():
            self._add_list(name, values, table, identifiers)
        for name, column, children in fields.keyed:
            self._add_keyed_objects(column, children, _join_table_name(table, name or column), identifiers)

    def _add_list(self, name: str, values: list[Any], table: str, inherited: JsonRow) -> None:
        """Adds a list of objects, or of pairs of a step and a value."""
        if isinstance(values[0], dict):
            self.add(_rename_generic_keys(name, values), _join_table_name(table, name), inherited)
        elif all(isinstance(pair, list) and len(pair) == 2 and type(pair[0]) is int for pair in values):
            self.rows[_join_table_name(table, "curves")] += [
                inherited | {"step": step, name: value} for step, value in values
            ]

    def _add_keyed_objects(self, column: str, children: JsonRow, table: str, inherited: JsonRow) -> None:
        for key, child in children.items():
            self.add(child, table, inherited | {column: key})
        if column == "step" and len(children) > 1 and all(len(key) == 1 for key in children):
            self.notes = ["keys such as 1 and 2 count as steps: if they are seeds, add `--seed step`"]


def _is_flat(content: JsonRow) -> bool:
    return set(map(type, content.values())) <= _SCALAR_TYPES


def _unwrap_data_field(content: JsonRow) -> JsonRow | None:
    """Flattens a line such as verl's ``{"step": 1, "data": {...}}``, as a fast path. None for other forms."""
    name = "data" if "data" in content else "metrics"
    if type(inner := content.get(name)) is not dict:
        return None
    row: JsonRow = {key: value for key, value in content.items() if key != name} | inner
    return row if len(row) == len(content) - 1 + len(inner) and _is_flat(row) else None


def _rename_generic_keys(name: str, records: list[Any]) -> list[Any]:
    """Names ``value`` after its list, such as ``reward``. In a list of datasets or categories, ``name`` is no run."""
    last = name.rpartition("/")[2]
    if "value" in records[0] and is_metric_name(name):
        records = _rename_key(records, "value", name)
    if _BENCHMARKS_KEY.fullmatch(last) or last == "categories":
        records = _rename_key(records, "name", "category" if last == "categories" else "benchmark")
    return records


def _rename_key(records: list[Any], old: str, new: str) -> list[JsonRow]:
    return [{new if key == old else key: value for key, value in row.items()} for row in records if type(row) is dict]


def _infer_numeric_key_column(content: JsonRow, prefix: str) -> str | None:
    """The column for the keys of ``{"100": 0.3, "200": 0.4}``, if they are steps or seeds."""
    is_curve = len(content) > 1 and all(_STEP.fullmatch(key) and type(value) is float for key, value in content.items())
    is_metric = not prefix or (is_metric_name(prefix) and not re.search(r"pass|maj|@|(^|_)k\b|level", prefix))
    return (
        _infer_column_from_keys("", list(content)) if is_curve and is_metric and not _BREAKDOWN.search(prefix) else None
    )


def _join_table_name(table: str, name: str) -> str:
    return f"{table}/{name}" if table else name


def _select_similar_entries(content: Mapping[str, Any]) -> JsonRow:
    """The largest group of entries with the same form, if it has several."""
    signatures = {
        key: signature
        for key, value in content.items()
        if (signature := _get_key_signature(value)) and not SETTING_NAME.search(f"{key}/")
    }
    groups = [
        [key for key, signature in signatures.items() if 2 * len(signature & first) >= min(len(signature), len(first))]
        for first in list(signatures.values())[:5]
    ]
    largest = max(groups, key=len, default=[])
    is_one_step = len(content) == 1 == len(largest) and _STEP.fullmatch(largest[0])
    return {key: content[key] for key in largest} if len(largest) > 1 or is_one_step else {}


def _get_key_signature(value: Any) -> frozenset[str]:
    if isinstance(value, list) and value and isinstance(value[0], dict):
        return frozenset(f"[{key}" for key in value[0])
    return frozenset(value) if isinstance(value, dict) else frozenset()


def _infer_column_from_keys(container: str, keys: Sequence[str]) -> str | None:
    """The column whose values these keys are; None if they are parts of the names of metrics."""
    if _are_seeds(container, keys):
        return "seed"
    numbered = list(filter(_STEP.fullmatch, keys))
    if numbered and all(key in numbered or has_word(key, FINAL_WORDS | BASELINE_WORDS) for key in keys):
        return "step" if len(numbered) > 1 or not (numbered[0].isdigit() and container) else None
    if _BENCHMARKS_KEY.fullmatch(container) or are_benchmark_names(keys):
        return "benchmark"
    if _RUNS_KEY.fullmatch(container) or any(is_method_name(key) and not is_metric_name(key) for key in keys):
        return "name"
    if any(map(_is_part_of_metric, keys)):
        return None
    return "group" if not container or _WRAPPER_KEY.fullmatch(container) else None


def _are_seeds(container: str, keys: Sequence[str]) -> bool:
    if not all(map(str.isdigit, keys)):
        return all(map(_SEED.fullmatch, keys))
    if container.endswith(("seed", "seeds")):
        return True
    return len(keys) <= 10 and not COMMON_SEEDS.isdisjoint(map(int, keys)) and any(int(key) % 5 for key in keys)


def _is_part_of_metric(key: str) -> bool:
    return has_word(key, SPLIT_WORDS) or is_metric_name(key) or bool(_BREAKDOWN.search(key))
