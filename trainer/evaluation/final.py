"""Stores the final evaluation of a trial with the trial: its metrics, and which problems were solved.

A trial saves its model before this evaluation. The first trial that ends also evaluates the base model (`base_model`).

The greedy result is the same evaluation at temperature 0, with one response. It is graded after the sampled responses,
so it cannot change their scores.
"""

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from statistics import fmean

from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.rollout import Group, Verdict
from minrl.core.seeds import derive_seed
from minrl.records.directory import MetricLine, TrialRecord
from minrl.records.reevaluation import write_final_evaluation
from minrl.records.samples import ResponseRow
from minrl.trainer.evaluation.metrics import rows_by_set_and_difficulty
from minrl.trainer.evaluation.size import EvaluationSize
from minrl.trainer.rewards.accuracy import (
    compute_accuracy_metrics,
    compute_pass_at_k_curve,
    compute_score_metrics,
    macro_average_over_sets,
)


@dataclass(frozen=True)
class AveragedWeightsResult:
    """The graded groups of the averaged weights, and the power with which these were averaged."""

    groups: Sequence[Group]
    power: float


def final_evaluation_seed(seed: int) -> int:
    """The seed for a trial's final evaluation. Variants share random numbers, and different seeds are independent."""
    return derive_seed(seed, "reevaluate")


def save_final_evaluation(
    record: TrialRecord,
    step: int,
    groups: Sequence[Group],
    size: EvaluationSize,
    seconds: float,
    averaged: AveragedWeightsResult | None = None,
    base: Mapping[str, float] | None = None,
    greedy: Mapping[str, float] | None = None,
    by_set: bool = False,
    left_out: int = 0,
    responses: Sequence[ResponseRow] = (),
) -> MetricLine:
    """Stores the evaluation of the policy after `step` in the folder `record`, and returns its metrics.

    base: the metrics of the base model in the same evaluation. greedy: those of the greedy responses.
    by_set: `evaluation.mean_of_sets`. left_out: the number of problems that do not count. responses: those to save.
    """
    last_k = size.k if averaged is None else size.last_weights_k or size.k
    metrics = compute_final_metrics(groups, last_k, keys.final_key, by_set) | {keys.timing_key("final"): seconds}
    if averaged is not None:
        metrics |= compute_final_metrics(averaged.groups, size.k, keys.averaged_key, by_set) | {
            keys.AVERAGE_POWER: averaged.power
        }
    for key, value in (base or {}).items():
        metrics[key] = value
        section, _, name = key.rpartition("/")
        if name == keys.average_at(size.k):  # it estimates the same for every k, and comparisons match the names
            metrics[f"{section}/{keys.average_at(last_k)}"] = value
    if left_out:
        metrics[keys.final_key(keys.VAL_ALL, keys.LEFT_OUT)] = float(left_out)
    line = MetricLine(step, time.time_ns() // 1_000_000, {**metrics, **(greedy or {})})
    write_final_evaluation(record, line, size.to_dict(), groups, () if averaged is None else averaged.groups, responses)
    return line


def compute_final_metrics(
    groups: Sequence[Group], k: int, make_key: Callable[[str, str], str] = keys.final_key, by_set: bool = False
) -> dict[str, float]:
    """The metrics of graded groups of k responses, by set and by difficulty. `make_key` makes their keys.

    by_set: the overall metrics are means over the sets (`evaluation.mean_of_sets`).
    """
    subsets = rows_by_set_and_difficulty(groups)
    sets = {
        keys.VAL_ALL: range(len(groups)),
        **{keys.task_set_name(name): rows for name, rows in subsets["sets"].items()},
    }
    metrics = {make_key(keys.VAL_ALL, keys.PROBLEMS): float(len(groups))}
    for name, rows in sets.items():
        members = [groups[row] for row in rows]
        values = (
            compute_accuracy_metrics(members, k) | compute_pass_at_k_curve(members, k) | compute_score_metrics(members)
        )
        values[keys.CUT_OFF] = fmean(each.finish_reason == "length" for group in members for each in group.rollouts)
        values[keys.UNPARSABLE] = fmean(each == Verdict.unparsable for group in members for each in group.verdicts)
        metrics |= {make_key(name, key): value for key, value in values.items()}
    if by_set:
        metrics |= {make_key(keys.VAL_ALL, key): value for key, value in macro_average_over_sets(groups, k).items()}
    for difficulty, rows in subsets["difficulties"].items():
        average = compute_accuracy_metrics([groups[row] for row in rows], k)[keys.average_at(k)]
        metrics[make_key(keys.level_set_name(difficulty), keys.average_at(k))] = average
    return metrics


def compute_greedy_metrics(groups: Sequence[Group], is_averaged: bool, by_set: bool) -> dict[str, float]:
    """The metrics of a trial's greedy responses. `is_averaged`: they are from the averaged weights."""
    make_key = keys.averaged_key if is_averaged else keys.final_key
    return select_greedy_metrics(compute_final_metrics(groups, 1, make_key, by_set))


def select_greedy_metrics(metrics: Mapping[str, float]) -> dict[str, float]:
    """The accuracies and scores of a greedy evaluation with k = 1, under their greedy names."""
    greedy_names = {keys.average_at(1): keys.GREEDY_ACCURACY, keys.SCORE: keys.GREEDY_SCORE}
    selected = {}
    for key, value in metrics.items():
        section, _, name = key.rpartition("/")
        if name in greedy_names:
            selected[f"{section}/{greedy_names[name]}"] = value
    return selected


def describe_greedy_error(error: ConfigError, is_base: bool = False) -> str:
    """The warning for custom code that fails on the greedy responses, for example because it needs larger groups."""
    model = "base model" if is_base else "trained model"
    return f"the {model} has no greedy result: {error}"
