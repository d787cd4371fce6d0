"""Copies a trial's directory to its run in MLflow.

The directory is the source of truth, and there is no separate queue. What could not be sent is read from the directory
again, with the original timestamps. So no point is lost, and `send_metric_values` duplicates none.

MLflow is imported in functions, after `store.import_mlflow` has set its environment.
"""

from __future__ import annotations

import json
import logging
import math
import time
import uuid
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from minrl.core import keys
from minrl.core.addresses import format_store_error, redact_credentials
from minrl.core.files import write_checksummed_json
from minrl.records.directory import GROUPS_DIR, MIRROR_FILE, LifecycleState, MetricLine, TrialRecord
from minrl.records.masked_copies import read_masked_file
from minrl.records.plan import is_trial_retired, read_sweep_id
from minrl.records.tracking.annotations import select_user_tags
from minrl.records.tracking.changes import FolderChanges
from minrl.records.tracking.contents import (
    BENCHMARKS_TABLE,
    GROUPS_TABLE,
    SAMPLES_TABLE,
    MirrorLink,
    final_state_tags,
    iter_metric_values,
    list_artifact_files,
    read_benchmarks_table,
    read_groups_table,
    read_mirror_file,
    read_run_params,
    read_run_tags,
    read_samples_table,
)
from minrl.records.tracking.missing import UnsyncedData
from minrl.records.tracking.run_page import describe_earlier_weights, update_run_page
from minrl.records.tracking.run_state import update_run_state
from minrl.records.tracking.sending import send_metric_values, send_missing_params, set_changed_tags
from minrl.records.tracking.store import (
    FileStoreError,
    MlflowTarget,
    check_store_reachable,
    connect_to_mlflow,
    create_run_with_retry,
    deduplicate_runs,
    drop_superseded_runs,
    find_trial_runs,
    get_or_create_experiment,
    search_runs_by_tags,
    send_file_content,
    wrap_file_store_errors,
)

if TYPE_CHECKING:
    from mlflow import MlflowClient
    from mlflow.entities import Run

log = logging.getLogger(__name__)

BACK_OFF_S = 30.0  # between attempts to reach a store that does not answer; each attempt may take a few seconds
UPLOAD_FAILED_WARNING = "MLflow could not store %s (%s): `minrl sync` sends files once its file store works"
PAGE_SECONDS = 30.0  # between updates of the log and the system metrics
_RUNNING = {keys.TAG_STATE: str(LifecycleState.running)}


def resend_trial_to_mlflow(tracking: MlflowTarget, missing: UnsyncedData) -> bool:
    """Sends everything of a trial that has ended, with its own timestamps.

    Returns whether the store has answered. It may have rejected some keys.
    """
    if missing.other:
        (missing.record.path / MIRROR_FILE).unlink(missing_ok=True)  # without this file, a new run replaces the old one
    mirror = MlflowMirror(tracking, missing.record, defers_files=True)
    mirror.finish(missing.end.state, missing.end.reason, missing.end.at_ms)
    return not mirror.behind


class MlflowMirror:
    """A trial's run in MLflow. The constructor finds or creates it, marks it as running, and sends what it lacks.

    No method raises if the store fails. One warning is logged, and once the store is back, everything that it lacks is
    sent. A store that cannot be reached costs a few seconds; one that stops answering during a request costs some
    minutes. Files are sent after metrics and state, which therefore arrive even if the files cannot.

    defers_files: the files and the run's page wait for `finish`, which would otherwise send many of them again.
    """

    def __init__(self, tracking: MlflowTarget, record: TrialRecord, defers_files: bool = False) -> None:
        self._tracking = tracking
        self._record = record
        self._client: MlflowClient | None = None
        self._run_id = ""
        self._has_ended = False
        self._changes = FolderChanges(record)
        self._retry_at = -math.inf
        self._warned = False
        self._unsent_files: set[Path] = set()
        self._retry_files_at = math.inf if defers_files else -math.inf
        self._warned_of_files = False
        self._update_page_at = -math.inf
        self._sweep_id: str | None = None
        self._try_send(lambda: None)

    @property
    def behind(self) -> bool:
        """Whether the store may lack metrics, settings or the state. Files do not count."""
        return self._client is None

    def update(self) -> None:
        """Sends the metrics, files and tags that are new in the trial's directory."""
        if not (self._record.path / MIRROR_FILE).exists():  # the trial asks for a new run
            self._client = None
        self._try_send(self._send_changes)

    def finish(self, state: LifecycleState, reason: str | None = None, at_ms: int | None = None) -> None:
        """Sends the remaining metrics and files, sends the tags and the environment again, and ends the run.

        `at_ms` is when the trial ended, in milliseconds since the epoch; by default now.
        """
        self._retry_at = -math.inf  # this is the last attempt, so do not wait
        self._retry_files_at = math.inf
        self.update()
        self._retry_files_at = self._update_page_at = -math.inf
        self._try_send(lambda: self._end_run(state, reason, at_ms))

    def replay(self, lines: Sequence[MetricLine]) -> None:
        """Sends metric lines with their own timestamps.

        Raises what the store raises. Sending a line twice is harmless.
        """
        send_metric_values(self._active_client, self._run_id, iter_metric_values(lines))

    # --- failures of the store --------------------------------------------------------------------------------------

    def _try_send(self, send: Callable[[], None]) -> None:
        """Calls `send`. If the store has missed something before, everything that it lacks is sent first."""
        if self.behind and time.monotonic() < self._retry_at:
            return
        try:
            if self.behind:
                self._catch_up()
            send()
        except Exception as error:  # plugins and database drivers have their own, and none may end a trial
            self._client = None
            self._retry_at = time.monotonic() + BACK_OFF_S
            if not self._warned:
                log.warning(
                    "MLflow lacks %s for now: %s", self._record.path.name, format_store_error(error, self._tracking.uri)
                )
            self._warned = True
            return
        self._try_send_files()

    def _try_send_files(self) -> None:
        """Updates the run's page and sends the files that the store lacks, unless that has just failed."""
        if time.monotonic() < self._retry_files_at:
            return
        try:
            with wrap_file_store_errors():
                try:
                    self._send_files(sorted(path for path in self._unsent_files if path.exists()))
                    self._unsent_files.clear()
                finally:  # most of the page needs no file store
                    self._update_page_if_due()
        except FileStoreError as error:
            self._retry_files_at = time.monotonic() + BACK_OFF_S
            if not self._warned_of_files:
                log.warning(
                    UPLOAD_FAILED_WARNING,
                    f"files of {self._record.path.name}",
                    format_store_error(error, self._tracking.uri),
                )
            self._warned_of_files = True

    def _update_page_if_due(self) -> None:
        if time.monotonic() >= self._update_page_at:
            self._update_page_at = time.monotonic() + PAGE_SECONDS
            if not self._has_ended:  # the sweep may have retired the trial for a moment, which has ended the run
                update_run_state(self._active_client, self._fetch_run(), _RUNNING)
            update_run_page(self._active_client, self._fetch_run(), self._record, self._tracking)

    def _catch_up(self) -> None:
        """Finds or creates the run, and sends everything that the directory holds."""
        check_store_reachable(self._tracking.uri)
        self._record = TrialRecord(self._record.path)  # the trial may have resumed with other settings
        self._changes = FolderChanges(self._record)
        self._client = connect_to_mlflow(self._tracking.uri)
        run = self._find_or_create_run()
        self._run_id, self._has_ended = run.info.run_id, False
        self._unsent_files |= self._select_changed_files() - {self._record.path / "environment.json"}
        self._send_settings(run, _RUNNING)
        self.replay(self._changes.read_new_lines())
        if self._warned:
            log.warning("MLflow has all of %s again", self._record.path.name)
        self._warned = False

    @property
    def _active_client(self) -> MlflowClient:
        assert self._client is not None
        return self._client

    def _fetch_run(self) -> Run:
        return self._active_client.get_run(self._run_id)

    # --- content of the run -----------------------------------------------------------------------------------------

    def _find_or_create_run(self) -> Run:
        """The run with the id that `MIRROR_FILE` holds.

        If there is none, a new run replaces those of other directories.
        """
        known_id = read_mirror_file(self._record.path).get("record")
        record_id = str(known_id or uuid.uuid4().hex)
        # First, so that the run is found again after a crash in create_run.
        self._write_mirror_file(record_id, run_id=None)
        experiment, self._sweep_id = self._locate_sweep()
        run = self._find_run(None, record_id) if known_id else None
        run = run or self._create_run(experiment, record_id)
        self._write_mirror_file(record_id, run.info.run_id)
        return run

    def _locate_sweep(self) -> tuple[str, str | None]:
        """The sweep's experiment and id. They come from its run, because a node of a cluster may know neither."""
        from mlflow.exceptions import MlflowException

        client, parents = self._active_client, []
        if self._tracking.parent_run_id is not None:
            try:
                parents = [client.get_run(self._tracking.parent_run_id)]
            except MlflowException as error:
                if error.error_code != "RESOURCE_DOES_NOT_EXIST":  # the store may have been replaced
                    raise
        sweep_id = parents[0].data.tags.get(keys.TAG_SWEEP_ID) if parents else read_sweep_id(self._record.path.parent)
        if not parents and sweep_id is not None:
            parents = list(search_runs_by_tags(client, None, {keys.TAG_KIND: "sweep", keys.TAG_SWEEP_ID: sweep_id}))
        if parents and parents[0].info.lifecycle_stage == "active":
            return str(parents[0].info.experiment_id), sweep_id
        return get_or_create_experiment(client, self._tracking.uri), sweep_id

    def _find_run(self, experiment: str | None, record_id: str) -> Run | None:
        return deduplicate_runs(
            self._active_client, search_runs_by_tags(self._active_client, experiment, {keys.TAG_RECORD: record_id})
        )

    def _create_run(self, experiment: str, record_id: str) -> Run:
        """Creates a run that replaces the trial's earlier ones, with the tags and description that users gave them."""
        identity, status = self._record.identity(), self._record.status()
        earlier = find_trial_runs(self._active_client, identity.trial_id, identity.sweep, self._sweep_id)
        for old in earlier:
            weights = "" if keys.TAG_SUPERSEDED in old.data.tags else describe_earlier_weights(old, self._record)
            update_run_state(self._active_client, old, {keys.TAG_SUPERSEDED: "true"}, weights_line=weights)
        tags = self._read_tags() | _RUNNING | {keys.TAG_RECORD: record_id}
        if earlier:
            newest = max(drop_superseded_runs(earlier) or earlier, key=lambda run: run.info.end_time or 0)
            tags |= select_user_tags(newest.data.tags)
        run = create_run_with_retry(
            self._active_client,
            experiment,
            start_time=int(status.started_at * 1000) if status else None,
            tags=tags,
            run_name=identity.run_name,
        )
        return self._find_run(experiment, record_id) or run

    def _read_tags(self) -> dict[str, str]:
        tags = read_run_tags(self._record, self._tracking.parent_run_id)
        return tags if self._sweep_id is None else tags | {keys.TAG_SWEEP_ID: self._sweep_id}

    def _write_mirror_file(self, record_id: str, run_id: str | None) -> None:
        content = MirrorLink(record=record_id, run_id=run_id, uri=redact_credentials(self._tracking.uri))
        write_checksummed_json(self._record.path / MIRROR_FILE, content)

    def _send_changes(self) -> None:
        """Sends new metrics, and notes new files. Tags and parameters come from the files at the top of the folder."""
        environment, changed = self._record.path / "environment.json", self._select_changed_files()
        if any(file.parent == self._record.path for file in changed):
            self._send_settings(self._fetch_run())
        self.replay(self._changes.read_new_lines())
        self._unsent_files.update(changed - {environment})  # it changes often, so it is sent at the end

    def _select_changed_files(self) -> set[Path]:
        return self._changes.select_changed_files(list_artifact_files(self._record))

    def _send_settings(self, run: Run, state: Mapping[str, str] | None = None, end_ms: int | None = None) -> None:
        """state: the tags of a new state, which go with the other tags."""
        send_missing_params(self._active_client, run, read_run_params(self._record))
        if state is None:
            set_changed_tags(self._active_client, run, self._read_tags())
        else:
            update_run_state(self._active_client, run, {**self._read_tags(), **state}, end_ms)
        self._update_page_at = -math.inf

    def _send_files(self, paths: Iterable[Path]) -> None:
        folders = set()
        for path in paths:
            folder = path.parent.relative_to(self._record.path).as_posix()
            if folder == ".":
                send_file_content(self._active_client, self._run_id, path.name, read_masked_file(self._record, path))
            else:
                self._active_client.log_artifact(self._run_id, str(path), folder)
            folders.add(folder)
        is_evaluated = any(Path(folder).name in ("samples", keys.RESPONSES_FOLDER) for folder in folders)
        if is_evaluated or (GROUPS_DIR in folders and self._has_ended):  # not after every step
            self._send_response_tables()

    def _send_response_tables(self) -> None:
        """Replaces the previous tables. MLflow's `log_table` would download them and append to them."""
        from mlflow.utils.mlflow_tags import MLFLOW_LOGGED_ARTIFACTS

        read = {SAMPLES_TABLE: read_samples_table(self._record), GROUPS_TABLE: read_groups_table(self._record)}
        read[BENCHMARKS_TABLE] = read_benchmarks_table(self._record)
        tables = {name: table for name, table in read.items() if table is not None}
        for name, table in tables.items():
            self._active_client.log_dict(self._run_id, table, name)
        if tables:
            tag_value = json.dumps([{"path": name, "type": "table"} for name in tables])
            self._active_client.set_tag(self._run_id, MLFLOW_LOGGED_ARTIFACTS, tag_value)

    def _end_run(self, state: LifecycleState, reason: str | None, at_ms: int | None) -> None:
        self._unsent_files.update(
            file for file in list_artifact_files(self._record) if file.parent == self._record.path
        )
        tags = final_state_tags(state, reason and self._record.mask_message(reason))
        if is_trial_retired(self._record.path.parent, self._record.identity().trial_id):
            tags[keys.TAG_PLANNED] = "false"  # the run may be newer than the retirement
        self._has_ended = True
        self._send_settings(self._fetch_run(), tags, round(time.time() * 1000) if at_ms is None else at_ms)
