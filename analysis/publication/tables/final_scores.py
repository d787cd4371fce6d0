"""Computes the final score of each method on each held-out set or benchmark, as in the paper's table 1."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from math import nan
from typing import Any

import pandas as pd

from minrl.analysis.figures.style import assign_series_styles, parse_variant_name
from minrl.analysis.measures.benchmarks import (
    BENCHMARK_MEAN,
    choose_mean_heading,
    find_benchmark_metrics,
    find_final_benchmark_metrics,
    find_untrained_variant,
    with_benchmark_mean,
)
from minrl.analysis.measures.endpoints import METRIC_PREFIX, get_endpoint
from minrl.analysis.measures.headlines import choose_primary_endpoints, classify_metric, is_accuracy
from minrl.analysis.measures.histories import RunHistories
from minrl.analysis.measures.outcomes import (
    compute_late_means,
    find_end_accuracy_keys,
    find_held_out_keys,
    list_base_seed_per_run,
    read_step_0_values,
)
from minrl.analysis.measures.statuses import describe_incomplete_cells
from minrl.analysis.runs import Runs
from minrl.analysis.runs.untrained import read_base_evaluation
from minrl.analysis.statistics.intervals import t_interval
from minrl.core import keys

BASE_MODEL_LABEL = "Base"
ARCHITECTURE = "model.architecture"
COLUMNS = ["method", "point", "set", "k", "mean", "low", "high", "runs", "not_complete"]
_EMPTY_INTERVAL = (nan, nan, nan, 0)  # mean, low, high and runs of a method without values


@dataclass(frozen=True)
class _HeldOutSetKeys:
    """The metric keys of a column, during training and at the end. A mean of benchmarks has one for each benchmark."""

    during: Sequence[str]
    end: Sequence[str]


def compute_final_scores(runs: Runs, histories: RunHistories | None = None) -> pd.DataFrame:
    """The accuracy of each method on each held-out set or benchmark: one row per method and set, with `COLUMNS`.

    set: several benchmarks are followed by their mean, which is calculated for each run that has all of them.
    Imported runs without a held-out set have their headline instead.
    k: the number of responses to each problem; 0 if it is unknown, or differs between the benchmarks of a mean.
    mean: average@k (share correct, or the unit of an imported metric) over runs. It comes from the evaluation after
    training if all runs have one, otherwise from those in the last quarter of the steps, as in comparisons. A diverged
    run keeps its last value.
    not_complete: such as ``2 diverged``, or "".
    low, high: the 95% t interval of the mean; NaN for fewer than three units. Units are those of claims, because runs
    on one base model are not independent (`analysis.statistics.means`).

    The base model comes first: its final evaluation (`has_final_base_evaluation`), else step 0, or the untrained
    variant of an import. Base models of different architectures have separate rows. histories: those of `runs`, which
    saves reading them again.
    """
    runs = with_benchmark_mean(runs)
    rows = []
    histories = histories or RunHistories(runs)
    indices_by_cell, base = runs.runs.groupby("point").indices, find_untrained_variant(runs)
    styles = sorted(assign_series_styles(runs.points).items(), key=lambda item: parse_variant_name(item[0]) != base)
    is_base_final = has_final_base_evaluation(runs)
    for name, set_keys in _find_keys_by_set(runs).items():
        base_keys = set_keys.end if is_base_final else set_keys.during
        final = _elementwise_mean([compute_late_means(runs, key, histories) for key in set_keys.end]).set_axis(
            pd.Index(list_base_seed_per_run(runs))
        )
        values = {} if base or runs.has_one_step else _base_scores_by_architecture(runs, base_keys)
        status_notes = describe_incomplete_cells(
            runs, get_endpoint(METRIC_PREFIX + (set_keys.end[0] if len(set_keys.end) == 1 else BENCHMARK_MEAN))
        )
        for cell, style in styles:
            if cell in indices_by_cell:  # the runs of the untrained variant are copies of one evaluation
                cell_scores = final.iloc[indices_by_cell[cell]]
                values[style.name, cell] = (
                    cell_scores.dropna().drop_duplicates() if parse_variant_name(cell) == base else cell_scores
                )
        for (method, cell), scores in values.items():
            mean, low, high, n = (
                t_interval(scores.tolist(), bases=scores.index.tolist()) if len(scores) else _EMPTY_INTERVAL
            )
            k = _parse_common_k(set_keys.end if cell else base_keys)
            rows.append((method, cell, name, k, mean, low, high, n, status_notes.get(cell, "")))
    table = pd.DataFrame(rows, columns=COLUMNS)
    if not runs.has_standard_metrics and table.loc[table["point"] == "", "mean"].isna().all():
        return table[table["point"] != ""].reset_index(drop=True)
    return table


def has_final_base_evaluation(runs: Runs) -> bool:
    """Whether `compute_final_scores` shows the final evaluation, and all its runs have that of their base model,
    too.
    """
    final_keys = [key for key, _ in find_end_accuracy_keys(runs).values() if key.startswith(keys.AFTER_TRAINING)]
    return bool(final_keys) and all(read_base_evaluation(runs, key) is not None for key in final_keys)


def are_all_sets_accuracies(runs: Runs) -> bool:
    """Whether every set of `compute_final_scores` is measured by an accuracy, and none by a reward or a loss."""
    metrics = [key for set_keys in _find_keys_by_set(with_benchmark_mean(runs)).values() for key in set_keys.end]
    return all(get_endpoint(METRIC_PREFIX + key).is_share or is_accuracy(classify_metric(key)) for key in metrics)


def _find_keys_by_set(runs: Runs) -> dict[str, _HeldOutSetKeys]:
    during, ends = find_held_out_keys(runs), find_end_accuracy_keys(runs)
    held_out = {name: _HeldOutSetKeys([during[name][0]], [key]) for name, (key, _) in ends.items()}
    benchmark_keys, final = find_benchmark_metrics(runs), find_final_benchmark_metrics(runs)
    if not benchmark_keys:
        main = (
            [get_endpoint(name).key for name in choose_primary_endpoints(runs)]
            if not runs.has_standard_metrics and not held_out
            else []
        )
        return held_out | {key: _HeldOutSetKeys([key], [key]) for key in main if key in runs.logged}
    sets = {name: _HeldOutSetKeys([key], [final[name]]) for name, key in benchmark_keys.items()}
    sets[choose_mean_heading(benchmark_keys)] = _HeldOutSetKeys(list(benchmark_keys.values()), list(final.values()))
    others = {
        name: set_keys for name, set_keys in held_out.items() if set_keys.during[0] not in benchmark_keys.values()
    }
    first = {name: set_keys for name, set_keys in others.items() if name == keys.VAL_ALL}
    return first | sets | {name: set_keys for name, set_keys in others.items() if name not in sets}


def _elementwise_mean(parts: Sequence[pd.Series[Any]]) -> pd.Series[Any]:
    return pd.concat(parts, axis=1).mean(axis=1, skipna=False)


def _parse_common_k(metrics: Sequence[str]) -> int:
    ks = {int(match[1]) if (match := re.search(rf"/{keys.AVERAGE_AT}(\d+)$", key)) else 0 for key in metrics}
    return ks.pop() if len(ks) == 1 else 0


def _base_scores_by_architecture(runs: Runs, metrics: Sequence[str]) -> dict[tuple[str, str], pd.Series[Any]]:
    """The mean of these metrics for each base model, by (method, point)."""
    families = runs.runs.get(ARCHITECTURE)
    parts: Mapping[str, Runs] = {BASE_MODEL_LABEL: runs}
    if families is not None and families.nunique() > 1:
        name = ARCHITECTURE.rpartition(".")[2]
        parts = {
            f"{BASE_MODEL_LABEL}, {name} = {family}": replace(runs, runs=runs.runs[families == family])
            for family in families.dropna().unique()
        }
    return {(method, ""): _collect_base_model_scores(part, metrics) for method, part in parts.items()}


def _collect_base_model_scores(runs: Runs, metrics: Sequence[str]) -> pd.Series[Any]:
    """One value for each measurement, by base model. A final evaluation that runs share counts once."""
    final = [values for key in metrics if (values := read_base_evaluation(runs, key)) is not None]
    if len(final) < len(metrics):
        return _elementwise_mean([read_step_0_values(runs, key) for key in metrics]).droplevel("seed")
    by_run = _elementwise_mean(final).reindex(runs.runs["run_id"])
    table = pd.DataFrame({"base": list_base_seed_per_run(runs), "value": by_run.to_numpy()})
    return table.dropna(subset="value").drop_duplicates().set_index("base")["value"]
