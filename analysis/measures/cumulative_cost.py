"""Reads what runs had spent by each step: tokens, samples or time."""

import numpy as np
import pandas as pd

from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.core import keys

# The metrics behind all budgets.
COST_METRICS = (
    keys.PERF_GENERATED_TOKENS,
    keys.PERF_TRAINED_TOKENS,
    keys.PERF_WALL_TIME,
    keys.BATCH_FURTHER_PROMPTS,
    keys.BATCH_EXTRA_RESPONSES,
)
_BATCH_SIZE_SETTINGS = ("rollout.prompts_per_step", "rollout.n")


def read_cumulative_cost(runs: Runs, x: XAxis) -> pd.DataFrame:
    """What each run had spent since its start: one row per step, one column per run. Runs without it are left out.

    x: any but the step.
    """
    spent = runs.cached(
        (read_cumulative_cost, x),
        lambda: _count_sampled_responses(runs) if x is XAxis.samples else pivot_metric_by_step(runs, str(x.key)),
    )
    return spent.copy(deep=False)


def pivot_metric_by_step(runs: Runs, key: str) -> pd.DataFrame:
    """The metric `key` as a table [steps, runs]. Plain arrays take half the time of a pandas pivot."""
    run, step, value = runs.get_metric_arrays(key)
    row, steps = pd.factorize(step, sort=True)
    column, run_codes = pd.factorize(run, sort=True)
    values = np.full((len(steps), len(run_codes)), np.nan)
    values[row, column] = value
    return pd.DataFrame(values, pd.Index(steps, name="step"), runs.logged_runs[run_codes])


def _count_sampled_responses(runs: Runs) -> pd.DataFrame:
    """The number of sampled responses, with those of dynamic sampling and step functions. Other trainers lack it."""
    table = runs.runs.set_index("run_id")
    steps = pivot_metric_by_step(runs, keys.PERF_GENERATED_TOKENS)
    if not set(_BATCH_SIZE_SETTINGS) <= set(table):
        return steps.iloc[:0, :0]
    prompts, responses = (table[name].reindex(steps.columns).to_numpy(dtype=float) for name in _BATCH_SIZE_SETTINGS)
    regular = prompts * responses * steps.index.to_numpy(dtype=float)[:, None]
    resampled, extra = (
        pivot_metric_by_step(runs, key).reindex(index=steps.index, columns=steps.columns)
        for key in (keys.BATCH_FURTHER_PROMPTS, keys.BATCH_EXTRA_RESPONSES)
    )
    total = regular + extra.fillna(resampled * responses).fillna(0.0).cumsum().to_numpy()
    if "trainer.trunks" in table:  # the first steps of a fork may have had other sizes
        trunks = table["trainer.trunks"].reindex(steps.columns).astype(str)
        total[:, trunks.str.contains('"(?:n|prompts_per_step)":', na=False).to_numpy(dtype=bool)] = np.nan
    if "algorithm.rejected" in table:  # without its count, dynamic sampling would look free
        resamples = (table["algorithm.rejected"].reindex(steps.columns) == "resample").to_numpy(dtype=bool)
        total[:, resamples & resampled.isna().all().to_numpy()] = np.nan
    samples = pd.DataFrame(total, steps.index, steps.columns).where(steps.notna())
    return samples.dropna(axis=1, how="all")
