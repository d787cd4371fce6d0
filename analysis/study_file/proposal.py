"""Writes down, as a study file, how minrl has read files without one. It is a start for the user's edits."""

from __future__ import annotations

import json
import os
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np

from minrl.analysis.imports.account import headline_keys
from minrl.analysis.imports.pieces import Family, Part, Placed
from minrl.analysis.imports.placing import GENERAL
from minrl.analysis.imports.reading import Reading
from minrl.analysis.imports.table_files import documents_in, tables_in
from minrl.analysis.imports.tables import AVERAGED, COUNTED, RESTARTED, RESUMED
from minrl.analysis.imports.words import BENCHMARK, HELD_OUT, rank, words_of
from minrl.analysis.study_file.description import BY_NAME, PERCENT, ROW
from minrl.analysis.study_file.rows import VALUE
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.limits import lines_of

_REPAIRS = {
    **dict.fromkeys((RESUMED, RESTARTED), ("repeats", "last")),
    AVERAGED: ("repeats", "mean"),
    COUNTED: ("step", ROW),
}
_WORD = re.compile(r"\{\w+\}|[^\W_]+|.")
_LONGEST = 5_000  # bytes of a line that are searched
_MOST_SEARCHED = 50  # entries of each object in JSON


def propose(reading: Reading, folder: Path) -> dict[str, Any]:
    """The content of a study file in `folder` for the files with the headline. Empty if they are on a server."""
    shown = headline_keys(reading.study)
    fitting = (
        (it, name)
        for key in shown
        for it in reading.families
        for name in sorted(it.metrics)
        if f"/{key}".endswith(f"/{name}")
    )
    family, metric = next(fitting, None) or (reading.families[0], min(sorted(reading.families[0].metrics), key=rank))
    placed = [each for each in family.placed if each.file is not None]
    if not placed:
        return {}
    part = next((each for each in family.parts if metric in each.metrics), family.parts[0])
    is_in_content = part.names_runs or part.named_by is None
    found = _files(placed, folder, is_in_content, part.kind)
    column, form = _layout(part, family, metric)
    roles = _roles(part, family, {*re.findall(r"\{(\w+)\}", json.dumps([found, form]))}, is_in_content)
    ours = reading.study.names.get(shown[0], "") if shown else ""
    name = "accuracy" if ours.startswith("val/") and keys.AVERAGE_AT in ours else metric
    name = column if name == metric and "rows" in form else name
    where = {part.columns["key"]: metric} if "key" in part.columns else {}
    details: dict[str, Any] = {"from": part.columns.get("value", column)} | ({"where": where} if where else {})
    if name == "accuracy" and any(
        np.any(it.piece.run.metrics[metric][1] > 1) for it in placed if metric in it.piece.run.metrics
    ):
        details["unit"] = PERCENT
    metrics = {name: details if len(details) > 1 else details["from"]} | ({} if part.kind in GENERAL else {"*": "*"})
    base, is_alone = reading.study.plan["imported"].get("base"), len(reading.families) == 1
    is_kept = base and is_alone and "{" not in roles.get("variant", "")  # a template gives it another name
    return found | form | roles | {"metrics": metrics} | ({"untrained": base} if is_kept else {})


def as_yaml(content: Mapping[str, Any]) -> str:
    """One line for each key."""
    return "".join(f"{key}: {_flow(value)}\n" for key, value in content.items())


def _flow(value: Any) -> str:
    if isinstance(value, dict):
        return "{" + ", ".join(f"{_flow(key)}: {_flow(each)}" for key, each in value.items()) + "}"
    if isinstance(value, list):
        return f"[{', '.join(map(_flow, value))}]"
    is_plain = isinstance(value, str) and re.fullmatch(r"\w[\w./@-]*", value) and value.lower() != "null"
    return str(value) if is_plain else json.dumps(value, ensure_ascii=False)


def _files(placed: Sequence[Placed], folder: Path, is_in_content: bool, kind: str) -> dict[str, Any]:
    """The keys that name these files. Paths of several forms get an entry of ``sources`` each."""
    by_form: dict[tuple[int, frozenset[str]], dict[tuple[str, ...], str]] = defaultdict(dict)
    for each in placed:
        path = os.path.relpath(str(each.file), folder)
        path = re.sub(r"(/checkpoint-\d+)?/trainer_state\.json$|/events\.out\.[^/]+$", "", path)
        path = path if is_in_content else _with_roles(path, each)
        by_form[path.count("/"), frozenset(re.findall(r"\{\w+\}", path))][tuple(path.split("/"))] = each.variant
    sources = [_source(variants, is_in_content) for variants in by_form.values()]
    return (sources[0] if len(sources) == 1 else {"sources": sources}) | ({} if kind in GENERAL else {"format": kind})


def _with_roles(path: str, placed: Placed) -> str:
    """With placeholders for the seed, the step and the benchmark."""
    for role, value in (("seed", placed.seed), ("step", placed.step), ("benchmark", placed.benchmark or None)):
        if value is not None:
            edges = (r"(?<![^\W_])", r"(?![^\W_])") if role == "benchmark" else (r"(?<![\d.])0*", r"(?!\.?\d)")
            path = re.sub(rf"(.*){re.escape(str(value)).join(edges)}", rf"\1{{{role}}}", path, count=1, flags=re.I)
    return path


def _source(variants: Mapping[tuple[str, ...], str], is_in_content: bool) -> dict[str, Any]:
    """variants: by path. What differs between these paths is the variant."""
    names = {*variants.values()}
    files = _merged([*variants], is_in_content or len(names) == 1)
    levels = [*dict.fromkeys(re.findall(r"\{name\d+\}", files))]
    if len(levels) > 1:
        return {"files": files, "variant": "/".join(levels)}
    is_set = not is_in_content and not levels
    return {"files": files.replace("{name1}", "{variant}")} | ({"set": {"variant": min(names)}} if is_set else {})


def _merged(paths: Sequence[Sequence[str]], is_in_content: bool) -> str:
    """One pattern for paths of equal depth. Levels that differ in the same way share their placeholder."""
    names: dict[tuple[str, ...], str] = {}
    parts = []
    for level in zip(*paths, strict=True):
        if len({*level}) == 1:
            parts.append(level[0])
            continue
        words = [_WORD.findall(text) for text in level]
        start = _shared([each[:-1] for each in words])
        end = _shared([each[:start:-1] for each in words])
        middle = tuple("".join(each[start : len(each) - end]) for each in words)
        name = "*" if is_in_content else names.setdefault(middle, f"{{name{len(names) + 1}}}")
        parts.append("".join(words[0][:start]) + name + "".join(words[0][len(words[0]) - end :]))
    return "/".join(parts)


def _shared(words: Sequence[Sequence[str]]) -> int:
    """The number of first words that all have."""
    places = [len({*each}) == 1 for each in zip(*words, strict=False)]
    return places.index(False) if False in places else len(places)


def _layout(part: Part, family: Family, metric: str) -> tuple[str, dict[str, Any]]:
    """The column with the metric, and the keys that lead to it."""
    if part.file is None or part.kind not in GENERAL:
        return metric, {}
    if part.kind == "console":
        return VALUE, {"lines": _line(part.file, metric)}
    try:
        if part.kind in ("json", "jsonl"):
            return _in_json(documents_in(part.file), family, part.columns.get("value", metric))
        tables = tables_in(part.file)
    except ConfigError:  # the detection reads a few more forms
        return metric, {}
    where = {"where": {"part": part.title}} if len(tables) > 1 and part.title in tables else {}
    if part.columns.get("value", metric) in {name for rows in tables.values() for name in rows.columns}:
        return metric, where
    names = [str(name) for name in next(iter(tables.values())).columns]
    moved = [[name] for name in names if metric in name and not name.endswith(("__MIN", "__MAX"))]
    form = _merged(moved, False) if len(moved) > 1 else "{name1}"
    return VALUE, {"columns": form.replace("{name1}", "{variant}")} | where


def _line(file: Path, metric: str) -> str:
    """The form of the first line with this metric."""
    form = re.compile(rf"(?i)(?:(step[\s:=]*)\d+.*?)?({re.escape(metric)}['\"]?\s*[:=]\s*)")
    found = next(filter(None, (form.search(it[:_LONGEST].decode(errors="replace")) for it in lines_of(file))), None)
    step = f"{found[1]}{{step}}*" if found and found[1] else ""
    return f"{step}{found[2] if found else f'{metric}: '}{{{VALUE}}}"


def _in_json(documents: Sequence[Any], family: Family, metric: str) -> tuple[str, dict[str, Any]]:
    values = {
        "variant": {
            text for it in family.placed for text in (it.piece.run.name, it.variant, *it.piece.dimensions.values())
        },
        "benchmark": {*(it.piece.benchmark for it in family.placed), *filter(BENCHMARK.fullmatch, metric.split("/"))},
    }
    paths = [path for each in documents[:_MOST_SEARCHED] for path in _paths(each, metric.rpartition("/")[2])]
    wanted = metric.split("/")
    path = max(paths, key=lambda path: sum(part in path for part in wanted), default=[metric])
    rows = []
    for key in path[:-1]:
        role = next((name for name, known in values.items() if key in known and f"{{{name}}}" not in rows), None)
        number = re.fullmatch(r"(\D*)\d+", key) if role is None and key not in wanted else None
        counter = "seed" if "seed" in key.lower() or not any(it.has_steps for it in family.placed) else "step"
        rows.append(f"{{{role}}}" if role else f"{number[1]}{{{counter}}}" if number else key)
    return path[-1], {"rows": rows if any("." in key for key in rows) else ".".join(rows)} if rows else {}


def _paths(node: Any, leaf: str) -> Iterator[list[str]]:
    """The keys that lead to each value with this name."""
    if isinstance(node, list):
        yield from (path for each in node[:2] for path in _paths(each, leaf))
    elif isinstance(node, dict):
        yield from ([key] for key in node if key.rpartition("/")[2] == leaf and not isinstance(node[key], dict))
        for key in [*node][:_MOST_SEARCHED]:
            yield from ([key, *path] for path in _paths(node[key], leaf))


def _roles(part: Part, family: Family, known: set[str], is_in_content: bool) -> dict[str, Any]:
    """The columns of a table, unless a placeholder or a default has them."""
    columns = {
        role: name.replace("/", ".") if "json" in part.kind and role != "step" else name
        for role, name in part.columns.items()
    }
    found: dict[str, Any] = {}
    if is_in_content and not {"variant", "name1"} & known:
        naming = [*filter(None, [columns.get("variant") or columns.get("run")])]
        axes = {axis for each in family.placed for axis in each.axes}
        dimensions = [*dict.fromkeys(name for piece in part.pieces for name in piece.dimensions)]
        naming += [name for name in dimensions if name not in axes] or ["run"] * (not naming)
        found["variant"] = " ".join(f"{{{name}}}" for name in naming) if len(naming) > 1 else naming[0]
        found |= {"axis": sorted(axes)} if axes else {}
    for role in ("seed", "step", "benchmark", "problem"):
        if role in columns and role not in known:
            found["repeat" if role == "seed" and part.pieces[0].is_numbered else role] = columns[role]
    if any(piece.problems for piece in part.pieces) and part.kind in GENERAL:
        found |= {"response": ROW} if "problem" in columns else {"problem": ROW}
    notes = {note for each in family.parts for note in each.notes}
    found |= {key: value for note, (key, value) in _REPAIRS.items() if note in notes}
    splits = [piece.split for piece in part.pieces if {*words_of(piece.split)} & HELD_OUT]
    found |= {"where": {columns["split"]: splits[0]}} if "split" in columns and splits else {}
    return {role: text for role, text in found.items() if role not in BY_NAME or text != role}
