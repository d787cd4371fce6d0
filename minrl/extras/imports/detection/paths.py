"""Finds templates such as ``{variant}-s{seed}.csv`` for paths and names whose meaning the detection has guessed."""

from __future__ import annotations

import os
import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from minrl.analysis.measures.name_words import WORD_END, WORD_START
from minrl.extras.imports.detection.labelling import SHARD_SUFFIX
from minrl.extras.imports.groups import common_prefix_length, group_into_lists
from minrl.extras.imports.pieces import LabelledPiece
from minrl.extras.imports.study_file.templates import NAME_WILDCARDS, PATH_WILDCARDS, compile_template, fill_template

_WORD = re.compile(r"\{\w+\}|[^\W_]+|.")
_TRAINER_FILE_SUFFIX = re.compile(r"(/checkpoint-\d+)?/trainer_state\.json$|/events\.out\.[^/]+$")
_PLACEHOLDER_FORMS = (r"([-_. ]?[a-z]*[-_=]?\{\w+\}[-_. ]?)", r"(\{\w+\})")  # a placeholder with and without its label
_PLACEHOLDER = re.compile(r"\{\w+\}")


def propose_source_keys(
    placed: Sequence[LabelledPiece], folder: Path, is_in_content: bool, last_step: int
) -> dict[str, Any]:
    """The study file keys that name these files. Paths of different forms get an entry of ``sources`` each.

    is_in_content: the files name their runs, so the paths need no placeholders.
    """
    by_form: dict[tuple[int, frozenset[str]], dict[str, LabelledPiece]] = defaultdict(dict)
    for piece in placed:
        path = _TRAINER_FILE_SUFFIX.sub("", os.path.relpath(str(piece.file), folder))
        path = SHARD_SUFFIX.sub("*", path) if piece.piece.problems else path
        template = path if is_in_content else _insert_role_placeholders(path, piece)
        by_form[path.count("/"), frozenset(_PLACEHOLDER.findall(template))][path] = piece
    has_steps = not is_in_content and any(piece.step is not None for piece in placed)
    entries = []
    for by_path in by_form.values():
        entry: dict[str, Any]
        entry = (
            {"files": infer_path_template([path.split("/") for path in by_path], True)}
            if is_in_content
            else _propose_path_keys(by_path)
        )
        if has_steps and not any(piece.has_steps for piece in by_path.values()):
            entry["set"] = {**entry.get("set", {}), "step": str(last_step)}
        entries.append(entry)
    for entry, paths in zip(entries, by_form.values(), strict=True):
        form = compile_template(entry["files"], PATH_WILDCARDS)
        others = zip(entries, by_form.values(), strict=True)
        overlaps = [
            other["files"]
            for other, other_paths in others
            if other_paths is not paths and any(form.match(other_path) is not None for other_path in other_paths)
        ]
        if overlaps:
            entry |= {"ignore": overlaps}
    return entries[0] if len(entries) == 1 else {"sources": entries}


def propose_source_per_file(placed: Sequence[LabelledPiece], folder: Path) -> list[dict[str, Any]]:
    """An entry of ``sources`` for each file, which states its run.

    Empty if a file holds several variants.
    """
    unpaired = {entry.variant for entry in placed if entry.is_numbered or entry.seed is None}
    entries = []
    for file, pieces in group_into_lists((entry.file, entry) for entry in placed).items():
        if len({entry.variant for entry in pieces}) > 1:
            return []
        first, *others = (_get_role_values(entry, entry.variant in unpaired) for entry in pieces)
        constants = {role: text for role, text in first.items() if all(other.get(role) == text for other in others)}
        source: dict[str, Any] = {"files": os.path.relpath(str(file), folder), "set": constants}
        if "repeat" in constants:
            source |= {"repeat": "repeat", "seed": None}
        if pieces[0].axes:
            source["axis"] = list(pieces[0].axes)
        entries.append(source)
    return entries


def _get_role_values(entry: LabelledPiece, is_unpaired: bool) -> dict[str, str]:
    run = {"repeat": "unnumbered" if entry.seed is None else entry.seed} if is_unpaired else {"seed": entry.seed}
    roles = {"variant": entry.variant, **run, "step": entry.step, "benchmark": entry.benchmark or None, **entry.axes}
    return {role: str(value) for role, value in roles.items() if value is not None}


def propose_variant_column(
    column: str, raw_names: Sequence[tuple[str, LabelledPiece]], has_column: Collection[str]
) -> dict[str, Any]:
    """The keys that take the variant from a column, and the seed or step unless these roles have their own column."""
    templates = [[_insert_role_placeholders(name, entry, has_column)] for name, entry in raw_names]
    template = infer_path_template(templates, False).replace("{name1}", "{variant}")
    matches = [compile_template(template, NAME_WILDCARDS).match(name) for name, _ in raw_names]
    if template.count("{") > 1 and "{variant}" in template and all(matches):
        variants = (str(match and match["variant"]) for match in matches)
        return {"parse": {column: template}} | propose_variant_renames(
            zip(variants, (entry for _, entry in raw_names), strict=True)
        )
    return {"variant": column} | propose_variant_renames(raw_names)


def _insert_role_placeholders(text: str, placed: LabelledPiece, skipped_roles: Collection[str] = ()) -> str:
    """Replaces the seed, the step and the benchmark by placeholders: ``grpo-s{seed}`` for ``grpo-s3``."""
    seed = None if placed.is_numbered else placed.seed
    for role, value in (("seed", seed), ("step", placed.step), ("benchmark", placed.benchmark or None)):
        if value is not None and role not in skipped_roles:
            edges = (WORD_START, WORD_END) if role == "benchmark" else (r"(?<![\d.])0*", r"(?!\.?\d)")
            value_in_text = re.escape(str(value)).join(edges)
            labelled = rf"(.*(?:{role}|(?<![a-z])s)[-_=]?){value_in_text}"
            form = labelled if re.match(labelled, text, re.IGNORECASE) else rf"(.*){value_in_text}"
            text = re.sub(form, rf"\1{{{role}}}", text, count=1, flags=re.IGNORECASE)
    return text


def _propose_path_keys(by_path: Mapping[str, LabelledPiece]) -> dict[str, Any]:
    """The keys for paths of one form. The part in which they differ becomes the variant."""
    variants = {entry.variant for entry in by_path.values()}
    files = infer_path_template(
        [_insert_role_placeholders(path, entry).split("/") for path, entry in by_path.items()], len(variants) == 1
    )
    levels = list(dict.fromkeys(re.findall(r"\{name\d+\}", files)))
    if not levels:
        return {"files": files, "set": {"variant": min(variants)}}
    if len(levels) > 1:
        variant = "/".join(levels)
    else:
        files, variant = files.replace("{name1}", "{variant}"), ""
    matches = ((compile_template(files, PATH_WILDCARDS).match(path), entry) for path, entry in by_path.items())
    raw_names = [(fill_template(variant or "{variant}", match), entry) for match, entry in matches if match]
    keys: dict[str, Any] = (
        {"files": files} | ({"variant": variant} if variant else {}) | propose_variant_renames(raw_names)
    )
    seeds = {name: str(entry.seed) for name, entry in raw_names if entry.seed is not None}
    if "{seed}" in files or len(seeds) < len(raw_names) or any(entry.piece.seed for _, entry in raw_names):
        return keys
    if any(entry.is_numbered for _, entry in raw_names):
        return keys | dict.fromkeys(("variant", "repeat"), variant or "variant")
    # The seeds are from the settings of each run, so the description must list them.
    rename = {"rename": keys.get("rename", {}) | {"seed": seeds}}
    return keys | dict.fromkeys(("variant", "seed"), variant or "variant") | rename


def propose_variant_renames(raw_names: Iterable[tuple[str, LabelledPiece]]) -> dict[str, Any]:
    """The key that gives variants the names of the detection, if they are written otherwise."""
    pairs = {(name, entry.variant) for name, entry in raw_names}
    names = {name: variant for name, variant in sorted(pairs) if name != variant}
    is_clear = len(pairs) == len({name for name, _ in pairs})
    return {"rename": {"variant": names}} if names and is_clear else {}


def infer_path_template(paths: Sequence[Sequence[str]], with_stars: bool) -> str:
    """One template for paths of equal depth: ``logs/{name1}.csv`` for ``logs/a.csv`` and ``logs/b.csv``.

    Levels that differ in the same way share a placeholder. with_stars: writes ``*`` in place of placeholders.
    """
    names: dict[tuple[str, ...], str] = {}
    parts = []
    for level in zip(*paths, strict=True):
        if len(set(level)) == 1:
            parts.append(level[0])
            continue
        words = [_WORD.findall(text) for text in level]
        start = common_prefix_length([name[:-1] for name in words])
        end = common_prefix_length([list(reversed(name[start + 1 :])) for name in words])
        middles = ["".join(name[start : len(name) - end]) for name in words]
        parts.append("".join(words[0][:start]) + _template_differing_spans(middles, names, with_stars))
        parts[-1] += "".join(words[0][len(words[0]) - end :])
    return "/".join(parts)


def _template_differing_spans(texts: Sequence[str], names: dict[tuple[str, ...], str], with_stars: bool) -> str:
    """A placeholder for each stretch in which the texts differ. Placeholders that all of them have stay."""
    splits = ([re.split(form, text) for text in texts] for form in _PLACEHOLDER_FORMS)
    fitting = (candidate for candidate in splits if len({tuple(pieces[1::2]) for pieces in candidate}) == 1)
    split = next(fitting, [[text] for text in texts])
    stretches: list[str] = []
    for stretch_texts in zip(*split, strict=True):
        is_name = not with_stars and not any("{name" in stretch for stretch in stretches)
        if len(set(stretch_texts)) == 1:
            stretches.append(stretch_texts[0])
        else:
            stretches.append(names.setdefault(stretch_texts, f"{{name{len(names) + 1}}}") if is_name else "*")
    return "".join(stretches)
