"""Finds repeated runs of one variant among runs without seeds."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from itertools import combinations

from analysis.imports.clashes import OWN, differ, slot
from analysis.imports.names import STAMP
from analysis.imports.pieces import Family, Note, Placed
from analysis.imports.words import GENERIC, HELD_OUT, TRAINING, words_of

_ID = re.compile(r"(run|rep|repeat|trial)[-_ ]?\d+|(?=.*[a-f])(?=.*\d)[\da-f][\da-f-]{7,}", re.IGNORECASE)
Run = tuple[str, str, int]  # label, source, and the position among the runs that have both in common


def number_repeats(family: Family, paths: Sequence[str]) -> None:
    """Numbers the runs of a variant that have the same settings, and differ in nothing but a start time or an id.

    Results on problems are no repeats, because they may be evaluations of one model. Other results without curves may
    be that, too, so they count only next to a column of variants, or if several variants have them.

    paths: of the file of each piece.
    """
    by_variant: dict[tuple[object, ...], list[int]] = defaultdict(list)
    for at, each in enumerate(family.placed):
        by_variant[each.variant, *each.axes.items()].append(at)
    alike = [places for places in by_variant.values() if len({_without_ids(paths[at]) for at in places}) == 1]
    found = [(places, runs) for places in alike if (runs := _repeats([family.placed[at] for at in places]))]
    pieces = [family.placed[at].piece for places, _ in found for at in places]
    are_runs = any(piece.run.has_curves or piece.variant is not None for piece in pieces)
    if len(by_variant) < 2 or len(found) < (1 if are_runs else 2):
        return
    for places, runs in found:
        numbers = {run: number for number, run in enumerate(sorted({*runs}))}
        for at, run in zip(places, runs, strict=True):
            family.placed[at] = replace(family.placed[at], seed=numbers[run], is_numbered=True)
        family.in_order.add(family.placed[places[0]].variant)
    family.notes.append(Note("runs of one name without seeds count as repeats", "For the newest", ("--newest",)))


def _repeats(pieces: Sequence[Placed]) -> list[Run]:
    """The run of each piece; nothing unless they are several repeats."""
    if any(each.seed is not None or each.piece.problems or not each.piece.run.metrics for each in pieces):
        return []
    slots: dict[object, list[Placed]] = defaultdict(list)
    runs, seen = [], defaultdict[object, int](int)
    for each in pieces:
        run = each.label, each.piece.run.source
        runs.append((*run, seen[run, slot(each)]))
        seen[run, slot(each)] += 1
        slots[slot(each)].append(each)
    count = len({*runs})
    return runs if count > 1 and all(len(same) == count and _are_repeats(same) for same in slots.values()) else []


def _are_repeats(same: Sequence[Placed]) -> bool:
    """Copies of a log, resumed runs and one complete run next to failed attempts are no repeats."""
    runs = [each.piece.run for each in same]
    lengths = sorted(run.last_step for run in runs)
    if len({max(1, run.first_step) for run in runs}) > 1 or lengths[-1] != lengths[-2]:
        return False
    settings = {
        frozenset(
            (key, value) for key, value in it.piece.run.settings.items() if value != it.label and not OWN.search(key)
        )
        | {("model", it.piece.run.settings.get("model.path", ""))}
        for it in same
    }
    is_alike = len(settings) == 1 and len({_without_ids(each.label) for each in same}) == 1
    return is_alike and all(differ(one.metrics, other.metrics) for one, other in combinations(runs, 2))


def _without_ids(label: str) -> tuple[str, ...]:
    parts = [part for part in STAMP.sub("", label).split("/") if not _ID.fullmatch(part)]
    return tuple(word for part in parts for word in words_of(part) if word not in GENERIC | HELD_OUT | TRAINING)
