"""The named evaluations that runs have besides their planned one."""

import json
from collections.abc import Mapping
from dataclasses import replace
from typing import NamedTuple

import numpy as np
import pandas as pd

from minrl.analysis.runs import Runs
from minrl.analysis.runs.frames import EVALUATIONS
from minrl.analysis.runs.stores.history import MetricHistory
from minrl.core import keys
from minrl.core.errors import ConfigError, did_you_mean
from minrl.records.directory import TrialRecord
from minrl.records.plan import Plan
from minrl.records.planned_results import HEADLINE as HEADLINE
from minrl.records.planned_results import NO_FOLDER, PlannedResults
from minrl.records.reevaluation import select_results

_ALL_FOLDERS = (*keys.FINAL_FOLDERS, keys.RESPONSES_FOLDER)


class LoggedEvaluation(NamedTuple):
    """How one run was evaluated.

    settings: those that differ from the trial's. fingerprint: of these settings, their data and their problems.
    folder: the prefix of its tables in the store, if that is not the prefix of its metrics.
    result: the key of its result (`records.planned_results`), if that is not the fingerprint.
    files: the names and versions of the further files and variables that its code has read. written: its outputs.
    """

    settings: tuple[str, ...] = ()
    fingerprint: str = ""
    folder: str | None = None
    result: str = ""
    files: tuple[tuple[str, str], ...] = ()
    written: tuple[str, ...] = ()

    @property
    def key(self) -> str:
        return self.result or self.fingerprint


def parse_logged_evaluations(text: str | None) -> dict[str, LoggedEvaluation]:
    """A value of the column `EVALUATIONS`, by name. Other text, as from an edited tag, describes none."""
    try:
        return {
            name: LoggedEvaluation(
                tuple(map(str, entry["settings"])),
                str(entry["fingerprint"]),
                entry.get("folder"),
                str(entry.get("result", "")),
                tuple((str(file), str(version)) for file, version in entry.get("files", ())),
                tuple(map(str, entry.get("written", ()))),
            )
            for name, entry in json.loads(text or "{}").items()
        }
    except ValueError, KeyError, TypeError, AttributeError:
        return {}


def format_logged_evaluations(evaluations: Mapping[str, LoggedEvaluation]) -> str | None:
    return json.dumps({name: entry._asdict() for name, entry in evaluations.items()}) if evaluations else None


def follow_plan(table: pd.DataFrame, history: MetricHistory, plan: Plan | None) -> tuple[pd.DataFrame, MetricHistory]:
    """Leaves out the results that the plan does not ask for. MLflow and the archives of 0.9 may still have them.

    The others are results of one evaluation of the sweep, however it was spelled then. So they get one fingerprint.
    """
    if plan is None or EVALUATIONS not in table:
        return table, history
    planned = {entry.get("trial_id"): PlannedResults.from_entry(entry, plan) for entry in plan.get("trials", ())}
    fingerprints: dict[str, str] = {}
    column, is_kept = [], np.ones((len(history.run_ids), len(history.keys)), bool)
    row_by_run = {run: row for row, run in enumerate(history.run_ids)}
    names = np.array([_find_evaluation_name(key) for key in history.keys], object)
    for run, trial, text in zip(table["run_id"], table["trial_id"], table[EVALUATIONS].fillna(""), strict=True):
        logged, results = parse_logged_evaluations(text), planned.get(trial, PlannedResults())
        for name, entry in list(logged.items()):
            if entry.key and not results.shows(name, entry.key):
                logged[name] = LoggedEvaluation(folder=NO_FOLDER)
                is_kept[row_by_run.get(run, slice(0)), names == name] = False
            elif entry.key and name in results.keys:
                fingerprint = fingerprints.setdefault(name, entry.fingerprint)
                logged[name] = entry._replace(fingerprint=fingerprint, result=entry.key)
        column.append(format_logged_evaluations(logged))
    table = table.assign(**{EVALUATIONS: pd.array(column, "string")})
    if is_kept.all():
        return table, history
    history = history.take_rows(np.flatnonzero(is_kept[history.run, history.key]))
    used = {history.keys[code] for code in np.unique(history.key)}
    return table, history.drop_metrics(lambda key: key not in used and key.startswith(keys.AFTER_TRAINING))


def _find_evaluation_name(key: str) -> str | None:
    """None for a metric of training."""
    return keys.split_evaluation_key(key)[0] or HEADLINE if key.startswith(keys.AFTER_TRAINING) else None


def read_logged_evaluations(runs: Runs) -> Mapping[str, Mapping[str, LoggedEvaluation]]:
    """The evaluations by name, for each run_id."""
    return runs.cached(
        read_logged_evaluations, lambda: {run: _drop_hidden(logged) for run, logged in _read_with_hidden(runs).items()}
    )


def _drop_hidden(logged: Mapping[str, LoggedEvaluation]) -> dict[str, LoggedEvaluation]:
    return {name: entry for name, entry in logged.items() if entry.folder != NO_FOLDER}


def _read_with_hidden(runs: Runs) -> Mapping[str, Mapping[str, LoggedEvaluation]]:
    rows = zip(runs.read_column("run_id"), runs.read_column(EVALUATIONS), strict=True)
    return runs.cached(LoggedEvaluation, lambda: {run: parse_logged_evaluations(text) for run, text in rows})


def list_evaluation_names(runs: Runs) -> list[str]:
    """The named evaluations that any of the runs has, sorted."""
    names = (keys.split_evaluation_key(key)[0] for key in runs.logged if key.startswith(keys.EVALUATIONS))
    return sorted({name for name in names if name})


def select_evaluation(runs: Runs, name: str) -> Runs:
    """The runs with the evaluation `name` in the place of the planned one. Raises `ConfigError` if none has it."""
    names = list_evaluation_names(runs)
    if name not in names:
        known = f"it has {', '.join(names)}" if names else "it has only the planned one"
        raise ConfigError(f"{runs.sweep} has no evaluation {name!r}{did_you_mean(name, names)}; {known}")
    prefix = keys.evaluation_key(name, "")
    planned_keys = [key for key in runs.logged if key.startswith(keys.PLANNED_SECTIONS)]
    metrics = runs.metrics[~runs.metrics["key"].isin(planned_keys)]
    metrics = metrics.assign(key=metrics["key"].astype("str").str.removeprefix(prefix).astype("category"))
    column = []
    for logged in _read_with_hidden(runs).values():
        others = {other: entry for other, entry in logged.items() if other not in (name, HEADLINE)}
        chosen = logged.get(name, LoggedEvaluation())
        folder = prefix if chosen.folder is None else chosen.folder
        column.append(format_logged_evaluations({**others, HEADLINE: chosen._replace(folder=folder)}))
    table = runs.runs.assign(**{EVALUATIONS: pd.array(column, "string")})
    return replace(runs, runs=table, metrics=metrics.reset_index(drop=True))


def list_evaluation_folders(runs: Runs, with_responses: bool = False) -> list[str]:
    """The folders with the results on each problem, for the planned evaluation and the named ones."""
    names = [None, *list_evaluation_names(runs)]
    folders = _ALL_FOLDERS if with_responses else keys.FINAL_FOLDERS
    return [keys.evaluation_key(name, folder) for name in names for folder in folders]


def find_stored_folder(folder: str, runs: Runs, run_id: str) -> str:
    """Where the store has a run's tables of `folder`, such as ``final`` or ``evaluations/svamp/final``."""
    name, section = keys.split_evaluation_key(folder)
    entry = _read_with_hidden(runs)[run_id].get(name or HEADLINE) if section in _ALL_FOLDERS else None
    return folder if entry is None or entry.folder is None else entry.folder + section


def describe_evaluations_for_archive(runs: Runs) -> pd.DataFrame:
    """The run table for an archive. That has all tables under the prefix of their metrics, and no evaluation.json."""
    if EVALUATIONS not in runs.runs:
        return runs.runs
    column = []
    for run_id, logged in read_logged_evaluations(runs).items():
        results = select_results(TrialRecord(runs.folders[run_id])) if logged and run_id in runs.folders else {}
        entries = {name: entry._replace(folder=None) for name, entry in logged.items()}
        for name in entries.keys() & results.keys():
            entries[name] = entries[name]._replace(**results[name].describe_files())
        column.append(format_logged_evaluations(entries))
    return runs.runs.assign(**{EVALUATIONS: pd.array(column, "string")})
