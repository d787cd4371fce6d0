"""Writes down, as a study file, how minrl has read files without one. It is a start for the user's edits."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import numpy as np

from minrl.analysis.imports.cells import axis_name
from minrl.analysis.imports.detection import paths
from minrl.analysis.imports.detection.account import headline_keys
from minrl.analysis.imports.detection.placing import GENERAL, SHARD
from minrl.analysis.imports.formats.table_files import documents_in
from minrl.analysis.imports.groups import lists_by_key
from minrl.analysis.imports.options import ROW
from minrl.analysis.imports.pieces import Family, Part, Placed, Repair
from minrl.analysis.imports.study import Reading
from minrl.analysis.imports.study_file.description import BY_NAME, NAME, PERCENT, parse_description
from minrl.analysis.imports.study_file.rows import VALUE, Ledger, matching
from minrl.analysis.imports.study_file.templates import fields_of, operands, pattern
from minrl.analysis.imports.words import BENCHMARK, TRAINING, rank
from minrl.analysis.measures.headlines import prefer_held_out
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.limits import lines_of

Keys = dict[str, Any]  # of a study file
_REPAIRS: Mapping[str, Keys] = {
    Repair.RESUMED: {"repeats": "last"},
    Repair.RESTARTED: {"repeats": "last"},
    Repair.AVERAGED: {"repeats": "mean"},
    Repair.COUNTED: {"step": ROW},
}
# For columns with empty cells, and for rows that nothing tells apart.
_REMEDIES: Sequence[Keys] = (
    {"step": None},
    {"benchmark": None},
    {"repeat": ROW},
    {"exclude": {"step": None}},
    {"repeats": "last"},
    {"repeats": "first"},
)
_OF_PATHS = ("files", "sources", "ignore", "set", "parse", "rename", "variant", "seed", "repeat", "axis")
_MOST_LINES, _WIDEST = 8, 116  # of the description in a draft
_LONGEST = 5_000  # bytes of a line that are searched


def propose(detected: Reading, folder: Path) -> Keys:
    """The content of a study file in `folder` for the files with the main result. Empty if they are on a server."""
    family, metric, key = _headline(detected)
    main = _all_benchmarks(detected) or [key]
    placed = _main_pieces(family, metric, key, main)
    if not placed:
        return {}
    files = {entry.file for entry in placed}
    parts = [part for part in family.parts if part.file in files and (metric in part.metrics or not part.metrics)]
    side_by_side = [name for name in main if name in parts[0].metrics]
    content = _of_files(detected, parts, placed, side_by_side if len(side_by_side) > 1 else [metric], folder)

    minrl_name = detected.study.names.get(key, "")
    if minrl_name.startswith("val/") and keys.AVERAGE_AT in minrl_name:
        content["metrics"] = {"accuracy": _with_unit(content["metrics"], placed, metric)}
    else:
        name = metric.rpartition("/")[2] if "rows" in content else metric
        content["metrics"] = {"score" if len(main) > 1 and BENCHMARK.search(name) else name: content["metrics"]}
    if parts[0].kind not in GENERAL:
        content = _merged(content, {"format": parts[0].kind, "metrics": {"*": "*"}})
    elif others := _other_files(content, files, folder):
        content["ignore"] = others
    base = detected.study.plan["imported"].get("base")
    return content | ({"untrained": base} if any(entry.variant == base for entry in placed) else {})


def list_alternatives(content: Keys, detected: Reading, folder: Path) -> list[Keys]:
    """Other forms of a proposal that does not load. Those that keep every row come first."""
    family, metric, key = _headline(detected)
    placed = _main_pieces(family, metric, key, main_keys(detected))
    forms = [content]
    if sources := paths.list_single_files(placed, folder):
        shared = {name: value for name, value in content.items() if name not in _OF_PATHS}
        renames = {name: values for name, values in content.get("rename", {}).items() if name not in _OF_PATHS}
        forms.append({"sources": sources} | shared | ({"rename": renames} if renames else {}))
    return [*forms[1:], *(_merged(form, remedy) for remedy in _REMEDIES for form in forms)]


def main_keys(detected: Reading) -> list[str]:
    """The metric that a proposal describes, or that of each benchmark."""
    return _all_benchmarks(detected) or [_headline(detected)[2]]


def _all_benchmarks(detected: Reading) -> list[str]:
    """The main metric of each benchmark; empty if the study has none."""
    return headline_keys(detected.study) if "benchmarks" in detected.study.plan["imported"] else []


def _of_files(
    detected: Reading, parts: Sequence[Part], placed: Sequence[Placed], metrics: Sequence[str], folder: Path
) -> Keys:
    """The keys that lead from the files to the values. ``metrics`` has the main metric, without a name."""
    part = next(other for other in parts if other.file == placed[0].file)
    names_benchmarks = all(entry.benchmark == entry.run.name != "" for entry in placed)
    variants = {entry.variant for entry in placed}
    files = {entry.file for entry in placed}
    is_in_content = (part.names_runs or part.named_by is None or len(variants) > len(files)) and not names_benchmarks
    content = paths.sources(placed, folder, is_in_content, max(cell.run.last_step for cell in detected.study.cells))
    column, layout, aliases = _layout(part, placed, metrics)
    content = _merged(content, layout, _of_sheets(parts, placed))
    columns = {role: aliases.get(name, name) for role, name in part.columns.items()}
    columns |= {name: aliases[name] for name in aliases.keys() & part.pieces[0].dimensions.keys()}
    if names_benchmarks and "run" in columns:
        columns["benchmark"] = columns["run"]
    content = _merged(content, _role_keys(part, placed, columns, content, is_in_content), *map(_repairs, parts))
    source = columns.get("value", column)
    return content | {
        "metrics": {"from": source, "where": {columns["key"]: metrics[0]}} if "key" in columns else source
    }


def _repairs(part: Part) -> Keys:
    return _merged(part.edits.keys, *(_REPAIRS[note] for note in part.notes if note in _REPAIRS))


def _other_files(content: Keys, used: Collection[Path | None], folder: Path) -> list[str]:
    """The files that fit ``files``, and are not part of the study."""
    try:
        sources = parse_description(content, folder / NAME).sources
        fitting = {file for source in sources for file in matching(source, Ledger())}
    except ConfigError:  # `describe` reports what the user must edit
        return []
    return sorted(os.path.relpath(file, folder) for file in fitting if file not in used and not SHARD.search(file.name))


def _merged(first: Keys, *others: Keys) -> Keys:
    """Merges mappings recursively. Later values win."""
    content = dict(first)
    for other in others:
        for key, value in other.items():
            content[key] = _merged(content.get(key, {}), value) if isinstance(value, dict) else value
    return content


def _headline(detected: Reading) -> tuple[Family, str, str]:
    """The family with the main result, the metric in its files, and the same metric in the study.

    If the study has curves of it, files with final results only repeat their ends.
    """
    for key in headline_keys(detected.study):
        is_curve = any(len(cell.run.metrics[key][0]) > 1 for cell in detected.study.cells if key in cell.run.metrics)
        with_steps = [family for family in detected.families if is_curve and family.placed[0].has_steps]
        for family in (*with_steps, *detected.families):
            if fitting := [name for name in sorted(family.metrics) if f"/{key}".endswith(f"/{name}")]:
                return family, max(fitting, key=len), key
    main = detected.families[0]
    metric = prefer_held_out(min(sorted(main.metrics), key=rank), main.metrics)
    return main, metric, metric


def _main_pieces(family: Family, metric: str, key: str, main: Sequence[str]) -> list[Placed]:
    """The pieces of `key`, then those of the same metric on other benchmarks, each once."""
    names = [key, *(name for name in main if name.endswith(f"/{metric}") and name != key)]
    return list({id(entry): entry for name in names for entry in _pieces_with(family, metric, name)}.values())


def _pieces_with(family: Family, metric: str, key: str) -> list[Placed]:
    """The pieces with values of `key`, and runs that have failed without any value."""
    placed = [entry for entry in family.placed if entry.file and (metric in entry.run.metrics or not entry.run.metrics)]
    placed = [entry for entry in placed if entry.prefix == key[: -len(metric)].rstrip("/")] or placed
    held_out = [entry for entry in placed if entry.split.lower() not in TRAINING] or placed
    return sorted(held_out, key=lambda entry: not entry.piece.run.metrics)


def _with_unit(accuracy: str | Keys, placed: Sequence[Placed], metric: str) -> str | Keys:
    curves = (entry.run.metrics[metric][1] for entry in placed if metric in entry.run.metrics)
    if not any(np.any(np.isfinite(values) & (values > 1)) for values in curves):
        return accuracy
    return ({"from": accuracy} if isinstance(accuracy, str) else accuracy) | {"unit": PERCENT}


def as_yaml(content: Mapping[str, Any]) -> str:
    """Formats a study file as YAML, with one line for each key."""
    return "".join(f"{key}: {_yaml_flow(value)}\n" for key, value in content.items())


def as_short_yaml(content: Mapping[str, Any], detected: Reading) -> str:
    """Formats a draft's study file. A long one would only repeat a guess, so a template to fill in replaces it."""
    lines = as_yaml(content).splitlines()
    if len(lines) <= _MOST_LINES and all(len(line) <= _WIDEST for line in lines):
        return as_yaml(content)
    family, metric, _ = _headline(detected)
    file = next(entry.file for entry in family.placed if entry.file)
    example = _yaml_flow(os.path.relpath(file, detected.root))
    if len({part.file for part in family.parts}) > 1:
        start = (
            f"# Write {{variant}}, {{seed}}, {{step}} or * for the parts of this path that vary.\nfiles: {example}\n"
        )
    else:
        start = f"files: {example}\nvariant: {_yaml_flow(family.parts[0].columns.get('variant', 'COLUMN'))}\n"
    return start + as_yaml({"metrics": {"score": metric}})


def _yaml_flow(value: Any) -> str:
    if isinstance(value, dict):
        return "{" + ", ".join(f"{_yaml_flow(key)}: {_yaml_flow(item)}" for key, item in value.items()) + "}"
    if isinstance(value, list):
        return f"[{', '.join(map(_yaml_flow, value))}]"
    is_plain = isinstance(value, str) and re.fullmatch(r"\w[\w./@-]*", value) and value.lower() != "null"
    return str(value) if is_plain else json.dumps(value, ensure_ascii=False)


def _layout(part: Part, placed: Sequence[Placed], metrics: Sequence[str]) -> tuple[str, Keys, dict[str, str]]:
    """The column with the metric, the keys that lead to it, and the reader's names of columns that it spells otherwise.

    metrics: the main one, or one for each benchmark if the rows have them side by side.
    """
    metric = metrics[0]
    if part.file is None or part.kind not in GENERAL:
        return metric, {}, {}
    if part.kind == "console":
        return VALUE, _of_lines(part.file, metric, placed[0].run.has_curves), {}
    formula = part.edits.formulas.get(metric, metric)
    melted = {name: value for name, (value, column_metric) in part.edits.moved.items() if column_metric == metric}
    if "key" in part.columns:
        melted = {name: value for name, (value, _) in part.edits.moved.items()}
    role = "seed" if all(map(str.isdecimal, melted.values())) and "seed" in part.columns else "run"
    if len(metrics) > 1:
        melted, role = {name: name for name in metrics}, "benchmark"
    value_columns = list(melted) or (operands(formula) if formula != metric else [part.columns.get("value", metric)])
    layout: Keys = {}
    aliases: dict[str, str] = {}
    if "json" in part.kind:
        with suppress(ConfigError):  # the detection reads a few more forms
            layout, aliases = _in_json(documents_in(part.file), placed, value_columns, part.columns)
    if len(metrics) > 1 and "{benchmark}" in str(layout):  # keys of JSON name the benchmarks
        melted, value_columns = {}, value_columns[:1]
    if not melted:
        return " / ".join(aliases.get(name, name) for name in value_columns), layout, aliases
    return VALUE, layout | _of_columns([aliases.get(name, name) for name in melted], role), aliases | {"name": "run"}


def _of_columns(names: Sequence[str], role: str) -> Keys:
    """The keys that make rows of exactly these columns."""
    template = paths.merged([[name] for name in names], False).replace("{name1}", f"{{{role}}}")
    template = template if role in fields_of(template) else f"{{{role}}}"
    values = [match[role] for name in names if (match := pattern(template).match(name))]
    return {"columns": template} | ({} if role == "seed" else {"where": {role: values}})


def _of_sheets(parts: Sequence[Part], placed: Sequence[Placed]) -> Keys:
    """The keys that choose among the tables of a file, and that take the variant or the benchmark from their names."""
    titles = {id(piece.run): part.title for part in parts for piece in part.pieces}
    by_title = lists_by_key((titles.get(id(entry.run), ""), entry) for entry in placed)
    if parts[0].kind not in ("table", "markdown") or "" in by_title:
        return {}
    content: Keys = {"where": {"part": list(by_title)}}
    for role in ("variant", "benchmark"):
        values = {title: {getattr(entry, role) for entry in entries} for title, entries in by_title.items()}
        if all(len(title_values) == 1 for title_values in values.values()) and len(set().union(*values.values())) > 1:
            names = {title: name for title, (name,) in values.items() if name != title}
            content = _merged(content, {role: "part"}, {"rename": {role: names}} if names else {})
    return content


def _of_lines(file: Path, metric: str, has_curves: bool) -> Keys:
    """The form of the first line with this metric."""
    form = re.compile(rf"(?i)(?:(step['\"]?[\s:=]*)\d+.*?)?({re.escape(metric)}['\"]?\s*[:=]\s*)")
    match = next(filter(None, (form.search(line[:_LONGEST].decode(errors="replace")) for line in lines_of(file))), None)
    step = f"{match[1]}{{step}}*" if match and match[1] else ""
    lines = f"{step}{match[2] if match else f'{metric}: '}{{{VALUE}}}"
    return {"lines": lines} | ({"step": ROW} if has_curves and not step else {})


def _role_keys(
    part: Part, placed: Sequence[Placed], columns: Mapping[str, str], content: Keys, is_in_content: bool
) -> Keys:
    """The columns of a table, unless `content` or a default already gives their role."""
    covered = {*content, *re.findall(r"\{(\w+)\}", json.dumps(content))}
    roles = _variant_keys(part, placed, columns) if is_in_content and not {"variant", "name1"} & covered else {}
    for role in ("seed", "step", "benchmark", "problem"):
        if role in columns and role not in covered:
            roles["repeat" if role == "seed" and part.pieces[0].is_numbered else role] = columns[role]
    if any(piece.problems for piece in part.pieces) and part.kind in GENERAL:
        roles |= {"response": ROW} if "problem" in columns else {"problem": ROW}
    if "split" in columns and part.kind != "console" and (split := placed[0].run.settings.get(part.columns["split"])):
        roles["where"] = {columns["split"]: split}
    return {role: text for role, text in roles.items() if role not in BY_NAME or text != role}


def _variant_keys(part: Part, placed: Sequence[Placed], columns: Mapping[str, str]) -> Keys:
    """The keys that give variants and axes from columns."""
    has_variants = len({entry.piece.variant for entry in placed}) > 1 or "run" not in columns
    role = "variant" if "variant" in columns and has_variants else "run"
    named = set[str]().union(*(entry.axes for entry in placed))
    # A dimension has the name of its column, while the same setting may have been renamed.
    by_axis = {axis_name(name): name for entry in placed for name in (*entry.run.settings, *entry.piece.dimensions)}
    axes = {name for axis, name in by_axis.items() if {name, axis} & named}
    dimensions = dict.fromkeys(name for piece in part.pieces for name in piece.dimensions if name not in axes)
    name_columns = {part.columns[role]: columns[role]} if role in columns else {}
    name_columns = name_columns | {name: columns.get(name, name) for name in dimensions} or {"run": "run"}
    axis_keys = {"axis": sorted(axes)} if axes else {}
    cells = [({**entry.run.settings, **entry.piece.dimensions}, entry) for entry in placed]
    raw_names = [(" ".join(row.get(name, entry.run.name) for name in name_columns), entry) for row, entry in cells]
    if len(name_columns) > 1:
        return (
            {"variant": " ".join(f"{{{name}}}" for name in name_columns.values())}
            | paths.renamed(raw_names)
            | axis_keys
        )
    return paths.of_column(min(name_columns.values()), raw_names, columns.keys()) | axis_keys


# --- paths in JSON ----------------------------------------------------------------------------------------------------


_MOST_SEARCHED = 50  # entries of each object
_OTHER_KEYS = {"seed": ("seeds",), "step": ("steps", "checkpoints"), "benchmark": ("name",)}  # see `nested_json`


def _in_json(
    documents: Sequence[Any], placed: Sequence[Placed], value_columns: Sequence[str], columns: Mapping[str, str]
) -> tuple[dict[str, Any], dict[str, str]]:
    """The key ``rows`` that leads to the values, if one is needed, and the names of columns in these rows.

    Detection and study files name nested columns differently: ``eval/acc`` may be ``acc`` with ``rows: eval``.
    """
    leaves = [path for document in documents[:_MOST_SEARCHED] for path in _leaves(document)]
    key_path, is_bare = _keys_above(leaves, value_columns[0])
    rows = _with_placeholders(key_path, placed, value_columns[0].split("/"))
    aliases = {name: name.replace("/", ".") for role, name in columns.items() if role != "step"}
    keys = {path[-1] for path in leaves}
    for role, name in columns.items():
        if name not in keys and (others := [key for key in _OTHER_KEYS.get(role, (f"{name}s",)) if key in keys]):
            aliases[name] = others[0]
    if not is_bare:
        aliases |= {name: name if name in keys else name.rpartition("/")[2] for name in value_columns}
    if "{run}" in rows:
        aliases |= {"name": "run", "group": "run"}
    if not rows:
        return {}, aliases
    if any("." in key for key in rows):
        return {"rows": rows}, aliases
    return {"rows": ".".join(rows)}, aliases


def _keys_above(leaves: Sequence[list[str]], column: str) -> tuple[list[str], bool]:
    """The keys that lead to the column's values, and whether these are bare numbers, as in ``{"100": 0.3}``."""
    parts = column.split("/")
    if named := [path for path in leaves if path[-1].rpartition("/")[2] == parts[-1]]:
        return max(named, key=lambda path: sum(key in path for key in parts))[:-1], False
    return leaves[0] if leaves and column == VALUE else [], True


def _with_placeholders(key_path: Sequence[str], placed: Sequence[Placed], metric_parts: Sequence[str]) -> list[str]:
    """Replaces the keys that name a run, a benchmark, a seed or a step."""
    variants = {entry.variant for entry in placed}
    names = {name for entry in placed for name in (entry.run.name, *entry.piece.dimensions.values())}
    values = {
        "variant": variants if names <= variants | {""} else set(),
        "run": names | variants,
        "benchmark": {*(entry.piece.benchmark for entry in placed), *filter(BENCHMARK.fullmatch, metric_parts)},
    }
    rows: list[str] = []
    for key in key_path:
        role = next((role for role in values if key in values[role] and f"{{{role}}}" not in rows), None)
        number = re.fullmatch(r"(\D*)\d+", key) if role is None and key not in metric_parts else None
        counter = "seed" if "seed" in key.lower() or not any(entry.has_steps for entry in placed) else "step"
        if role:
            rows.append(f"{{{role}}}")
        elif number:
            rows.append(f"{number[1]}{{{counter}}}")
        else:
            rows.append(key)
    return rows


def _leaves(node: Any) -> Iterator[list[str]]:
    """The keys that lead to each single value, or to each list of them."""
    if isinstance(node, list):
        yield from (path for item in node[:2] for path in _leaves(item))
    elif isinstance(node, dict):
        yield from ([key] for key, value in node.items() if not _has_objects(value))
        for key in [key for key, value in node.items() if _has_objects(value)][:_MOST_SEARCHED]:
            yield from ([key, *path] for path in _leaves(node[key]))


def _has_objects(value: Any) -> bool:
    return isinstance(value, dict) or (isinstance(value, list) and any(isinstance(item, dict) for item in value[:2]))
