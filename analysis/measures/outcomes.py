"""Reduces a run's curve to its final value."""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import Any

import pandas as pd

from minrl.analysis.measures.end_scores import STEADY_SCORE, EndScoreResolver
from minrl.analysis.measures.endpoints import AFTER, LATE, METRIC_PREFIX, choose_runs_measure, get_endpoint
from minrl.analysis.measures.histories import RunHistories
from minrl.analysis.runs import Runs
from minrl.analysis.runs.contents import find_standard_runs
from minrl.analysis.runs.replicates import BASE_SEED
from minrl.core import keys

_AVERAGE = re.compile(r"val/(?P<set>[^/]+)/" + keys.AVERAGE_AT + r"(?P<k>\d+)")

_SECTIONS = {"final_score": "final", "averaged_score": "averaged"}
_FINAL = re.compile(r"(?P<section>final|averaged)/(?P<set>[^/]+)/" + keys.AVERAGE_AT + r"(?P<k>\d+)")


def compute_late_means(runs: Runs, key: str, histories: RunHistories | None = None) -> pd.Series[Any]:
    """The metric `key` as comparisons measure it, by run_id: its mean over the last quarter of each run's steps.

    For the final evaluation this is its value. An accuracy keeps its last value after a run has diverged or was
    stopped. Otherwise a run that has not reached its last step has NaN.

    histories: those of `runs`, which saves reading them again.
    """
    values = (histories or RunHistories(runs)).measure(get_endpoint(METRIC_PREFIX + key, choose_runs_measure(runs)))
    return values.where(runs.runs["state"].isin(keys.ENDED).to_numpy(dtype=bool))


def find_end_accuracy_key(runs: Runs, key: str) -> str:
    """The metric that compares final accuracies, for the held-out accuracy `key` over all problems.

    This is the evaluation after training that `STEADY_SCORE` stands for in all finished runs (`EndScoreResolver`), and
    otherwise `key`.
    """
    return _find_final_eval_keys(runs).get(keys.VAL_ALL, (key, 0))[0]


def find_end_accuracy_keys(runs: Runs) -> dict[str, tuple[str, int]]:
    """Like `find_end_accuracy_key`, for every held-out set: the metric with its k."""
    final_keys = _find_final_eval_keys(runs)
    return {name: final_keys.get(name, periodic_key) for name, periodic_key in find_held_out_keys(runs).items()}


def _find_final_eval_keys(runs: Runs) -> dict[str, tuple[str, int]]:
    """Like `find_held_out_keys`, for the evaluation after training.

    Empty unless comparisons use it (`EndScoreResolver`).
    """
    matches = _match_final_accuracies(runs)
    if not any(match["set"] == keys.VAL_ALL for match in matches):
        return {}
    ended = runs.runs.loc[runs.runs["state"].isin(keys.ENDED), "run_id"]
    section = _SECTIONS.get(EndScoreResolver(RunHistories(runs)).resolve(STEADY_SCORE, list(ended)))
    by_set = {match["set"]: (match[0], int(match["k"])) for match in matches if match["section"] == section}
    return _to_result_keys(runs, by_set)


def _match_final_accuracies(runs: Runs) -> list[re.Match[str]]:
    """The accuracies of the evaluations after training, with the largest k last."""
    return sorted(filter(None, map(_FINAL.fullmatch, runs.logged)), key=lambda match: int(match["k"]))


def find_command_evaluation_keys(runs: Runs) -> dict[str, str]:
    """The accuracy of each set that the command `evaluate` has reported. Empty unless all runs are custom trainers'."""
    if not runs.are_trials or find_standard_runs(runs.runs).any():
        return {}
    return {match["set"]: match[0] for match in _match_final_accuracies(runs) if match["section"] == "final"}


def _to_result_keys(runs: Runs, by_set: dict[str, tuple[str, int]]) -> dict[str, tuple[str, int]]:
    """Replaces each accuracy by the score of the same evaluation, if that is the result. Levels have no score."""
    measure = choose_runs_measure(runs)
    if measure.is_share:
        return by_set
    scores = {name: (f"{key.rpartition('/')[0]}/{measure.metric}", k) for name, (key, k) in by_set.items()}
    return {name: (key, k) for name, (key, k) in scores.items() if key in runs.logged}


def is_averaged_weights_key(key: str) -> bool:
    """Whether a metric is one of the averaged weights."""
    return keys.split_evaluation_key(key)[1].startswith("averaged/")


def describe_final_evaluation(key: str) -> str:
    """The evaluation after training that logs this metric, in words."""
    name = keys.split_evaluation_key(key)[0]
    evaluation = "the final evaluation" if name is None else f"the evaluation {name}"
    return f"{evaluation} of averaged weights" if is_averaged_weights_key(key) else evaluation


def label_end_metric(key: str, subject: str) -> tuple[str, str]:
    """The time and the subject that describe an accuracy at the end: ``final`` or ``late``, and ``math500``."""
    if is_averaged_weights_key(key):
        return "", f"{subject} of averaged weights"
    return AFTER if key.startswith(keys.AFTER_TRAINING) else LATE, subject


def has_single_runs(runs: Runs) -> bool:
    """Whether each grid cell has only one run."""
    return bool(runs.runs["point"].is_unique)


def list_base_seed_per_run(runs: Runs) -> list[Any]:
    """The base model's seed of each run, in the order of the run table."""
    return list(runs.runs.get(BASE_SEED, pd.Series(0, index=runs.runs.index)))


def read_step_0_values(runs: Runs, key: str) -> pd.Series[Any]:
    """The metric `key` at step 0, before the first update, by base model and seed.

    Runs with the same base model and seed evaluate the same model with the same random numbers, so they count as one
    measurement.
    """
    rows = runs.metrics[(runs.metrics["key"] == key) & (runs.metrics["step"] == 0)]
    by_run = rows.groupby("run_id", observed=True)["value"].mean().reindex(runs.runs["run_id"])
    table = runs.runs[["seed"]].assign(base=runs.runs.get(BASE_SEED, 0), value=by_run.to_numpy(dtype="float64"))
    values: pd.Series[Any] = table.groupby(["base", "seed"])["value"].mean()
    return values


def find_held_out_keys(runs: Runs) -> dict[str, tuple[str, int]]:
    """For each held-out set, the metric of its average@k with the largest logged k, and this k.

    Without a rule for "correct", it is the metric of the set's mean score.

    "all" comes first, levels of difficulty last. A set that contains all problems is left out, because it would repeat
    "all".
    """
    by_set: dict[str, tuple[str, int]] = {}
    for key in runs.logged:
        if (match := _AVERAGE.fullmatch(key)) and int(match["k"]) > by_set.get(match["set"], ("", 0))[1]:
            by_set[match["set"]] = (key, int(match["k"]))
    distinct = {
        name: key_and_k for name, key_and_k in by_set.items() if not covers_all_problems(runs, name, set(by_set))
    }
    return dict(
        sorted(
            _to_result_keys(runs, distinct).items(),
            key=lambda item: (item[0] != keys.VAL_ALL, _is_difficulty_level(item[0]), item[0]),
        )
    )


def covers_all_problems(runs: Runs, name: str, names: Collection[str]) -> bool:
    """Whether the held-out set `name` contains all problems, and therefore has the same values as "all".

    This is the case if it is the only set, or the only level of difficulty, and had the same accuracy in every run at
    every step. Comparing the accuracy is necessary because problems without a difficulty belong to no level.
    """
    others = [other for other in names if other != name and _is_difficulty_level(other) == _is_difficulty_level(name)]
    if name == keys.VAL_ALL or set(others) - {keys.VAL_ALL}:
        return False
    return runs.cached((covers_all_problems, name), lambda: _matches_overall_accuracy(runs, name))


def _matches_overall_accuracy(runs: Runs, name: str) -> bool:
    tables = []
    for set_name in (name, keys.VAL_ALL):
        set_keys = [key for key in runs.logged if (match := _AVERAGE.fullmatch(key)) and match["set"] == set_name]
        rows = runs.metrics.loc[runs.metrics["key"].isin(set_keys), ["run_id", "step", "value"]]
        tables.append(rows.sort_values(["run_id", "step", "value"], ignore_index=True))
    return tables[0].equals(tables[1])


def _is_difficulty_level(name: str) -> bool:
    return name.startswith(keys.LEVEL)
