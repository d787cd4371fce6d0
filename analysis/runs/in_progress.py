"""Reads a sweep whose plan has changed since some of its trials finished, as after raising `trainer.steps`."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from minrl.analysis.runs import Runs
from minrl.analysis.runs.stores import StoredRun
from minrl.core import keys
from minrl.records.directory import EVALUATING_DIR, LifecycleState, TrialRecord
from minrl.records.plan import EMPTY_PLAN, Plan, PlanEntry
from minrl.records.planned_results import HEADLINE, PlannedResults
from minrl.records.reevaluation import EVALUATION_FAILED, TO_EVALUATE, list_missing_evaluations
from minrl.records.repair import read_status_despite_loss
from minrl.records.stop_request import read_stop_request
from minrl.records.tracking.contents import final_state_tags

_STEPS = "trainer.steps"
WAITS_AT_STEP = "waits to continue from step "


def add_stop_requests(plan: Plan, sweep_dir: Path) -> Plan:
    """The plan, with a ``stop_reason`` for each trial that the user has stopped."""
    trials = []
    for trial in plan["trials"]:
        reason = read_stop_request(sweep_dir / trial["directory"])
        trials.append(trial if reason is None else {**trial, "stop_reason": reason})
    return {**plan, "trials": trials}


def apply_plan_to_runs(runs: Sequence[StoredRun], plan: Plan | None, folders: Mapping[str, Path]) -> list[StoredRun]:
    """Gives the runs their planned length. A finished run with work left is interrupted, as in `minrl status`."""
    planned = {trial["trial_id"]: trial for trial in (plan or EMPTY_PLAN).get("trials", ())}
    return [
        _apply_planned_trial(run, planned.get(run.tags.get(keys.TAG_TRIAL_ID, "")), folders.get(run.run_id))
        for run in runs
    ]


def _apply_planned_trial(run: StoredRun, trial: PlanEntry | None, folder: Path | None) -> StoredRun:
    if trial is None:
        return run
    steps = run.params.get(_STEPS, "")
    is_done = run.tags.get(keys.TAG_STATE) == LifecycleState.done
    if steps.isdecimal() and int(steps) < (trial.get("steps") or 0):
        run = replace(run, params={**run.params, _STEPS: str(trial["steps"])})
        has_reached_target = run.tags.get(keys.TAG_FINISH_REASON) not in (None, LifecycleState.done)
        if is_done and not has_reached_target:
            return _mark_as_waiting(run, WAITS_AT_STEP + steps)
    key = PlannedResults.from_entry(trial).keys.get(HEADLINE)
    if is_done and folder is not None and key and list_missing_evaluations(TrialRecord(folder), {HEADLINE: key}):
        job = read_status_despite_loss(TrialRecord(folder / EVALUATING_DIR))
        has_failed = job is not None and job.state is LifecycleState.failed
        return _mark_as_waiting(run, EVALUATION_FAILED if has_failed else TO_EVALUATE)  # its curve is not that result
    return run


def _mark_as_waiting(run: StoredRun, reason: str) -> StoredRun:
    return replace(run, tags={**run.tags, **final_state_tags(LifecycleState.interrupted, reason)})


def add_earlier_ends(runs: Runs, stored: Mapping[str, Collection[int]]) -> Runs:
    """Sets `Runs.earlier_ends`: the `stored` ones, by run_id, and the end at which a run waits to continue."""
    ends = {}
    for run_id, reason in zip(runs.read_column("run_id"), runs.read_column("finish_reason"), strict=True):
        steps = set(stored.get(run_id, ()))
        if reason is not None and reason.startswith(WAITS_AT_STEP):
            steps.add(int(reason.removeprefix(WAITS_AT_STEP)))
        if steps:
            ends[run_id] = tuple(sorted(steps))
    return replace(runs, earlier_ends=ends) if ends else runs
