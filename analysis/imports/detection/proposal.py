"""Writes down, as a study file, how minrl has read files without one. It is a start for the user's edits."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np

from minrl.analysis.imports.detection import paths
from minrl.analysis.imports.detection.account import headline_keys
from minrl.analysis.imports.detection.placing import GENERAL
from minrl.analysis.imports.detection.tables import AVERAGED, COUNTED, RESTARTED, RESUMED
from minrl.analysis.imports.formats.table_files import documents_in, tables_in
from minrl.analysis.imports.pieces import Family, Part, Placed
from minrl.analysis.imports.study import Reading
from minrl.analysis.imports.study_file.description import BY_NAME, PERCENT, ROW
from minrl.analysis.imports.study_file.rows import VALUE
from minrl.analysis.imports.words import BENCHMARK, TRAINING, rank
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.limits import lines_of

_REPAIRS = {
    **dict.fromkeys((RESUMED, RESTARTED), ("repeats", "last")),
    AVERAGED: ("repeats", "mean"),
    COUNTED: ("step", ROW),
}
_LONGEST = 5_000  # bytes of a line that are searched
_MOST_SEARCHED = 50  # entries of each object in JSON


def propose(reading: Reading, folder: Path) -> dict[str, Any]:
    """The content of a study file in `folder` for the files with the headline. Empty if they are on a server."""
    family, metric, key = _headline(reading)
    placed = _behind(family, metric, key)
    if not placed:
        return {}
    part = next(it for it in family.parts if it.file == placed[0].file and (metric in it.metrics or not it.metrics))
    is_in_content = part.names_runs or part.named_by is None or len({it.variant for it in placed}) > len(family.parts)
    last_step = max(cell.run.last_step for cell in reading.study.cells)
    files = paths.sources(placed, folder, is_in_content, last_step)
    column, form = _layout(part, family, metric)
    roles = _roles(part, placed, {*re.findall(r"\{(\w+)\}", json.dumps([files, form]))}, is_in_content)
    repairs = {key: value for note, (key, value) in _REPAIRS.items() if any(note in it.notes for it in family.parts)}
    ours = reading.study.names.get(key, "")
    is_accuracy = ours.startswith("val/") and keys.AVERAGE_AT in ours
    name = "accuracy" if is_accuracy else column if "rows" in form else metric
    metrics = {name: _metric(part, placed, metric, column, is_accuracy)}
    if part.kind not in GENERAL:
        files, metrics = files | {"format": part.kind}, metrics | {"*": "*"}
    base = reading.study.plan["imported"].get("base")
    untrained = {"untrained": base} if any(each.variant == base for each in placed) else {}
    return files | form | roles | repairs | {"metrics": metrics} | untrained


def _headline(reading: Reading) -> tuple[Family, str, str]:
    """The family with the main result, the metric in its files, and the same metric in the study."""
    for key in headline_keys(reading.study):
        for family in reading.families:
            if fitting := [name for name in sorted(family.metrics) if f"/{key}".endswith(f"/{name}")]:
                return family, fitting[0], key
    main = reading.families[0]
    metric = min(sorted(main.metrics), key=rank)
    return main, metric, metric


def _behind(family: Family, metric: str, key: str) -> list[Placed]:
    """The pieces with values of `key`, and runs that have failed without any value."""
    placed = [it for it in family.placed if it.file and (metric in it.piece.run.metrics or not it.piece.run.metrics)]
    placed = [it for it in placed if it.prefix == key[: -len(metric)].rstrip("/")] or placed
    held_out = [it for it in placed if it.split.lower() not in TRAINING] or placed
    return sorted(held_out, key=lambda it: not it.piece.run.metrics)


def _metric(part: Part, placed: Sequence[Placed], metric: str, column: str, is_accuracy: bool) -> Any:
    details: dict[str, Any] = {"from": part.columns.get("value", column)}
    if "key" in part.columns:
        details["where"] = {part.columns["key"]: metric}
    series = (it.piece.run.metrics[metric] for it in placed if metric in it.piece.run.metrics)
    if is_accuracy and any(np.any(values > 1) for _, values in series):
        details["unit"] = PERCENT
    return details if len(details) > 1 else details["from"]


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
    form = paths.merged(moved, False) if len(moved) > 1 else "{name1}"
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
    wanted = metric.split("/")
    path = _best_path(documents, wanted)
    rows = []
    for key in path[:-1]:
        role = next((name for name, known in values.items() if key in known and f"{{{name}}}" not in rows), None)
        number = re.fullmatch(r"(\D*)\d+", key) if role is None and key not in wanted else None
        counter = "seed" if "seed" in key.lower() or not any(it.has_steps for it in family.placed) else "step"
        rows.append(f"{{{role}}}" if role else f"{number[1]}{{{counter}}}" if number else key)
    return path[-1], {"rows": rows if any("." in key for key in rows) else ".".join(rows)} if rows else {}


def _best_path(documents: Sequence[Any], wanted: Sequence[str]) -> list[str]:
    """The keys that lead to a value, with as many of the `wanted` ones as possible."""
    found = (path for each in documents[:_MOST_SEARCHED] for path in _paths(each, wanted[-1]))
    return max(found, key=lambda path: sum(part in path for part in wanted), default=["/".join(wanted)])


def _paths(node: Any, leaf: str) -> Iterator[list[str]]:
    """The keys that lead to each value with this name."""
    if isinstance(node, list):
        yield from (path for each in node[:2] for path in _paths(each, leaf))
    elif isinstance(node, dict):
        yield from ([key] for key in node if key.rpartition("/")[2] == leaf and not isinstance(node[key], dict))
        for key in [*node][:_MOST_SEARCHED]:
            yield from ([key, *path] for path in _paths(node[key], leaf))


def _roles(part: Part, placed: Sequence[Placed], known: set[str], is_in_content: bool) -> dict[str, Any]:
    """The columns of a table, unless a placeholder or a default has them."""
    columns = _columns(part)
    roles = _naming(part, placed, columns) if is_in_content and not {"variant", "name1"} & known else {}
    for role in ("seed", "step", "benchmark", "problem"):
        if role in columns and role not in known:
            roles["repeat" if role == "seed" and part.pieces[0].is_numbered else role] = columns[role]
    if any(piece.problems for piece in part.pieces) and part.kind in GENERAL:
        roles |= {"response": ROW} if "problem" in columns else {"problem": ROW}
    if (
        "split" in columns
        and part.kind != "console"
        and (split := placed[0].piece.run.settings.get(part.columns["split"]))
    ):
        roles["where"] = {columns["split"]: split}
    return {role: text for role, text in roles.items() if role not in BY_NAME or text != role}


def _columns(part: Part) -> dict[str, str]:
    """By role, as a study file spells them: with dots between nested keys."""
    is_nested = "json" in part.kind
    return {role: it.replace("/", ".") if is_nested and role != "step" else it for role, it in part.columns.items()}


def _naming(part: Part, placed: Sequence[Placed], columns: Mapping[str, str]) -> dict[str, Any]:
    """The keys that give variants and axes from columns."""
    column = columns.get("variant") or columns.get("run")
    axes = {axis for each in placed for axis in each.axes}
    dimensions = dict.fromkeys(name for piece in part.pieces for name in piece.dimensions if name not in axes)
    naming = [*filter(None, [column]), *dimensions] or ["run"]
    of_axes = {"axis": sorted(axes)} if axes else {}
    written = [(" ".join(it.piece.run.settings.get(name, it.piece.run.name) for name in naming), it) for it in placed]
    if len(naming) > 1:
        return {"variant": " ".join(f"{{{name}}}" for name in naming)} | paths.renamed(written) | of_axes
    return paths.of_column(naming[0], written, columns.keys()) | of_axes
