"""Reads the results of a tuning sweep: the mean accuracy at each point of the grid, and the cost of all trials."""

from __future__ import annotations

from analysis.measures.benchmarks import MEAN
from analysis.measures.endpoints import KEY_PATTERNS, endpoint_of
from analysis.measures.ends import STEADY, Ends
from analysis.measures.headlines import headlines, more_is_better
from analysis.measures.histories import Histories
from analysis.measures.spent import by_step
from analysis.runs import Runs, is_custom
from sweeps.tuning.grid import Grid, Point
from trainer import keys
from trainer.errors import ConfigError
from trainer.values import written

COSTS = {"generated_tokens": keys.PERF_GENERATED_TOKENS, "training_seconds": keys.PERF_WALL_TIME}
METRICS = (*KEY_PATTERNS, *COSTS.values())


def mean_accuracies(runs: Runs, grid: Grid) -> dict[str, dict[Point, float]]:
    """The mean held-out accuracy at the end, over seeds, for each variant and point. After it diverged, a run has 0.

    Raises `ConfigError` if a run was not evaluated.
    """
    histories, table = Histories(runs, after_stop="zero"), runs.runs
    measured = histories.measure(endpoint_of(Ends(histories).endpoint(_main(runs), list(table["run_id"]))))
    has_failed = measured.isna() & histories.ended_early & is_custom(runs)
    values = measured.mask(has_failed, min(0.0, measured.min())).to_numpy()
    if (missing := table[values != values]).size:
        first = missing.iloc[0]
        raise ConfigError(f"{first['point']} with seed {first['seed']} was not evaluated at its end")
    tried = {key: {written(value): value for value in values.tried} for key, values in grid.items()}
    found: dict[str, dict[Point, list[float]]] = {}
    for row, value in zip(table.to_dict("records"), values, strict=True):
        point = tuple(by_text[written(row[key])] for key, by_text in tried.items())
        found.setdefault(str(row["variant"]), {}).setdefault(point, []).append(float(value))
    return {variant: {point: sum(of) / len(of) for point, of in points.items()} for variant, points in found.items()}


def _main(runs: Runs) -> str:
    """A custom trainer may have logged only a reward. Raises `ConfigError` if it has no clear main result."""
    found = headlines(runs) if is_custom(runs) else [STEADY]
    if len(found) != 1 or found == [MEAN] or not more_is_better(endpoint_of(found[0])):
        raise ConfigError(f"{runs.sweep} has no single accuracy or reward to choose by: log one, such as eval_accuracy")
    return found[0]


def cost(runs: Runs) -> dict[str, int]:
    """The number of trials, and what they have spent together, as far as it was logged."""
    spent = {name: by_step(runs, key).max().sum() for name, key in COSTS.items() if key in runs.logged}
    return {"trials": len(runs.runs), **{name: round(float(total)) for name, total in spent.items()}}
