"""Measures the result of each run (`minrl.core.run_score`), and finds the weights that earned it."""

from typing import Any, NamedTuple

import pandas as pd

from minrl.analysis.measures.benchmarks import with_benchmark_mean
from minrl.analysis.measures.endpoints import choose_runs_measure
from minrl.analysis.measures.headlines import MetricCategory, choose_headline_endpoints, classify_metric
from minrl.analysis.measures.outcomes import compute_late_means
from minrl.analysis.measures.weights import locate_weights
from minrl.analysis.runs import Runs
from minrl.core.run_score import CURVE, Measure


class RunScore(NamedTuple):
    """A run's held-out accuracy as a share, or its mean score, and the metric that it comes from."""

    value: float
    key: str


def measure_run_scores(runs: Runs) -> dict[str, RunScore]:
    """The score of each finished run that has one, by run_id."""
    return _measure_preferred_keys(runs, choose_runs_measure(runs), set(runs.logged))


def measure_late_results(runs: Runs, measure: Measure) -> dict[str, float]:
    """The late mean of each finished run's held-out curve, by run_id."""
    curve_keys = {key for key in runs.logged if key.startswith(CURVE)}
    return {run_id: score.value for run_id, score in _measure_preferred_keys(runs, measure, curve_keys).items()}


def _measure_preferred_keys(runs: Runs, measure: Measure, candidates: set[str]) -> dict[str, RunScore]:
    scores: dict[str, RunScore] = {}
    while (key := measure.find_key(candidates)) is not None:
        for run_id, value in compute_late_means(runs, key).dropna().items():
            scores.setdefault(str(run_id), RunScore(float(value), key))
        candidates = candidates - {key}
    return scores


def _measure_custom_headline(runs: Runs) -> dict[str, RunScore]:
    """For custom trainers that log held-out accuracies under their own names: the first one that comparisons test."""
    if not runs.are_trials or runs.has_standard_metrics:
        return {}
    runs = with_benchmark_mean(runs)
    key = next(iter(choose_headline_endpoints(runs)), "")
    if key not in runs.logged or classify_metric(key) is not MetricCategory.held_out_accuracy:
        return {}
    return {str(run): RunScore(float(value), key) for run, value in compute_late_means(runs, key).dropna().items()}


def add_score_columns(runs: Runs) -> pd.DataFrame:
    """The run table with the columns that `Study.runs` adds. An imported setting with such a name keeps its column."""
    scores = measure_run_scores(runs) or _measure_custom_headline(runs)
    locations = locate_weights(runs, {run_id: score.key for run_id, score in scores.items()})
    weights = {run_id: str(location.folder) for run_id, location in locations.items() if location.folder}
    run_ids = runs.runs["run_id"]
    columns: dict[str, pd.Series[Any]] = {
        "score": run_ids.map({run_id: score.value for run_id, score in scores.items()}).astype("float64"),
        "score_key": run_ids.map({run_id: score.key for run_id, score in scores.items()}).astype("string"),
        "weights": run_ids.map(weights).astype("string"),
    }
    return runs.runs.assign(**{name: column for name, column in columns.items() if name not in runs.runs})
