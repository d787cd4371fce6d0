"""Opens and finishes a sweep's run in MLflow, in the same way for Ray Tune, workers and `minrl sync`."""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from minrl.core.errors import DamagedError
from minrl.core.nonfatal import warn_on_error
from minrl.records.directory import TrialRecord
from minrl.records.plan import Plan, read_intact_plan
from minrl.records.search import select_needed_trials
from minrl.records.submissions import SubmissionRecord, get_submission_file, read_submission
from minrl.records.tracking.parent import (
    clear_sweep_results,
    ensure_sweep_run,
    finish_sweep_run,
    sync_sweep_to_mlflow,
)
from minrl.records.tracking.store import MlflowTarget
from minrl.sweeps.planning.ledger import FINISHED_STATES, TrialRow, read_trial_rows
from minrl.sweeps.progress.conclusion import get_final_mlflow_state
from minrl.sweeps.progress.mlflow_summary import (
    NO_RESULT_TEXT,
    build_mlflow_placeholder,
    build_mlflow_summary,
)
from minrl.sweeps.progress.sweep_result import describe_sweep

if TYPE_CHECKING:
    from minrl.analysis.compare.brief import Brief

RESULT_PAGE, REPORT_PAGE = "result.html", "report.html"
# Writes both pages of the sweep in the first folder to the second. It is passed in, because it needs `dashboards`.
PageWriter = Callable[[Path, Path], None]


def open_sweep_run(uri: str, sweep_dir: Path, plan: Plan, will_train: bool = True) -> MlflowTarget:
    """Creates or updates the sweep's run. Raises `ConfigError` if the store rejects it.

    If the plan has trials to train, the run loses its results. Otherwise the caller is about to write them anew.
    will_train: False if the caller only sends results.
    """
    plan, record = select_needed_trials(plan, sweep_dir), None
    if "submission" in plan:
        with suppress(FileNotFoundError, DamagedError):  # `minrl doctor` reports it; the run then has no author
            record = read_submission(get_submission_file(sweep_dir, plan["submission"]))
    run_id = ensure_sweep_run(uri, sweep_dir.name, plan, None if record is None else record.source)
    with warn_on_error("the summary for MLflow"):
        if will_train and _has_trials_to_train(sweep_dir, plan, record):
            placeholder = replace(build_mlflow_placeholder(sweep_dir, plan), write_pages=_write_placeholder_pages)
            clear_sweep_results(uri, run_id, placeholder)
    return MlflowTarget(uri, run_id).with_plan(plan)


def _has_trials_to_train(sweep_dir: Path, plan: Plan, record: SubmissionRecord | None) -> bool:
    selected = [entry for entry in plan["trials"] if record is None or record.trials[entry["directory"]].is_selected]
    return any(row.state not in FINISHED_STATES for row in read_trial_rows(sweep_dir, selected))


def _write_placeholder_pages(folder: Path) -> None:
    for name in (RESULT_PAGE, REPORT_PAGE):
        (folder / name).write_text(f"<!doctype html><p>{NO_RESULT_TEXT}</p>")


def send_ended_trials(rows: Sequence[TrialRow], tracking: MlflowTarget | None) -> None:
    """Sends what MLflow lacks of these trials."""
    if tracking is not None:
        sync_sweep_to_mlflow(tracking, rows[0].path.parent.name, (TrialRecord(row.path) for row in rows))


def finish_mlflow_sweep_run(
    rows: Sequence[TrialRow],
    plan: Plan,
    tracking: MlflowTarget | None,
    write_pages: PageWriter | None = None,
    is_interrupted: bool = False,
    result: Brief | None = None,
) -> None:
    """Ends the sweep's run with its results. Send the trials first.

    is_interrupted: the process should end quickly, so the run gets no verdict and no pages.
    result: that of `describe_sweep`, if the caller has it.
    """
    if tracking is None or tracking.parent_run_id is None:
        return
    sweep_dir = rows[0].path.parent
    has_results = not is_interrupted and any(row.state in FINISHED_STATES for row in rows)
    summary = None
    with warn_on_error("the summary for MLflow"):
        summary = build_mlflow_summary(
            rows, plan, (result or describe_sweep(sweep_dir.name, sweep_dir.parent)) if has_results else None
        )
        if write_pages is not None and has_results:
            pages = {RESULT_PAGE: "Main figure", REPORT_PAGE: "Report"}
            summary = replace(summary, pages=pages, write_pages=partial(write_pages, sweep_dir))
    if _has_other_trials_now(sweep_dir, plan):  # the runner of that submission ends the sweep's run
        return
    if "search" in plan:
        with warn_on_error("the search's outcome for MLflow"):
            open_sweep_run(tracking.uri, sweep_dir, plan, will_train=False)
    states = {row.path.name: get_final_mlflow_state(row) for row in rows}
    finish_sweep_run(tracking.uri, tracking.parent_run_id, states, summary)


def _has_other_trials_now(sweep_dir: Path, plan: Plan) -> bool:
    newest = read_intact_plan(sweep_dir) or plan
    return json.dumps(newest.get("trials"), sort_keys=True) != json.dumps(plan.get("trials"), sort_keys=True)
