"""Creates and finishes a sweep's run in MLflow, and copies its trials there.

There is one run per sweep (the parent) and one run per trial (`MlflowMirror`). All have the sweep's name and id.
"""

from __future__ import annotations

import logging
import math
import time
from collections.abc import Callable, Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any

from minrl.core import keys
from minrl.core.addresses import format_store_error, redact_credentials, suggest_store_fix
from minrl.core.errors import ConfigError
from minrl.core.masking import mask_secrets
from minrl.core.nonfatal import warn_on_error
from minrl.records.directory import LifecycleState, TrialRecord
from minrl.records.masked_copies import mask_plan, mask_plan_versions
from minrl.records.plan import Plan, get_sweep_id, read_sweep_id
from minrl.records.repair import find_record_damage
from minrl.records.source import TrialSource
from minrl.records.tracking.annotations import (
    apply_file_tags,
    build_description_tags,
    build_source_tags,
    escape_markup,
    format_run_link,
    split_description,
)
from minrl.records.tracking.contents import read_mirror_file
from minrl.records.tracking.mirror import UPLOAD_FAILED_WARNING, resend_trial_to_mlflow
from minrl.records.tracking.missing import UnsyncedData, find_unsynced_data
from minrl.records.tracking.run_page import update_run_page
from minrl.records.tracking.run_state import has_former_name, names_weights, update_run_state
from minrl.records.tracking.sending import (
    LoggedMetricValue,
    clean_key,
    send_metric_values,
    set_changed_tags,
)
from minrl.records.tracking.store import (
    FileStoreError,
    MlflowTarget,
    check_store_reachable,
    connect_to_mlflow,
    create_run_with_retry,
    deduplicate_runs,
    explain_store_errors,
    get_or_create_experiment,
    search_runs_by_tags,
    search_sweep_runs,
    store_error_types,
    wrap_file_store_errors,
)
from minrl.records.tracking.view import list_planned_cells, save_sweep_view, select_shown_trials

if TYPE_CHECKING:
    from mlflow import MlflowClient
    from mlflow.entities import Run


NOTES_HEADING = "\n\n**Notes**\n\n"

log = logging.getLogger(__name__)


def ensure_sweep_run(uri: str, sweep: str, plan: Plan, source: TrialSource | None = None) -> str:
    """The id of the sweep's run, which is created if it is missing, with the plan as its artifact plan.json.

    Call `prepare_mlflow_store` first. Raises `ConfigError` if the store rejects the run.
    """
    try:
        client, sweep_id = connect_to_mlflow(uri), get_sweep_id(plan)
        runs = _search_own_runs(client, sweep, sweep_id)
        trials = [run for run in runs if run.data.tags.get(keys.TAG_KIND) == "trial"]
        run = deduplicate_runs(client, [run for run in runs if run.data.tags.get(keys.TAG_KIND) == "sweep"])
        if run is None:
            experiment = trials[0].info.experiment_id if trials else get_or_create_experiment(client, uri)
            identity = {keys.TAG_KIND: "sweep", keys.TAG_SWEEP: sweep, keys.TAG_SWEEP_ID: sweep_id}
            origin = build_source_tags(source) | {keys.TAG_EXPERIMENT: client.get_experiment(experiment).name}
            created = create_run_with_retry(client, experiment, tags=identity | origin, run_name=sweep)
            run = deduplicate_runs(client, search_runs_by_tags(client, experiment, identity)) or created
        run_id = str(run.info.run_id)
        client.update_run(run_id, status="RUNNING")
        _describe_submission(client, run, mask_secrets(str(plan.get("of", ""))), source)
        apply_file_tags(client, run, plan.get("tags", {}))
        _send_json(client, uri, run_id, mask_plan_versions(mask_plan(plan)), "plan.json")
        _mark_former_trials(client, trials, {str(trial["trial_id"]) for trial in plan.get("trials", ())})
        save_sweep_view(client, run, select_shown_trials(trials), list_planned_cells(plan))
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


def _search_own_runs(client: MlflowClient, sweep: str, sweep_id: str) -> list[Run]:
    """The sweep's parent and trials."""
    return list(search_runs_by_tags(client, None, {keys.TAG_SWEEP: sweep, keys.TAG_SWEEP_ID: sweep_id}))


def _describe_submission(client: MlflowClient, run: Run, setup: str, source: TrialSource | None) -> None:
    """`setup` names the model and the task. It is the run's description until there are results."""
    tags = build_source_tags(source)
    if keys.TAG_USER in run.data.tags:  # the first user stays the owner
        tags.pop(keys.TAG_USER, None)
    if setup:
        tags[keys.TAG_OF] = setup
    if setup and run.data.tags.get(keys.TAG_NOTE, "") in ("", run.data.tags.get(keys.TAG_OF)):
        tags[keys.TAG_NOTE] = setup
    set_changed_tags(client, run, tags)


def _mark_former_trials(client: MlflowClient, trials: Iterable[Run], trial_ids: Set[str]) -> None:
    """Marks the runs of trials that the sweep no longer includes, and removes the marks of trials that return."""
    for run in trials:
        if run.data.tags[keys.TAG_TRIAL_ID] not in trial_ids:
            update_run_state(client, run, {keys.TAG_PLANNED: "false"})
        elif keys.TAG_PLANNED in run.data.tags:
            client.delete_tag(run.info.run_id, keys.TAG_PLANNED)
            update_run_state(client, client.get_run(run.info.run_id), {})
        elif keys.TAG_SUPERSEDED in run.data.tags or has_former_name(run):  # a kill may have left only some marks
            update_run_state(client, run, {})


@dataclass(frozen=True)
class SweepRunSummary:
    """The results of a sweep: a description in Markdown, and numbers by metric key.

    verdict: the answer of `minrl compare`, as plain text.
    pages: the titles of HTML files by their names. `write_pages` writes them to a folder.
    version: changes with the results. The pages are written only if the run has another version.
    """

    description: str
    metrics: Mapping[str, float]
    verdict: str = ""
    notes: Sequence[str] = ()
    pages: Mapping[str, str] = field(default_factory=dict)
    write_pages: Callable[[Path], None] | None = None
    version: str = ""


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
            log_sweep_summary(client, client.get_run(run_id), results)
        client.set_terminated(run_id, status)
        _send_json(client, uri, run_id, states, "states.json")
        if results is not None:
            _send_pages(client, uri, client.get_run(run_id), results)
    except store_error_types() as error:
        advice = suggest_store_fix(uri, str(error)) or "run the same command again to send them"
        log.warning("MLflow lacks the sweep's final states (%s): %s", format_store_error(error, uri), advice)


def clear_sweep_results(uri: str, run_id: str, placeholder: SweepRunSummary) -> None:
    """Replaces the results of the sweep's run, if it has any. If the store fails, this only logs a warning."""
    try:
        client = connect_to_mlflow(uri)
        run = client.get_run(run_id)
        if run.data.metrics or {keys.TAG_NOTED, keys.TAG_VERDICT} & run.data.tags.keys():
            log_sweep_summary(client, run, placeholder)
            _send_json(client, uri, run_id, {}, "states.json")
        if keys.TAG_PAGE_VERSION in run.data.tags:  # MLflow's client cannot delete a file
            _send_pages(client, uri, run, placeholder)
    except store_error_types() as error:
        log.warning("MLflow shows outdated results until the sweep ends (%s)", format_store_error(error, uri))


def _send_pages(client: MlflowClient, uri: str, run: Run, results: SweepRunSummary) -> None:
    if results.write_pages is None or run.data.tags.get(keys.TAG_PAGE_VERSION) == results.version:
        return
    with TemporaryDirectory() as folder:
        with warn_on_error("the report for MLflow"):
            results.write_pages(Path(folder))
        try:
            with wrap_file_store_errors():
                client.log_artifacts(run.info.run_id, folder)
        except FileStoreError as error:
            log.warning(UPLOAD_FAILED_WARNING, "the sweep's report", format_store_error(error, uri))
            return
        if all(Path(folder, name).exists() for name in results.pages):
            client.set_tag(run.info.run_id, keys.TAG_PAGE_VERSION, results.version)


def find_sweep_run(client: MlflowClient, sweep: str, sweep_dir: Path | None) -> Run | None:
    """The run of the sweep in `sweep_dir`. If there is no such sweep, `choose_sweep_id` decides."""
    if sweep_dir is not None and (sweep_id := read_sweep_id(sweep_dir)) is not None:
        runs = _search_own_runs(client, sweep, sweep_id)
    else:
        runs = search_sweep_runs(client, sweep)
    return deduplicate_runs(client, [run for run in runs if run.data.tags.get(keys.TAG_KIND) == "sweep"])


def send_sweep_notes(uri: str, sweep_dir: Path, notes: Sequence[str]) -> bool:
    """Returns False if the store has no run of the sweep. Raises one of `store_error_types`."""
    check_store_reachable(uri)
    client = connect_to_mlflow(uri)
    run = find_sweep_run(client, sweep_dir.name, sweep_dir)
    if run is not None:
        _describe_sweep_run(client, run, split_description(run.data.tags)[0].partition(NOTES_HEADING)[0], notes)
    return run is not None


def _describe_sweep_run(client: MlflowClient, run: Run, text: str, notes: Sequence[str]) -> None:
    """The notes are also a tag, because a user may have replaced the description. The newest comes first."""
    if notes:
        text += NOTES_HEADING + "\n".join(f"- {escape_markup(note)}" for note in reversed(notes))
    tags = build_description_tags(run, text)
    if notes or keys.TAG_NOTES in run.data.tags:
        tags[keys.TAG_NOTES] = "\n".join(reversed(notes))
    set_changed_tags(client, run, tags)


def log_sweep_artifacts(
    uri: str, sweep: str, files: Iterable[Path], folder: str | None = None, sweep_dir: Path | None = None
) -> None:
    """Copies files to the artifacts of the sweep's run.

    Raises `ConfigError` if the store does not answer or has no such run.
    """
    with explain_store_errors(uri):
        client = connect_to_mlflow(uri)
        run = find_sweep_run(client, sweep, sweep_dir)
        if run is None:
            raise ConfigError(
                f"the MLflow store {redact_credentials(uri)} has no run of a sweep {sweep!r}: `minrl sync` sends it"
            )
        for file in files:
            with wrap_file_store_errors():
                client.log_artifact(run.info.run_id, str(file), folder)


def log_sweep_summary(client: MlflowClient, run: Run, results: SweepRunSummary) -> None:
    """Writes the results of a sweep to its run. What a user has written in its description stays.

    A mean that no longer exists becomes NaN. The step of a metric counts its revisions, because MLflow keeps all values
    and shows the last.
    """
    experiment, tags = run.info.experiment_id, run.data.tags
    identity = {key: tags[key] for key in (keys.TAG_SWEEP, keys.TAG_SWEEP_ID)}
    trials = select_shown_trials(search_runs_by_tags(client, experiment, identity))
    links = [f"[Curves by variant]({save_sweep_view(client, run, trials).path})"] if trials else []
    links += [
        format_run_link(title, experiment, run.info.run_id, f"artifacts/{name}")
        for name, title in results.pages.items()
    ]
    verdict = f"**{escape_markup(results.verdict)}**" if results.verdict else ""
    text = "\n\n".join(filter(None, (verdict, " · ".join(links), results.description)))
    _describe_sweep_run(client, run, text, results.notes)
    if results.verdict or keys.TAG_VERDICT in tags:
        set_changed_tags(client, run, {keys.TAG_VERDICT: results.verdict})
    now = round(time.time() * 1000)
    logged, run_id = run.data.metrics, run.info.run_id
    means = dict.fromkeys(logged, math.nan) | {clean_key(key): value for key, value in results.metrics.items()}
    revised = {
        key: value for key, value in means.items() if key not in logged or not _equal_or_both_nan(value, logged[key])
    }
    steps = {key: len(client.get_metric_history(run_id, key)) if key in logged else 0 for key in revised}
    send_metric_values(
        client, run_id, [LoggedMetricValue(key, steps[key], now, value) for key, value in revised.items()]
    )


def _equal_or_both_nan(value: float, other: float) -> bool:
    return value == other or (math.isnan(value) and math.isnan(other))


def update_run_pages(tracking: MlflowTarget, compared: Iterable[UnsyncedData]) -> None:
    """Updates the pages of the runs that lack nothing else. Raises one of `store_error_types`."""
    client = connect_to_mlflow(tracking.uri)
    failure = None
    for trial in compared:
        if trial.run is not None and not trial:
            try:
                update_run_page(client, trial.run, trial.record, tracking)
            except FileStoreError as error:
                failure = format_store_error(error, tracking.uri)
    if failure:
        log.warning(UPLOAD_FAILED_WARNING, "logs or code", failure)


def update_moved_run_pages(uri: str, runs: Iterable[Run], sweep_dir: Path) -> None:
    """Updates the pages of these runs if their folders have moved. Raises one of `store_error_types`."""
    client, place = connect_to_mlflow(uri), escape_markup(f" {sweep_dir.resolve()}/")
    folders = {read_mirror_file(folder).get("run_id"): folder for folder in sweep_dir.glob("[!.]*/")}
    for run in runs:
        has_moved = names_weights(run) and place not in run.data.tags[keys.TAG_NOTE]
        if has_moved and run.info.run_id in folders:
            record = TrialRecord(folders[run.info.run_id])
            if next(find_record_damage(record), None) is None:
                update_run_page(client, run, record, MlflowTarget(uri))


def sync_sweep_to_mlflow(tracking: MlflowTarget, sweep: str, records: Iterable[TrialRecord]) -> None:
    """Sends what the store lacks of trials that have ended, judging by its newest points.

    Trials may have ended offline, and the store may have been lost or restored from a backup since.
    """
    try:
        compared = find_unsynced_data(tracking, sweep, records, thorough=False)
        for unsynced in compared:
            if unsynced and not resend_trial_to_mlflow(tracking, unsynced):
                return  # the store does not answer, and each further trial would cost seconds
        if compared:
            update_run_pages(tracking, compared)
    except store_error_types() as error:
        advice = suggest_store_fix(tracking.uri, str(error)) or "run the same command again to send it"
        log.warning(
            "MLflow lacks the finished trials of sweep %s (%s): %s",
            sweep,
            format_store_error(error, tracking.uri),
            advice,
        )
