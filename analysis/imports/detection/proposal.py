"""Writes down, as a study file, how minrl has read files without one. It is a start for the user's edits."""

import json
import os
import re
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Any

from minrl.analysis.imports.detection.names import TIMESTAMP
from minrl.analysis.imports.detection.report import list_main_metric_keys
from minrl.analysis.imports.formats import console
from minrl.analysis.imports.formats.settings import iter_flattened_items
from minrl.analysis.imports.formats.sheet import read_file_head
from minrl.analysis.imports.formats.table_files import read_json_documents
from minrl.analysis.imports.labels import to_unreserved_axis_name
from minrl.analysis.imports.pieces import GENERIC_KINDS, FileFamily, FilePart, RunPiece
from minrl.analysis.imports.study import ImportResult
from minrl.analysis.imports.study_file.description import DEFAULT_ROLE_COLUMNS
from minrl.analysis.imports.study_file.rows import VALUE_COLUMN
from minrl.analysis.imports.study_file.templates import NAME_WILDCARDS, PATH_WILDCARDS, compile_template
from minrl.analysis.measures.headlines import prefer_held_out
from minrl.analysis.measures.name_words import TRAINING_WORDS, WORD_END, WORD_START, get_metric_priority
from minrl.core import keys
from minrl.core.tables.text_files import read_text

StudyFileDict = dict[str, Any]  # of a study file
Labels = dict[str, str]  # the variant, seed and so on that a path or a name stands for
_PRINTED_LINES = "step {step}*METRIC*={value}"
_MAX_DRAFT_LINES, _MAX_DRAFT_WIDTH = 8, 116  # of the description in a draft


def propose_study_file(detected: ImportResult, folder: Path) -> StudyFileDict:
    """The content of a study file in `folder` for the files with the main result. Empty if they are on a server."""
    family, metric, key = _locate_main_metric(detected)
    pieces = [piece for piece in family.pieces if piece.file and (metric in piece.run.metrics or not piece.run.metrics)]
    pieces = [piece for piece in pieces if piece.split.lower() not in TRAINING_WORDS] or pieces
    if not pieces:
        return {}
    part = next(part for part in family.parts if part.file == pieces[0].file and metric in part.metrics)
    table_keys, name_column = _propose_table_keys(part, pieces)
    last_step = max(cell.run.last_step for cell in detected.study.cells)
    content = _propose_run_keys(pieces, table_keys, name_column, folder, last_step)
    source = _propose_metric_source(part, pieces, metric, table_keys)
    content |= {name: value for name, value in table_keys.items() if value != name or name not in DEFAULT_ROLE_COLUMNS}
    is_accuracy = keys.AVERAGE_AT in detected.study.names.get(key, "")
    other_name = "acc" if metric == "accuracy" else metric  # in a study file, that name requires shares
    content["metrics"] = {"accuracy" if is_accuracy else other_name: source}
    if part.kind not in GENERIC_KINDS:
        content["metrics"]["*"] = "*"
    elif "sources" not in content and not pieces[0].benchmark:
        content |= _propose_benchmark_columns(detected, part, pieces)
    base = detected.study.metadata.get("base")
    return content | ({"untrained": base} if any(piece.variant == base for piece in pieces) else {})


def _propose_table_keys(part: FilePart, pieces: Sequence[RunPiece]) -> tuple[StudyFileDict, str | None]:
    """The keys for the columns of a file, and the column with names of runs, if it has one."""
    table_keys: StudyFileDict = dict(part.study_keys) if part.kind in GENERIC_KINDS else {"format": part.kind}
    name_column = table_keys.pop("run", None) or (None if part.named_by else "run")
    seeds = {piece.seed for piece in pieces}
    if len({piece.run.settings.get(table_keys.get("seed", "")) for piece in pieces}) < len(seeds):
        table_keys.pop("seed", None)  # the names have the seeds
    axes = table_keys.pop("axis", [])
    in_variants = [axis for axis in axes if to_unreserved_axis_name(axis) not in pieces[0].axes]
    if len(in_variants) < len(axes):
        table_keys["axis"] = [axis for axis in axes if axis not in in_variants]
    if in_variants:
        columns = [table_keys.get("variant") or name_column or "variant", *in_variants]
        table_keys["variant"], name_column = " ".join(f"{{{column}}}" for column in columns), None
    elif "variant" in table_keys and not {"seed", "repeat"} & table_keys.keys():
        name_column = name_column or table_keys["variant"]
    return table_keys, name_column


def _propose_run_keys(
    pieces: Sequence[RunPiece], table_keys: StudyFileDict, name_column: str | None, folder: Path, last_step: int
) -> StudyFileDict:
    """The keys that find the files. Adds those that read the names of runs to `table_keys`."""
    labels = [_list_labels(piece, table_keys, pieces, last_step) for piece in pieces]
    column = table_keys.get("variant") or name_column or ""
    prefixes = [piece.variant.removesuffix(f"/{piece.run.settings.get(column)}") for piece in pieces]
    if all(prefix != piece.variant for prefix, piece in zip(prefixes, pieces, strict=True)):
        labels, name_column = [{"path": prefix} for prefix in prefixes], None
        table_keys["variant"] = f"{{path}}/{{{column}}}"
    paths = [os.path.relpath(str(piece.file), folder) for piece in pieces]
    if name_column:
        content = _propose_files(dict.fromkeys(paths, Labels()))
        names = [piece.run.name or piece.label for piece in pieces]
        table_keys |= _propose_name_keys(name_column, dict(zip(names, labels, strict=True)), table_keys)
    else:
        content = _propose_files(dict(zip(paths, labels, strict=True)))
    return content


def _propose_benchmark_columns(detected: ImportResult, part: FilePart, pieces: Sequence[RunPiece]) -> StudyFileDict:
    """A source for each benchmark, if each has a column of its own."""
    benchmarks = detected.study.metadata.get("benchmarks", {})
    sources = [
        {"set": {"benchmark": benchmark}, "metrics": {"score": _propose_metric_source(part, pieces, column, {})}}
        for benchmark, column in zip(benchmarks, list_main_metric_keys(detected.study), strict=False)
    ]
    return {"sources": sources} if sources else {}


def list_proposed_metrics(detected: ImportResult) -> list[str]:
    """The metric that a proposal describes, or that of each benchmark."""
    has_benchmarks = "benchmarks" in detected.study.metadata
    return list_main_metric_keys(detected.study) if has_benchmarks else [_locate_main_metric(detected)[2]]


def _locate_main_metric(detected: ImportResult) -> tuple[FileFamily, str, str]:
    """The family with the main result, the metric in its files, and the same metric in the study."""
    for key in list_main_metric_keys(detected.study):
        for family in detected.families:
            if fitting := [name for name in sorted(family.metrics) if f"/{key}".endswith(f"/{name}")]:
                return family, max(fitting, key=len), key
    main = detected.families[0]
    metric = prefer_held_out(min(sorted(main.metrics), key=get_metric_priority), main.metrics)
    return main, metric, metric


def _list_labels(piece: RunPiece, table_keys: StudyFileDict, pieces: Sequence[RunPiece], last_step: int) -> Labels:
    """What the path or name of a piece must provide, because no column does."""
    is_composed = table_keys.get("variant", "").startswith("{variant}") and "variant" not in piece.run.settings
    labels = {"variant": piece.label if is_composed else piece.variant}
    if piece.seed is not None and not {"seed", "repeat"} & table_keys.keys():
        labels["repeat" if piece.is_numbered else "seed"] = str(piece.seed)
    if not piece.has_steps and any(other.step is not None for other in pieces):
        labels["step"] = str(last_step if piece.step is None else piece.step)
    if piece.benchmark and table_keys.get("format") is None:
        labels["benchmark"] = piece.benchmark
    needs_variant = is_composed or piece.label == piece.run.settings.get(table_keys.get("variant", ""))
    return {
        role: text for role, text in labels.items() if role not in table_keys or (role == "variant" and needs_variant)
    }


def _find_template(labels_by_text: Mapping[str, Labels], wildcards: tuple[str, str]) -> str | None:
    """A template such as ``{variant}-s{seed}`` that gives each text its labels; None if none is found."""
    for text, labels in list(labels_by_text.items())[:10]:
        template = TIMESTAMP.sub("*", text)
        if "seed" not in labels:
            template = re.sub(r"(?<=seed)\d+", "*", template)
        for role, value in labels.items():
            before = WORD_START if role in ("variant", "benchmark", "path") else r"(?<!\d)0*"
            template = re.sub(before + re.escape(value) + WORD_END, f"{{{role}}}", template)
        # The names of a tool's files and of its checkpoints differ between runs.
        for candidate in (template, os.path.join(os.path.dirname(template), "*" + Path(template).suffix)):
            matcher = compile_template(candidate, wildcards)
            if all(_has_labels(matcher.match(other), expected) for other, expected in labels_by_text.items()):
                return candidate
    return None


def _has_labels(matched: Labels | None, expected: Labels) -> bool:
    if matched is None or matched.keys() != expected.keys():
        return False
    return all(matched[role].lstrip("0") == value.lstrip("0") for role, value in expected.items())


def _propose_files(labels_by_path: Mapping[str, Labels]) -> StudyFileDict:
    """The key ``files`` with a template for all paths, or else a source for each file."""
    roles = {role for labels in labels_by_path.values() for role in labels}
    content: StudyFileDict
    if template := _find_template(labels_by_path, PATH_WILDCARDS):
        content = {"files": template}
    elif not roles:
        content = {"files": list(labels_by_path)}
    else:
        by_path = labels_by_path.items()
        return {"sources": [{"files": path, "set": labels} | _name_repeat_column(labels) for path, labels in by_path]}
    return content | _name_repeat_column(roles)


def _name_repeat_column(roles: Collection[str]) -> StudyFileDict:
    return {"repeat": "repeat"} if "repeat" in roles else {}


def _propose_name_keys(column: str, labels_by_name: Mapping[str, Labels], table_keys: StudyFileDict) -> StudyFileDict:
    """The keys that read a column of names: with a template, or else by replacing each name."""
    roles = list(dict.fromkeys(role for labels in labels_by_name.values() for role in labels))
    if all(labels in ({}, {"variant": name}) for name, labels in labels_by_name.items()):
        return {"variant": table_keys.get("variant", column)}
    if template := _find_template(labels_by_name, NAME_WILDCARDS):
        return {"parse": {column: template}} | {role: role for role in roles}
    renames = {role: {name: labels.get(role, "0") for name, labels in labels_by_name.items()} for role in roles}
    return dict.fromkeys(roles, column) | {"rename": renames}


def _propose_metric_source(part: FilePart, pieces: Sequence[RunPiece], metric: str, table_keys: StudyFileDict) -> Any:
    """The entry of the main metric under ``metrics``. Adds the keys that lead to its rows to `table_keys`."""
    if part.kind == "console":
        table_keys.clear()
        if part.file is not None and console.FORMAT.recognises(part.file, read_file_head(part.file)):
            table_keys["format"] = part.kind
            return metric
        table_keys |= {"lines": _PRINTED_LINES.replace("METRIC", metric), "repeats": "last"}
        return VALUE_COLUMN
    if table_keys.get("split"):
        table_keys["held_out"] = pieces[0].split
    if "columns" in table_keys:
        return VALUE_COLUMN
    if "key" in table_keys:
        return {"from": table_keys.pop("value"), "where": {table_keys.pop("key"): metric}}
    if part.kind not in ("json", "jsonl") or part.file is None:
        if part.title and part.named_by == part.file and part.kind in GENERIC_KINDS:
            table_keys["where"] = {"part": part.title}
        return metric
    # A study file joins nested keys with dots, and keeps keys such as "data".
    if "rows" in table_keys:
        return (
            metric
            if "/" not in metric or json.dumps(metric) in read_text(part.file, is_lines=False)
            else metric.replace("/", ".")
        )
    paths = (path for document in read_json_documents(part.file) for path, _ in iter_flattened_items(document))
    nested = (path for path in paths if f"/{path}".replace(".", "/").endswith(f"/{metric}".replace(".", "/")))
    return min(set(nested), key=len, default=metric)


def format_study_yaml(content: Mapping[str, Any]) -> str:
    """Formats a study file as YAML, with one line for each key and each source."""
    lines = []
    for key, value in content.items():
        if key == "sources":
            lines += ["sources:", *(f"  - {_format_inline_yaml(source)}" for source in value)]
        else:
            lines.append(f"{key}: {_format_inline_yaml(value)}")
    return "".join(f"{line}\n" for line in lines)


def format_draft_yaml(content: Mapping[str, Any]) -> str:
    """The beginning of a study file, as a draft shows it."""
    lines = format_study_yaml(content).splitlines()
    if len(lines) > _MAX_DRAFT_LINES:
        lines[_MAX_DRAFT_LINES // 2 : -_MAX_DRAFT_LINES // 2 + 1] = ["# ..."]
    return "".join(
        f"{line if len(line) <= _MAX_DRAFT_WIDTH else line[: _MAX_DRAFT_WIDTH - 3] + '...'}\n" for line in lines
    )


def _format_inline_yaml(value: Any) -> str:
    if isinstance(value, dict):
        items = (f"{_format_inline_yaml(key)}: {_format_inline_yaml(item)}" for key, item in value.items())
        return f"{{{', '.join(items)}}}"
    if isinstance(value, list):
        return f"[{', '.join(map(_format_inline_yaml, value))}]"
    is_plain = isinstance(value, str) and re.fullmatch(r"\w[\w./@-]*", value) and value.lower() != "null"
    return str(value) if is_plain else json.dumps(value, ensure_ascii=False)
