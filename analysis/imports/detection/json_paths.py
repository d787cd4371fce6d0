"""Finds the path ``rows`` of a study file that leads to the values which detection has read in JSON."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from minrl.analysis.imports.pieces import Placed
from minrl.analysis.imports.study_file.rows import VALUE
from minrl.analysis.imports.words import BENCHMARK

_MOST_SEARCHED = 50  # entries of each object
_OTHER_KEYS = {"seed": ("seeds",), "step": ("steps", "checkpoints"), "benchmark": ("name",)}  # see `documents`


def in_json(
    documents: Sequence[Any], placed: Sequence[Placed], wanted: Sequence[str], columns: Mapping[str, str]
) -> tuple[dict[str, Any], dict[str, str]]:
    """The key ``rows`` if one is needed, and the name in these rows of each column that is `wanted` or has a role."""
    leaves = [path for each in documents[:_MOST_SEARCHED] for path in _leaves(each)]
    parts = wanted[0].split("/")
    named = [path for path in leaves if path[-1].rpartition("/")[2] == parts[-1]]
    path = max(named, key=lambda path: sum(key in path for key in parts), default=None)
    is_bare = path is None  # numbers under keys such as steps
    way = path[:-1] if path is not None else leaves[0] if leaves and wanted[0] == VALUE else []
    rows = _with_placeholders(way, placed, parts)
    spelled = {name: name.replace("/", ".") for role, name in columns.items() if role != "step"}
    keys = {path[-1] for path in leaves}
    for role, name in columns.items():
        if name not in keys and (others := [key for key in _OTHER_KEYS.get(role, (f"{name}s",)) if key in keys]):
            spelled[name] = others[0]
    spelled |= {} if is_bare else {name: name if name in keys else name.rpartition("/")[2] for name in wanted}
    if "{run}" in rows:
        spelled |= {"name": "run", "group": "run"}
    return {"rows": rows if any("." in key for key in rows) else ".".join(rows)} if rows else {}, spelled


def _with_placeholders(way: Sequence[str], placed: Sequence[Placed], of_metric: Sequence[str]) -> list[str]:
    """Replaces the keys that name a run, a benchmark, a seed or a step."""
    variants = {each.variant for each in placed}
    names = {name for each in placed for name in (each.run.name, *each.piece.dimensions.values())}
    values = {
        "variant": variants if names <= variants | {""} else set(),
        "run": names | variants,
        "benchmark": {*(each.piece.benchmark for each in placed), *filter(BENCHMARK.fullmatch, of_metric)},
    }
    rows: list[str] = []
    for key in way:
        role = next((role for role, known in values.items() if key in known and f"{{{role}}}" not in rows), None)
        number = re.fullmatch(r"(\D*)\d+", key) if role is None and key not in of_metric else None
        counter = "seed" if "seed" in key.lower() or not any(each.has_steps for each in placed) else "step"
        rows.append(f"{{{role}}}" if role else f"{number[1]}{{{counter}}}" if number else key)
    return rows


def _leaves(node: Any) -> Iterator[list[str]]:
    """The keys that lead to each single value, or to each list of them."""
    if isinstance(node, list):
        yield from (path for each in node[:2] for path in _leaves(each))
    elif isinstance(node, dict):
        yield from ([key] for key, value in node.items() if not _has_objects(value))
        for key in [key for key, value in node.items() if _has_objects(value)][:_MOST_SEARCHED]:
            yield from ([key, *path] for path in _leaves(node[key]))


def _has_objects(value: Any) -> bool:
    return isinstance(value, dict) or (isinstance(value, list) and any(isinstance(each, dict) for each in value[:2]))
