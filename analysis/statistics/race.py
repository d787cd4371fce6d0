"""Decides which values of a search get further seeds.

The race reads the results seed by seed, and stops at the first one that is missing. So neither the order in which
trials finish nor a result that it has not asked for changes it, and further seeds only continue it.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from math import isfinite
from statistics import median
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

Array = NDArray[np.float64]  # not that of `means`, because `minrl status` must not wait for SciPy

FIRST_SEEDS = 2  # before these, a value is dropped only if it diverges
MAX_STANDARD_ERRORS = 1.5  # by which a value may trail the best one
COLLAPSE_STEPS = 5  # a run has collapsed if it falls by this many typical differences between two seeds
DIVERGED = -np.inf


class Drop(NamedTuple):
    """Why a value gets no more seeds: its mean is `gap` below that of `leader`. Without a leader, it has diverged."""

    leader: int | None = None
    gap: float = 0.0


@dataclass(frozen=True)
class Race:
    """The state of one variant's search. Values are rows of the results.

    num_seeds: for each value that has entered, how many of the first seeds the race has asked for.
    left: the values that were not dropped, the most promising one first.
    is_finished: whether the race has all results that it needs.
    """

    num_seeds: Mapping[int, int]
    left: tuple[int, ...]
    dropped: Mapping[int, Drop]
    is_finished: bool


def run_race(gains: Array, listed: Collection[int], neighbours: Sequence[Collection[int]]) -> Race:
    """Follows the race as far as its results allow.

    After each seed, values that trail the best one are dropped. The neighbours of the best one then enter, and catch up
    seed by seed. A value that diverges is dropped at once, unless nothing can replace it (`_replace_diverged`).
    If a run of the best value collapses, dropped values can return, and they catch up before they are dropped again.

    gains: [values, seeds], where more is better. NaN if a trial has not finished, and `DIVERGED` if it has diverged.
        Numbers are in ascending order.
    listed: the values that start.
    neighbours: for each value, those next to it.
    """
    num_seeds = dict.fromkeys(sorted(listed), 0)
    dropped: dict[int, Drop] = {}
    returned_at: dict[int, int] = {}  # the number of seeds at which a value has last returned
    first_seeds = min(FIRST_SEEDS, gains.shape[1])
    while left := [value for value in num_seeds if value not in dropped]:
        seen = min(num_seeds[value] for value in left)
        behind = [value for value in left if num_seeds[value] == seen]
        is_level = behind == left
        if is_level and seen > FIRST_SEEDS:
            trailed = [value for value, drop in dropped.items() if drop.leader is not None]
            waiting = [value for value in trailed if returned_at.get(value, 0) < seen]
            if returning := _find_returning(gains[:, :seen], num_seeds, left, waiting):
                dropped = {value: drop for value, drop in dropped.items() if value not in returning}
                returned_at |= dict.fromkeys(returning, seen)
                continue
        if seen >= FIRST_SEEDS:
            trailing = _find_trailing(gains[:, :seen], left, [value for value in num_seeds if num_seeds[value] >= seen])
            judged = [value for value in behind if seen >= returned_at.get(value, 0)]
            dropped |= {value: drop for value, drop in trailing.items() if value in judged}
        ranked = _rank(gains[:, :seen], [value for value in left if value not in dropped])
        if is_level and seen >= first_seeds and _has_clear_leader(gains[ranked, :seen]):
            entering = [value for value in neighbours[ranked[0]] if value not in num_seeds]
            if entering:
                num_seeds |= dict.fromkeys(entering, 0)
                continue
        if seen == gains.shape[1]:
            return Race(num_seeds, tuple(ranked), dropped, is_finished=True)
        asked = [value for value in behind if value not in dropped]
        num_seeds |= dict.fromkeys(asked, seen + 1)
        dropped |= {value: Drop() for value in asked if gains[value, seen] == DIVERGED}
        if np.isnan(gains[asked, seen]).any():
            return Race(num_seeds, tuple(value for value in ranked if value not in dropped), dropped, is_finished=False)
        if len(dropped) == len(num_seeds):
            _replace_diverged(num_seeds, dropped, neighbours)
    # All have diverged. The one that lasted longest gets all seeds, so that the variant has a result.
    last = max(sorted(num_seeds), key=num_seeds.__getitem__)
    del dropped[last]
    return Race(num_seeds | {last: gains.shape[1]}, (last,), dropped, is_finished=not np.isnan(gains[last]).any())


def _replace_diverged(
    num_seeds: dict[int, int], dropped: dict[int, Drop], neighbours: Sequence[Collection[int]]
) -> None:
    """If no value is left, those that only trailed return. Without such values, the next smaller ones enter."""
    returning = [value for value, drop in dropped.items() if drop.leader is not None]
    for value in returning:
        del dropped[value]
    if not returning:
        smallest = min(num_seeds)
        num_seeds |= {value: 0 for value in neighbours[smallest] if value < smallest}


def _find_returning(
    gains: Array, num_seeds: Mapping[int, int], left: Sequence[int], dropped: Sequence[int]
) -> list[int]:
    """If the last run of the leader has collapsed, the dropped values whose mean is now about as high as the best."""
    if not dropped:
        return []
    *earlier, last = gains[_rank(gains[:, :-1], left)[0]].tolist()
    rows = (gains[value, : min(count, len(earlier))].tolist() for value, count in num_seeds.items())
    steps = (abs(second - first) for row in rows for first, second in pairwise(row))
    typical = median(filter(isfinite, steps))
    if round(median(earlier) - last - COLLAPSE_STEPS * typical, 9) <= 0:
        return []
    best = gains[left].mean(axis=1).max()
    return [value for value in dropped if gains[value, : num_seeds[value]].mean() > best - typical]


def _find_trailing(gains: Array, left: Sequence[int], measured: Sequence[int]) -> dict[int, Drop]:
    """The values of `left` that are too far below its best.

    The noise is that of all values with these seeds, or that of the value's own gaps if it is larger. So one run that
    collapses drops no value.
    """
    if len(left) < 2:
        return {}
    table = gains[[value for value in measured if np.isfinite(gains[value]).all()]]
    residuals = table - table.mean(axis=1, keepdims=True) - table.mean(axis=0) + table.mean()
    variance = (residuals**2).sum() / ((table.shape[0] - 1) * (table.shape[1] - 1))
    leader, *others = _rank(gains, left)
    gaps = gains[leader] - gains[others]
    limits = MAX_STANDARD_ERRORS * np.sqrt(np.maximum(2 * variance, gaps.var(axis=1, ddof=1)) / gains.shape[1])
    rows = zip(others, gaps.mean(axis=1).tolist(), limits.tolist(), strict=True)
    return {value: Drop(leader, gap) for value, gap, limit in rows if round(gap - limit, 9) > 0}


def _rank(gains: Array, values: Sequence[int]) -> list[int]:
    return sorted(values, key=lambda value: (-round(gains[value].sum(), 9), value))


def _has_clear_leader(ranked_gains: Array) -> bool:
    """A tie for the first place adds no value, because all values may have learned nothing."""
    return len(ranked_gains) == 1 or round(ranked_gains[0].sum() - ranked_gains[1].sum(), 9) > 0
