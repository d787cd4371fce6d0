"""Reads a sweep from its trial folders, and from MLflow only what they lack. Warns where the two disagree."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import groupby
from pathlib import Path

from minrl.analysis.runs.stores import RunStore, StoredRun
from minrl.analysis.runs.stores.folders import TAG_SENT_TO, FolderStore, newest_first_key, warn_once
from minrl.analysis.runs.stores.history import MetricHistory
from minrl.analysis.runs.stores.one_sweep import OneSweepStore, select_sweep
from minrl.analysis.runs.stores.open import open_store, translate_store_errors
from minrl.core import keys
from minrl.core.addresses import default_tracking_uri, parse_sqlite_path, redact_credentials
from minrl.core.errors import ConfigError
from minrl.core.values import join_truncated, pluralize
from minrl.trainer.records.directory import SUPERSEDED_DIR, LifecycleState
from minrl.trainer.records.plan import get_sweep_id, read_sweep_id
from minrl.trainer.records.tracking.contents import read_mirror_file
from minrl.trainer.records.tracking.sweep_choice import NO_ID, get_tagged_sweep_id

MAX_NAMED_TRIALS = 3  # trials in one warning


def open_sweep_store(sweep: str, runs_dir: Path, uri: str) -> RunStore:
    """The reader for a sweep: its folders, unless the runs folder lacks it, or the user has chosen another store.

    The address in MLFLOW_TRACKING_URI is not such a choice, because it is usually set for all projects.
    """
    folders = FolderStore(runs_dir)
    planned = folders.list_trial_folders(sweep)
    if planned is None:
        return select_sweep(open_store(uri), sweep)
    if uri in (default_tracking_uri(runs_dir), os.environ.get("MLFLOW_TRACKING_URI")):
        return CombinedStore(folders, sweep, uri)
    own_id = read_sweep_id(runs_dir / sweep)
    store = select_sweep(open_store(uri), sweep, own_id)
    if any(get_tagged_sweep_id(run.tags) not in (own_id, NO_ID) for run in store.runs(sweep, "trial")):
        warn_once(
            f"{sweep} in {redact_credentials(uri)} is another sweep than {runs_dir / sweep}: only the name is equal"
        )
    in_store = {run.tags.get(keys.TAG_TRIAL_ID) for run in store.runs(sweep, "trial") if run.is_current}
    if unsent := [run for run in folders.runs(sweep, "trial") if run.tags[keys.TAG_TRIAL_ID] not in in_store]:
        warn_once(
            f"{redact_credentials(uri)} lacks {_describe_trials(unsent)}: leave out --tracking-uri to read "
            f"{runs_dir / sweep}"
        )
    return store


class CombinedStore:
    """One sweep of a runs folder. A planned trial comes from MLflow if its folder is missing, corrupted or outdated.

    local: the folders of the runs that are read from there, by run id.
    """

    def __init__(self, folders: FolderStore, sweep: str, uri: str) -> None:
        self.identity = folders.identity
        self._folders, self._sweep, self._uri = folders, sweep, uri
        self._sweep_dir = Path(folders.identity, sweep)
        local = folders.runs(sweep, "trial")  # before MLflow, so that every run id in a folder already exists there
        self._store, stored = self._read_mlflow_trials(local)
        remote = self._select_remote_runs(local, stored)
        replaced = {_get_trial_id(run) for run in remote}
        local = [run for run in local if _get_trial_id(run) not in replaced]
        if self._store is not None:
            self._warn_of_deleted(local, stored)
        # Others may have started a moment ago.
        ended = [run for run in remote if _get_state(run) != LifecycleState.running]
        if local and ended:
            reason = f"whose folders in {self._sweep_dir} are missing, corrupted or outdated"
            warn_once(f"read from {redact_credentials(uri)}: {_describe_trials(ended)}, {reason}")
        self._trials = sorted([*local, *remote], key=newest_first_key)
        self.local = {run.run_id: Path(run.artifact_uri) for run in local}

    def list_sweeps(self) -> list[str]:
        return [self._sweep]

    def runs(self, sweep: str, kind: str) -> list[StoredRun]:
        return list(self._trials) if kind == "trial" else self._folders.runs(sweep, kind)

    def read_histories(self, runs: Sequence[StoredRun], patterns: Sequence[str]) -> Iterator[MetricHistory]:
        for store, group in groupby(runs, self._get_store_for):
            yield from store.read_histories(list(group), patterns)

    def list_artifacts(self, run: StoredRun, folder: str) -> list[str]:
        return self._get_store_for(run).list_artifacts(run, folder)

    def read_artifact(self, run: StoredRun, path: str) -> bytes | None:
        return self._get_store_for(run).read_artifact(run, path)

    def _get_store_for(self, run: StoredRun) -> RunStore:
        is_local = run.run_id in self.local or run.tags[keys.TAG_KIND] == "sweep"
        return self._folders if is_local or self._store is None else self._store

    def _read_mlflow_trials(self, local: Sequence[StoredRun]) -> tuple[RunStore | None, list[StoredRun]]:
        """MLflow's store and all its trials of the sweep. No store if there is none, or if it cannot be read."""
        file = parse_sqlite_path(self._uri)
        if file is not None and not file.is_file():
            return None, []
        try:
            with translate_store_errors(self._uri):
                store = open_store(self._uri)
                own = OneSweepStore(store, self._select_own_runs(store.runs(self._sweep, "trial"), local))
                return own, own.runs(self._sweep, "trial")
        except ConfigError as error:
            warn_once(f"only the folders in {self._sweep_dir} are read, because {error}")
            return None, []

    def _select_own_runs(self, named: Sequence[StoredRun], local: Sequence[StoredRun]) -> list[StoredRun]:
        """The runs with the sweep's id. Until there are any, a sweep of an earlier release has those without an id."""
        plan = self._folders.plan(self._sweep) or {}
        local_ids = {run.run_id for run in local}
        sweep_ids = {get_tagged_sweep_id(run.tags) for run in named if run.run_id in local_ids} | {get_sweep_id(plan)}
        own = [run for run in named if get_tagged_sweep_id(run.tags) in sweep_ids]
        return own if own or "id" in plan else [run for run in named if get_tagged_sweep_id(run.tags) == NO_ID]

    def _select_remote_runs(self, local: Sequence[StoredRun], stored: Sequence[StoredRun]) -> list[StoredRun]:
        """The runs to read from MLflow. The plan in the runs folder decides which trials belong to the sweep."""
        by_trial = {_get_trial_id(run): run for run in local}
        copies = {run.run_id: run for run in stored}
        plan = self._folders.plan(self._sweep)
        planned = None if plan is None else {trial["trial_id"] for trial in plan["trials"]}
        # MLflow does not know which trials were trained again, or planned again, with --offline.
        replaced = {read_mirror_file(folder).get("run_id") for folder in self._sweep_dir.glob(f"{SUPERSEDED_DIR}/*/")}
        current = [run for run in stored if run.tags.get(keys.TAG_SUPERSEDED) != "true" and run.run_id not in replaced]
        remote = []
        unplanned = []
        for run in current:
            trial = _get_trial_id(run)
            if planned is not None and trial not in planned:
                if run.is_current:
                    unplanned.append(run)
            elif trial not in by_trial or _is_outdated(by_trial[trial], copies.get(by_trial[trial].run_id)):
                remote.append(replace(run, tags={k: v for k, v in run.tags.items() if k != keys.TAG_PLANNED}))
        # A trial whose folder is still here was removed from the sweep file.
        started_ids = {folder.name.rpartition("-")[2] for folder in self._sweep_dir.iterdir()} if unplanned else ()
        if unplanned := [run for run in unplanned if _get_trial_id(run)[:8] not in started_ids]:
            warn_once(
                f"left out: {_describe_trials(unplanned)} in {redact_credentials(self._uri)}, which the plan in "
                f"{self._sweep_dir} does not list. To read the sweep as MLflow has it, give another --runs-dir with "
                "this --tracking-uri"
            )
        return remote

    def _warn_of_deleted(self, local: Sequence[StoredRun], stored: Sequence[StoredRun]) -> None:
        stored_ids = {run.run_id for run in stored}
        deleted = [
            run
            for run in local
            if run.run_id not in stored_ids and _is_same_store(run.tags.get(TAG_SENT_TO), self._uri)
        ]
        if deleted:
            warn_once(
                f"deleted in MLflow, but still counted: {_describe_trials(deleted)}. To leave a trial out, also move "
                f"its folder out of {self._sweep_dir}; `minrl sync {self._sweep}` restores it in MLflow"
            )


def _is_outdated(local: StoredRun, copy: StoredRun | None) -> bool:
    """Whether another machine has trained the trial again, or has finished it. copy: the folder's run in MLflow."""
    if copy is None:
        return False
    has_ended = _get_state(copy) in keys.ENDED and _get_state(local) in (
        LifecycleState.interrupted,
        LifecycleState.failed,
    )
    return has_ended or copy.tags.get(keys.TAG_SUPERSEDED) == "true"


def _is_same_store(sent_to: str | None, uri: str) -> bool:
    """Whether a trial was sent to this store. A SQLite file may have moved with the runs folder."""
    sent_file, current_file = parse_sqlite_path(sent_to or ""), parse_sqlite_path(uri)
    return sent_to == redact_credentials(uri) or (
        sent_file is not None and current_file is not None and sent_file.name == current_file.name
    )


def _get_state(run: StoredRun) -> str:
    return run.tags.get(keys.TAG_STATE, LifecycleState.running)


def _get_trial_id(run: StoredRun) -> str:
    return run.tags.get(keys.TAG_TRIAL_ID, "")


def _describe_trials(runs: Sequence[StoredRun]) -> str:
    """Counts and names the trials: ``2 trials (grpo seed 0; grpo seed 1)``."""
    cells = ((run.tags.get(keys.TAG_POINT) or run.tags[keys.TAG_VARIANT], run.tags[keys.TAG_SEED]) for run in runs)
    names = [f"{name} seed {seed}" for name, seed in sorted(cells)]
    return f"{pluralize(len(runs), 'trial')} ({join_truncated(names, MAX_NAMED_TRIALS, '; ')})"
