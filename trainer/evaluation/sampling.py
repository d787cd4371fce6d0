"""Samples and grades a model's responses to problems, in chunks, and reports progress."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial

from transformers import PreTrainedTokenizerBase

from minrl.config import RolloutConfig, TrialConfig
from minrl.config.sampling import RESPONSES_PER_RANK, problems_per_sampler_call
from minrl.core.rollout import Group, Problem, Rollout
from minrl.core.seeds import derive_seed
from minrl.records.evaluation import Evaluation
from minrl.trainer.custom_code.stop_signals import confirm_custom_results
from minrl.trainer.custom_code.task_protocols import Task
from minrl.trainer.evaluation.evaluated_model import EvaluatedModel
from minrl.trainer.evaluation.policy_sampler import PolicySamplerCache
from minrl.trainer.evaluation.rules import ModelRules
from minrl.trainer.models.packing import pack_by_token_budget
from minrl.trainer.rewards.grading import TrainerState, grade_rollouts
from minrl.trainer.rewards.overlap import grade_each_batch
from minrl.trainer.sampling import BatchingSampler, Sampler, SampleRequest, TrainingSampler
from minrl.trainer.sampling.episodes import EpisodeSampler
from minrl.trainer.sampling.for_evaluation import choose_evaluation_options, make_evaluation_sampler
from minrl.trainer.sampling.multi_turn.rules import EpisodeRules
from minrl.trainer.sampling.shared_batches import SharedBatches
from minrl.trainer.sampling.transformers_sampler import TransformersSampler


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

    config: what `sampler` was built with. tokenizer: needed if the evaluation has a lower limit than that.
    prompt_lengths: only for a sampler whose responses depend on their batch; those of the problems, in tokens.
    """

    sampler: TrainingSampler
    config: TrialConfig
    grade: Callable[[Sequence[Sequence[Rollout]]], list[Group]]
    tokenizer: PreTrainedTokenizerBase | None = None
    prompt_lengths: Sequence[int] | None = None


@dataclass(frozen=True)
class _Chunk:
    """The problems in these `rows` are sampled and graded together. Their responses may need several requests."""

    rows: Sequence[int]
    requests: Sequence[SampleRequest]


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
            chunks = _plan_chunks(evaluation, model, problems, seed)
            self._shared.expect(request for chunk in chunks for request in chunk.requests)

    def attach(self, model: LoadedModel, problems: Sequence[Problem]) -> LoadedModel:
        """The model for an announced call."""
        if self._shared is None or _find_batching_sampler(model, problems) is None:
            return model
        return replace(model, sampler=self._shared)


def _find_batching_sampler(model: LoadedModel, problems: Sequence[Problem]) -> TrainingSampler | None:
    sampler = model.sampler
    if isinstance(sampler, EpisodeSampler) and not sampler.needs_episodes(problems):
        sampler = sampler.sampler
    return sampler if isinstance(sampler, BatchingSampler) else None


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

    With `prompt_lengths`, chunks are the batches that `rollout.max_tokens_in_flight` allows, each with its own seed. So
    a response depends on the other problems in its chunk, as in training. With the other samplers each response has its
    own seed, and chunks change nothing. Equal arguments give equal responses on a CPU.
    """
    k, config = evaluation.sampling.k, _apply_evaluation(evaluation, model)
    sampler = make_evaluation_sampler(model.sampler, config, model.tokenizer)
    chunks = _plan_chunks(evaluation, model, problems, seed)
    graded = dict[int, Group]()

    def report_progress(phase: str) -> None:
        num_correct = sum(group.num_correct for group in graded.values())
        on_progress(
            SamplingProgress(len(graded), len(problems), phase, num_correct / (k * len(graded)) if graded else None)
        )

    def sample_chunk(chunk: _Chunk) -> list[list[Rollout]]:
        report_progress("sampling")
        sampled = _sample_chunk(sampler, chunk)
        report_progress("checking")
        return sampled

    for chunk, groups in zip(chunks, grade_each_batch(model.grade, map(sample_chunk, chunks), config), strict=True):
        graded.update(zip(chunk.rows, map(shrink, groups), strict=True))
    confirm_custom_results()
    report_progress("done")
    return [graded[row] for row in range(len(problems))]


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
    backend = samplers.load_policy(model, shared, shared.rollout.max_prompt_length)
    state = TrainerState.at_end(config)
    grade = partial(grade_rollouts, task, config=config.task, state=state, tokenizer=rules.tokenizer)
    batched_prompts = prompts if isinstance(backend, TransformersSampler) else None
    rollout = replace(config.rollout, max_response_length=shared.rollout.max_response_length)
    return LoadedModel(EpisodeSampler(backend, rules), replace(config, rollout=rollout), grade, None, batched_prompts)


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


def _plan_chunks(evaluation: Evaluation, model: LoadedModel, problems: Sequence[Problem], seed: int) -> list[_Chunk]:
    k, prompts, config = evaluation.sampling.k, model.prompt_lengths, _apply_evaluation(evaluation, model)
    options, limit = choose_evaluation_options(config), evaluation.sampling.max_response_length
    config = replace(config, rollout=replace(config.rollout, max_response_length=limit))
    chunks = []
    for index, rows in enumerate(_split_into_chunks(len(problems), prompts, k, config)):
        asked = [problems[row] for row in rows]
        chunk_seed = derive_seed(seed, "evaluate", 0 if prompts is None else index)
        per_call = k if prompts is None else _responses_per_call([prompts[row] for row in rows], k, config.rollout)
        requests = [SampleRequest(asked, k, chunk_seed, options)]
        if per_call < k:
            requests = [
                SampleRequest(asked, min(per_call, k - first), derive_seed(chunk_seed, "part", first), options)
                for first in range(0, k, per_call)
            ]
        chunks.append(_Chunk(rows, requests))
    return chunks


def _split_into_chunks(count: int, prompts: Sequence[int] | None, k: int, config: TrialConfig) -> Iterator[list[int]]:
    """The row numbers of problems that are sampled together."""
    if prompts is None:
        rows = list(range(count))
        size = problems_per_sampler_call(config, k)
        for start in range(0, len(rows), size):
            yield rows[start : start + size]
        return
    token_counts = [k * (prompt + config.rollout.max_response_length) for prompt in prompts]
    yield from map(sorted, pack_by_token_budget(token_counts, config.rollout.max_tokens_in_flight))


def _responses_per_call(prompts: Sequence[int], k: int, config: RolloutConfig) -> int:
    """Responses per problem in one call. Fewer than k if those to a single problem exceed the limit on tokens."""
    if len(prompts) > 1:
        return k
    return max(1, config.max_tokens_in_flight // (prompts[0] + config.max_response_length))


def _sample_chunk(sampler: Sampler, chunk: _Chunk) -> list[list[Rollout]]:
    """The responses of all of the chunk's requests, numbered from the first request on."""
    sampled, *parts = (sampler.sample(problems, n, seed) for problems, n, seed, _ in chunk.requests)
    for part in parts:
        for group, rollouts in zip(sampled, part, strict=True):
            group.extend([replace(rollout, sample_index=len(group) + rollout.sample_index) for rollout in rollouts])
    return sampled
