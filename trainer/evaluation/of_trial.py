"""Evaluates a trial's models: the last weights, the averaged ones, and the base model.

The planned evaluation and the named ones differ only in where the weights come from. So with the same settings, both
sample the same responses. The base model comes last, so it cannot affect anything else that a trial computes.
"""

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto
from functools import partial

from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.rollout import Group, Problem, Rollout
from minrl.records.directory import TrialRecord
from minrl.records.evaluation import Evaluation
from minrl.records.samples import ResponseRow
from minrl.trainer.custom_code.task_protocols import Task
from minrl.trainer.data.heldout_sample import list_eval_problems, select_fixed_sample
from minrl.trainer.evaluation.base_model import BASE_MODEL_SEED, BaseModelEvaluation
from minrl.trainer.evaluation.final import (
    AveragedWeightsResult,
    compute_greedy_metrics,
    describe_greedy_error,
    final_evaluation_seed,
    save_final_evaluation,
)
from minrl.trainer.evaluation.result_files import ResultFiles
from minrl.trainer.evaluation.sampling import LoadedModel, evaluate_model
from minrl.trainer.evaluation.saved_responses import iter_response_rows, select_saved_problems
from minrl.trainer.evaluation.size import EvaluationSize


class Weights(Enum):
    last = auto()
    averaged = auto()
    base = auto()


@dataclass(frozen=True)
class TrialModels:
    """The models of a trial that has ended after `step`.

    load: its result is valid until the next call. The calls have the order of `Weights`.
    average_power: None without averaged weights. base: None if the base model is not here.
    warn: gets a line if custom code fails on the greedy responses. That must not cost the trial its other results.
    record_problems: the number of problems whose responses are saved.
    """

    seed: int
    step: int
    load: Callable[[Weights], LoadedModel]
    average_power: float | None
    base: BaseModelEvaluation | None
    warn: Callable[[str], None]
    record_problems: int


def select_problems(evaluation: Evaluation, task: Task) -> Sequence[Problem]:
    """The problems of the evaluation, from its task."""
    left_out = set(evaluation.problems.left_out)
    heldout = list_eval_problems(task, evaluation.problems.tuning)
    kept = [problem for problem in heldout if problem.id not in left_out] if left_out else heldout
    return select_fixed_sample(kept, evaluation.problems.count)


def evaluate_trial_models(
    evaluation: Evaluation,
    models: TrialModels,
    problems: Sequence[Problem],
    folder: TrialRecord,
    size: EvaluationSize,
    describe_files: Callable[[], ResultFiles] = ResultFiles,
) -> None:
    """Runs the evaluation for all `models`, and stores its result in `folder`, described by `size`.

    describe_files: is called at the end. The planned evaluation needs none, because the trial's origin has its files.
    """
    sampling, by_set, power = evaluation.sampling, evaluation.problems.mean_of_sets, models.average_power
    saved = select_saved_problems(problems, models.record_problems)

    def shrink(group: Group) -> Group:
        return group if group.problem.id in saved else _drop_texts_and_tokens(group)

    def evaluate(weights: Weights, asked: Evaluation) -> list[Group]:
        seed = BASE_MODEL_SEED if weights is Weights.base else final_evaluation_seed(models.seed)
        return evaluate_model(asked, models.load(weights), problems, seed, shrink=shrink)

    def evaluate_base(asked: Evaluation) -> tuple[list[Group], list[ResponseRow]]:
        groups = evaluate(Weights.base, asked)
        return groups, list(iter_response_rows(groups, saved, keys.BASE_WEIGHTS, asked.sampling.temperature == 0))

    started_at = time.perf_counter()
    last = evaluate(Weights.last, evaluation if power is None else evaluation.with_responses(sampling.last_weights_k))
    averaged = None if power is None else AveragedWeightsResult(evaluate(Weights.averaged, evaluation), power)
    weights, groups = (Weights.last, last) if averaged is None else (Weights.averaged, averaged.groups)
    responses = list(iter_response_rows(groups, saved, weights.name, is_greedy=sampling.temperature == 0))
    greedy: dict[str, float] = {}
    if sampling.greedy:
        try:
            if sampling.temperature != 0:
                groups = evaluate(weights, evaluation.as_greedy())
                responses += iter_response_rows(groups, saved, weights.name, is_greedy=True)
            greedy = compute_greedy_metrics(groups, averaged is not None, by_set)
        except ConfigError as error:
            models.warn(describe_greedy_error(error))
    seconds = time.perf_counter() - started_at
    base = None
    if models.base is not None:
        base, rows = models.base.measure_once(problems, partial(evaluate_base, evaluation))
        responses += rows
    if models.base is not None and greedy:
        try:
            metrics, rows = models.base.measure_greedy_once(problems, partial(evaluate_base, evaluation.as_greedy()))
            greedy |= metrics
            responses += rows if sampling.temperature != 0 else []
        except ConfigError as error:
            models.warn(describe_greedy_error(error, is_base=True))
    size = replace(size, request={**size.request, **describe_files().to_request()})
    left_out = len(evaluation.problems.left_out)
    save_final_evaluation(folder, models.step, last, size, seconds, averaged, base, greedy, by_set, left_out, responses)


def _drop_texts_and_tokens(group: Group) -> Group:
    """The group with only what its metrics need."""
    rollouts = tuple(
        Rollout(group.problem, rollout.sample_index, (), (), "", rollout.finish_reason) for rollout in group.rollouts
    )
    return replace(group, rollouts=rollouts)
