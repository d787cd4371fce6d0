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

from minrl.analysis.measures.headlines import prefer_held_out
from minrl.analysis.measures.name_words import BENCHMARK_NAME, TRAINING_WORDS, get_metric_priority
from minrl.analysis.runs.read_options import ROW_NUMBER
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.limits import iter_file_lines
from minrl.extras.imports.detection import paths
from minrl.extras.imports.detection.labelling import GENERIC_KINDS, SHARD_SUFFIX
from minrl.extras.imports.detection.report import list_main_metric_keys
from minrl.extras.imports.formats.table_files import read_json_documents
from minrl.extras.imports.groups import group_into_lists
from minrl.extras.imports.labels import to_unreserved_axis_name
from minrl.extras.imports.pieces import FileFamily, FilePart, LabelledPiece, StepRepair
from minrl.extras.imports.study import ImportResult
from minrl.extras.imports.study_file.description import (
    DEFAULT_ROLE_COLUMNS,
    STUDY_FILE_NAME,
    UNIT_PERCENT,
    parse_study_file,
)
from minrl.extras.imports.study_file.rows import VALUE_COLUMN, ImportCounts, find_matching_files
from minrl.extras.imports.study_file.templates import compile_template, list_formula_columns, list_placeholders

StudyFileDict = dict[str, Any]  # of a study file
_KEYS_BY_REPAIR: Mapping[str, StudyFileDict] = {
    StepRepair.RESUMED: {"repeats": "last"},
    StepRepair.RESTARTED: {"repeats": "last"},
    StepRepair.AVERAGED: {"repeats": "mean"},
    StepRepair.COUNTED: {"step": ROW_NUMBER},
}
# For columns with empty cells, and for rows that nothing tells apart.
_FALLBACK_KEYS: Sequence[StudyFileDict] = (
    {"step": None},
    {"benchmark": None},
    {"repeat": ROW_NUMBER},
    {"exclude": {"step": None}},
    {"repeats": "last"},
    {"repeats": "first"},
)
_PATH_KEYS = ("files", "sources", "ignore", "set", "parse", "rename", "variant", "seed", "repeat", "axis")
_MAX_DRAFT_LINES, _MAX_DRAFT_WIDTH = 8, 116  # of the description in a draft
_MAX_SEARCHED_BYTES = 5_000  # bytes of a line that are searched


def propose_study_file(detected: ImportResult, folder: Path) -> StudyFileDict:
    """The content of a study file in `folder` for the files with the main result. Empty if they are on a server."""
    family, metric, key = _locate_main_metric(detected)
    main = _list_benchmark_metrics(detected) or [key]
    placed = _select_main_pieces(family, metric, key, main)
    if not placed:
        return {}
    files = {entry.file for entry in placed}
    parts = [part for part in family.parts if part.file in files and (metric in part.metrics or not part.metrics)]
    side_by_side = [name for name in main if name in parts[0].metrics]
    content = _propose_file_keys(detected, parts, placed, side_by_side if len(side_by_side) > 1 else [metric], folder)

    minrl_name = detected.study.names.get(key, "")
    if minrl_name.startswith("val/") and keys.AVERAGE_AT in minrl_name:
        content["metrics"] = {"accuracy": _add_percent_unit(content["metrics"], placed, metric)}
    else:
        name = metric.rpartition("/")[2] if "rows" in content else metric
        content["metrics"] = {"score" if len(main) > 1 and BENCHMARK_NAME.search(name) else name: content["metrics"]}
    if parts[0].kind not in GENERIC_KINDS:
        content = _deep_merge(content, {"format": parts[0].kind, "metrics": {"*": "*"}})
    elif others := _list_files_to_ignore(content, files, folder):
        content["ignore"] = others
    base = detected.study.plan["imported"].get("base")
    return content | ({"untrained": base} if any(entry.variant == base for entry in placed) else {})


def list_fallback_proposals(content: StudyFileDict, detected: ImportResult, folder: Path) -> list[StudyFileDict]:
    """Other forms of a proposal that does not load. Those that keep every row come first."""
    family, metric, key = _locate_main_metric(detected)
    placed = _select_main_pieces(family, metric, key, list_proposed_metrics(detected))
    forms = [content]
    if sources := paths.propose_source_per_file(placed, folder):
        shared = {name: value for name, value in content.items() if name not in _PATH_KEYS}
        renames = {name: values for name, values in content.get("rename", {}).items() if name not in _PATH_KEYS}
        forms.append({"sources": sources} | shared | ({"rename": renames} if renames else {}))
    return [*forms[1:], *(_deep_merge(form, remedy) for remedy in _FALLBACK_KEYS for form in forms)]


def list_proposed_metrics(detected: ImportResult) -> list[str]:
    """The metric that a proposal describes, or that of each benchmark."""
    return _list_benchmark_metrics(detected) or [_locate_main_metric(detected)[2]]


def _list_benchmark_metrics(detected: ImportResult) -> list[str]:
    """The main metric of each benchmark; empty if the study has none."""
    return list_main_metric_keys(detected.study) if "benchmarks" in detected.study.plan["imported"] else []


def _propose_file_keys(
    detected: ImportResult,
    parts: Sequence[FilePart],
    placed: Sequence[LabelledPiece],
    metrics: Sequence[str],
    folder: Path,
) -> StudyFileDict:
    """The keys that lead from the files to the values. ``metrics`` has the main metric, without a name."""
    part = next(other for other in parts if other.file == placed[0].file)
    names_benchmarks = all(entry.benchmark == entry.run.name != "" for entry in placed)
    variants = {entry.variant for entry in placed}
    files = {entry.file for entry in placed}
    is_in_content = (part.names_runs or part.named_by is None or len(variants) > len(files)) and not names_benchmarks
    content = paths.propose_source_keys(
        placed, folder, is_in_content, max(cell.run.last_step for cell in detected.study.cells)
    )
    column, layout, aliases = _propose_layout_keys(part, placed, metrics)
    content = _deep_merge(content, layout, _propose_sheet_keys(parts, placed))
    columns = {role: aliases.get(name, name) for role, name in part.columns.items()}
    columns |= {name: aliases[name] for name in aliases.keys() & part.pieces[0].dimensions.keys()}
    if names_benchmarks and "run" in columns:
        columns["benchmark"] = columns["run"]
    content = _deep_merge(
        content, _propose_role_keys(part, placed, columns, content, is_in_content), *map(_propose_repair_keys, parts)
    )
    source = columns.get("value", column)
    return content | {
        "metrics": {"from": source, "where": {columns["key"]: metrics[0]}} if "key" in columns else source
    }


def _propose_repair_keys(part: FilePart) -> StudyFileDict:
    return _deep_merge(part.edits.keys, *(_KEYS_BY_REPAIR[note] for note in part.notes if note in _KEYS_BY_REPAIR))


def _list_files_to_ignore(content: StudyFileDict, used: Collection[Path | None], folder: Path) -> list[str]:
    """The files that fit ``files``, and are not part of the study."""
    try:
        sources = parse_study_file(content, folder / STUDY_FILE_NAME).sources
        fitting = {file for source in sources for file in find_matching_files(source, ImportCounts())}
    except ConfigError:  # `describe` reports what the user must edit
        return []
    return sorted(
        os.path.relpath(file, folder) for file in fitting if file not in used and not SHARD_SUFFIX.search(file.name)
    )


def _deep_merge(first: StudyFileDict, *others: StudyFileDict) -> StudyFileDict:
    """Merges mappings recursively. Later values win."""
    content = dict(first)
    for other in others:
        for key, value in other.items():
            content[key] = _deep_merge(content.get(key, {}), value) if isinstance(value, dict) else value
    return content


def _locate_main_metric(detected: ImportResult) -> tuple[FileFamily, str, str]:
    """The family with the main result, the metric in its files, and the same metric in the study.

    If the study has curves of it, files with final results only repeat their ends.
    """
    for key in list_main_metric_keys(detected.study):
        is_curve = any(len(cell.run.metrics[key][0]) > 1 for cell in detected.study.cells if key in cell.run.metrics)
        with_steps = [family for family in detected.families if is_curve and family.placed[0].has_steps]
        for family in (*with_steps, *detected.families):
            if fitting := [name for name in sorted(family.metrics) if f"/{key}".endswith(f"/{name}")]:
                return family, max(fitting, key=len), key
    main = detected.families[0]
    metric = prefer_held_out(min(sorted(main.metrics), key=get_metric_priority), main.metrics)
    return main, metric, metric


def _select_main_pieces(family: FileFamily, metric: str, key: str, main: Sequence[str]) -> list[LabelledPiece]:
    """The pieces of `key`, then those of the same metric on other benchmarks, each once."""
    names = [key, *(name for name in main if name.endswith(f"/{metric}") and name != key)]
    return list(
        {id(entry): entry for name in names for entry in _select_pieces_with_metric(family, metric, name)}.values()
    )


def _select_pieces_with_metric(family: FileFamily, metric: str, key: str) -> list[LabelledPiece]:
    """The pieces with values of `key`, and runs that have failed without any value."""
    placed = [entry for entry in family.placed if entry.file and (metric in entry.run.metrics or not entry.run.metrics)]
    placed = [entry for entry in placed if entry.prefix == key[: -len(metric)].rstrip("/")] or placed
    held_out = [entry for entry in placed if entry.split.lower() not in TRAINING_WORDS] or placed
    return sorted(held_out, key=lambda entry: not entry.piece.run.metrics)


def _add_percent_unit(
    accuracy: str | StudyFileDict, placed: Sequence[LabelledPiece], metric: str
) -> str | StudyFileDict:
    curves = (entry.run.metrics[metric][1] for entry in placed if metric in entry.run.metrics)
    if not any(np.any(np.isfinite(values) & (values > 1)) for values in curves):
        return accuracy
    return ({"from": accuracy} if isinstance(accuracy, str) else accuracy) | {"unit": UNIT_PERCENT}


def format_study_yaml(content: Mapping[str, Any]) -> str:
    """Formats a study file as YAML, with one line for each key."""
    return "".join(f"{key}: {_format_inline_yaml(value)}\n" for key, value in content.items())


def format_draft_yaml(content: Mapping[str, Any], detected: ImportResult) -> str:
    """Formats a draft's study file. A long one would only repeat a guess, so a template to fill in replaces it."""
    lines = format_study_yaml(content).splitlines()
    if len(lines) <= _MAX_DRAFT_LINES and all(len(line) <= _MAX_DRAFT_WIDTH for line in lines):
        return format_study_yaml(content)
    family, metric, _ = _locate_main_metric(detected)
    file = next(entry.file for entry in family.placed if entry.file)
    example = _format_inline_yaml(os.path.relpath(file, detected.root))
    if len({part.file for part in family.parts}) > 1:
        start = (
            f"# Write {{variant}}, {{seed}}, {{step}} or * for the parts of this path that vary.\nfiles: {example}\n"
        )
    else:
        start = f"files: {example}\nvariant: {_format_inline_yaml(family.parts[0].columns.get('variant', 'COLUMN'))}\n"
    return start + format_study_yaml({"metrics": {"score": metric}})


def _format_inline_yaml(value: Any) -> str:
    if isinstance(value, dict):
        return (
            "{"
            + ", ".join(f"{_format_inline_yaml(key)}: {_format_inline_yaml(item)}" for key, item in value.items())
            + "}"
        )
    if isinstance(value, list):
        return f"[{', '.join(map(_format_inline_yaml, value))}]"
    is_plain = isinstance(value, str) and re.fullmatch(r"\w[\w./@-]*", value) and value.lower() != "null"
    return str(value) if is_plain else json.dumps(value, ensure_ascii=False)


def _propose_layout_keys(
    part: FilePart, placed: Sequence[LabelledPiece], metrics: Sequence[str]
) -> tuple[str, StudyFileDict, dict[str, str]]:
    """The column with the metric, the keys that lead to it, and the reader's names of columns that it spells otherwise.

    metrics: the main one, or one for each benchmark if the rows have them side by side.
    """
    metric = metrics[0]
    if part.file is None or part.kind not in GENERIC_KINDS:
        return metric, {}, {}
    if part.kind == "console":
        return VALUE_COLUMN, _propose_line_pattern(part.file, metric, placed[0].run.has_curves), {}
    formula = part.edits.formulas.get(metric, metric)
    melted = {name: value for name, (value, column_metric) in part.edits.moved.items() if column_metric == metric}
    if "key" in part.columns:
        melted = {name: value for name, (value, _) in part.edits.moved.items()}
    role = "seed" if all(map(str.isdecimal, melted.values())) and "seed" in part.columns else "run"
    if len(metrics) > 1:
        melted, role = {name: name for name in metrics}, "benchmark"
    value_columns = list(melted) or (
        list_formula_columns(formula) if formula != metric else [part.columns.get("value", metric)]
    )
    layout: StudyFileDict = {}
    aliases: dict[str, str] = {}
    if "json" in part.kind:
        with suppress(ConfigError):  # the detection reads a few more forms
            layout, aliases = _propose_json_rows_key(
                read_json_documents(part.file), placed, value_columns, part.columns
            )
    if len(metrics) > 1 and "{benchmark}" in str(layout):  # keys of JSON name the benchmarks
        melted, value_columns = {}, value_columns[:1]
    if not melted:
        return " / ".join(aliases.get(name, name) for name in value_columns), layout, aliases
    return (
        VALUE_COLUMN,
        layout | _propose_columns_key([aliases.get(name, name) for name in melted], role),
        aliases | {"name": "run"},
    )


def _propose_columns_key(names: Sequence[str], role: str) -> StudyFileDict:
    """The keys that make rows of exactly these columns."""
    template = paths.infer_path_template([[name] for name in names], False).replace("{name1}", f"{{{role}}}")
    template = template if role in list_placeholders(template) else f"{{{role}}}"
    values = [match[role] for name in names if (match := compile_template(template).match(name))]
    return {"columns": template} | ({} if role == "seed" else {"where": {role: values}})


def _propose_sheet_keys(parts: Sequence[FilePart], placed: Sequence[LabelledPiece]) -> StudyFileDict:
    """The keys that choose among the tables of a file, and that take the variant or the benchmark from their names."""
    titles = {id(piece.run): part.title for part in parts for piece in part.pieces}
    by_title = group_into_lists((titles.get(id(entry.run), ""), entry) for entry in placed)
    if parts[0].kind not in ("table", "markdown") or "" in by_title:
        return {}
    content: StudyFileDict = {"where": {"part": list(by_title)}}
    for role in ("variant", "benchmark"):
        values = {title: {getattr(entry, role) for entry in entries} for title, entries in by_title.items()}
        if all(len(title_values) == 1 for title_values in values.values()) and len(set().union(*values.values())) > 1:
            names = {title: name for title, (name,) in values.items() if name != title}
            content = _deep_merge(content, {role: "part"}, {"rename": {role: names}} if names else {})
    return content


def _propose_line_pattern(file: Path, metric: str, has_curves: bool) -> StudyFileDict:
    """The form of the first line with this metric."""
    form = re.compile(rf"(?i)(?:(step['\"]?[\s:=]*)\d+.*?)?({re.escape(metric)}['\"]?\s*[:=]\s*)")
    match = next(
        filter(
            None, (form.search(line[:_MAX_SEARCHED_BYTES].decode(errors="replace")) for line in iter_file_lines(file))
        ),
        None,
    )
    step = f"{match[1]}{{step}}*" if match and match[1] else ""
    lines = f"{step}{match[2] if match else f'{metric}: '}{{{VALUE_COLUMN}}}"
    return {"lines": lines} | ({"step": ROW_NUMBER} if has_curves and not step else {})


def _propose_role_keys(
    part: FilePart,
    placed: Sequence[LabelledPiece],
    columns: Mapping[str, str],
    content: StudyFileDict,
    is_in_content: bool,
) -> StudyFileDict:
    """The columns of a table, unless `content` or a default already gives their role."""
    covered = {*content, *re.findall(r"\{(\w+)\}", json.dumps(content))}
    roles = _propose_variant_keys(part, placed, columns) if is_in_content and not {"variant", "name1"} & covered else {}
    for role in ("seed", "step", "benchmark", "problem"):
        if role in columns and role not in covered:
            roles["repeat" if role == "seed" and part.pieces[0].is_numbered else role] = columns[role]
    if any(piece.problems for piece in part.pieces) and part.kind in GENERIC_KINDS:
        roles |= {"response": ROW_NUMBER} if "problem" in columns else {"problem": ROW_NUMBER}
    if "split" in columns and part.kind != "console" and (split := placed[0].run.settings.get(part.columns["split"])):
        roles["where"] = {columns["split"]: split}
    return {role: text for role, text in roles.items() if role not in DEFAULT_ROLE_COLUMNS or text != role}


def _propose_variant_keys(part: FilePart, placed: Sequence[LabelledPiece], columns: Mapping[str, str]) -> StudyFileDict:
    """The keys that give variants and axes from columns."""
    has_variants = len({entry.piece.variant for entry in placed}) > 1 or "run" not in columns
    role = "variant" if "variant" in columns and has_variants else "run"
    named = set[str]().union(*(entry.axes for entry in placed))
    # A dimension has the name of its column, while the same setting may have been renamed.
    by_axis = {
        to_unreserved_axis_name(name): name
        for entry in placed
        for name in (*entry.run.settings, *entry.piece.dimensions)
    }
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
            | paths.propose_variant_renames(raw_names)
            | axis_keys
        )
    return paths.propose_variant_column(min(name_columns.values()), raw_names, columns.keys()) | axis_keys


# --- paths in JSON ----------------------------------------------------------------------------------------------------


_MAX_SEARCHED_ENTRIES = 50  # entries of each object
_ROLE_ALIASES = {"seed": ("seeds",), "step": ("steps", "checkpoints"), "benchmark": ("name",)}  # see `nested_json`


def _propose_json_rows_key(
    documents: Sequence[Any], placed: Sequence[LabelledPiece], value_columns: Sequence[str], columns: Mapping[str, str]
) -> tuple[dict[str, Any], dict[str, str]]:
    """The key ``rows`` that leads to the values, if one is needed, and the names of columns in these rows.

    Detection and study files name nested columns differently: ``eval/acc`` may be ``acc`` with ``rows: eval``.
    """
    leaves = [path for document in documents[:_MAX_SEARCHED_ENTRIES] for path in _iter_leaf_paths(document)]
    key_path, is_bare = _find_parent_key_path(leaves, value_columns[0])
    rows = _insert_placeholders(key_path, placed, value_columns[0].split("/"))
    aliases = {name: name.replace("/", ".") for role, name in columns.items() if role != "step"}
    keys = {path[-1] for path in leaves}
    for role, name in columns.items():
        if name not in keys and (others := [key for key in _ROLE_ALIASES.get(role, (f"{name}s",)) if key in keys]):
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


def _find_parent_key_path(leaves: Sequence[list[str]], column: str) -> tuple[list[str], bool]:
    """The keys that lead to the column's values, and whether these are bare numbers, as in ``{"100": 0.3}``."""
    parts = column.split("/")
    if named := [path for path in leaves if path[-1].rpartition("/")[2] == parts[-1]]:
        return max(named, key=lambda path: sum(key in path for key in parts))[:-1], False
    return leaves[0] if leaves and column == VALUE_COLUMN else [], True


def _insert_placeholders(
    key_path: Sequence[str], placed: Sequence[LabelledPiece], metric_parts: Sequence[str]
) -> list[str]:
    """Replaces the keys that name a run, a benchmark, a seed or a step."""
    variants = {entry.variant for entry in placed}
    names = {name for entry in placed for name in (entry.run.name, *entry.piece.dimensions.values())}
    values = {
        "variant": variants if names <= variants | {""} else set(),
        "run": names | variants,
        "benchmark": {*(entry.piece.benchmark for entry in placed), *filter(BENCHMARK_NAME.fullmatch, metric_parts)},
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


def _iter_leaf_paths(node: Any) -> Iterator[list[str]]:
    """The keys that lead to each single value, or to each list of them."""
    if isinstance(node, list):
        yield from (path for item in node[:2] for path in _iter_leaf_paths(item))
    elif isinstance(node, dict):
        yield from ([key] for key, value in node.items() if not _contains_dicts(value))
        for key in [key for key, value in node.items() if _contains_dicts(value)][:_MAX_SEARCHED_ENTRIES]:
            yield from ([key, *path] for path in _iter_leaf_paths(node[key]))


def _contains_dicts(value: Any) -> bool:
    return isinstance(value, dict) or (isinstance(value, list) and any(isinstance(item, dict) for item in value[:2]))
