"""Keeps the result on each problem next to its mean, until it is in the table of a study."""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from functools import cached_property

import numpy as np
import numpy.typing as npt
import pandas as pd
import pyarrow as pa

from minrl.analysis.imports import StepSeries
from minrl.analysis.imports.groups import split_indices_by_group
from minrl.analysis.runs.problems import (
    PROBLEMS_SCHEMA,
    matches_logged_value,
)
from minrl.analysis.runs.stores.history import Floats, Ints

ProblemIds = npt.NDArray[np.object_]
_MAX_ID_CHARS = 100  # characters


@dataclass(frozen=True)
class LoggedProblemScores:
    """The result on each problem, for one run, metric and step. All arrays have the shape [num_problems].

    responses: their number for each problem.
    """

    ids: ProblemIds
    values: Floats
    responses: Ints | None = None

    @cached_property
    def mean(self) -> float:
        return float(self.values.mean())

    @cached_property
    def weighted(self) -> LoggedProblemScores:
        """The scores weighted by their responses, so that their mean is the mean over all responses."""
        if self.responses is None or self.responses.min() == self.responses.max():
            return self
        return replace(self, values=self.values * self.responses / self.responses.mean(), responses=None)

    def match_logged_mean(self, logged: float, unit: int = 1) -> LoggedProblemScores | None:
        """The scores times `unit`, if `logged` is their mean over problems or over responses. Otherwise None."""
        matched = next(
            (scores for scores in (self, self.weighted) if matches_logged_value(unit * scores.mean, logged)), None
        )
        return matched if matched is None or unit == 1 else replace(matched, values=unit * matched.values)


ScoresByStep = Mapping[int | None, LoggedProblemScores]  # None: a final result that has no step yet


def is_problem_text(name: str) -> bool:
    """Whether a cell holds the text of a problem, and not its id."""
    return " " in name or len(name) > _MAX_ID_CHARS


def average_problems(steps: Ints, problems: ProblemIds, values: Floats) -> tuple[StepSeries, ScoresByStep]:
    """For each step, the mean over problems, and each problem's score: the mean over its responses."""
    by_step: dict[int | None, LoggedProblemScores] = {}
    for rows in split_indices_by_group(steps):
        codes, ids = pd.factorize(problems[rows])
        responses = np.bincount(codes)
        by_step[int(steps[rows[0]])] = LoggedProblemScores(ids, np.bincount(codes, values[rows]) / responses, responses)
    return (np.array(list(by_step), np.int64), np.array([scores.mean for scores in by_step.values()])), by_step


def select_scores_matching_means(
    metrics: Mapping[str, StepSeries], scores: Mapping[str, ScoresByStep]
) -> dict[str, dict[int, LoggedProblemScores]]:
    """By metric and step, the scores of a run whose mean equals the logged value. Other scores are dropped.

    Scores without a step belong to the metric's last step.
    """
    matching: dict[str, dict[int, LoggedProblemScores]] = defaultdict(dict)
    for key in scores:
        if key in metrics:
            logged = values_by_step(metrics[key])
            for step, result in sorted(scores[key].items(), key=lambda pair: pair[0] is not None):
                target_step = max(logged, default=0) if step is None else step
                if target_step in logged and (matched := result.match_logged_mean(logged[target_step])):
                    matching[key][target_step] = matched
    return dict(matching)


def values_by_step(series: StepSeries) -> dict[int, float]:
    return dict(zip(series[0].tolist(), series[1].tolist(), strict=True))


def build_problems_table(scores: Iterable[tuple[str, str, int, LoggedProblemScores]]) -> pa.Table | None:
    """The table of `analysis.runs.problems` from run id, key, step and scores. None without any."""
    rows = list(scores)
    if not rows:
        return None
    run_ids, keys, steps, results = zip(*rows, strict=True)
    indices = np.repeat(np.arange(len(results)), [len(result.ids) for result in results])
    columns = {
        "key": pa.array(keys).take(indices),
        "problem_id": np.concatenate([result.ids for result in results]),
        "value": np.concatenate([result.values for result in results]),
        "step": pa.array(steps).take(indices),
        "run_id": pa.array(run_ids).take(indices),
    }
    return pa.table(columns, schema=PROBLEMS_SCHEMA)


def equal_up_to_rounding(first: npt.ArrayLike, second: npt.ArrayLike) -> bool:
    """Whether the values are equal, apart from rounding."""
    return bool(np.allclose(first, second, rtol=1e-3, atol=5e-5, equal_nan=True))


def metrics_conflict(first: Mapping[str, StepSeries], second: Mapping[str, StepSeries]) -> bool:
    """Whether two runs have different values for the same metric and step, beyond rounding."""
    for key in first.keys() & second.keys():
        _, first_indices, second_indices = np.intersect1d(
            first[key][0], second[key][0], assume_unique=True, return_indices=True
        )
        if not equal_up_to_rounding(first[key][1][first_indices], second[key][1][second_indices]):
            return True
    return False
