"""Keeps pieces apart that would otherwise be values of the same run, metric and step."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import replace

import numpy as np

from minrl.analysis.imports import Series
from minrl.analysis.imports.cells import axis_name
from minrl.analysis.imports.groups import lists_by_key, sets_by_key
from minrl.analysis.imports.pieces import Doubt, Family, Note, Placed
from minrl.analysis.imports.scores import agree
from minrl.analysis.imports.words import (
    BASELINES,
    SEED_MARK,
    SETTING,
    are_benchmarks,
    has_word,
    join_names,
    names_method,
)
from minrl.core.values import few

OWN = re.compile(r"(^|[._/])(id|name|dir|path|time|date|timestamp|notes|status|state|created|host\w*)$", re.I)


def use_dimensions(family: Family, is_named: bool) -> None:
    """Keeps every column that tells rows apart. is_named: something else has already named the variants."""
    asked = {axis.lower() for each in family.placed for axis in each.axes}
    names = dict.fromkeys(name for each in family.placed for name in each.piece.dimensions if name.lower() not in asked)
    for place_of_name, name in enumerate(names):
        values = [each.piece.dimensions.get(name, "") for each in family.placed]
        _use_dimension(family, name, values, is_named or place_of_name > 0)
    for at, each in enumerate(family.placed):
        if each.piece.benchmark and any(each.piece.benchmark == value for value in each.axes.values()):
            family.placed[at] = replace(each, benchmark="")


def _use_dimension(family: Family, name: str, values: Sequence[str], is_named: bool) -> None:
    """Makes it an axis if all variants have the same values, and otherwise a part of the variants or metrics."""
    pairs, has_methods = [*zip(family.placed, values, strict=True)], any(map(names_method, {*values}))
    is_of_files = is_named and not any(part.names_runs for part in family.parts)
    if is_named and are_benchmarks(filter(None, {*values})) and not any(entry.benchmark for entry in family.placed):
        family.placed = [replace(entry, benchmark=value) for entry, value in pairs]
    elif is_of_files and not SETTING.search(name) and not has_methods:
        family.placed = [replace(entry, prefix=join_names(entry.prefix, _shown(name, value))) for entry, value in pairs]
        family.notes.append(Note(f"{name} tells rows apart: its values are parts of the metrics' names"))
    elif is_named and not has_methods and _is_crossed(pairs):
        family.placed = [replace(entry, axes={**entry.axes, axis_name(name): value}) for entry, value in pairs]
        family.notes.append(Note(f"every variant has the same values of {name}, so it is an axis: --at chooses one"))
    else:
        family.placed = _with_values_in_variants(pairs, name, is_named)
        family.notes.append(Note(f"{name} tells runs apart: its values are parts of the variants' names"))


def _is_crossed(pairs: Sequence[tuple[Placed, str]]) -> bool:
    """Whether several variants have the same values, and no value is empty."""
    by_variant, values = sets_by_key((entry.variant, value) for entry, value in pairs), {value for _, value in pairs}
    return len(by_variant) > 1 and all(values) and all(of_variant == values for of_variant in by_variant.values())


def _with_values_in_variants(pairs: Sequence[tuple[Placed, str]], name: str, is_named: bool) -> list[Placed]:
    """The values become the variants. Named variants get them at their end, if they need them."""
    if not is_named:
        return [replace(entry, variant=_shown(name, value) or entry.variant) for entry, value in pairs]
    by_slot = sets_by_key((slot(entry), value) for entry, value in pairs)
    needed = {entry.variant for entry, _ in pairs if len(by_slot[slot(entry)]) > 1 or SETTING.search(name)}
    return [
        replace(entry, variant=_longer(entry.variant, _shown(name, value))) if entry.variant in needed else entry
        for entry, value in pairs
    ]


def _longer(variant: str, text: str) -> str:
    return text if text.startswith(variant) else f"{variant} {text}".strip()


def _shown(name: str, value: str) -> str:
    """A number or a truth value needs the name of its column: ``lr=0.1``."""
    return f"{name}={value}" if re.fullmatch(r"[-+]?[\d.]+(e[-+]?\d+)?|true|false", value, re.IGNORECASE) else value


def slot(entry: Placed) -> tuple[object, ...]:
    """Pieces with the same slot hold values of the same run and metrics."""
    run = entry.variant, entry.seed, *entry.axes.items()
    return *run, entry.prefix, entry.split, entry.benchmark, entry.step, entry.has_steps


def differ(first: Mapping[str, Series], second: Mapping[str, Series]) -> bool:
    """Whether they have different values for a metric and step, beyond rounding."""
    for key in first.keys() & second.keys():
        _, one, other = np.intersect1d(first[key][0], second[key][0], assume_unique=True, return_indices=True)
        if not agree(first[key][1][one], second[key][1][other]):
            return True
    return False


def _clashes(placed: Sequence[Placed], extra: Sequence[str] | None = None) -> list[list[int]]:
    """Groups of pieces with one slot that contradict each other, even with this further value."""
    groups = lists_by_key(((slot(entry), extra and extra[at]), at) for at, entry in enumerate(placed))
    metrics = [entry.run.metrics for entry in placed]
    return [group for group in groups.values() if any(differ(metrics[group[0]], metrics[at]) for at in group[1:])]


def tell_apart(family: Family, names: Sequence[str], paths: Sequence[str], newest: bool) -> None:
    """Lengthens the variants by paths, settings or names until no pieces clash, except attempts at one run."""
    if _clashes(family.placed):
        _lengthen(family, paths, in_front=True)
        _lengthen(family, names, in_front=False)
        _use_setting(family)
        if not newest:
            _use_labels(family)


def _use_setting(family: Family) -> None:
    """Uses the first setting that ends all clashes as a dimension."""
    placed = family.placed
    if not (clashes := _clashes(placed)):
        return
    for key in (key for key in placed[clashes[0][0]].run.settings if not OWN.search(key) or key == "model.path"):
        values = [entry.run.settings.get(key, "") for entry in placed]
        if 1 < len({*values}) <= len(placed) / 2 and not _clashes(placed, values):
            _use_dimension(family, key, values, is_named=True)
            return


def _use_labels(family: Family) -> None:
    """Names clashing runs of equal length as their files do."""
    placed, clashes = family.placed, _clashes(family.placed)
    tied = {placed[group[0]].variant for group in clashes if _are_equals([placed[at] for at in group])}
    family.placed = [
        replace(entry, variant=entry.label or entry.variant) if entry.variant in tied else entry for entry in placed
    ]
    if tied and len(_clashes(family.placed)) < len(clashes):
        family.notes.append(Note("runs of one name and length count as variants", "For the newest", ("--newest",)))


def _are_equals(same: Sequence[Placed]) -> bool:
    """Whether runs without repeats have the same length, so that none is a failed attempt."""
    lengths = sorted(entry.run.last_step for entry in same)
    has_seed = re.search(SEED_MARK, same[0].label, re.IGNORECASE) or same[0].piece.seed is not None
    return lengths[-1] == lengths[-2] and not has_seed


def _lengthen(family: Family, texts: Sequence[str], in_front: bool) -> None:
    """Adds these texts to the variants if fewer pieces clash then. An untrained model that never clashes stays one."""
    placed, pairs = family.placed, [*zip(family.placed, texts, strict=True)]
    if not in_front and all(entry.seed is not None for entry in placed):
        return
    before = _clashes(placed)
    if sum(map(len, _clashes(placed, texts))) >= sum(map(len, before)):
        return
    are_models = in_front and all(texts) and any(map(names_method, {*texts}))  # each file is a model
    if are_models and all(map(_may_name_benchmark, placed)):
        family.placed = [replace(entry, variant=text, benchmark=entry.variant) for entry, text in pairs]
        family.notes.append(Note("names that several files share count as benchmarks"))
        return
    clashing = {placed[group[0]].variant for group in before}
    for at, (entry, text) in enumerate(pairs):
        is_base = entry.variant not in clashing and has_word(entry.variant, BASELINES)
        if text and text != entry.variant and not is_base:
            placed[at] = replace(entry, variant=f"{text}/{entry.variant}" if in_front else text)


def _may_name_benchmark(entry: Placed) -> bool:
    is_listed = bool(entry.run.name) and not entry.benchmark and entry.seed is None
    return is_listed and not names_method(entry.variant) and not entry.run.has_curves


def only_real_benchmarks(families: Sequence[Family]) -> None:
    """Forgets benchmarks unless a run has several. A data set that differs between runs is then a setting."""
    by_run: dict[object, set[str]] = defaultdict(set)
    by_family: dict[object, set[str]] = defaultdict(set)
    for at, family in enumerate(families):
        for each in family.placed:
            by_run[each.variant, each.seed, *each.axes.items()] |= {each.benchmark} - {""}
            by_family[at, each.variant, each.seed, *each.axes.items()].add(each.benchmark)
    if all(len(found) < 2 for found in (*by_run.values(), *by_family.values())):
        for family in families:
            sets = {each.benchmark or "none": each.variant for each in family.placed if each.piece.problems}
            if len(sets) > 1:
                told = few([f"{variant}: {name}" for name, variant in sets.items()], 3, "; ")
                family.doubts.append(Doubt(f"the files name different tasks ({told}). Are the problems the same?"))
            family.placed = [replace(each, benchmark="") for each in family.placed]
