"""Defines endpoints that compare two runs directly: one number from both curves."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass

import numpy as np
import pandas as pd

from minrl.analysis.measures.endpoints import (
    ENDPOINTS,
    STEPS,
    Endpoint,
    choose_runs_measure,
    get_endpoint,
    smooth_curves,
)
from minrl.analysis.measures.histories import RunHistories
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.statistics.means import Array
from minrl.core import keys
from minrl.core.run_score import ACCURACY, Measure


@dataclass(frozen=True)
class PairEndpoint:
    """One number per pair of runs: `measure` returns [pairs] from the ids of the first and second runs.

    The value is already a comparison of the first variant with the second.

    of_one_run: the accuracy behind it, which shows whether a run has failed. budget: at which it is interpolated.
    """

    words: str
    unit: str
    measure: Callable[[RunHistories, list[str], list[str]], Array]
    of_one_run: Endpoint = ENDPOINTS["accuracy_late"]
    budget: XAxis = XAxis.step


def accuracy_at_common_kl(histories: RunHistories, first: list[str], second: list[str]) -> Array:
    """The difference in training accuracy at the largest KL that both runs of a pair reach, first minus second [pairs].

    It shows how much accuracy each run gains for the same KL. Both curves are smoothed. The accuracy is taken where the
    KL first reaches this level, interpolated linearly.
    """
    training_key = choose_runs_measure(histories.runs).training_key
    kl, accuracy = (_smooth_rows(histories.curve(key)) for key in (keys.ROLLOUT_KL_K1, training_key))
    return _gaps_at_common_cost(kl, accuracy, first, second)


def score_at_common_tokens(histories: RunHistories, first: list[str], second: list[str]) -> Array:
    """The difference in held-out accuracy at the largest number of generated tokens that both runs reach [pairs].

    First minus second, interpolated linearly between evaluations. The evaluation of the untrained model is not used.
    """
    held_out = get_endpoint("score", choose_runs_measure(histories.runs))
    tokens, score = (histories.curve(key, whole=True) for key in (keys.PERF_GENERATED_TOKENS, held_out.key))
    return _gaps_at_common_cost(tokens, score, first, second)


def _gaps_at_common_cost(cost: pd.DataFrame, accuracy: pd.DataFrame, first: list[str], second: list[str]) -> Array:
    """The accuracy difference of each pair at its largest common cost [pairs]. Both tables are [runs, steps]."""
    steps = cost.columns.intersection(accuracy.columns)
    stacked = np.stack([table.reindex(columns=steps).to_numpy(dtype=float) for table in (cost, accuracy)], axis=1)
    pairs = zip(*(stacked[cost.index.get_indexer(pd.Index(ids))] for ids in (first, second)), strict=True)
    return np.array(
        [_gap_at_common_cost(_build_cost_accuracy_curve(*a), _build_cost_accuracy_curve(*b)) for a, b in pairs]
    )


def _build_cost_accuracy_curve(cost: Array, accuracy: Array) -> tuple[Array, Array]:
    """The highest cost so far and the accuracy, at all steps where both were logged."""
    logged = ~np.isnan(cost) & ~np.isnan(accuracy)
    return np.maximum.accumulate(cost[logged]), accuracy[logged]


def _gap_at_common_cost(a: tuple[Array, Array], b: tuple[Array, Array]) -> float:
    if not len(a[0]) or not len(b[0]):
        return float("nan")
    common_cost = min(a[0][-1], b[0][-1])
    return _interpolate_at_cost(common_cost, *a) - _interpolate_at_cost(common_cost, *b)


def _interpolate_at_cost(cost: float, costs: Array, values: Array) -> float:
    index = int((costs >= cost).argmax())
    if index == 0:
        return float(values[0])
    return float(np.interp(cost, costs[index - 1 : index + 1], values[index - 1 : index + 1]))


def find_crossover_steps(histories: RunHistories, first: list[str], second: list[str]) -> Array:
    """The step after which the second run's smoothed training accuracy stays above the first's [pairs].

    NaN if this never happens, or if the first run was never ahead.
    """
    curve = _smooth_rows(histories.curve(choose_runs_measure(histories.runs).training_key))
    # As arrays, because mypy needs minutes for the difference of two rows of a data frame.
    leads: Array = curve.loc[first].to_numpy(dtype=float) - curve.loc[second].to_numpy(dtype=float)
    steps = [_find_overtaking_step(pd.Series(lead, index=curve.columns)) for lead in leads]
    return np.array(steps)


def _find_overtaking_step(lead: pd.Series[float]) -> float:
    lead = lead.dropna()
    ahead = np.flatnonzero(lead.to_numpy() >= 0)
    if not len(ahead) or ahead[-1] == len(lead) - 1 or not (lead > 0).any():
        return float("nan")
    return float(lead.index[int(ahead[-1]) + 1])


def _smooth_rows(curve: pd.DataFrame) -> pd.DataFrame:
    return pd.DataFrame(smooth_curves(curve.to_numpy(dtype=float)), index=curve.index, columns=curve.columns)


def define_pair_endpoints(measure: Measure) -> Mapping[str, PairEndpoint]:
    """The endpoints of pairs, for runs whose results have this measure."""
    training, held_out = get_endpoint("accuracy_late", measure), get_endpoint("score", measure)
    return {
        "accuracy_at_common_kl": PairEndpoint(
            f"{training.what} at the largest common KL", training.unit, accuracy_at_common_kl, training
        ),
        "score_at_common_tokens": PairEndpoint(
            f"{held_out.what} at equal generated tokens",
            held_out.unit,
            score_at_common_tokens,
            held_out,
            XAxis.generated_tokens,
        ),
        "crossover_step": PairEndpoint("step from which the second leads", STEPS, find_crossover_steps, training),
    }


PAIR_ENDPOINTS = define_pair_endpoints(ACCURACY)
