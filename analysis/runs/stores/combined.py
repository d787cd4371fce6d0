"""Reads a sweep from its trial folders, and from MLflow only what they lack.

MLflow is read only through its client, which is slow.
"""

import os
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import groupby
from pathlib import Path

from minrl.analysis.runs.stores import RunStore, StoredRun
from minrl.analysis.runs.stores.folders import FolderStore, newest_first_key, warn_once
from minrl.analysis.runs.stores.history import MetricHistory
from minrl.analysis.runs.stores.one_sweep import OneSweepStore, select_sweep
from minrl.analysis.runs.stores.open import open_store, translate_store_errors
from minrl.core import keys
from minrl.core.addresses import default_tracking_uri, parse_sqlite_path, redact_credentials
from minrl.core.errors import ConfigError
from minrl.core.values import join_truncated, pluralize
from minrl.records.directory import SUPERSEDED_DIR, LifecycleState
from minrl.records.plan import EMPTY_PLAN, get_sweep_id, read_sweep_id
from minrl.records.tracking.contents import read_mirror_file
from minrl.records.tracking.database import query_trial_states
from minrl.records.tracking.sweep_choice import NO_ID, get_tagged_sweep_id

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
    """One sweep of a runs folder. A planned trial comes from MLflow if its folder is missing or corrupted, or
    if another machine has finished it.

    local: the folders of the runs that are read from there, by run id.
    """

    def __init__(self, folders: FolderStore, sweep: str, uri: str) -> None:
        self.identity = folders.identity
        self._folders, self._sweep, self._uri = folders, sweep, uri
        self._sweep_dir = Path(folders.identity, sweep)
        self._plan = folders.plan(sweep)
        self._planned = None if self._plan is None else {trial["trial_id"] for trial in self._plan["trials"]}
        local = folders.runs(sweep, "trial")  # before MLflow, so that every run id in a folder already exists there
        self._local_states = {_get_trial_id(run): _get_state(run) for run in local}
        self._store, stored = self._read_mlflow_trials(local)
        remote = self._select_remote_runs(stored)
        replaced = {_get_trial_id(run) for run in remote}
        local = [run for run in local if _get_trial_id(run) not in replaced]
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
        """MLflow's store and all its trials of the sweep. No store if it is not needed, or cannot be read."""
        try:
            with translate_store_errors(self._uri):
                if not self._may_need_mlflow():
                    return None, []
                store = open_store(self._uri)
                own = OneSweepStore(store, self._select_own_runs(store.runs(self._sweep, "trial"), local))
                return own, own.runs(self._sweep, "trial")
        except ConfigError as error:
            warn_once(f"only the folders in {self._sweep_dir} are read, because {error}")
            return None, []

    def _may_need_mlflow(self) -> bool:
        """Decides without importing MLflow, which takes seconds."""
        file = parse_sqlite_path(self._uri)
        if file is None:
            return self._planned is None or any(self._is_needed(trial, LifecycleState.done) for trial in self._planned)
        stored = query_trial_states(file, self._sweep) if file.is_file() else []
        return any(self._is_needed(trial, state) for trial, state in stored)

    def _is_needed(self, trial: str, stored_state: str) -> bool:
        """Whether MLflow's run of this trial has more than the folders. The plan decides which trials count."""
        if self._planned is not None and trial not in self._planned:
            return False
        if trial not in self._local_states:
            return True
        is_unfinished = self._local_states[trial] in (LifecycleState.interrupted, LifecycleState.failed)
        return is_unfinished and stored_state in keys.ENDED

    def _select_own_runs(self, named: Sequence[StoredRun], local: Sequence[StoredRun]) -> list[StoredRun]:
        """The runs with the sweep's id. Until there are any, a sweep of an earlier release has those without an id."""
        plan = self._plan or EMPTY_PLAN
        local_ids = {run.run_id for run in local}
        sweep_ids = {get_tagged_sweep_id(run.tags) for run in named if run.run_id in local_ids} | {get_sweep_id(plan)}
        own = [run for run in named if get_tagged_sweep_id(run.tags) in sweep_ids]
        return own if own or "id" in plan else [run for run in named if get_tagged_sweep_id(run.tags) == NO_ID]

    def _select_remote_runs(self, stored: Sequence[StoredRun]) -> list[StoredRun]:
        """The runs to read from MLflow."""
        # MLflow does not know which trials were trained again, or planned again, with --offline.
        replaced = {read_mirror_file(folder).get("run_id") for folder in self._sweep_dir.glob(f"{SUPERSEDED_DIR}/*/")}
        current = [run for run in stored if run.tags.get(keys.TAG_SUPERSEDED) != "true" and run.run_id not in replaced]
        return [
            replace(run, tags={key: value for key, value in run.tags.items() if key != keys.TAG_PLANNED})
            for run in current
            if self._is_needed(_get_trial_id(run), _get_state(run))
        ]


def _get_state(run: StoredRun) -> str:
    return run.tags.get(keys.TAG_STATE, LifecycleState.running)


def _get_trial_id(run: StoredRun) -> str:
    return run.tags.get(keys.TAG_TRIAL_ID, "")


def _describe_trials(runs: Sequence[StoredRun]) -> str:
    """Counts and names the trials: ``2 trials (grpo seed 0; grpo seed 1)``."""
    cells = ((run.tags.get(keys.TAG_POINT) or run.tags[keys.TAG_VARIANT], run.tags[keys.TAG_SEED]) for run in runs)
    names = [f"{name} seed {seed}" for name, seed in sorted(cells)]
    return f"{pluralize(len(runs), 'trial')} ({join_truncated(names, MAX_NAMED_TRIALS, '; ')})"
