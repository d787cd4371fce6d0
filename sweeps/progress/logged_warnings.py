"""Applies `trainer.trial.display.no_signal` to runs that were read as data frames, from archives for example."""

from collections.abc import Mapping
from typing import Any

import pandas as pd

from minrl.analysis.runs import Runs
from minrl.core import keys
from minrl.trainer.trial.display.no_signal import (
    find_no_signal_warnings,
    is_signal_metric,
    may_lack_reward_signal,
)


def find_run_warnings(runs: Runs) -> dict[str, list[str]]:
    """The warnings of each run that has any, by run_id."""
    return dict(runs.cached(find_run_warnings, lambda: _compute_warnings(runs)))


def _compute_warnings(runs: Runs) -> dict[str, list[str]]:
    metrics = runs.metrics[runs.metrics["key"].isin([key for key in runs.logged if is_signal_metric(key)])]
    newest = metrics.groupby(["run_id", "key"], observed=True)["value"].last().unstack().to_dict("index")
    suspects = [run_id for run_id, values in newest.items() if may_lack_reward_signal(_drop_missing_values(values))]
    settings_by_run = (
        runs.runs[runs.runs["run_id"].isin(suspects)].set_index("run_id").to_dict("index") if suspects else {}
    )
    warnings_by_run = {}
    for run_id, rows in metrics[metrics["run_id"].isin(suspects)].groupby("run_id", observed=True):
        steps: dict[int, dict[str, float]] = {}
        logged = rows.loc[rows["value"].notna(), ["step", "key", "value"]]
        for step, key, value in sorted(logged.to_numpy(dtype=object).tolist()):
            steps.setdefault(step, {})[key] = value
        settings = _drop_missing_values(settings_by_run[run_id])
        if warnings := find_no_signal_warnings(list(steps.values()), settings, settings.get("state") in keys.ENDED):
            warnings_by_run[str(run_id)] = warnings
    return warnings_by_run


def _drop_missing_values(values: Mapping[Any, Any]) -> dict[str, Any]:
    return {str(name): value for name, value in values.items() if pd.notna(value)}
