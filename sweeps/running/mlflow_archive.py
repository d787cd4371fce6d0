"""Copies the sweeps of an archive to MLflow, into an experiment with the archive's name."""

from __future__ import annotations

import hashlib
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pandas as pd

from minrl.analysis.measures.endpoints import choose_runs_measure
from minrl.analysis.measures.run_scores import measure_run_scores
from minrl.analysis.runs import Runs
from minrl.analysis.runs.archive import read_archive
from minrl.analysis.runs.frames import NON_CONFIG_COLUMNS, format_setting_value
from minrl.core import keys
from minrl.core.terminal import with_progress_bar
from minrl.records.tracking.annotations import escape_markup, format_run_link
from minrl.records.tracking.contents import build_result_metrics
from minrl.records.tracking.parent import log_sweep_summary
from minrl.records.tracking.run_state import choose_run_status
from minrl.records.tracking.sending import LoggedMetricValue, send_metric_values, send_missing_params
from minrl.records.tracking.store import (
    check_store_reachable,
    connect_to_mlflow,
    create_run_with_retry,
    get_or_create_experiment,
    search_runs_by_tags,
)
from minrl.records.tracking.view import SweepPage, name_cells, save_sweep_view, select_shown_trials
from minrl.sweeps.progress.mlflow_summary import summarize_archived_sweep

if TYPE_CHECKING:
    from mlflow import MlflowClient
    from mlflow.entities import Run

_TAG_COLUMNS = {
    keys.TAG_RECORD: "run_id",
    keys.TAG_TRIAL_ID: "trial_id",
    keys.TAG_VARIANT: "variant",
    keys.TAG_POINT: "point",
    keys.TAG_SEED: "seed",
    keys.TAG_STATE: "state",
    keys.TAG_FINISH_REASON: "finish_reason",
    keys.TAG_MODEL: "model",
    keys.TAG_TASK: "task",
    keys.TAG_HARDWARE: "hardware",
    keys.TAG_GIT_COMMIT: "git_commit",
}


def send_archive_to_mlflow(uri: str, archive: Path, sweep: str | None = None) -> list[SweepPage]:
    """Sends what the store lacks of all sweeps, or of the named one, and returns their pages.

    Call `prepare_mlflow_store` first. Raises `ConfigError` for the archive, and one of `store_error_types`.
    """
    sweeps, client = read_archive(archive, sweep), connect_to_mlflow(uri)
    experiment = get_or_create_experiment(client, uri, archive.name)
    return [_send_sweep(client, experiment, _identify_sweep(archive, runs), runs) for runs in sweeps]


def find_archive_page(uri: str, archive: Path, sweep: str | None = None) -> SweepPage:
    """The page of the first or the named sweep. It has no trials if the store lacks them."""
    check_store_reachable(uri)
    client, runs = connect_to_mlflow(uri), read_archive(archive, sweep)[0]
    experiment = client.get_experiment_by_name(archive.name)
    stored = search_runs_by_tags(client, experiment.experiment_id, _identify_sweep(archive, runs)) if experiment else []
    trials = select_shown_trials(stored)
    return name_cells(save_sweep_view(client, trials[0], trials, runs.points), runs.plan) if trials else SweepPage("")


def _identify_sweep(archive: Path, runs: Runs) -> dict[str, str]:
    """The tags of all its runs. The id is a hash, so that another archive of this name gets new runs."""
    with archive.open("rb") as file:
        digest = hashlib.file_digest(file, "sha256").hexdigest()
    return {keys.TAG_SWEEP: keys.mlflow_safe_name(runs.sweep), keys.TAG_SWEEP_ID: digest[:32]}


def _send_sweep(client: MlflowClient, experiment: str, identity: dict[str, str], runs: Runs) -> SweepPage:
    """The sweep's run is finished last, so the next call continues after an interruption."""
    stored = search_runs_by_tags(client, experiment, identity)
    parent = next((run for run in stored if run.data.tags[keys.TAG_KIND] == "sweep"), None)
    if parent is None:
        parent = create_run_with_retry(client, experiment, identity | {keys.TAG_KIND: "sweep"}, run_name=runs.sweep)
    if parent.info.status != "FINISHED":
        _send_trials(client, parent, runs, select_shown_trials(stored))
        log_sweep_summary(client, parent, summarize_archived_sweep(runs))
        client.set_terminated(parent.info.run_id)
        stored = search_runs_by_tags(client, experiment, identity)
    return name_cells(save_sweep_view(client, parent, select_shown_trials(stored), runs.points), runs.plan)


def _send_trials(client: MlflowClient, parent: Run, runs: Runs, stored: Sequence[Run]) -> None:
    by_record = {run.data.tags[keys.TAG_RECORD]: run for run in stored}
    scores, measure = measure_run_scores(runs), choose_runs_measure(runs)
    rows_by_run = runs.metrics.groupby("run_id", observed=True).indices
    for row in with_progress_bar(runs.runs.to_dict("records"), f"sending {runs.sweep} to MLflow"):
        trial = {str(name): value for name, value in row.items()}
        run = by_record.get(trial["run_id"]) or _create_trial_run(client, parent, trial)
        if run.info.status != "RUNNING":
            continue
        settings = {name: format_setting_value(trial[name]) for name in trial if name not in NON_CONFIG_COLUMNS}
        send_missing_params(client, run, settings)
        points = _list_metric_values(runs.metrics.iloc[rows_by_run.get(trial["run_id"], [])])
        end_ms = max([run.info.start_time, *(point.timestamp_ms for point in points)])
        if (score := scores.get(trial["run_id"])) is not None:
            step, newest = max(point.step for point in points), {point.key: point.value for point in points}
            results = build_result_metrics(measure, score.value, newest)
            points += [LoggedMetricValue(key, step, end_ms, value) for key, value in results.items()]
        send_metric_values(client, run.info.run_id, points)
        status = choose_run_status(run.data.tags)
        client.set_terminated(run.info.run_id, "KILLED" if status in (None, "RUNNING") else status, end_ms)


def _create_trial_run(client: MlflowClient, parent: Run, trial: Mapping[str, Any]) -> Run:
    experiment = parent.info.experiment_id
    tags = {tag: str(trial[column]) for tag, column in _TAG_COLUMNS.items() if pd.notna(trial.get(column))}
    tags |= {tag: parent.data.tags[tag] for tag in (keys.TAG_SWEEP, keys.TAG_SWEEP_ID)}
    link = format_run_link("Result of the sweep", experiment, parent.info.run_id)
    setup = "; ".join(tags[tag] for tag in (keys.TAG_MODEL, keys.TAG_TASK) if tag in tags)
    tags |= {keys.TAG_KIND: "trial", keys.TAG_PARENT: parent.info.run_id}
    tags[keys.TAG_NOTE] = f"{link}\n\n{escape_markup(setup)}"
    started_s = trial["started"].timestamp() if pd.notna(trial["started"]) else time.time()
    name = f"{trial['point'].replace(', ', '-')}-seed{trial['seed']}"
    return create_run_with_retry(client, experiment, tags, start_time=max(0, round(1000 * started_s)), run_name=name)


def _list_metric_values(metrics: pd.DataFrame) -> list[LoggedMetricValue]:
    """Other tools' logs may lack timestamps."""
    times = metrics["timestamp"].to_numpy("datetime64[ms]").astype("int64").clip(0)
    columns = (metrics["key"].tolist(), metrics["step"].tolist(), times.tolist(), metrics["value"].tolist())
    return list(map(LoggedMetricValue, *columns, strict=True))
