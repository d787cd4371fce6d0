"""Finds out whether another trainer's total reward is made of the same parts on both sides."""

from collections.abc import Iterable, Mapping, Sequence
from functools import reduce
from typing import NamedTuple

import numpy as np

from minrl.analysis.compare.compared_runs import ComparedRuns
from minrl.analysis.measures.metric_aliases import split_into_word_set
from minrl.analysis.statistics.means import Array

_TOTAL_WORDS = {"reward", "rewards", "score", "mean", "avg", "total", "sum", "train", "critic", "env", "all", "rollout"}
_HELD_OUT_WORDS = {"eval", "val", "test"}
_STATISTIC_WORDS = {
    "std",
    "sd",
    "var",
    "min",
    "max",
    "median",
    "zero",
    "ema",
    "best",
    "chosen",
    "rejected",
    "margins",
    "time",
}
_ROUNDING = 2e-3  # of logged means


class RewardMismatch(NamedTuple):
    reason: str
    remedy: str


def find_reward_components(total: str, logged: Iterable[str]) -> list[str]:
    """The metrics that may be parts of this one, such as ``rewards/format/mean``. Empty unless it is a total reward."""
    words = split_into_word_set(total)
    if not words & {"reward", "rewards", "score"} or not words <= _TOTAL_WORDS | _HELD_OUT_WORDS:
        return []
    words_by_key = {key: split_into_word_set(key) for key in logged}
    return [
        key
        for key, key_words in words_by_key.items()
        if key_words & {"reward", "rewards"}
        and key_words - _TOTAL_WORDS - _HELD_OUT_WORDS
        and key_words & _HELD_OUT_WORDS == words & _HELD_OUT_WORDS
        and not key_words & _STATISTIC_WORDS
    ]


def find_reward_mismatch(runs: ComparedRuns) -> RewardMismatch | None:
    """Finds out whether the total rewards of the two sides have different components or weights.

    None if they agree, or if the files do not show the components of both sides.
    """
    total = runs.metrics[0]
    if runs.has_standard_settings or not (parts := find_reward_components(total, runs.histories.runs.logged)):
        return None
    of, against = ([key for key in parts if runs.curves(key).keys() & side] for side in runs.sides)
    if not of or not against:
        return None
    shared = [key for key in of if key in against]
    sides = [_stack_metric_values(runs, side, [total, *shared]) for side in runs.sides]
    if _is_weighted_sum(np.concatenate(sides)):  # further parts are only logged
        return None
    logged_as: Mapping[str, str] = runs.provenances(0)[0].logged_as
    remedy = "log a score that both share"
    if shared:
        remedy = f"compare a shared part with --metric {logged_as.get(shared[0], shared[0])}"
    if of != against:
        names = ([logged_as.get(key, key) for key in side] for side in (of, against))
        return RewardMismatch(f"the reward is a sum of other parts ({runs.format_by_side(*names)})", remedy)
    if all(map(_is_weighted_sum, sides)):
        return RewardMismatch("the parts of the reward have other weights", remedy)
    return None


def _stack_metric_values(runs: ComparedRuns, side: Sequence[str], keys: Sequence[str]) -> Array:
    """The values [rows, keys] at each run and step that has all of these metrics."""
    metrics = [runs.histories.logged(key, whole=True) for key in keys]
    steps = reduce(np.intersect1d, (metric.steps for metric in metrics))
    is_on_side = np.isin(runs.histories.run_ids, side)
    rows = np.column_stack([metric.values[is_on_side][:, np.isin(metric.steps, steps)].ravel() for metric in metrics])
    return np.asarray(rows[np.isfinite(rows).all(axis=1)])


def _is_weighted_sum(rows: Array) -> bool:
    """Whether the first column is a weighted sum of the others, in more rows than any numbers would fit."""
    total, parts = rows[:, 0], rows[:, 1:]
    if not 0 < parts.shape[1] < len(rows):
        return False
    weights = np.linalg.lstsq(parts, total)[0]
    return bool(np.abs(parts @ weights - total).max() <= _ROUNDING * max(1.0, np.abs(total).max()))
