"""Compares what two variants have spent for their steps. A gain at equal steps may only be a gain from more samples."""

from statistics import fmean
from typing import NamedTuple

import numpy as np

from minrl.analysis.compare.compared_runs import ComparedRuns
from minrl.analysis.compare.notes import ComparisonNote, NoteKind
from minrl.analysis.runs import UNTRAINED_SUFFIX, Runs
from minrl.core import keys

LARGE_RATIO = 1.5
# Cumulative metrics. The first that all runs have counts. Time is last, because it depends on the machine's load.
_RESOURCE_BY_METRIC = {
    keys.PERF_GENERATED_TOKENS: "generated tokens",
    "num_tokens": "tokens",  # TRL's, with the prompts
    "train/num_tokens": "tokens",
    keys.PERF_WALL_TIME: "training time",
}


class CostRatio(NamedTuple):
    """What a run of `of` has spent on average, divided by the same for `against`. resource: as "generated tokens"."""

    value: float
    resource: str

    @property
    def is_large(self) -> bool:
        return max(self.value, 1 / self.value) >= LARGE_RATIO

    @property
    def factor(self) -> str:
        return f"{self.value:.1f}" if self.value >= 0.95 else f"{self.value:.2g}"

    def __str__(self) -> str:
        return f"{self.factor} times the {self.resource}"


def measure_cost_ratio(runs: ComparedRuns, until: int | None) -> CostRatio | None:
    """The ratio of the complete runs, up to the step `until` or to their end. None if they have logged no cost."""
    pool = runs.histories.runs
    of, against = (
        [run for run in side if run in runs.measurements and not run.endswith(UNTRAINED_SUFFIX)] for side in runs.sides
    )
    if not of or not against:
        return None
    for key, resource in _RESOURCE_BY_METRIC.items():
        spent = _read_total_costs(pool, key, until) if key in pool.logged else {}
        if all(spent.get(run, 0) > 0 for run in (*of, *against)):
            return CostRatio(fmean(spent[run] for run in of) / fmean(spent[run] for run in against), resource)
    return None


def note_large_cost(runs: ComparedRuns, cost: CostRatio | None) -> list[ComparisonNote]:
    if cost is None or not cost.is_large:
        return []
    return [ComparisonNote(NoteKind.cost, runs.all_variants, f"{runs.names[0]} uses {cost} of {runs.names[1]}", "cost")]


def _read_total_costs(pool: Runs, key: str, until: int | None) -> dict[str, float]:
    def read() -> dict[str, float]:
        run_indices, steps, values = pool.get_metric_arrays(key)
        is_counted = np.isfinite(values) & (steps <= (np.inf if until is None else until))
        totals = np.zeros(len(pool.logged_runs))
        np.maximum.at(totals, run_indices[is_counted], values[is_counted])
        return dict(zip(pool.logged_runs, totals.tolist(), strict=True))

    return pool.cached((_read_total_costs, key, until), read)
