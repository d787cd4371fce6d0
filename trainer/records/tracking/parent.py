"""Creates and finishes a sweep's run in MLflow, and copies its trials there.

There is one experiment, with one run per sweep (the parent) and one run per trial (`MlflowMirror`).
"""

from __future__ import annotations

import logging
import math
import time
import zlib
from collections.abc import Iterable, Mapping, Set
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from minrl.core import keys
from minrl.core.addresses import redact_credentials, suggest_store_fix
from minrl.core.errors import ConfigError
from minrl.trainer.records.directory import LifecycleState, TrialRecord
from minrl.trainer.records.tracking.mirror import UPLOAD_FAILED_WARNING, MlflowMirror, resend_trial_to_mlflow
from minrl.trainer.records.tracking.missing import UnsyncedData, find_unsynced_data
from minrl.trainer.records.tracking.store import (
    FileStoreError,
    MlflowTarget,
    check_store_reachable,
    connect_to_mlflow,
    deduplicate_runs,
    explain_store_errors,
    format_store_error,
    get_or_create_experiment,
    prepare_mlflow_store,
    search_runs_by_tags,
    store_error_types,
    tag_runs_superseded,
    wrap_file_store_errors,
)
from minrl.trainer.records.tracking.view import save_sweep_view, sweep_page_path

if TYPE_CHECKING:
    from mlflow import MlflowClient
    from mlflow.entities import Run

__all__ = [
    "MlflowMirror",
    "MlflowTarget",
    "SweepRunSummary",
    "UnsyncedData",
    "ensure_sweep_run",
    "find_unsynced_data",
    "finish_sweep_run",
    "log_sweep_artifacts",
    "mark_trial_superseded",
    "prepare_mlflow_store",
    "resend_trial_to_mlflow",
    "sync_sweep_to_mlflow",
]

log = logging.getLogger(__name__)


def ensure_sweep_run(uri: str, sweep: str, plan: Mapping[str, Any]) -> str:
    """The id of the sweep's run, which is created if it is missing, with the plan as its artifact plan.json.

    Call `prepare_mlflow_store` first. Raises `ConfigError` if the store rejects the run.
    """
    try:
        client = connect_to_mlflow(uri)
        experiment = get_or_create_experiment(client, uri)
        tags = {keys.TAG_KIND: "sweep", keys.TAG_SWEEP: sweep}
        run = deduplicate_runs(client, search_runs_by_tags(client, experiment, tags))
        if run is None:
            created = client.create_run(experiment, tags=tags, run_name=sweep)
            run = deduplicate_runs(client, search_runs_by_tags(client, experiment, tags)) or created
        run_id = str(run.info.run_id)
        client.update_run(run_id, status="RUNNING")
        _set_run_description(client, run, str(plan.get("of", "")))
        _send_json(client, uri, run_id, plan, "plan.json")
        _tag_unplanned_trials(client, experiment, sweep, {str(trial["trial_id"]) for trial in plan.get("trials", ())})
    except store_error_types() as error:
        advice = suggest_store_fix(uri, str(error))
        message = f"the MLflow store rejects the run of sweep {sweep!r} ({format_store_error(error, uri)})"
        raise ConfigError(f"{message}: {advice}" if advice else message) from None
    return run_id


def _send_json(client: MlflowClient, uri: str, run_id: str, content: Mapping[str, Any], name: str) -> None:
    """Adds a file to the sweep's run. If that fails, the sweep continues with a warning."""
    try:
        with wrap_file_store_errors():
            client.log_dict(run_id, dict(content), name)
    except FileStoreError as error:
        log.warning(UPLOAD_FAILED_WARNING, f"the sweep's {name}", format_store_error(error, uri))


def _set_run_description(client: MlflowClient, run: Run, description: str) -> None:
    """Sets the description of the sweep's run (its model and task), unless a user has written one."""
    is_generated = run.data.tags.get(keys.TAG_NOTE, "") in ("", run.data.tags.get(keys.TAG_OF))
    tags = [keys.TAG_OF, keys.TAG_NOTE] if is_generated else [keys.TAG_OF]
    for tag in tags:
        if description and run.data.tags.get(tag) != description:
            client.set_tag(run.info.run_id, tag, description)


def _tag_unplanned_trials(client: MlflowClient, experiment: str, sweep: str, trial_ids: Set[str]) -> None:
    """Tags trials that an edited sweep file no longer includes, so that figures do not count them as seeds."""
    for run in search_runs_by_tags(client, experiment, {keys.TAG_KIND: "trial", keys.TAG_SWEEP: sweep}):
        planned = run.data.tags[keys.TAG_TRIAL_ID] in trial_ids
        tag = run.data.tags.get(keys.TAG_PLANNED)
        if planned and tag is not None:
            client.delete_tag(run.info.run_id, keys.TAG_PLANNED)
        elif not planned and tag != "false":
            client.set_tag(run.info.run_id, keys.TAG_PLANNED, "false")


@dataclass(frozen=True)
class SweepRunSummary:
    """The results of a sweep: a description in Markdown, and numbers by metric key."""

    description: str
    metrics: Mapping[str, float]


def finish_sweep_run(uri: str, run_id: str, states: Mapping[str, str], results: SweepRunSummary | None = None) -> None:
    """Writes the trials' final states (by directory name or trial id) as states.json, and ends the sweep's run.

    Also writes the results to the run, and the sweep's saved view. If the store fails, this only logs a warning,
    because the results are on disk as well.
    """
    unfinished_states = set(states.values()) - set(keys.ENDED)
    if not unfinished_states:
        status = "FINISHED"
    elif LifecycleState.failed in unfinished_states:
        status = "FAILED"
    else:
        status = "KILLED"
    try:
        check_store_reachable(uri)
        client = connect_to_mlflow(uri)
        if results is not None:
            _log_sweep_summary(client, client.get_run(run_id), results)
        client.set_terminated(run_id, status)
        _send_json(client, uri, run_id, states, "states.json")
    except store_error_types() as error:
        advice = suggest_store_fix(uri, str(error)) or "run the same command again to send them"
        log.warning("MLflow lacks the sweep's final states (%s): %s", format_store_error(error, uri), advice)


def log_sweep_artifacts(uri: str, sweep: str, files: Iterable[Path], folder: str | None = None) -> None:
    """Copies files to the artifacts of the sweep's run.

    Raises `ConfigError` if the store does not answer or has no such run.
    """
    with explain_store_errors(uri):
        client = connect_to_mlflow(uri)
        experiment = client.get_experiment_by_name(keys.EXPERIMENT)
        tags = {keys.TAG_KIND: "sweep", keys.TAG_SWEEP: sweep}
        run = (
            deduplicate_runs(client, search_runs_by_tags(client, experiment.experiment_id, tags))
            if experiment
            else None
        )
        if run is None:
            raise ConfigError(
                f"the MLflow store {redact_credentials(uri)} has no run of a sweep {sweep!r}: `minrl sync` sends it"
            )
        for file in files:
            with wrap_file_store_errors():
                client.log_artifact(run.info.run_id, str(file), folder)


def _log_sweep_summary(client: MlflowClient, run: Run, results: SweepRunSummary) -> None:
    """Writes the results of a sweep to its run. A description that a user has written stays.

    A mean that no longer exists becomes NaN. The step of a metric counts its revisions, because MLflow keeps all values
    and shows the last.
    """
    from mlflow.entities import Metric, RunTag  # after `connect_to_mlflow` has set MLflow's environment

    experiment, tags = run.info.experiment_id, run.data.tags
    save_sweep_view(client, experiment, tags[keys.TAG_SWEEP])
    link = f"[Curves by variant]({sweep_page_path(experiment, tags[keys.TAG_SWEEP])})"
    text = f"{link}\n\n{results.description}"
    now = round(time.time() * 1000)
    logged, run_id = run.data.metrics, run.info.run_id
    means = dict.fromkeys(logged, math.nan) | dict(results.metrics)
    revised = {
        key: value for key, value in means.items() if key not in logged or not _equal_or_both_nan(value, logged[key])
    }
    steps = {key: len(client.get_metric_history(run_id, key)) if key in logged else 0 for key in revised}
    old_note = tags.get(keys.TAG_NOTE, "")
    is_generated = old_note in ("", tags.get(keys.TAG_OF)) or tags.get(keys.TAG_NOTED) == _checksum(old_note)
    client.log_batch(
        run_id,
        metrics=[Metric(key, value, now, steps[key]) for key, value in revised.items()],
        tags=[RunTag(keys.TAG_NOTE, text), RunTag(keys.TAG_NOTED, _checksum(text))] if is_generated else [],
    )


def _equal_or_both_nan(value: float, other: float) -> bool:
    return value == other or (math.isnan(value) and math.isnan(other))


def _checksum(text: str) -> str:
    return f"{zlib.crc32(text.encode()):08x}"


def sync_sweep_to_mlflow(tracking: MlflowTarget, sweep: str, records: Iterable[TrialRecord]) -> None:
    """Sends what the store lacks of trials that have ended, judging by its newest points.

    Trials may have ended offline, and the store may have been lost or restored from a backup since.
    """
    try:
        for unsynced in find_unsynced_data(tracking, sweep, records, thorough=False):
            if unsynced and not resend_trial_to_mlflow(tracking, unsynced):
                return  # the store does not answer, and each further trial would cost seconds
    except store_error_types() as error:
        advice = suggest_store_fix(tracking.uri, str(error)) or "run the same command again to send it"
        log.warning(
            "MLflow lacks the finished trials of sweep %s (%s): %s",
            sweep,
            format_store_error(error, tracking.uri),
            advice,
        )


def mark_trial_superseded(uri: str, trial_id: str, sweep: str) -> None:
    """Marks the sweep's runs of this trial as replaced, before other code runs the trial again."""
    with explain_store_errors(uri):
        client = connect_to_mlflow(uri)
        tag_runs_superseded(client, get_or_create_experiment(client, uri), trial_id, sweep)
