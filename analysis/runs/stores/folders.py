"""Reads the folders of trials, with the same results as their copies in MLflow. Writes nothing."""

import hashlib
import json
import logging
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import cache, lru_cache
from itertools import chain, compress
from pathlib import Path
from typing import Any

import numpy as np

from minrl.analysis.runs.stores import StoredRun
from minrl.analysis.runs.stores.artifacts import list_local_artifacts, read_local_artifact
from minrl.analysis.runs.stores.history import MetricHistory, build_run_history
from minrl.config.compose import flatten_config_dict
from minrl.core import keys
from minrl.core.errors import DamagedError, make_damaged_error
from minrl.records import reevaluation
from minrl.records.directory import (
    CachedTrialRecord,
    LifecycleState,
    MetricLine,
    TrialRecord,
)
from minrl.records.plan import PLAN_FILE, Plan, find_plan_file, list_sweep_folders
from minrl.records.planned_results import read_planned_results
from minrl.records.repair import find_record_damage
from minrl.records.search import read_needed_plan
from minrl.records.tracking.contents import (
    build_run_settings,
    build_run_tags,
    final_state_tags,
    format_mlflow_param,
    read_evaluated_settings,
    read_evaluation_tags,
    read_final_status,
    read_mirror_file,
)

log = logging.getLogger(__name__)

_METRICS_FILE = "metrics.jsonl"


class FolderStore:
    """The sweeps of a runs folder. The `artifact_uri` of a run is the path of its folder.

    A run has the id of its copy in MLflow. Until there is one, its id is derived from the sweep and the trial.
    """

    def __init__(self, runs_dir: Path) -> None:
        self._runs_dir = runs_dir.resolve()
        self.identity = str(self._runs_dir)

    def list_sweeps(self) -> list[str]:
        names = [folder.name for folder in list_sweep_folders(self._runs_dir)]
        return sorted(name for name in {*names, keys.SINGLE} if self.list_trial_folders(name) is not None)

    def list_trial_folders(self, sweep: str) -> list[Path] | None:
        """The folders of the sweep's trials, which need not exist. None if the runs folder has no such sweep."""
        folder = self._runs_dir / sweep
        if sweep == keys.SINGLE and find_plan_file(folder) is None:  # `minrl train` writes no plan
            return sorted(file.parent for file in folder.glob("[!.]*/trial.json")) or None
        plan = self.plan(sweep)
        trials = plan and plan.get("trials")
        if not isinstance(trials, list) or not all(
            isinstance(trial, dict) and "directory" in trial for trial in trials
        ):
            return None  # other tools may have a plan.json, too
        return [folder / trial["directory"] for trial in trials] or None

    def plan(self, sweep: str) -> Plan | None:
        """The sweep's plan. None if there is none, and with a warning if it is corrupted."""
        try:
            return read_needed_plan(self._runs_dir / sweep) if (self._runs_dir / sweep).is_dir() else None
        except DamagedError as error:
            warn_once(str(error))
            return None

    def runs(self, sweep: str, kind: str) -> list[StoredRun]:
        if kind == "trial":
            return read_trials(self.list_trial_folders(sweep) or ())
        tags = {keys.TAG_KIND: kind, keys.TAG_SWEEP: sweep}
        return [StoredRun(sweep, tags, {}, None, str(self._runs_dir / sweep))] if self.plan(sweep) else []

    def read_histories(self, runs: Sequence[StoredRun], patterns: Sequence[str]) -> Iterator[MetricHistory]:
        for run in runs:
            yield _lines_to_history(
                run.run_id, reevaluation.read_all_metric_lines(TrialRecord(Path(run.artifact_uri)))
            ).select_metrics(patterns)

    def list_artifacts(self, run: StoredRun, folder: str) -> list[str]:
        """The sorted paths of a run's files in `folder`; empty if there are none."""
        return list_local_artifacts(Path(run.artifact_uri), folder)

    def read_artifact(self, run: StoredRun, path: str) -> bytes | None:
        """A file of a run; None if it does not exist."""
        if run.tags.get(keys.TAG_KIND) == "sweep" and path == PLAN_FILE:
            return json.dumps(self.plan(run.run_id)).encode()
        return read_local_artifact(Path(run.artifact_uri), path)


def read_trials(folders: Sequence[Path]) -> list[StoredRun]:
    """The runs of the trials that have started in these folders, newest first.

    A trial with a corrupted record is left out, with a warning that names the file.
    """
    runs = []
    for folder in folders:
        try:
            run = _read_stored_run(CachedTrialRecord(folder))
        except (DamagedError, OSError) as error:
            warn_once(f"the folder of {folder.name} is not read, because {error}")
            continue
        runs += [] if run is None else [run]
    newest: dict[str, StoredRun] = {}
    for run in sorted(runs, key=newest_first_key):
        # `minrl train` can train the same settings under two names, which are not two seeds.
        first = newest.setdefault(run.tags[keys.TAG_TRIAL_ID], run)
        if first is not run:
            warn_once(f"{run.artifact_uri} is left out, because {Path(first.artifact_uri).name} is the same trial")
    return list(newest.values())


def newest_first_key(run: StoredRun) -> tuple[int, str]:
    """A sort key for the order of `Store.runs`."""
    return -(run.started_ms or 0), run.run_id


@cache
def warn_once(text: str) -> None:
    """Logs a warning only once, because the dashboard reads a sweep every second."""
    log.warning("%s", text)


def _read_stored_run(record: TrialRecord) -> StoredRun | None:
    """Reads the run in a trial folder; None if the trial has not started. Raises `DamagedError`."""
    status = record.status()
    if status is None:
        return None
    stamp = _compute_metrics_stamp(record.path)  # before reading, so that a line that is added meanwhile changes it
    if fault := next(find_record_damage(record), None):
        raise fault
    end = read_final_status(record)
    if end is not None and end.state is not LifecycleState.done and (lost := record.count_corrupted_lines()):
        warn_once(f"{record.path / _METRICS_FILE} has lines that are cut off or corrupted: {lost} left out")
    identity = replace(record.identity(), sweep=record.path.parent.name)  # the folder may have been renamed
    environment = record.environment()
    mark = read_mirror_file(record.path)
    settings = _read_settings(record) | read_evaluated_settings(record)
    tags = build_run_tags(settings, environment, identity) | read_evaluation_tags(record)
    tags |= {keys.TAG_STATE: str(LifecycleState.running)} if end is None else final_state_tags(end.state, end.reason)
    fallback_id = hashlib.sha256(f"{identity.sweep}/{identity.trial_id}".encode()).hexdigest()[:32]
    params = {name: _format_param_cached(value) for name, value in build_run_settings(settings, environment).items()}
    started_ms = int(status.started_at * 1000)
    return StoredRun(str(mark.get("run_id") or fallback_id), tags, params, started_ms, str(record.path), stamp=stamp)


_format_param_cached = lru_cache(maxsize=4096, typed=True)(format_mlflow_param)


def _compute_metrics_stamp(folder: Path) -> str:
    evaluated = (folder, *(record.path for record in TrialRecord(folder).list_evaluation_records().values()))
    files = (folder / _METRICS_FILE, *(path / reevaluation.FINAL_EVAL_FILE for path in evaluated))
    stats = (file.stat() for file in files if file.exists())
    return " ".join([*(f"{stat.st_size}:{stat.st_mtime_ns}" for stat in stats), repr(read_planned_results(folder))])


def _read_settings(record: TrialRecord) -> dict[str, Any]:
    """The settings in config.yaml by dotted name, without those that later releases have added."""
    try:
        return flatten_config_dict(record.read_config_dict())
    except ValueError as error:  # written by a version without checksums
        raise make_damaged_error(record.path / "config.yaml", "it holds no configuration") from error


def _lines_to_history(run_id: str, lines: Sequence[MetricLine]) -> MetricHistory:
    """`records.tracking.contents.iter_metric_values` as columns, which avoids a Python object for each
    value.
    """
    counts = np.array([len(line.metrics) for line in lines], np.int64)
    value = np.fromiter(chain.from_iterable(line.metrics.values() for line in lines), np.float64)
    step = np.repeat(np.array([line.step for line in lines], np.int64), counts)
    timestamp = np.repeat(np.array([line.timestamp_ms for line in lines], np.int64), counts)
    layouts = [tuple(line.metrics) for line in lines]  # most lines have the same metrics in the same order
    distinct_layouts = set(layouts)
    names = sorted(set().union(*distinct_layouts))
    index_of = {name: index for index, name in enumerate(names)}
    codes = {layout: np.array([index_of[name] for name in layout], np.int32) for layout in distinct_layouts}
    key = np.concatenate([np.empty(0, np.int32), *(codes[layout] for layout in layouts)])
    is_valid = ~np.isinf(value)
    is_used = np.bincount(key[is_valid], minlength=len(names)) > 0
    code = (np.cumsum(is_used) - 1)[key[is_valid]]
    used_names = tuple(compress(names, is_used))
    return build_run_history(
        run_id, used_names, code.astype(np.int32), step[is_valid], value[is_valid], timestamp[is_valid]
    )
