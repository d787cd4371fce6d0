"""Finds the benchmarks of a study and its base model, and adds the mean over the benchmarks as a metric."""

from collections.abc import Collection, Mapping

import numpy as np
import pandas as pd

from minrl.analysis.measures.endpoints import SHARE, Endpoint, get_endpoint, late_mean
from minrl.analysis.measures.outcomes import (
    compute_late_means,
    find_command_evaluation_keys,
    find_end_accuracy_keys,
    find_held_out_keys,
)
from minrl.analysis.runs import Runs
from minrl.core import keys
from minrl.core.run_score import Measure

BENCHMARK_MEAN = "benchmark_mean"  # the metric that `with_benchmark_mean` adds
MEAN_OF_SETS = "evaluation.mean_of_sets"
MEAN_NAME = "mean"  # its name in tables and options


def find_benchmark_metrics(runs: Runs) -> dict[str, str]:
    """The metric of each benchmark, by its name. Empty unless there are at least two.

    The files may declare them. Otherwise they are the held-out sets, without "all" and the levels of difficulty. If a
    custom trainer has no curves of these, they are the sets of its final evaluation.
    """
    metric_by_name = {name: key for name, key in runs.declared.benchmarks.items() if key in runs.logged}
    set_names = {key.split("/")[1] for key in runs.logged if key.startswith("val/")}
    if not metric_by_name and sum(map(_is_benchmark, set_names)) > 1:
        metric_by_name = {name: key for name, (key, _) in find_held_out_keys(runs).items() if _is_benchmark(name)}
        metric_by_name = {name: key for name, key in metric_by_name.items() if key not in runs.declared.minor}
    if not metric_by_name:
        metric_by_name = {name: key for name, key in find_command_evaluation_keys(runs).items() if _is_benchmark(name)}
    return metric_by_name if len(metric_by_name) > 1 else {}


def is_mean_of_sets(runs: Runs, run_id: str | None = None) -> bool:
    """Whether each held-out set has the same weight in the overall accuracy of this run, or of all runs."""
    if by_set := find_command_evaluation_keys(runs):
        return _is_overall_mean(runs, by_set)
    table = runs.runs if run_id is None else runs.runs[runs.runs["run_id"] == run_id]
    return MEAN_OF_SETS in table and all(str(value).lower() == "true" for value in table[MEAN_OF_SETS])


def _is_overall_mean(runs: Runs, by_set: Mapping[str, str]) -> bool:
    """No setting says how the results of a command were summed up, but the values show it."""
    values = {name: compute_late_means(runs, key).to_numpy() for name, key in by_set.items()}
    overall = values.pop(keys.VAL_ALL, None)
    if overall is None or len(values) < 2:
        return False
    return np.allclose(np.mean(list(values.values()), axis=0), overall, equal_nan=True)


def find_final_benchmark_metrics(runs: Runs) -> dict[str, str]:
    """Like `find_benchmark_metrics`, with the metrics of the final evaluation if all runs have one."""
    by_name = find_benchmark_metrics(runs)
    if not by_name or not any(key.startswith("final/") for key in runs.logged):
        return by_name
    periodic_keys = find_held_out_keys(runs)
    final_keys = {periodic_keys[name][0]: key for name, (key, _) in find_end_accuracy_keys(runs).items()}
    return {name: final_keys.get(key, key) for name, key in by_name.items()}


def choose_mean_heading(names: Collection[str]) -> str:
    """The heading of the mean next to benchmarks with these names."""
    return BENCHMARK_MEAN if MEAN_NAME in names else MEAN_NAME


def find_untrained_variant(runs: Runs) -> str | None:
    """The variant that is declared to be the untrained model; None if these runs have none."""
    return runs.declared.base if runs.declared.base in runs.variants else None


def define_benchmark_mean(parts: tuple[str, ...], measure: Measure) -> Endpoint:
    """The endpoint that is the mean of these metrics' late means."""
    endpoints = [get_endpoint(key, measure) for key in parts]
    unit = SHARE if all(endpoint.is_share for endpoint in endpoints) else ""
    is_mean_score = all(endpoint.is_mean_score for endpoint in endpoints)
    return Endpoint("the mean of the benchmarks", unit, BENCHMARK_MEAN, late_mean, parts, is_mean_score=is_mean_score)


def with_benchmark_mean(runs: Runs) -> Runs:
    """Adds the metric `BENCHMARK_MEAN` at each step at which a run has all benchmarks.

    Each benchmark has the same weight.
    """
    if BENCHMARK_MEAN in runs.logged or not (benchmark_keys := set(find_benchmark_metrics(runs).values())):
        return runs
    return runs.cached(with_benchmark_mean, lambda: _add_benchmark_mean(runs, benchmark_keys))


def _add_benchmark_mean(runs: Runs, benchmark_keys: Collection[str]) -> Runs:
    metrics = runs.metrics
    benchmark_rows = metrics[metrics["key"].isin(benchmark_keys)]
    by_step = benchmark_rows.groupby(["run_id", "step"], observed=True, sort=False)["value"]
    values = np.where(by_step.count().to_numpy() == len(benchmark_keys), by_step.mean(), np.nan)
    _, first_rows, sizes = np.unique(by_step.ngroup(), return_index=True, return_counts=True)
    is_complete = sizes == len(benchmark_keys)
    key_dtype = pd.CategoricalDtype(sorted([*runs.logged, BENCHMARK_MEAN]))
    means = benchmark_rows.iloc[first_rows[is_complete]].assign(value=values[is_complete], key=BENCHMARK_MEAN)
    all_rows = pd.concat(
        [rows.assign(key=rows["key"].astype(key_dtype)) for rows in (metrics, means)], ignore_index=True
    )
    return runs.replace_metrics(all_rows)


def _is_benchmark(name: str) -> bool:
    return name != keys.VAL_ALL and not name.startswith(keys.LEVEL)
