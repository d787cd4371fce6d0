"""Samples and grades a model's responses to problems, in chunks, and reports progress."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import batched

from minrl.config import TrialConfig
from minrl.config.sampling import RESPONSES_PER_RANK, problems_per_sampler_call
from minrl.core.rollout import Group, Problem, Rollout
from minrl.core.seeds import derive_seed
from minrl.records.evaluation import Evaluation
from minrl.trainer.custom_code.stop_signals import confirm_custom_results
from minrl.trainer.custom_code.task_protocols import Task
from minrl.trainer.evaluation.evaluated_model import EvaluatedModel
from minrl.trainer.evaluation.policy_sampler import PolicySamplerCache
from minrl.trainer.evaluation.rules import ModelRules
from minrl.trainer.rewards.grading import TrainerState, grade_rollouts
from minrl.trainer.rewards.overlap import grade_each_batch
from minrl.trainer.sampling import RolloutSource, SampleRequest
from minrl.trainer.sampling.episodes import EpisodeSampler
from minrl.trainer.sampling.for_evaluation import choose_evaluation_options, make_evaluation_sampler
from minrl.trainer.sampling.multi_turn.rules import EpisodeRules
from minrl.trainer.sampling.shared_batches import SharedBatches


@dataclass(frozen=True)
class SamplingProgress:
    """The progress of an evaluation.

    `done` of `total` problems are finished. `doing` is the current phase ("sampling", "checking"), and `accuracy` is
    that of the finished problems.
    """

    done: int
    total: int
    doing: str
    accuracy: float | None


OnProgress = Callable[[SamplingProgress], None]


@dataclass(frozen=True)
class LoadedModel:
    """Weights that are ready to be evaluated, in a running trial or from a folder.

    config: what `sampler` was built with.
    """

    sampler: RolloutSource
    config: TrialConfig
    grade: Callable[[Sequence[Sequence[Rollout]]], list[Group]]


class EvaluationBatches:
    """The batches that the evaluations of one model share. Call `expect` for all, in the order in which they will run.

    Episodes share none, because sampling them runs their task's tools.
    """

    def __init__(self) -> None:
        self._shared: SharedBatches | None = None

    def expect(self, evaluation: Evaluation, model: LoadedModel, problems: Sequence[Problem], seed: int) -> None:
        """Announces a call of `evaluate_model`."""
        sampler = _find_batching_sampler(model, problems)
        if sampler is not None:
            if self._shared is None:
                self._shared = SharedBatches(sampler, RESPONSES_PER_RANK * model.config.engine.ranks)
            self._shared.expect(_plan_requests(evaluation, model, problems, seed))

    def attach(self, model: LoadedModel, problems: Sequence[Problem]) -> LoadedModel:
        """The model for an announced call."""
        if self._shared is None or _find_batching_sampler(model, problems) is None:
            return model
        return replace(model, sampler=self._shared)


def _find_batching_sampler(model: LoadedModel, problems: Sequence[Problem]) -> RolloutSource | None:
    sampler = model.sampler
    if isinstance(sampler, EpisodeSampler):
        return None if sampler.needs_episodes(problems) else sampler.sampler
    return sampler


def evaluate_model(
    evaluation: Evaluation,
    model: LoadedModel,
    problems: Sequence[Problem],
    seed: int,
    on_progress: OnProgress = lambda progress: None,
    shrink: Callable[[Group], Group] = lambda group: group,
) -> list[Group]:
    """The graded responses to each problem, in order. Every evaluation after training runs through this function.

    shrink: leaves out of a graded group what the caller does not need. The texts and tokens can take gigabytes.
    """
    k, config = evaluation.sampling.k, _apply_evaluation(evaluation, model)
    sampler = make_evaluation_sampler(model.sampler, config)
    graded: list[Group] = []

    def report_progress(phase: str) -> None:
        accuracy = sum(group.num_correct for group in graded) / (k * len(graded)) if graded else None
        on_progress(SamplingProgress(len(graded), len(problems), phase, accuracy))

    def sample_chunk(request: SampleRequest) -> list[list[Rollout]]:
        report_progress("sampling")
        sampled = sampler.sample(*request)
        report_progress("checking")
        return sampled

    chunks = map(sample_chunk, _plan_requests(evaluation, model, problems, seed))
    for groups in grade_each_batch(model.grade, chunks, config):
        graded += map(shrink, groups)
    confirm_custom_results()
    report_progress("done")
    return graded


def load_saved_model(
    model: EvaluatedModel,
    config: TrialConfig,
    task: Task,
    prompts: Sequence[int],
    samplers: PolicySamplerCache,
    model_rules: ModelRules,
    sampler_config: TrialConfig | None = None,
) -> LoadedModel:
    """Loads a model for the evaluation that `config` has (`Evaluation.apply_to`). It is valid until the next call.

    task: grades the responses. prompts: the lengths of the problems' prompts in tokens.
    sampler_config: from `merge_sampler_configs`, if several evaluations share the sampler.
    """
    rules = EpisodeRules(replace(config, task=model_rules.settings), model_rules.task, model.full_model, max(prompts))
    shared = sampler_config or merge_sampler_configs([config])
    sampler = samplers.load_policy(model, shared, shared.rollout.max_prompt_length)
    state = TrainerState.at_end(config)
    grade = partial(grade_rollouts, task, config=config.task, state=state, tokenizer=rules.tokenizer)
    rollout = replace(config.rollout, max_response_length=shared.rollout.max_response_length)
    return LoadedModel(EpisodeSampler(sampler, rules), replace(config, rollout=rollout), grade)


def can_share_sampler(first: TrialConfig, second: TrialConfig) -> bool:
    """Whether one sampler can serve the evaluations with these settings."""
    rollout = replace(
        second.rollout,
        max_prompt_length=first.rollout.max_prompt_length,
        max_response_length=first.rollout.max_response_length,
    )
    return replace(second, task=first.task, evaluation=first.evaluation, rollout=rollout) == first


def merge_sampler_configs(configs: Sequence[TrialConfig]) -> TrialConfig:
    """The settings of one sampler for these evaluations. It has the lowest limit on responses, and the others raise it.

    vLLM does not sleep, because nothing is trained.
    """
    limits = [config.rollout.max_response_length for config in configs]
    rollout = replace(
        configs[0].rollout,
        prompts_per_step=1,
        n=1,
        sleep=False,
        max_prompt_length=max(config.rollout.max_prompt_length for config in configs),
        max_response_length=min(limits),
    )
    evaluation = replace(configs[0].evaluation, max_response_length=max(limits))
    return replace(configs[0], rollout=rollout, evaluation=evaluation)


def _apply_evaluation(evaluation: Evaluation, model: LoadedModel) -> TrialConfig:
    return replace(model.config, evaluation=evaluation.apply_to(model.config).evaluation)


def _plan_requests(
    evaluation: Evaluation, model: LoadedModel, problems: Sequence[Problem], seed: int
) -> list[SampleRequest]:
    """The chunks of problems that are sampled and graded together."""
    k, config = evaluation.sampling.k, _apply_evaluation(evaluation, model)
    options, seed = choose_evaluation_options(config), derive_seed(seed, "evaluate", 0)
    chunks = batched(problems, problems_per_sampler_call(config, k), strict=False)
    return [SampleRequest(list(chunk), k, seed, options) for chunk in chunks]
