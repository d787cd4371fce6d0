"""Reads a sweep whose plan has changed since some of its trials finished, as after raising `trainer.steps`."""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from minrl.analysis.runs import ALL_KEYS, Runs
from minrl.analysis.runs.assembly import assemble_runs
from minrl.analysis.runs.pool import gather_metrics
from minrl.analysis.runs.stores import StoredRun
from minrl.analysis.runs.stores.folders import FolderStore, warn_once
from minrl.analysis.runs.stores.history import concat_histories
from minrl.analysis.runs.upgrade import StoredSweep
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.values import pluralize
from minrl.records.directory import EVALUATING_DIR, LifecycleState, TrialRecord
from minrl.records.earlier_ends import find_earlier_end, list_earlier_end_steps
from minrl.records.plan import EMPTY_PLAN, Plan, PlanEntry
from minrl.records.planned_results import HEADLINE, PlannedResults
from minrl.records.reevaluation import EVALUATION_FAILED, TO_EVALUATE, list_missing_evaluations
from minrl.records.repair import find_record_damage, read_status_despite_loss
from minrl.records.stop_request import read_stop_request
from minrl.records.tracking.contents import final_state_tags

_STEPS = "trainer.steps"
_WAITS_AT_STEP = "waits to continue from step "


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
            return _mark_as_waiting(run, _WAITS_AT_STEP + steps)
    key = PlannedResults.from_entry(trial).keys.get(HEADLINE)
    if is_done and folder is not None and key and list_missing_evaluations(TrialRecord(folder), {HEADLINE: key}):
        job = read_status_despite_loss(TrialRecord(folder / EVALUATING_DIR))
        has_failed = job is not None and job.state is LifecycleState.failed
        return _mark_as_waiting(run, EVALUATION_FAILED if has_failed else TO_EVALUATE)  # its curve is not that result
    return run


def _mark_as_waiting(run: StoredRun, reason: str) -> StoredRun:
    return replace(run, tags={**run.tags, **final_state_tags(LifecycleState.interrupted, reason)})


def choose_earlier_end(runs: Runs) -> int | None:
    """The step at which most trials had finished, if fewer have ended since. See `Runs.earlier_end`."""
    states = runs.read_column("state")
    lengths = set(runs.read_column(_STEPS))
    if runs.plan is None or len(lengths) > 1 or set(states) <= set(keys.ENDED):
        return None
    counts = _count_earlier_ends(runs)
    step = max(counts, key=lambda candidate: (counts[candidate], candidate), default=None)
    if step is None or step >= lengths.pop():
        return None
    num_ended = sum(state in keys.ENDED and last > step for state, last in zip(states, runs.last_steps, strict=True))
    return step if counts[step] > num_ended else None


def _count_earlier_ends(runs: Runs) -> Counter[int]:
    """For each step, the number of trials that had finished there, and have continued or will."""
    counts: Counter[int] = Counter()
    for run_id, reason in zip(runs.read_column("run_id"), runs.read_column("finish_reason"), strict=True):
        steps = set(list_earlier_end_steps(runs.folders[run_id])) if run_id in runs.folders else set()
        if reason is not None and reason.startswith(_WAITS_AT_STEP):
            steps.add(int(reason.removeprefix(_WAITS_AT_STEP)))
        counts.update(steps)
    return counts


def select_finished_results(runs: Runs) -> Runs:
    """The runs as comparisons use them: at `Runs.earlier_end` if there is one, and otherwise unchanged."""
    step = runs.earlier_end
    if step is None:
        return runs
    return runs.cached(select_finished_results, lambda: _rewind_runs(runs, step))


def select_end_at_step(runs: Runs, step: int | None) -> Runs:
    """For ``--until``: the trials as they had ended at `step`. Raises `ConfigError` if none had finished there."""
    if step is None:
        return runs
    lengths = set(filter(None, runs.read_column(_STEPS)))
    if lengths and step >= max(lengths):
        return replace(runs, earlier_end=None)
    ends = sorted({*_count_earlier_ends(runs), *lengths})
    if step not in ends:
        advice = f"use {' or '.join(map(str, ends))}" if ends else "leave it out"
        raise ConfigError(f"--until {step}: no trial of {runs.sweep} has finished at this step: {advice}")
    rewound = _rewind_runs(runs, step)
    table = rewound.runs[rewound.runs["state"].isin(keys.ENDED)].reset_index(drop=True)
    if table.empty:
        raise ConfigError(f"--until {step}: no trial of {runs.sweep} has a result at this step yet: leave it out")
    if num_others := len(runs.runs) + len(runs.missing) - len(table):
        warn_once(f"--until {step} leaves out {pluralize(num_others, 'trial')} of {runs.sweep} without an end there")
    plan = runs.plan
    if plan is not None:
        kept = set(table["trial_id"])
        trials = [trial for trial in plan["trials"] if trial["trial_id"] in kept]
        plan = {**plan, "trials": [{**trial, "steps": min(trial["steps"], step)} for trial in trials]}
    return replace(rewound, runs=table, metrics=gather_metrics([rewound], [table], table, runs.axes), plan=plan)


def _rewind_runs(runs: Runs, step: int) -> Runs:
    """The runs as they were at `step`. A run that has passed it without an end counts as not finished."""
    ends = _find_intact_ends(runs, step)
    table = runs.runs.copy()
    has_end = table["run_id"].isin(ends)
    table.loc[runs.step_ranges[1] > step, "state"] = str(LifecycleState.interrupted)
    is_waiting = table["finish_reason"].isin([f"{_WAITS_AT_STEP}{step}"])
    table.loc[has_end | is_waiting, ["state", "finish_reason"]] = str(LifecycleState.done)
    table[_STEPS] = table[_STEPS].clip(upper=step)
    stored = [StoredRun(run_id, {}, {}, None, str(folder)) for run_id, folder in ends.items()]
    history = concat_histories(list(FolderStore(Path()).read_histories(stored, ALL_KEYS)))
    from_ends = assemble_runs(runs.sweep, StoredSweep(table, history, runs.axes))
    others = replace(runs, metrics=runs.metrics[runs.metrics["step"] <= step])
    return replace(
        runs,
        runs=table,
        metrics=gather_metrics([from_ends, others], [table[has_end], table[~has_end]], table, runs.axes),
        folders={**runs.folders, **ends},
        pooled_from=tuple(replace(part, folders={**part.folders, **ends}) for part in runs.pooled_from),
        earlier_end=None,
        until=step,
    )


def _find_intact_ends(runs: Runs, step: int) -> dict[str, Path]:
    """The folders of the runs' earlier ends at `step`, by run_id. Warns about corrupted ones."""
    folders = {run_id: folder for part in runs.pooled_from or (runs,) for run_id, folder in part.folders.items()}
    ends = {}
    for run_id in runs.read_column("run_id"):
        end = find_earlier_end(folders[run_id], step) if run_id in folders else None
        if end is None:
            continue
        if fault := next(find_record_damage(TrialRecord(end)), None):
            warn_once(f"an earlier end of {folders[run_id].name} is not read, because {fault}")
        else:
            ends[run_id] = end
    return ends
