"""Keeps the result on each problem next to its mean, until it is in the table of a study."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

import numpy as np
import numpy.typing as npt
import pandas as pd
import pyarrow as pa

from minrl.analysis.runs.problems import (
    PROBLEMS_SCHEMA,
    classify_problem_ids,
    make_positional_ids,
    matches_logged_value,
)
from minrl.analysis.runs.stores.history import Floats, Ints
from minrl.extras.imports import StepSeries

ProblemIds = npt.NDArray[np.object_]
_MAX_ID_CHARS = 100  # characters


@dataclass(frozen=True)
class LoggedProblemScores:
    """The result on each problem, for one run, metric and step. All arrays have the shape [num_problems].

    responses: their number for each problem. other_ids: from a column such as ``idx``, if `ids` are from texts.
    """

    ids: ProblemIds
    values: Floats
    responses: Ints | None = None
    other_ids: ProblemIds | None = None

    @property
    def fallback_ids(self) -> ProblemIds:
        return self.ids if self.other_ids is None else self.other_ids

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


def merge_shard_scores(shards: Sequence[LoggedProblemScores]) -> LoggedProblemScores:
    """The scores of all shards. If each shard numbers its problems from the start, only their positions are left."""
    ids = np.concatenate([shard.ids for shard in shards])
    values = np.concatenate([shard.values for shard in shards])
    if classify_problem_ids(ids) == "position" or (len(set(ids)) < len(ids) and all(map(str.isdigit, ids))):
        return LoggedProblemScores(np.array(make_positional_ids(len(ids)), object), values)
    indices, problems = pd.factorize(ids)
    return LoggedProblemScores(problems, np.bincount(indices, values) / np.bincount(indices))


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


def align_problem_ids(
    scores: Sequence[Mapping[str, Mapping[int, LoggedProblemScores]]],
) -> list[dict[str, Mapping[int, LoggedProblemScores]]]:
    """Names the problems of a metric by their `other_ids` if some runs have no texts, or if their prompts differ."""
    runs = [dict(run) for run in scores]
    for key in {key for run in runs for key in run}:
        with_key = [run for run in runs if key in run]
        if _needs_fallback_ids([run[key][max(run[key])] for run in with_key]):
            for run in with_key:
                run[key] = {step: replace(old, ids=old.fallback_ids) for step, old in run[key].items()}
    return runs


def _needs_fallback_ids(last_scores: Sequence[LoggedProblemScores]) -> bool:
    """Whether the runs share no problem by `ids`, but do by `other_ids`.

    Row numbers are no evidence that two different prompts are the same problem, so they count only if a run has no
    texts.
    """
    lacking = [last.other_ids is None for last in last_scores]
    others = [last.fallback_ids for last in last_scores]
    if all(lacking) or _have_common_id([last.ids for last in last_scores]) or not _have_common_id(others):
        return False
    are_row_numbers = all(map(str.isdigit, others[0])) and max(map(int, others[0])) <= len(others[0])
    return not are_row_numbers or any(lacking)


def _have_common_id(ids: Sequence[ProblemIds]) -> bool:
    return bool(set(ids[0]).intersection(*ids[1:]))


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
