"""Converts planned trials to runs without metrics, to check which comparisons a sweep will allow."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from minrl.analysis.runs import Runs
from minrl.analysis.runs.frames import build_metric_table, build_run_table
from minrl.analysis.runs.stores import StoredRun
from minrl.analysis.runs.stores.history import concat_histories
from minrl.config import TrialConfig
from minrl.config.compose import flatten_config
from minrl.core import keys
from minrl.core.values import format_scalar
from minrl.records.plan import Plan


@dataclass(frozen=True)
class PlannedRun:
    """A trial of a sweep. `axes` are its values of the sweep's axes, by dotted name."""

    trial_id: str
    variant: str
    seed: int
    axes: Mapping[str, Any]
    config: TrialConfig


def build_planned_runs(sweep: str, plan: Plan, trials: Sequence[PlannedRun]) -> Runs:
    """The runs as they will be read when all trials are done. The run ids are the trial ids."""
    table, axes = build_run_table([_to_stored_run(sweep, trial) for trial in trials])
    grid_cells = tuple(dict.fromkeys(table["point"]))
    return Runs(
        sweep, table, build_metric_table(concat_histories([]), table, axes), axes, grid_cells, plan, source="planned"
    )


def _to_stored_run(sweep: str, trial: PlannedRun) -> StoredRun:
    tags = {
        keys.TAG_TRIAL_ID: trial.trial_id,
        keys.TAG_SWEEP: sweep,
        keys.TAG_VARIANT: trial.variant,
        keys.TAG_SEED: str(trial.seed),
        keys.TAG_AXES: json.dumps(dict(trial.axes)),
        keys.TAG_SCALE: trial.config.scale,
        keys.TAG_STATE: "done",
    }
    return StoredRun(
        trial.trial_id, tags, {key: format_scalar(value) for key, value in flatten_config(trial.config).items()}, None
    )
