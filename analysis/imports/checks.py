"""Finds mistakes that would make a comparison of logged runs wrong."""

from __future__ import annotations

import hashlib
import re
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from itertools import pairwise

import numpy as np

from minrl.analysis.imports import LoggedRun
from minrl.analysis.imports.endings import UNFINISHED, reported_state
from minrl.analysis.imports.formats.evaluations import accuracies_in
from minrl.analysis.imports.formats.sheet import Skip
from minrl.analysis.imports.groups import lists_by_key
from minrl.analysis.imports.study import Cell
from minrl.analysis.imports.words import is_accuracy, is_result, words_of
from minrl.analysis.measures.metric_words import is_time
from minrl.analysis.runs.replicates import seed_range
from minrl.core.values import few

_OF_TIME = re.compile(r"_per_|throughput|memory|duration|mfu|perf/", re.IGNORECASE)
# Settings that differ between all runs: the run's name, folder and state in W&B and Hugging Face.
_OF_RUN = re.compile(
    r"(^|[./])(name|run_name|state|status|notes|user|tags|created|sweep|group|hostname|output_dir|logging_dir|\w*experiment_name"
    r"|default_local_dir|label|run|experiment|description|(\w+_)?(id|dir|file|time|timestamp|date|at|sha|commit|note)"
    r"|(\w+_)?(checkpoint|ckpt|adapter)(_?path)?|\w+_path)$",
    re.IGNORECASE,
)
_SEED = re.compile(r"seed$", re.IGNORECASE)
_DATA_SEED = re.compile(r"data\w*[./_]?\w*seed$|shuffle_seed$|sampler_seed$", re.IGNORECASE)
_ENOUGH = 10  # fewer equal values may be chance
_TEXT = 60  # characters; a longer value is a description
MOST_NAMED, _MOST_VALUES = 6, 3


def warnings_of(cells: Sequence[Cell]) -> tuple[list[str], list[str], list[str]]:
    """Lasting warnings, warnings about the import, and the settings to keep.

    Lasting warnings apply to every comparison of the study. The settings describe the variants.
    """
    kept, mixed = _settings(cells)
    own = [cell for cell in cells if not cell.is_reference]
    checks = (_stopped, _unused, _problems, _percent, _other_rankings)
    lasting = [*_identical(own), *_late(own), *(warning for check in checks for warning in check(cells)), *mixed]
    return lasting, [*_short(own), *_repeated(cells), *_data_order(cells)], kept


def _identical(cells: Sequence[Cell]) -> Iterable[str]:
    """Reports runs that logged exactly the same values."""
    alike = lists_by_key((mark, cell) for cell in cells if (mark := _fingerprint(cell.run)) is not None)
    for same in alike.values():
        if len(same) > 1:
            variants = {cell.variant for cell in same}
            why = "the seed" if len(variants) == 1 else "the variant"
            yield f"{named(same)} logged identical values: {why} changed nothing, or these are copies of one run"


def _fingerprint(run: LoggedRun) -> str | None:
    told = hashlib.sha256()
    count = 0
    for key in sorted(run.metrics):
        steps, values = run.metrics[key]
        if not (is_time(key) or _OF_TIME.search(key)) and len(set(values[:50].tolist())) > 1:
            told.update(key.encode() + steps.tobytes() + values.tobytes())
            count += len(values)
    return told.hexdigest() if count >= _ENOUGH else None


def _short(cells: Sequence[Cell]) -> Iterable[str]:
    short = [cell for cell in cells if cell.state == "interrupted" and cell.run.last_step != 1]
    if short:
        ends = sorted({cell.run.last_step for cell in short})
        told = f"step {ends[0]}" if len(ends) == 1 else f"steps {ends[0]} to {ends[-1]}"
        can_cut = 0 < ends[0] >= max(cell.run.first_step for cell in cells)
        advice = f"; `--until {ends[0]}` compares all runs up to there" if can_cut else ""
        yield f"{named(short)} ended at {told}, long before the others. Comparisons count such runs as failed{advice}"


def _late(cells: Sequence[Cell]) -> Iterable[str]:
    """Reports logs that begin after others have ended, as that of a resumed run may."""
    curves = [cell for cell in cells if cell.run.has_curves]
    end = min((cell.run.last_step for cell in curves if cell.state == "done"), default=0)
    if late := [cell for cell in curves if cell.run.first_step > end > 0]:
        yield f"the logs of {named(late)} begin after step {end}, where another run ends: compare them with --of"


def _problems(cells: Sequence[Cell]) -> Iterable[str]:
    """Reports runs that were evaluated on different problems."""
    for key in dict.fromkeys(key for cell in cells for key in cell.problems if is_result(key)):
        sets = {cell.problems[key]: cell for cell in reversed(cells) if key in cell.problems}
        if len(sets) > 1:
            told = few([f"{named([cell])}: {len(ids)}" for ids, cell in sets.items()], MOST_NAMED)
            yield f"{key} is a mean over different problems ({told}): a difference may come from there"
            return


def _percent(cells: Sequence[Cell]) -> Iterable[str]:
    """Reports an accuracy that some runs have as a share and others in percent."""
    for key in filter(is_accuracy, dict.fromkeys(key for cell in cells for key in cell.run.metrics)):
        highest = [(float(cell.run.metrics[key][1].max()), cell) for cell in cells if key in cell.run.metrics]
        shares, others = ([cell for value, cell in highest if low < value <= high] for low, high in ((0, 1), (5, 100)))
        if shares and others:
            yield f"{key} is at most 1 for {named(shares)}, and may be in percent for the others: use one unit"
            return


def _other_rankings(cells: Sequence[Cell]) -> Iterable[str]:
    """Reports an evaluation's further accuracies that put the variants in another order than its main one."""
    lasts: dict[tuple[str, str], dict[str, list[tuple[float, float]]]] = defaultdict(lambda: defaultdict(list))
    for cell in cells:
        metrics = cell.run.metrics
        for setting, name in cell.run.settings.items():
            prefix = f"{setting.removeprefix('accuracy.')}/" * (name not in metrics)
            if setting.startswith("accuracy.") and (main := prefix + name) in metrics:
                for other in accuracies_in([key.removeprefix(prefix) for key in metrics if key.startswith(prefix)]):
                    pair = metrics[main][1][-1], metrics[prefix + other][1][-1]
                    lasts[main, prefix + other][cell.point].append(pair)
    for (main, other), by_variant in lasts.items():
        means = sorted(tuple(np.mean(pairs, axis=0).round(6)) for pairs in by_variant.values())
        if any(first[1] > second[1] for first, second in pairwise(means)):
            yield f"{other} ranks the variants differently from {main}, which is used as accuracy: choose with --metric"


def _stopped(cells: Sequence[Cell]) -> Iterable[str]:
    """Reports unfinished runs without curves, which do not show how far a run came."""
    reported = [(cell, reported_state(cell)) for cell in cells if not cell.run.has_curves]
    for state in UNFINISHED:
        found = [cell for cell, own in reported if own == state]
        if found:
            verb = "is" if len(found) == 1 else "are"
            yield f"{named(found)} {verb} marked as {state}: comparisons leave out such early values"


def _unused(cells: Sequence[Cell]) -> Iterable[str]:
    """Reports columns that give no metric. With a table for each run, another run may have it."""
    logged = {key for cell in cells for key in cell.run.metrics}
    reasons = {name: why for cell in cells for name, why in cell.run.unused.items()}
    by_reason = lists_by_key((why, name) for name, why in reasons.items() if why != Skip.EMPTY or name not in logged)
    others: list[str] = []
    for why, names in by_reason.items():
        if why == Skip.EMPTY:
            yield f"left out the column{'s' * (len(names) > 1)} {few(names, 12)}: {why}"
        elif len(by_reason) < MOST_NAMED or any(map(is_result, names)):
            yield f"{why}: such cells count as missing"
        else:
            others += names
    if others:
        yield f"cells that are no numbers count as missing in {few(others, MOST_NAMED)}"


def _repeated(cells: Sequence[Cell]) -> Iterable[str]:
    found = [cell for cell in cells if cell.run.repeated]
    if found:
        yield f"{named(found)} logged steps twice: after a resume the later value counts, and otherwise the mean"


def _settings(cells: Sequence[Cell]) -> tuple[list[str], list[str]]:
    """The settings to keep, and warnings about settings that differ within a variant or together with it."""
    of_variants, along, within = [], [], []
    variants, seeds = [cell.variant for cell in cells], [cell.seed for cell in cells]
    for name, values in _chosen_settings(cells):
        if _depend_on(values, variants):
            of_variants.append(name)
            by_variant = {variant: value for variant, value in zip(variants, values, strict=True) if value}
            if len({*by_variant.values()}) > 1 and not _names_variants(by_variant) and max(map(len, values)) <= _TEXT:
                listed = few([f"{variant} {value}" for variant, value in by_variant.items()], _MOST_VALUES)
                along.append(f"{name} ({listed})")
        elif len(set(values)) < len(values) and not _depend_on(values, seeds):
            within.append(f"{name} ({few(sorted(set(values)), MOST_NAMED)})")
    warnings = []
    if within:
        listed = few(within, MOST_NAMED, "; ")
        warnings.append(f"runs of one variant differ in {listed}: compare runs that differ in the seed alone")
    if along:
        warnings.append(f"the variants also differ in {few(along, MOST_NAMED, '; ')}: a difference may come from there")
    return of_variants, warnings


def _chosen_settings(cells: Sequence[Cell]) -> Iterable[tuple[str, list[str]]]:
    """Each setting with its value in each run, except those that name runs or were measured."""
    for name in dict.fromkeys(key for cell in cells for key in cell.run.settings):
        if name == "variant" or _SEED.search(name) or _OF_RUN.search(name) or any(name in cell.axes for cell in cells):
            continue
        absent = "none" if name.startswith("limit.") else ""  # of the problems that an evaluation tool has used
        values = [cell.run.settings.get(name, absent) for cell in cells]
        if not any(re.fullmatch(r"\d+\.\d{8,}", value) for value in values):
            yield name, values


def _depend_on(values: Sequence[object], keys: Sequence[object]) -> bool:
    """Whether equal keys always have equal values."""
    return len({*zip(keys, values, strict=True)}) == len({*keys})


def _names_variants(by_variant: Mapping[str, str]) -> bool:
    """Whether the setting is the variant itself, or gives it its name."""
    words = [({*words_of(value)}, {*words_of(variant)}) for variant, value in by_variant.items()]
    are_distinct = len({*by_variant.values()}) == len(by_variant)
    return all(value and (value <= variant or (are_distinct and variant <= value)) for value, variant in words)


def _data_order(cells: Sequence[Cell]) -> Iterable[str]:
    """Reports a data seed that differs between runs."""
    names = dict.fromkeys(key for cell in cells for key in cell.run.settings if _DATA_SEED.search(key))
    for name in names:
        values = [cell.run.settings.get(name) for cell in cells]
        if len({*values}) > 1:
            if not _depend_on(values, [cell.seed for cell in cells]):
                yield f"runs of one seed have different {name}: their data order differs, so pairing helps less"
            else:
                yield f"{name} changes with the seed: the spread over seeds includes the order of the data"


def named(cells: Sequence[Cell]) -> str:
    """``grpo seeds 0-2, raft seed 1``"""
    by_variant = lists_by_key((cell.variant, cell.seed) for cell in cells)
    if all(cell.is_alone for cell in cells):
        return few([*by_variant], MOST_NAMED)
    parts = [f"{name} seed{'s' if len(seeds) > 1 else ''} {seed_range(seeds)}" for name, seeds in by_variant.items()]
    return few(parts, MOST_NAMED)
