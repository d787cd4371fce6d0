"""Computes a model's metrics from graded groups, with their uncertainty. Pure.

The units are problems, not responses: all k responses to a problem share its difficulty, so an interval over responses
would be too narrow. Undefined values are None, never zero: the interval of a single problem, the majority if a task
cannot compare answers, and the score if a task does not grade.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np
from scipy.special import stdtr, stdtrit

from minrl.core.rollout import Group, Verdict
from minrl.trainer.custom_code.task_protocols import AnsweringTask, Task
from minrl.trainer.evaluation.majority_vote import majority_vote_accuracy
from minrl.trainer.rewards.accuracy import compute_mean_score, estimate_pass_at_k, unclosed_thinking_share

CONFIDENCE_LEVEL = 0.95
ALL = "all"


@dataclass(frozen=True)
class ResponseLengthStats:
    """Response lengths in tokens, including the end of sequence; p50 is the median."""

    mean: float
    p10: float
    p50: float
    p90: float
    max: int


@dataclass(frozen=True)
class EvaluationMetrics:
    """The results of k responses to each of `problems`.

    - `average`: average@k, the mean over problems of the share of correct responses, with its 95% `interval`
    - `passed`: pass@j for j = 1, 2, 4, ..., k, unbiased (arXiv 2107.03374, equation 1)
    - majority: majority@k (`trainer.evaluation.majority_vote`)
    - `score`: the mean score over responses, for a task that grades
    - `cut_off`, `unparsable`, `timed_out`: the share of responses that reached the token limit, that had no readable
      answer, or whose check ran out of time
    - `all_wrong`, `mixed`, `all_correct`: the share of problems with such responses
    - `unclosed_thinking`: the share of responses that never close their thinking, if any response thinks
    """

    problems: int
    k: int
    average: float
    interval: tuple[float, float] | None
    passed: dict[int, float]
    majority: float | None
    score: float | None
    cut_off: float
    unparsable: float
    timed_out: float
    all_wrong: float
    mixed: float
    all_correct: float
    lengths: ResponseLengthStats
    unclosed_thinking: float | None = None


def compute_evaluation_metrics(task: Task, groups: Sequence[Group]) -> EvaluationMetrics:
    """The metrics of one or more groups, all of size k."""
    k = len(groups[0].rollouts)
    rollouts = [rollout for group in groups for rollout in group.rollouts]
    verdicts = [verdict for group in groups for verdict in group.verdicts]
    shares = per_problem_accuracies(groups)
    return EvaluationMetrics(
        problems=len(groups),
        k=k,
        average=_mean(shares),
        interval=accuracy_confidence_interval(shares),
        passed={
            j: _mean([estimate_pass_at_k(k, group.num_correct, j) for group in groups]) for j in pass_at_k_sizes(k)
        },
        majority=majority_vote_accuracy(task, groups) if isinstance(task, AnsweringTask) else None,
        score=compute_mean_score(groups),
        cut_off=_mean([rollout.finish_reason == "length" for rollout in rollouts]),
        unparsable=_mean([verdict is Verdict.unparsable for verdict in verdicts]),
        timed_out=_mean([verdict is Verdict.timed_out for verdict in verdicts]),
        all_wrong=_mean([group.all_wrong for group in groups]),
        mixed=_mean([group.mixed for group in groups]),
        all_correct=_mean([group.all_correct for group in groups]),
        lengths=_summarize_lengths([len(rollout.response_ids) for rollout in rollouts]),
        unclosed_thinking=unclosed_thinking_share(groups),
    )


def rows_by_set_and_difficulty(groups: Sequence[Group]) -> dict[str, dict[str, list[int]]]:
    """The row numbers of all groups, of each set and of each difficulty: {"all": {"all": ...}, "sets": ..., ...}."""
    sets: dict[str, list[int]] = {}
    difficulties: dict[str, list[int]] = {}
    for row, group in enumerate(groups):
        sets.setdefault(group.problem.split_set, []).append(row)
        difficulties.setdefault(group.problem.difficulty, []).append(row)
    return {
        ALL: {ALL: list(range(len(groups)))},
        "sets": dict(sorted(sets.items())),
        "difficulties": dict(sorted(difficulties.items())),
    }


def per_problem_accuracies(groups: Sequence[Group]) -> list[float]:
    """The share of correct responses to each problem."""
    return [group.num_correct / len(group.verdicts) for group in groups]


def pass_at_k_sizes(k: int) -> list[int]:
    """The values of j for pass@j: 1, 2, 4, ... and k."""
    return sorted({k, *(2**power for power in range(k.bit_length()))})


def accuracy_confidence_interval(shares: Sequence[float]) -> tuple[float, float] | None:
    """The 95% interval of the mean of problems' shares: Student's t over problems, within 0 and 1.

    If all shares are 0, or all are 1, there is no spread, but there is an exact bound. With a true mean of m, the
    probability of a share above 0 is at least m, so the probability of n zeros is at most (1 - m)**n. None for one
    problem, and if all shares are equal otherwise.
    """
    n, mean = len(shares), _mean(shares)
    if n < 2:
        return None
    if mean in (0.0, 1.0):
        bound = 1 - ((1 - CONFIDENCE_LEVEL) / 2) ** (1 / n)
        return (0.0, bound) if mean == 0 else (1 - bound, 1.0)
    half = t_interval_half_width(shares)
    return None if half is None else (max(0.0, mean - half), min(1.0, mean + half))


def t_interval_half_width(values: Sequence[float]) -> float | None:
    """Half the width of the mean's two-sided t interval; None if the values have no spread."""
    error = standard_error(values)
    return float(stdtrit(len(values) - 1, (1 + CONFIDENCE_LEVEL) / 2)) * error if error else None


def standard_error(values: Sequence[float]) -> float:
    """The standard error of the mean of at least one value; 0 if all are equal."""
    if max(values) == min(values):  # compared exactly, because rounding in the mean would leave a spread of 1e-17
        return 0.0
    return float(np.std(values, ddof=1)) / math.sqrt(len(values))


def _summarize_lengths(tokens: Sequence[int]) -> ResponseLengthStats:
    low, median, high = (float(value) for value in np.percentile(tokens, [10, 50, 90]))
    return ResponseLengthStats(_mean(tokens), low, median, high, max(tokens))


def _mean(values: Sequence[float]) -> float:
    return sum(values) / len(values)


# --- comparison -------------------------------------------------------------------------------------------------------
# Compares two models on the same problems, paired by problem.


@dataclass(frozen=True)
class PairedModelComparison:
    """The first model's average@k minus the second's: mean over problems, 95% interval, and two-sided p-value.

    Interval and p-value use Student's t on the differences per problem, so they agree at 0.05. Both are None if all
    differences are equal. `better`, `equal` and `worse` count problems by the first model's share of correct responses.
    """

    problems: int
    difference: float
    interval: tuple[float, float] | None
    p: float | None
    better: int
    equal: int
    worse: int


def compare_paired_by_problem(first: Sequence[Group], second: Sequence[Group]) -> PairedModelComparison:
    """Compares groups of the same problems in the same order. Raises ValueError for different problems."""
    if [group.problem for group in first] != [group.problem for group in second]:
        raise ValueError("the two models answered different problems")
    k = len(first[0].rollouts)  # subtracts counts, because equal differences of shares may differ in the last bit
    differences = [(group.num_correct - other.num_correct) / k for group, other in zip(first, second, strict=True)]
    mean = sum(differences) / len(differences)
    half = t_interval_half_width(differences)
    error = standard_error(differences)
    return PairedModelComparison(
        problems=len(differences),
        difference=mean,
        interval=None if half is None else (mean - half, mean + half),
        p=2 * float(stdtr(len(differences) - 1, -abs(mean) / error)) if error else None,
        better=sum(value > 0 for value in differences),
        equal=sum(value == 0 for value in differences),
        worse=sum(value < 0 for value in differences),
    )
