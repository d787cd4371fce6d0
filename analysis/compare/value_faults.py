"""Decides what a run that is not complete says about the value at which it was trained."""

from collections.abc import Sequence

import numpy as np

from minrl.analysis.measures.evaluation_settings import is_training_length
from minrl.analysis.measures.histories import RunHistories, is_shorter
from minrl.analysis.runs import Runs
from minrl.analysis.runs.contents import name_setting_column
from minrl.analysis.runs.frames import list_used_axis_values
from minrl.records.directory import LifecycleState
from minrl.records.stop_request import is_stop_rule


def list_ruled_out_runs(runs: Runs) -> set[str]:
    """The ids of the runs that speak against their value: they have diverged, or a stop rule has ended them."""
    rows = zip(*map(runs.read_column, ("run_id", "state", "finish_reason")), strict=True)
    return {
        run_id
        for run_id, state, reason in rows
        if state == LifecycleState.diverged or (state == LifecycleState.stopped and is_stop_rule(reason))
    }


def list_unmeasured_runs(runs: Runs, axes: Sequence[str] = ()) -> set[str]:
    """The ids of the runs whose score cannot rank their value on these axes.

    The user has stopped them, or a custom trainer has ended them earlier than at the variant's other values.
    """
    return runs.cached((list_unmeasured_runs, tuple(axes)), lambda: _find_unmeasured_runs(runs, axes))


def _find_unmeasured_runs(runs: Runs, axes: Sequence[str]) -> set[str]:
    histories = RunHistories(runs)
    states = dict(zip(histories.run_ids, histories.states, strict=True))
    stopped = {run_id for run_id, state in states.items() if state == LifecycleState.stopped}
    # Runs must be equally long within each group.
    planned = [axis for axis in runs.axes if axis not in axes or is_training_length(name_setting_column(axis))]
    groups = list(map(repr, zip(runs.read_column("variant"), list_used_axis_values(runs.runs, planned), strict=True)))
    is_checked = histories.sets_own_length.to_numpy(dtype=bool) & (histories.states == LifecycleState.done)
    steps, longest = np.nan_to_num(runs.last_steps), dict[str, float]()
    for row in np.flatnonzero(is_checked):
        longest[groups[row]] = max(longest.get(groups[row], 0.0), steps[row])
    short = (row for row in np.flatnonzero(is_checked) if is_shorter(steps[row], longest[groups[row]]))
    return (stopped - list_ruled_out_runs(runs)) | {histories.run_ids[row] for row in short}
