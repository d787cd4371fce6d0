"""Keeps pieces apart that would otherwise be values of the same run, metric and step."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import replace

import numpy as np

from minrl.analysis.measures.name_words import (
    BASELINE_WORDS,
    SEED_PREFIX,
    SETTING_NAME,
    are_benchmark_names,
    has_word,
    is_method_name,
    join_with_slashes,
)
from minrl.core.values import join_truncated
from minrl.extras.imports import StepSeries
from minrl.extras.imports.formats import inspect_ai, lighteval, lm_eval
from minrl.extras.imports.groups import group_into_lists, group_into_sets
from minrl.extras.imports.labels import to_unreserved_axis_name
from minrl.extras.imports.pieces import FileFamily, ImportDoubt, ImportNote, LabelledPiece
from minrl.extras.imports.scores import equal_up_to_rounding

_EVALUATION_TOOLS = (lm_eval.FORMAT.kind, lighteval.FORMAT.kind, inspect_ai.FORMAT.kind)
# Settings that differ between any two runs, and so do not describe a variant.
PER_RUN_SETTING = re.compile(
    r"(^|[._/])(id|name|dir|path|time|date|timestamp|notes|status|state|created|host\w*)$", re.I
)


def apply_dimension_columns(family: FileFamily, is_named: bool) -> None:
    """Makes each dimension (a column that separates rows of one run and step) an axis or a part of names.

    is_named: the pieces already have different variants.
    """
    user_axes = {axis.lower() for entry in family.placed for axis in entry.axes}
    dimensions = dict.fromkeys(name for entry in family.placed for name in entry.piece.dimensions)
    names = [name for name in dimensions if name.lower() not in user_axes]
    for position, name in enumerate(names):
        values = [entry.piece.dimensions.get(name, "") for entry in family.placed]
        _apply_dimension(family, name, values, is_named or position > 0)
    for index, entry in enumerate(family.placed):
        if entry.piece.benchmark and any(entry.piece.benchmark == value for value in entry.axes.values()):
            family.placed[index] = replace(entry, benchmark="")


def _apply_dimension(family: FileFamily, name: str, values: Sequence[str], is_named: bool) -> None:
    """Makes it an axis if all variants have the same values, and otherwise a part of the variants or metrics."""
    pairs = list(zip(family.placed, values, strict=True))
    has_methods = any(map(is_method_name, set(values)))
    is_named_by_path = is_named and not any(part.names_runs for part in family.parts)
    if (
        is_named
        and are_benchmark_names(filter(None, set(values)))
        and not any(entry.benchmark for entry in family.placed)
    ):
        family.placed = [replace(entry, benchmark=value) for entry, value in pairs]
    elif is_named_by_path and not SETTING_NAME.search(name) and not has_methods:
        family.placed = [
            replace(entry, prefix=join_with_slashes(entry.prefix, _format_value_label(name, value)))
            for entry, value in pairs
        ]
        family.notes.append(ImportNote(f"{name} tells rows apart: its values are parts of the metrics' names"))
    elif is_named and not has_methods and _is_crossed_with_variants(pairs):
        family.placed = [
            replace(entry, axes={**entry.axes, to_unreserved_axis_name(name): value}) for entry, value in pairs
        ]
        family.notes.append(
            ImportNote(f"every variant has the same values of {name}, so it is an axis: --at chooses one")
        )
    else:
        family.placed = _add_values_to_variants(pairs, name, is_named)
        family.notes.append(ImportNote(f"{name} tells runs apart: its values are parts of the variants' names"))


def _is_crossed_with_variants(pairs: Sequence[tuple[LabelledPiece, str]]) -> bool:
    """Whether several variants have the same values, and no value is empty."""
    by_variant = group_into_sets((entry.variant, value) for entry, value in pairs)
    values = {value for _, value in pairs}
    return (
        len(by_variant) > 1 and all(values) and all(variant_values == values for variant_values in by_variant.values())
    )


def _add_values_to_variants(
    pairs: Sequence[tuple[LabelledPiece, str]], name: str, is_named: bool
) -> list[LabelledPiece]:
    """The values become the variants. Named variants get them at their end, if they need them."""
    if not is_named:
        return [replace(entry, variant=_format_value_label(name, value) or entry.variant) for entry, value in pairs]
    by_key = group_into_sets((get_collision_key(entry), value) for entry, value in pairs)
    needed = {
        entry.variant for entry, _ in pairs if len(by_key[get_collision_key(entry)]) > 1 or SETTING_NAME.search(name)
    }
    return [
        replace(entry, variant=_append_to_variant(entry.variant, _format_value_label(name, value)))
        if entry.variant in needed
        else entry
        for entry, value in pairs
    ]


def _append_to_variant(variant: str, text: str) -> str:
    return text if text.startswith(variant) else f"{variant} {text}".strip()


def _format_value_label(name: str, value: str) -> str:
    """Adds the name of the column to a number or a truth value: ``lr=0.1``."""
    return f"{name}={value}" if re.fullmatch(r"[-+]?[\d.]+(e[-+]?\d+)?|true|false", value, re.IGNORECASE) else value


def get_collision_key(entry: LabelledPiece) -> tuple[object, ...]:
    """A key that is equal for pieces with values of the same run and metrics."""
    run = entry.variant, entry.seed, *entry.axes.items()
    return *run, entry.prefix, entry.split, entry.benchmark, entry.step, entry.has_steps


def metrics_conflict(first: Mapping[str, StepSeries], second: Mapping[str, StepSeries]) -> bool:
    """Whether two runs have different values for the same metric and step, beyond rounding."""
    for key in first.keys() & second.keys():
        _, first_indices, second_indices = np.intersect1d(
            first[key][0], second[key][0], assume_unique=True, return_indices=True
        )
        if not equal_up_to_rounding(first[key][1][first_indices], second[key][1][second_indices]):
            return True
    return False


def _find_clashing_groups(placed: Sequence[LabelledPiece], extra: Sequence[str] | None = None) -> list[list[int]]:
    """Groups the indices of pieces with one collision key and different values. `extra` extends each key."""
    groups = group_into_lists(
        ((get_collision_key(entry), extra and extra[index]), index) for index, entry in enumerate(placed)
    )
    metrics = [entry.run.metrics for entry in placed]
    return [
        group
        for group in groups.values()
        if any(metrics_conflict(metrics[group[0]], metrics[index]) for index in group[1:])
    ]


def resolve_clashes(family: FileFamily, names: Sequence[str], paths: Sequence[str], newest: bool) -> None:
    """Lengthens the variants by paths, settings or names until no pieces clash, except attempts at one run."""
    if _find_clashing_groups(family.placed):
        _extend_variant_names(family, paths, in_front=True)
        _extend_variant_names(family, names, in_front=False)
        _disambiguate_by_setting(family)
        if not newest:
            _disambiguate_by_label(family)


def _disambiguate_by_setting(family: FileFamily) -> None:
    """Uses the first setting that ends all clashes as a dimension."""
    placed = family.placed
    if not (clashes := _find_clashing_groups(placed)):
        return
    settings = placed[clashes[0][0]].run.settings
    for key in settings:
        if not PER_RUN_SETTING.search(key) or key == "model.path":
            values = [entry.run.settings.get(key, "") for entry in placed]
            if 1 < len(set(values)) <= len(placed) / 2 and not _find_clashing_groups(placed, values):
                _apply_dimension(family, key, values, is_named=True)
                return


def _disambiguate_by_label(family: FileFamily) -> None:
    """Gives clashing runs of equal length their full names from the files, which makes them separate variants."""
    placed, clashes = family.placed, _find_clashing_groups(family.placed)
    tied = {placed[group[0]].variant for group in clashes if _are_tied_in_length([placed[index] for index in group])}
    family.placed = [
        replace(entry, variant=entry.label or entry.variant) if entry.variant in tied else entry for entry in placed
    ]
    if tied and len(_find_clashing_groups(family.placed)) < len(clashes):
        family.notes.append(
            ImportNote("runs of one name and length count as variants", "For the newest", ("--newest",))
        )


def _are_tied_in_length(attempts: Sequence[LabelledPiece]) -> bool:
    """Whether runs without repeats have the same length, so that none is a failed attempt."""
    lengths = sorted(entry.run.last_step for entry in attempts)
    has_seed = re.search(SEED_PREFIX, attempts[0].label, re.IGNORECASE) or attempts[0].piece.seed is not None
    return lengths[-1] == lengths[-2] and not has_seed


def _extend_variant_names(family: FileFamily, texts: Sequence[str], in_front: bool) -> None:
    """Adds these texts to the variants if that reduces the clashes: ``qwen/grpo`` and ``llama/grpo`` for ``grpo``.

    Without `in_front`, the texts replace the variants. An untrained model without a clash keeps its name.
    """
    placed, pairs = family.placed, list(zip(family.placed, texts, strict=True))
    if not in_front and all(entry.seed is not None for entry in placed):
        return
    before = _find_clashing_groups(placed)
    if sum(map(len, _find_clashing_groups(placed, texts))) >= sum(map(len, before)):
        return
    are_models = in_front and all(texts) and any(map(is_method_name, set(texts)))  # each file is a model
    if are_models and all(map(_may_name_benchmark, placed)):
        family.placed = [replace(entry, variant=text, benchmark=entry.variant) for entry, text in pairs]
        family.notes.append(ImportNote("names that several files share count as benchmarks"))
        return
    clashing = {placed[group[0]].variant for group in before}
    for index, (entry, text) in enumerate(pairs):
        is_base = entry.variant not in clashing and has_word(entry.variant, BASELINE_WORDS)
        if text and text != entry.variant and not is_base:
            placed[index] = replace(entry, variant=f"{text}/{entry.variant}" if in_front else text)


def _may_name_benchmark(entry: LabelledPiece) -> bool:
    is_listed = bool(entry.run.name) and not entry.benchmark and entry.seed is None
    return is_listed and not is_method_name(entry.variant) and not entry.run.has_curves


def drop_single_benchmark_labels(families: Sequence[FileFamily]) -> None:
    """Clears the benchmarks unless a run has several. A dataset that differs between runs is then a setting."""
    by_run: dict[object, set[str]] = defaultdict(set)
    by_family: dict[object, set[str]] = defaultdict(set)
    for index, family in enumerate(families):
        for entry in family.placed:
            by_run[entry.variant, entry.seed, *entry.axes.items()] |= {entry.benchmark} - {""}
            by_family[index, entry.variant, entry.seed, *entry.axes.items()].add(entry.benchmark)
    if all(len(benchmarks) < 2 for benchmarks in (*by_run.values(), *by_family.values())):
        for family in families:
            is_from_tool = family.parts[0].kind in _EVALUATION_TOOLS
            evaluations = [entry for entry in family.placed if entry.piece.problems or is_from_tool]
            sets = {entry.benchmark or "none": entry.variant for entry in evaluations}
            if len(sets) == 1:
                family.only_benchmark = evaluations[0].benchmark
            if len(sets) > 1:
                tasks = join_truncated([f"{variant}: {name}" for name, variant in sets.items()], 3, "; ")
                question = f"the files name different tasks ({tasks}). Are the problems the same?"
                family.doubts.append(ImportDoubt(question))
            family.placed = [replace(entry, benchmark="") for entry in family.placed]
