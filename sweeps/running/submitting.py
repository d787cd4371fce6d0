"""Step 5 of `submit`: adds a submission to the sweep's history. It trains nothing."""

import json
import os
import socket
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

from rich.console import Console

from minrl.records.copy_rules import choose_copy_modes
from minrl.records.plan import PLAN_FILE, Plan, read_plan, write_plan
from minrl.records.planned_results import PlannedResults
from minrl.records.repository import read_repository_state
from minrl.records.source import get_user_name
from minrl.records.submissions import (
    SubmissionRecord,
    SubmittedTrial,
    hash_code,
    relate_folders_to_runs,
    store_code,
    write_submission,
)
from minrl.sweeps.planning.code import get_files_key, hash_uncopied_inputs
from minrl.sweeps.planning.estimate.gpu_sharing import choose_gpu_reservations
from minrl.sweeps.planning.trials import PlannedTrial, sort_by_priority
from minrl.sweeps.running.options import RunOptions
from minrl.sweeps.running.plan_report import PlanReport, build_plan_report, print_plan
from minrl.sweeps.running.plan_writer import build_submission_plan
from minrl.sweeps.running.planned_sweep import PlannedSweep
from minrl.sweeps.running.submission import plan_again
from minrl.sweeps.running.trial_folders import prepare_trial_folders
from minrl.sweeps.storage.search_record import update_search_record
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.sweeps.storage.slurm_jobs import record_job_command
from minrl.sweeps.storage.trial_reuse import unlink_replaced_mirrors
from minrl.trainer.custom_code.loading import get_code_search_folder
from minrl.trainer.recording.project_files import find_project_root

AUTHOR_VARIABLE = "MINRL_AUTHOR"  # `minrl submit` sends the result of `describe_author` to the cluster
# Entries of the plan that may differ between machines and releases, and that change nothing once all trials have ended.
_ONLY_FOR_JOBS = ("settings", "scheduling", "private_key", "private_versions", "of", "code_hash", "format")


class Turn(NamedTuple):
    """What a runner has found when it may record its submission.

    has_runners: other processes run the sweep, or jobs wait to do so.
    prepares_folders: this process may copy trials into the sweep's folder. Otherwise the runners of their jobs do.
    joins: others run the sweep or have finished it, so this process need not record the same plan again.
    """

    has_runners: bool
    prepares_folders: bool = True
    joins: bool = False


def record_submission(
    sweep: PlannedSweep, options: RunOptions, report: PlanReport, shared: SharedFolder, turn: Turn, console: Console
) -> tuple[PlannedSweep, SubmissionRecord]:
    """Creates the folders of trials that need no training, and publishes the submission. Needs `lock_submissions`.

    Returns the sweep, too: it is planned again if another submission came first.
    """
    if sweep.choices.single is not None:  # it has no history: its runner writes the record to the trial's folder
        return sweep, build_submission_record(sweep, options, report, console)
    if read_plan(sweep.sweep_dir) != sweep.history.plan:
        console.print("another submission came first, so this one now changes the following")
        sweep = plan_again(sweep, options)
        report = build_plan_report(sweep, options)
        print_plan(sweep, report, console)
    record = build_submission_record(sweep, options, report, console)
    last = next(iter(sweep.history.submissions), None)
    if turn.has_runners:
        record = _keep_queued_trials(record, sweep.history.submissions[:1])
    if turn.prepares_folders:
        prepare_trial_folders(sweep, console)
    if last is not None and turn.joins and sweep.is_finished and _has_same_study(record.plan, last.plan):
        record = last
    elif last is not None and turn.joins and _has_same_plan(record.plan, last.plan):
        record = replace(record, plan=last.plan)
    else:
        publish_submission(shared, record, sweep.trials)
    update_search_record(shared, record.plan)
    if options.job_command is not None:
        record_job_command(shared, options.job_command)
    return sweep, record


def _has_same_plan(plan: Plan, last: Plan, ignored: Sequence[str] = ()) -> bool:
    blank = dict.fromkeys(("submitted_at", "submission", *ignored))
    first, second = (json.loads(json.dumps({**each, **blank})) for each in (plan, last))
    return bool(first == second)


def _has_same_study(plan: Plan, last: Plan) -> bool:
    """Whether the plans of a finished sweep show the same results, also if another release has written the last."""

    def list_results(each: Plan) -> list[tuple[str, int | None, Mapping[str, str]]]:
        return [
            (entry["directory"], entry.get("steps"), PlannedResults.from_entry(entry, each).keys)
            for entry in each["trials"]
        ]

    return list_results(plan) == list_results(last) and _has_same_plan(plan, last, ("trials", *_ONLY_FOR_JOBS))


def _keep_queued_trials(record: SubmissionRecord, earlier: Sequence[SubmissionRecord]) -> SubmissionRecord:
    """In a running sweep, a selection adds to the queue, and takes nothing out of it."""
    queued = {name.rpartition("-")[0] for last in earlier for name, trial in last.trials.items() if trial.is_selected}
    trials = {
        name: replace(trial, is_selected=trial.is_selected or name.rpartition("-")[0] in queued)
        for name, trial in record.trials.items()
    }
    return replace(record, trials=trials)


def describe_author(folder: Path) -> dict[str, Any]:
    """The user, and the state of the repository that contains `folder`."""
    if sent := os.environ.get(AUTHOR_VARIABLE):
        return dict(json.loads(sent))
    commit, dirty = read_repository_state(folder)
    return {"user": get_user_name(), "commit": commit, "dirty": dirty}


def build_submission_record(
    sweep: PlannedSweep, options: RunOptions, report: PlanReport, console: Console
) -> SubmissionRecord:
    """The sweep's next submission. Call this and `publish_submission` within `lock_submissions`."""
    spec, sweep_dir, trials = sweep.spec, sweep.sweep_dir, sweep.trials
    plan = build_submission_plan(sweep, options, report.description)
    gpus = choose_gpu_reservations(trials, options.trains_elsewhere, console)
    inputs_by_cell: dict[tuple[str, int | None], Mapping[str, str]] = {}
    submitted = {}
    to_run = {trial.directory for trial in sweep.to_run}
    for trial in sort_by_priority(spec, trials):
        identity = trial.identity
        is_selected = trial.directory in to_run or sweep.choices.selection.includes(identity.variant, identity.seed)
        if sweep.choices.resumes is not None:
            earlier = sweep.choices.resumes.trials[trial.directory]
            submitted[trial.directory] = replace(earlier, gpus=gpus[identity.trial_id], is_selected=is_selected)
            continue
        if (key := get_files_key(trial)) not in inputs_by_cell:
            inputs_by_cell[key] = hash_uncopied_inputs(trial)
        submitted[trial.directory] = SubmittedTrial(
            base=trial.base,
            base_seed=trial.config.model.base_seed,
            forks=trial.forks.to_stored(),
            code=hash_code(trial.code, spec.folder),
            inputs=inputs_by_cell[key],
            gpus=gpus[identity.trial_id],
            is_selected=is_selected,
            origin=trial.origin,
            kept_from=trial.kept_from,
        )
    beside = get_code_search_folder()
    author = describe_author(Path.cwd() if spec.is_built_in else spec.folder)
    if sweep.choices.resumes is not None:  # the code is still that of this commit
        author |= {"commit": sweep.choices.resumes.commit, "dirty": sweep.choices.resumes.dirty}
    return SubmissionRecord(
        **author,
        host=socket.gethostname(),
        folder=str(spec.folder.resolve()),
        cwd=os.getcwd(),
        from_runs=relate_folders_to_runs(
            spec.folder.resolve(), find_project_root(spec.folder), Path.cwd(), sweep_dir.resolve().parent
        ),
        beside=None if beside is None else os.path.relpath(beside, spec.folder.resolve()),
        by_worker=options.is_worker,
        concurrency=options.concurrency or spec.concurrency,
        changes=report.counts,
        plan=plan,
        trials=submitted,
    )


def publish_submission(shared: SharedFolder, record: SubmissionRecord, trials: Sequence[PlannedTrial]) -> None:
    """Writes the code, the record, and last plan.json, which runners watch."""
    versions = {file for trial in trials for file in trial.code.items()}
    modes = choose_copy_modes({name for name, _ in versions}, Path(record.folder))
    for name, content in versions:
        shared.publish(store_code(shared.path, name, content, modes.get(name)))
    unlink_replaced_mirrors(trials, shared.path)
    shared.publish(write_submission(shared.path, record))
    write_plan(shared.path, record.plan)
    shared.publish(shared.path / PLAN_FILE)
