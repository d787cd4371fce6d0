"""Reads MLflow experiments of other tools from a database file, an ``mlruns`` folder or a server.

Files are read directly. MLflow's client rejects folders and newer databases, and would upgrade older ones.
"""

import sqlite3
from collections import defaultdict
from collections.abc import Iterable, Mapping
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np

from minrl.analysis.imports import LoggedRun, MetricCollector, StepSeries, sort_and_deduplicate
from minrl.analysis.runs.stores.client import to_stored_run
from minrl.analysis.runs.stores.history import MetricHistory
from minrl.analysis.runs.stores.open import open_store, translate_store_errors
from minrl.core import keys
from minrl.core.addresses import redact_credentials
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.values import read_yaml
from minrl.records.tracking.store import search_runs_by_tags

DATABASE_SUFFIXES = (".db", ".sqlite", ".sqlite3")
PARENT_TAG = "mlflow.parent"  # the tag that `_tag_parent_runs` adds
_RUN_NAME = "mlflow.runName"
_RUNS_SQL = "SELECT run_uuid, name, start_time FROM runs WHERE experiment_id = ? AND lifecycle_stage = 'active'"
_METRICS_SQL = (
    "SELECT key, step, CASE WHEN is_nan THEN NULL ELSE value END FROM metrics WHERE run_uuid = ? ORDER BY rowid"
)


class NoStoreError(ConfigError):
    """A database belongs to another program than MLflow."""


def read_mlflow_database(file: Path, experiment: str | None) -> list[LoggedRun]:
    """The runs of an experiment in a SQLite file. Raises `ConfigError` if it is not a database of MLflow."""
    try:
        with closing(sqlite3.connect(f"{file.resolve().as_uri()}?mode=ro", uri=True)) as database:
            execute = database.execute
            ids = dict(
                execute("SELECT name, experiment_id FROM experiments WHERE lifecycle_stage = 'active'").fetchall()
            )
            non_empty = {number for (number,) in execute("SELECT DISTINCT experiment_id FROM runs")}
            experiment_id = ids[
                _choose_experiment([name for name in ids if ids[name] in non_empty], experiment, str(file))
            ]
            stored, runs = execute(_RUNS_SQL, (experiment_id,)).fetchall(), {}
            params, tags = (
                _group_by_run(execute(f"SELECT run_uuid, key, value FROM {table}")) for table in ("params", "tags")
            )
            for run_id, name, started in stored:
                rows = execute(_METRICS_SQL, (run_id,))
                runs[run_id] = _build_logged_run(
                    str(name or run_id), params[run_id], tags[run_id], started, rows, str(file)
                )
            return _tag_parent_runs(runs)
    except sqlite3.DatabaseError as error:
        raise NoStoreError(f"{file} cannot be read as a database of MLflow: {error}") from error


def read_mlruns_folder(folder: Path, experiment: str | None) -> list[LoggedRun]:
    """The runs of an experiment in an ``mlruns`` folder."""
    folders = {str(_read_meta_yaml(meta).get("name")): meta.parent for meta in sorted(folder.glob("*/meta.yaml"))}
    non_empty = [name for name, experiment_dir in folders.items() if any(experiment_dir.glob("*/metrics"))]
    experiment_dir = folders[_choose_experiment(non_empty, experiment, str(folder))]
    runs = {}
    for run in sorted(path.parent for path in experiment_dir.glob("*/meta.yaml")):
        meta = _read_meta_yaml(run / "meta.yaml")
        if meta.get("lifecycle_stage") == "deleted":
            continue
        params, tags = (_read_text_files(run / kind) for kind in ("params", "tags"))
        rows = _read_metric_files(run / "metrics")
        runs[run.name] = _build_logged_run(
            str(meta.get("run_name")), params, tags, meta.get("start_time"), rows, str(folder)
        )
    return _tag_parent_runs(runs)


def read_mlflow_server(uri: str, experiment: str | None) -> list[LoggedRun]:
    """The runs of an experiment on a tracking server."""
    with translate_store_errors(uri):
        store = open_store(uri)
        client = store.client
        ids = {
            experiment.name: experiment.experiment_id
            for experiment in client.search_experiments()
            if client.search_runs([experiment.experiment_id], max_results=1)
        }
        experiment_id = ids[_choose_experiment(ids, experiment, redact_credentials(uri))]
        stored = [to_stored_run(run) for run in search_runs_by_tags(client, experiment_id, {})]
        runs = {}
        for run, history in zip(stored, store.read_histories(stored, ("*",)), strict=True):
            name = run.tags.get(_RUN_NAME) or run.run_id
            started = int(run.started_ms or 0)
            runs[run.run_id] = LoggedRun(
                name, redact_credentials(uri), dict(run.params), _history_to_series(history), started, tags=run.tags
            )
        return _tag_parent_runs(runs)


def _tag_parent_runs(runs: Mapping[str, LoggedRun]) -> list[LoggedRun]:
    """The runs without MLflow's own tags.

    Those that only group other runs get the tag `PARENT_TAG`. runs: by their id.
    """
    parents = {run.tags.get(keys.TAG_PARENT) for run in runs.values()}
    marked = []
    for run_id, run in runs.items():
        tags = {key: value for key, value in run.tags.items() if not key.startswith("mlflow.")}
        is_parent = tags.get(keys.TAG_KIND) == "sweep" or (run_id in parents and not run.metrics)
        is_own = keys.TAG_KIND in tags
        metrics = {key: series for key, series in run.metrics.items() if not (is_own and keys.is_page_metric(key))}
        marked.append(replace(run, metrics=metrics, tags=tags | ({PARENT_TAG: "true"} if is_parent else {})))
    return marked


def _choose_experiment(experiments: Iterable[str], requested: str | None, source: str) -> str:
    names = sorted(experiments)
    if requested is not None and requested not in names:
        hint = f"{did_you_mean(requested, names)}; it has {', '.join(names)}"
        raise ConfigError(f"{source} has no experiment {requested!r}{hint}")
    if not names:
        raise ConfigError(f"{source} has no experiment with runs")
    if requested is None and len(names) > 1:
        raise ConfigError(f"{source} has {len(names)} experiments: name one with --experiment ({', '.join(names)})")
    return requested or names[0]


def _build_logged_run(
    name: str,
    params: Mapping[str, str],
    tags: Mapping[str, str],
    started: Any,
    rows: Iterable[tuple[str, int, float | None]],
    source: str,
) -> LoggedRun:
    log = MetricCollector()
    for key, step, value in rows:
        log.add(key, step, np.nan if value is None else value)
    metrics, repeated = log.build_metrics()
    return LoggedRun(tags.get(_RUN_NAME) or name, source, dict(params), metrics, int(started or 0), repeated, tags)


def _history_to_series(history: MetricHistory) -> dict[str, StepSeries]:
    metrics = {}
    for index, key in enumerate(history.keys):
        mask = history.key == index
        metrics[key] = history.step[mask], history.value[mask]
    return sort_and_deduplicate(metrics, is_log=True)[0]


def _group_by_run(rows: Iterable[tuple[str, str, str]]) -> dict[str, dict[str, str]]:
    by_run: dict[str, dict[str, str]] = defaultdict(dict)
    for run_id, key, value in rows:
        by_run[run_id][key] = value
    return by_run


def _read_meta_yaml(file: Path) -> Mapping[str, Any]:
    content = read_yaml(file)
    return content if isinstance(content, dict) else {}


def _read_text_files(folder: Path) -> dict[str, str]:
    files = [file for file in folder.rglob("*") if file.is_file()]
    return {file.relative_to(folder).as_posix(): file.read_text("utf-8", "replace") for file in files}


def _read_metric_files(folder: Path) -> Iterable[tuple[str, int, float]]:
    """The values of all metrics. Each metric has a file with one line per value: time, value, step."""
    for key, text in _read_text_files(folder).items():
        for line in text.splitlines():
            parts = line.split()
            if len(parts) >= 2:
                yield key, int(parts[2]) if len(parts) > 2 else 0, float(np.float64(parts[1]))
