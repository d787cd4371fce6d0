"""Estimates from the runs of a sweep how long more seeds take, and how long another evaluation takes."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Collection
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np
import pandas as pd

from minrl.analysis.measures.cumulative_cost import pivot_metric_by_step
from minrl.analysis.measures.evaluation_time import (
    choose_problems_option,
    estimate_response_seconds,
    infer_num_heldout_problems,
    read_final_response_counts,
)
from minrl.analysis.runs import Runs
from minrl.core import keys
from minrl.core.durations import format_rough_duration

_PAUSE_IN_STEPS = 10  # a trial that logs nothing for so many of its usual steps has been stopped in between


@dataclass(frozen=True)
class SeedCost:
    """Seconds for one seed, with all of its trials: to train it, and to draw one response to each held-out problem.

    problems: the number of held-out problems. 0 if unknown.
    """

    training: float = 0.0
    response: float = 0.0
    problems: float = 0.0


def estimate_seed_cost(source: Runs, variants: Collection[str] | None = None) -> SeedCost:
    """The cost of one more seed if as many trials run at a time as in the sweep, without the sweep's pauses.

    variants: counts only their trials; by default all.
    """
    runs = _select_runs(source, variants, among=())
    training = estimate_training_seconds(source, variants)
    durations, busy_seconds = source.cached(_compute_training_times, lambda: _compute_training_times(source))
    sequential_seconds = float(durations.sum())
    if not sequential_seconds:
        return SeedCost(training)
    problems, seconds = source.cached(
        estimate_response_seconds, lambda: (infer_num_heldout_problems(source), estimate_response_seconds(source))
    )
    response = seconds * problems * len(runs) / len({run.seed for run in runs}) * busy_seconds / sequential_seconds
    return SeedCost(training, response if response > 0 else 0.0, problems if problems > 0 else 0.0)


def estimate_training_seconds(
    source: Runs, variants: Collection[str] | None = None, among: Collection[str] = ()
) -> float:
    """`SeedCost.training` alone, which is much faster to compute. among: only these run_ids, if it has any of them."""
    runs = _select_runs(source, variants, among)
    durations, busy_seconds = source.cached(_compute_training_times, lambda: _compute_training_times(source))
    sequential_seconds = float(durations.sum())
    if not sequential_seconds:  # imported runs have no timestamps, but may have logged their time
        ends = source.cached(estimate_seed_cost, lambda: pivot_metric_by_step(source, keys.PERF_WALL_TIME).max())
        logged = ends.reindex([run.run_id for run in runs]).astype(float)
        points = np.array([run.point for run in runs])
        return float(logged.groupby(points).mean().sum()) if logged.notna().all() else 0.0
    seconds_by_run = source.cached(estimate_training_seconds, lambda: durations.fillna(0.0).to_dict())
    seconds: defaultdict[str, float] = defaultdict(float)
    seeds: defaultdict[str, set[int]] = defaultdict(set)
    for run, cell, seed in runs:
        seconds[cell] += seconds_by_run.get(run, 0.0)
        seeds[cell].add(seed)
    return sum(seconds[cell] / len(seeds[cell]) for cell in seconds) * busy_seconds / sequential_seconds


class _SelectedRun(NamedTuple):
    run_id: str
    point: str
    seed: int


def _select_runs(source: Runs, variants: Collection[str] | None, among: Collection[str]) -> list[_SelectedRun]:
    rows = zip(*map(source.read_column, ("variant", "run_id", "point", "seed")), strict=True)
    runs = [
        _SelectedRun(run, cell, seed) for variant, run, cell, seed in rows if variants is None or variant in variants
    ]
    requested_ids = set(among)
    return [run for run in runs if run.run_id in requested_ids] or runs


def _compute_training_times(source: Runs) -> tuple[pd.Series[float], float]:
    """The seconds of training by run_id, and the seconds in which any trial was training. Pauses do not count."""
    rows = source.metrics[source.metrics["key"] == keys.REWARD_ACCURACY]  # an evaluation may be days later
    rows = rows.sort_values("timestamp")
    ends = (rows["timestamp"] - rows["timestamp"].min()).dt.total_seconds()
    steps = ends.groupby(rows["run_id"], observed=True).diff()
    usual = steps.groupby(rows["run_id"], observed=True).transform("median")
    steps = steps.mask(steps > _PAUSE_IN_STEPS * usual, usual).fillna(0.0)
    spans = pd.DataFrame({"begin": ends - steps, "end": ends}).sort_values("begin")
    idle_until = np.fmax(spans["begin"], spans["end"].cummax().shift())
    busy_seconds = float((spans["end"] - idle_until).clip(lower=0).sum())
    return steps.groupby(rows["run_id"], observed=True).sum(), busy_seconds


def find_reevaluation_options(source: Runs) -> tuple[int, int | None] | None:
    """The `--k` and `--problems` of a named evaluation that stands in the place of the planned one.

    None if the runs have their own final evaluation, or none. The second value is None for all problems.
    """
    k_values = read_final_response_counts(source).values()
    if not k_values or not source.has_standard_settings:
        return None
    num_problems = source.metrics.loc[
        source.metrics["key"] == keys.final_key(keys.VAL_ALL, keys.PROBLEMS), "value"
    ].max()
    planned_k, planned_problems = (source.runs.iloc[0].get(f"evaluation.final_{name}") for name in ("k", "problems"))
    last_weights_k = (
        source.runs.iloc[0].get("evaluation.last_weights_k", math.nan)
        if keys.AVERAGE_POWER in source.logged
        else math.nan
    )
    if (
        pd.notna(planned_k)
        and not (pd.notna(last_weights_k) and min(k_values) > last_weights_k)
        and planned_k == max(k_values)
        and not (pd.notna(planned_problems) and num_problems > planned_problems)
    ):
        return None
    return max(k_values), int(num_problems) if num_problems < infer_num_heldout_problems(
        source
    ) else choose_problems_option(source)


def format_duration_suffix(seconds: float) -> str:
    """`` for about 50 min``; "" for less than a minute, or if unknown."""
    time = format_approximate_time(seconds)
    return f" for {time}" if time else ""


def format_approximate_time(seconds: float) -> str:
    """Formats a duration as ``about 50 min``; "" for less than a minute, or if unknown."""
    return f"about {format_rough_duration(seconds)}" if round(seconds / 60) else ""
