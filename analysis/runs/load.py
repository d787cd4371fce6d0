"""Loads the runs of one sweep from its trial folders or from an MLflow store."""

import os
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import cast

from minrl.analysis.runs import ALL_KEYS, Runs
from minrl.analysis.runs.assembly import assemble_runs
from minrl.analysis.runs.frames import build_run_table
from minrl.analysis.runs.in_progress import add_earlier_ends, add_stop_requests, apply_plan_to_runs
from minrl.analysis.runs.stores import RunStore, StoredRun
from minrl.analysis.runs.stores.artifacts import read_json_artifact
from minrl.analysis.runs.stores.cache import DiskHistoryCache, MemoryHistoryCache
from minrl.analysis.runs.stores.combined import CombinedStore, open_sweep_store
from minrl.analysis.runs.stores.folders import FolderStore, read_trials, warn_once
from minrl.analysis.runs.stores.history import MetricHistory, concat_histories
from minrl.analysis.runs.stores.one_sweep import select_sweep
from minrl.analysis.runs.stores.open import open_store, translate_store_errors
from minrl.analysis.runs.upgrade import StoredSweep, list_stored_metric_patterns
from minrl.core import keys
from minrl.core.addresses import parse_sqlite_path, redact_credentials
from minrl.core.commands import format_cli_command
from minrl.core.errors import ConfigError, DamagedError, did_you_mean
from minrl.core.values import pluralize
from minrl.records.directory import ORIGIN_FILE
from minrl.records.earlier_ends import list_earlier_end_steps
from minrl.records.environment import TrialEnvironment
from minrl.records.masked_copies import mask_environment
from minrl.records.origin import Origin
from minrl.records.plan import PLAN_FILE, Plan
from minrl.records.tracking.sweep_choice import strip_sweep_id

ReadProgress = Callable[[int, int], None]  # arguments: runs read so far, runs to read
_origins_by_digest: dict[str, Origin] = {}  # a dashboard loads its sweep every second


def load_sweep_runs(
    uri: str,
    sweep: str,
    metric_keys: Sequence[str] = ALL_KEYS,
    cache: Path | MemoryHistoryCache | None = None,
    progress: ReadProgress | None = None,
    environments: bool = False,
    runs_dir: Path | None = None,
) -> Runs:
    """The trials of `sweep` (``NAME`` or ``NAME@ID``) in the store at `uri`, without superseded ones.

    metric_keys: shell patterns of the metrics to read (``rollout/*``).
    cache: a runs folder or memory. All metrics are then read and cached for the next call.
    runs_dir: if it has the sweep, the trial folders are read where possible (`open_sweep_store`).

    Raises `ConfigError` if the store does not answer, does not have the sweep (with similar names), or has no metric of
    it yet.
    """
    with translate_store_errors(uri):
        store = select_sweep(open_store(uri), sweep) if runs_dir is None else open_sweep_store(sweep, runs_dir, uri)
        sweep = strip_sweep_id(sweep)
        history_cache = DiskHistoryCache(cache, store.identity, sweep) if isinstance(cache, Path) else cache
        trials = [run for run in store.runs(sweep, "trial") if run.is_current]
        if not trials:
            raise make_unknown_sweep_error(sweep, store.list_sweeps(), redact_credentials(uri))
        plans = (
            read_json_artifact(store, parent, PLAN_FILE) for parent in store.runs(sweep, "sweep") if parent.is_current
        )
        plan = next((cast(Plan, plan) for plan in plans if plan is not None), None)
        if plan is not None and isinstance(store, CombinedStore):
            plan = add_stop_requests(plan, Path(store.identity, sweep))
        folders = store.local if isinstance(store, CombinedStore) else {}
        table, axes = build_run_table(apply_plan_to_runs(trials, plan, folders))
        by_id = {run.run_id: run for run in trials}
        history = _read_metric_history(
            store, [by_id[run_id] for run_id in table["run_id"]], metric_keys, history_cache, progress
        )
        recorded = _read_environments(store, trials) if environments else ()
        origins = _read_origins(store, trials)
    sweep_dir = Path(store.identity, sweep) if isinstance(store, CombinedStore) else None
    runs = assemble_runs(sweep, StoredSweep(table, history, axes, plan, sweep_dir), metric_keys, origins)
    if runs.metrics.empty and (runs.has_standard_metrics or not runs.unread):  # `open_sources` reads the others
        status = _format_status_command(sweep, store.identity if isinstance(store, CombinedStore) else uri)
        raise ConfigError(f"sweep {sweep!r} has {pluralize(len(table), 'trial')} but no metric yet: see {status}")
    source = uri if len(folders) < len(trials) else str(Path(store.identity, sweep))
    runs = replace(runs, environments=recorded, source=source, folders=folders)
    return add_earlier_ends(runs, {run_id: list_earlier_end_steps(folder) for run_id, folder in folders.items()})


def load_trials(folders: Sequence[Path], metric_keys: Sequence[str]) -> Runs | None:
    """The trials in these folders of one sweep, without its plan. None if none of them has such a metric."""
    trials, sweep_dir = read_trials(folders), folders[0].parent
    history = _read_metric_history(FolderStore(sweep_dir.parent), trials, metric_keys, None, None)
    if not len(history):
        return None
    table, axes = build_run_table(trials)
    return assemble_runs(sweep_dir.name, StoredSweep(table, history, axes))


def _format_status_command(sweep: str, source: str) -> str:
    """The command that shows the sweep. `source` is its runs folder, or the address of a store in it."""
    folder = file.parent if (file := parse_sqlite_path(source)) is not None else Path(source)
    has_folder = os.path.isdir(folder / sweep)
    return f"`{format_cli_command(f'status {sweep}', folder) if has_folder else f'minrl status {sweep}'}`"


def make_unknown_sweep_error(sweep: str, sweeps: Sequence[str], source: str) -> ConfigError:
    if sweep in sweeps:  # its trials are being repeated with other code or another sweep file
        return ConfigError(
            f"sweep {sweep!r} has no metric of its newest trials yet: see {_format_status_command(sweep, source)}"
        )
    suggestion = did_you_mean(sweep, sweeps, most=3)
    return ConfigError(
        f"no sweep {sweep!r} in {redact_credentials(source)}{suggestion}; it has {', '.join(sweeps) or 'none'}"
    )


def _read_metric_history(
    store: RunStore,
    runs: Sequence[StoredRun],
    metric_keys: Sequence[str],
    cache: DiskHistoryCache | MemoryHistoryCache | None,
    progress: ReadProgress | None,
) -> MetricHistory:
    """Reads the values of `metric_keys`. With a cache, it reads all other metrics, too."""

    def read_from_store(stored_runs: Sequence[StoredRun], patterns: Sequence[str] = ALL_KEYS) -> MetricHistory:
        parts = []
        for part in store.read_histories(stored_runs, patterns):
            parts.append(part)
            if progress is not None:
                progress(len(parts), len(stored_runs))
        return concat_histories(parts)

    if cache is None:
        return read_from_store(runs, list_stored_metric_patterns(metric_keys))
    return cache.get_history(runs, read_from_store)


def _read_environments(store: RunStore, trials: Sequence[StoredRun]) -> tuple[TrialEnvironment, ...]:
    """environment.json of one run for each combination of commit, code and hardware, without the host's name."""
    distinct = {
        (run.minrl_commit, run.tags.get(keys.TAG_CODE_HASH), run.tags.get(keys.TAG_HARDWARE)): run for run in trials
    }
    files = [read_json_artifact(store, run, "environment.json") for run in distinct.values()]
    environments = tuple(mask_environment(cast(TrialEnvironment, file)) for file in files if file is not None)
    for environment in environments:
        environment.pop("host", None)
    return environments


def _read_origins(store: RunStore, trials: Sequence[StoredRun]) -> dict[str, Origin]:
    """The distinct records of the runs that have ended. One that cannot be read is left out with a warning."""
    origins = {}
    for run in trials:
        digest = run.tags.get(keys.TAG_ORIGIN)
        if digest is None or digest in origins or run.tags.get(keys.TAG_STATE, "running") == "running":
            continue
        try:
            origins[digest] = _origins_by_digest.get(digest) or Origin.from_dict(
                read_json_artifact(store, run, ORIGIN_FILE) or {}
            )
            _origins_by_digest[origins[digest].digest] = origins[digest]
        except DamagedError:
            name = f"{run.tags.get(keys.TAG_VARIANT)}, seed {run.tags.get(keys.TAG_SEED)}"
            warn_once(f"{ORIGIN_FILE} of {name} cannot be read, so comparisons do not know with which files it ran")
    return origins
