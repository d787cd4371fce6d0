"""Finds templates such as ``{variant}-s{seed}.csv`` for paths and names whose meaning the detection has guessed."""

from __future__ import annotations

import os
import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from minrl.analysis.imports.detection.placing import SHARD
from minrl.analysis.imports.pieces import Placed
from minrl.analysis.imports.study_file.templates import NAME, PATH, filled, pattern

_WORD = re.compile(r"\{\w+\}|[^\W_]+|.")
_OF_TRAINER = re.compile(r"(/checkpoint-\d+)?/trainer_state\.json$|/events\.out\.[^/]+$")
_AROUND = (r"([-_. ]?[a-z]*[-_=]?\{\w+\}[-_. ]?)", r"(\{\w+\})")  # a placeholder with and without its label
_PLACEHOLDER = re.compile(r"\{\w+\}")


def sources(placed: Sequence[Placed], folder: Path, is_in_content: bool, last_step: int) -> dict[str, Any]:
    """The keys that name these files. Paths of several forms get an entry of ``sources`` each."""
    by_form: dict[tuple[int, frozenset[str]], dict[str, Placed]] = defaultdict(dict)
    for each in placed:
        path = _OF_TRAINER.sub("", os.path.relpath(str(each.file), folder))
        path = SHARD.sub("*", path) if each.piece.problems else path
        template = path if is_in_content else _with_roles(path, each)
        by_form[path.count("/"), frozenset(_PLACEHOLDER.findall(template))][path] = each
    has_steps = not is_in_content and any(each.step is not None for each in placed)
    entries = []
    for by_path in by_form.values():
        entry: dict[str, Any]
        entry = {"files": merged([it.split("/") for it in by_path], True)} if is_in_content else _source(by_path)
        if has_steps and not any(each.has_steps for each in by_path.values()):
            entry["set"] = {**entry.get("set", {}), "step": str(last_step)}
        entries.append(entry)
    for entry, own in zip(entries, by_form.values(), strict=True):
        form = pattern(entry["files"], PATH)
        others = zip(entries, by_form.values(), strict=True)
        overlaps = [it["files"] for it, its in others if its is not own and any(form.match(p) is not None for p in its)]
        entry |= {"ignore": overlaps} if overlaps else {}
    return entries[0] if len(entries) == 1 else {"sources": entries}


def of_column(column: str, written: Sequence[tuple[str, Placed]], has_column: Collection[str]) -> dict[str, Any]:
    """The keys that take the variant from a column, and the seed or step unless these roles have their own column."""
    templates = [[_with_roles(name, each, has_column)] for name, each in written]
    template = merged(templates, False).replace("{name1}", "{variant}")
    matches = [pattern(template, NAME).match(name) for name, _ in written]
    if template.count("{") > 1 and "{variant}" in template and all(matches):
        variants = (str(match and match["variant"]) for match in matches)
        return {"parse": {column: template}} | renamed(zip(variants, (it for _, it in written), strict=True))
    return {"variant": column} | renamed(written)


def _with_roles(text: str, placed: Placed, without: Collection[str] = ()) -> str:
    """With placeholders for the seed, the step and the benchmark."""
    seed = None if placed.is_numbered else placed.seed
    for role, value in (("seed", seed), ("step", placed.step), ("benchmark", placed.benchmark or None)):
        if value is not None and role not in without:
            edges = (r"(?<![^\W_])", r"(?![^\W_])") if role == "benchmark" else (r"(?<![\d.])0*", r"(?!\.?\d)")
            value_in_text = re.escape(str(value)).join(edges)
            said = rf"(.*(?:{role}|(?<![a-z])s)[-_=]?){value_in_text}"
            form = said if re.match(said, text, re.IGNORECASE) else rf"(.*){value_in_text}"
            text = re.sub(form, rf"\1{{{role}}}", text, count=1, flags=re.IGNORECASE)
    return text


def _source(by_path: Mapping[str, Placed]) -> dict[str, Any]:
    """What differs between these paths is the variant."""
    variants = {each.variant for each in by_path.values()}
    files = merged([_with_roles(path, each).split("/") for path, each in by_path.items()], len(variants) == 1)
    levels = [*dict.fromkeys(re.findall(r"\{name\d+\}", files))]
    if not levels:
        return {"files": files, "set": {"variant": min(variants)}}
    files, variant = (files, "/".join(levels)) if len(levels) > 1 else (files.replace("{name1}", "{variant}"), "")
    matches = ((pattern(files, PATH).match(path), each) for path, each in by_path.items())
    written = [(filled(variant or "{variant}", match), each) for match, each in matches if match]
    keys: dict[str, Any] = {"files": files} | ({"variant": variant} if variant else {}) | renamed(written)
    seeds = {name: str(each.seed) for name, each in written if each.seed is not None}
    if "{seed}" in files or len(seeds) < len(written) or any(each.piece.seed for _, each in written):
        return keys
    if any(each.is_numbered for _, each in written):
        return keys | dict.fromkeys(("variant", "repeat"), variant or "variant")
    # The seeds are from the settings of each run, so the description must list them.
    rename = {"rename": keys.get("rename", {}) | {"seed": seeds}}
    return keys | dict.fromkeys(("variant", "seed"), variant or "variant") | rename


def renamed(written: Iterable[tuple[str, Placed]]) -> dict[str, Any]:
    """The key that gives variants the names of the detection, if they are written otherwise."""
    pairs = {(name, each.variant) for name, each in written}
    names = {name: variant for name, variant in sorted(pairs) if name != variant}
    is_clear = len(pairs) == len({name for name, _ in pairs})
    return {"rename": {"variant": names}} if names and is_clear else {}


def merged(paths: Sequence[Sequence[str]], with_stars: bool) -> str:
    """One template for paths of equal depth. Levels that differ in the same way share their placeholder."""
    names: dict[tuple[str, ...], str] = {}
    parts = []
    for level in zip(*paths, strict=True):
        if len({*level}) == 1:
            parts.append(level[0])
            continue
        words = [_WORD.findall(text) for text in level]
        start = _shared([each[:-1] for each in words])
        end = _shared([each[:start:-1] for each in words])
        middles = ["".join(each[start : len(each) - end]) for each in words]
        parts.append("".join(words[0][:start]) + _middle(middles, names, with_stars))
        parts[-1] += "".join(words[0][len(words[0]) - end :])
    return "/".join(parts)


def _middle(texts: Sequence[str], names: dict[tuple[str, ...], str], with_stars: bool) -> str:
    """A placeholder for each stretch in which the texts differ. Placeholders that all of them have stay."""
    splits = ([re.split(form, text) for text in texts] for form in _AROUND)
    split = next((it for it in splits if len({tuple(each[1::2]) for each in it}) == 1), [[text] for text in texts])
    stretches: list[str] = []
    for same in zip(*split, strict=True):
        is_name = not with_stars and not any("{name" in each for each in stretches)
        if len({*same}) == 1:
            stretches.append(same[0])
        else:
            stretches.append(names.setdefault(same, f"{{name{len(names) + 1}}}") if is_name else "*")
    return "".join(stretches)


def _shared(words: Sequence[Sequence[str]]) -> int:
    """The number of first words that all have."""
    places = [len({*each}) == 1 for each in zip(*words, strict=False)]
    return places.index(False) if False in places else len(places)
