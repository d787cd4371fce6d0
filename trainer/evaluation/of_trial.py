"""Evaluates a trial's models: the last weights, the averaged ones, and the base model.

The planned evaluation and the named ones differ only in where the weights come from. So with the same settings, both
sample the same responses. The base model comes last, so it cannot affect anything else that a trial computes.
"""

import logging
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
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
from minrl.trainer.evaluation.sampling import EvaluationBatches, LoadedModel, evaluate_model
from minrl.trainer.evaluation.saved_responses import iter_response_rows, select_saved_problems
from minrl.trainer.evaluation.size import EvaluationSize

log = logging.getLogger(__name__)


class Weights(Enum):
    last = auto()
    averaged = auto()
    base = auto()


@dataclass(frozen=True)
class TrialModels:
    """The models of a trial that has ended after `step`.

    load: its result is valid until the next call with other weights. The calls have the order of `Weights`.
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


@dataclass(frozen=True)
class TrialEvaluation:
    """An evaluation for all `models`. Its result is stored in `folder`, described by `size`.

    describe_files: is called at the end. The planned evaluation needs none, because the trial's origin has its files.
    """

    evaluation: Evaluation
    models: TrialModels
    problems: Sequence[Problem]
    folder: TrialRecord
    size: EvaluationSize
    describe_files: Callable[[], ResultFiles] = ResultFiles

    def choose_seed(self, weights: Weights) -> int:
        return BASE_MODEL_SEED if weights is Weights.base else final_evaluation_seed(self.models.seed)

    def is_reported(self, weights: Weights) -> bool:
        """The last weights are not, if there are averaged ones. They then get fewer responses, and no greedy one."""
        return weights is not Weights.last or self.models.average_power is None

    def choose_sampled(self, weights: Weights) -> Evaluation:
        """The evaluation of these weights without the greedy responses."""
        if self.is_reported(weights):
            return self.evaluation
        return self.evaluation.with_responses(self.evaluation.sampling.last_weights_k)

    def list_missing(self, weights: Weights) -> list[Evaluation]:
        """What is left to sample from these weights, in order."""
        sampling, base = self.evaluation.sampling, self.models.base
        asked = {False: self.choose_sampled(weights)}
        if sampling.greedy and sampling.temperature != 0 and self.is_reported(weights):
            asked[True] = self.evaluation.as_greedy()
        if weights is not Weights.base:
            return list(asked.values())
        return [each for is_greedy, each in asked.items() if base and not base.is_measured(self.problems, is_greedy)]


class _SharedWeights:
    """Gives the models to `evaluations` that run together. Weights are loaded when the first one needs them."""

    def __init__(self, evaluations: Sequence[TrialEvaluation]) -> None:
        self.evaluations = list(evaluations)
        self._weights: Weights | None = None
        self._batches = EvaluationBatches()

    def load(self, current: TrialEvaluation, weights: Weights) -> LoadedModel:
        if weights is not self._weights:
            self._weights, self._batches = weights, EvaluationBatches()
            for each in self.evaluations:
                with suppress(ConfigError):  # it comes again when that evaluation runs, and must end no other
                    for asked in each.list_missing(weights):
                        self._batches.expect(asked, each.models.load(weights), each.problems, each.choose_seed(weights))
        return self._batches.attach(current.models.load(weights), current.problems)


def select_problems(evaluation: Evaluation, task: Task) -> Sequence[Problem]:
    """The problems of the evaluation, from its task."""
    left_out = set(evaluation.problems.left_out)
    heldout = list_eval_problems(task, evaluation.problems.tuning)
    kept = [problem for problem in heldout if problem.id not in left_out] if left_out else heldout
    return select_fixed_sample(kept, evaluation.problems.count)


def evaluate_trial_models(main: TrialEvaluation, companions: Sequence[TrialEvaluation] = ()) -> None:
    """Runs the evaluations and stores their results. All are done with one model before the next one is loaded.

    companions: have the same sampler as `main`. One that fails gets no result. The caller then runs it as the main one,
    which reports its error.
    """
    shared = _SharedWeights([main, *companions])
    runs = [(each, _evaluate_model_by_model(each, shared)) for each in shared.evaluations]
    for _ in Weights:
        for each, run in runs:
            try:
                next(run, None)
            except Exception as error:
                if each is main:
                    raise
                log.info("the evaluation in %s will run separately: %s", each.folder.path, error)
                shared.evaluations = [other for other in shared.evaluations if other is not each]


def _evaluate_model_by_model(run: TrialEvaluation, shared: _SharedWeights) -> Iterator[None]:
    """Runs one evaluation, and pauses before it needs the next of the `Weights`."""
    evaluation, models, problems, size = run.evaluation, run.models, run.problems, run.size
    sampling, by_set, power = evaluation.sampling, evaluation.problems.mean_of_sets, models.average_power
    saved = select_saved_problems(problems, models.record_problems)

    def shrink(group: Group) -> Group:
        return group if group.problem.id in saved else _drop_texts_and_tokens(group)

    def evaluate(weights: Weights, asked: Evaluation) -> list[Group]:
        return evaluate_model(asked, shared.load(run, weights), problems, run.choose_seed(weights), shrink=shrink)

    def evaluate_base(asked: Evaluation) -> tuple[list[Group], list[ResponseRow]]:
        groups = evaluate(Weights.base, asked)
        return groups, list(iter_response_rows(groups, saved, keys.BASE_WEIGHTS, asked.sampling.temperature == 0))

    def evaluate_greedy(weights: Weights, groups: Sequence[Group]) -> dict[str, float]:
        """The greedy metrics of the weights that count, whose sampled responses are `groups`. Saves both kinds."""
        responses.extend(iter_response_rows(groups, saved, weights.name, is_greedy=sampling.temperature == 0))
        if not sampling.greedy:
            return {}
        try:
            if sampling.temperature != 0:
                groups = evaluate(weights, evaluation.as_greedy())
                responses.extend(iter_response_rows(groups, saved, weights.name, is_greedy=True))
            return compute_greedy_metrics(groups, weights is Weights.averaged, by_set)
        except ConfigError as error:
            models.warn(describe_greedy_error(error))
            return {}

    responses: list[ResponseRow] = []
    started_at = time.perf_counter()
    last = evaluate(Weights.last, run.choose_sampled(Weights.last))
    greedy = evaluate_greedy(Weights.last, last) if power is None else {}
    seconds = time.perf_counter() - started_at
    yield
    averaged = None
    if power is not None:
        started_at = time.perf_counter()
        averaged = AveragedWeightsResult(evaluate(Weights.averaged, evaluation), power)
        greedy = evaluate_greedy(Weights.averaged, averaged.groups)
        seconds += time.perf_counter() - started_at
    yield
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
    size = replace(size, request={**size.request, **run.describe_files().to_request()})
    left_out = len(evaluation.problems.left_out)
    save_final_evaluation(
        run.folder, models.step, last, size, seconds, averaged, base, greedy, by_set, left_out, responses
    )


def _drop_texts_and_tokens(group: Group) -> Group:
    """The group with only what its metrics need."""
    rollouts = tuple(
        Rollout(group.problem, rollout.sample_index, (), (), "", rollout.finish_reason) for rollout in group.rollouts
    )
    return replace(group, rollouts=rollouts)
