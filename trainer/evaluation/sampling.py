"""Samples and grades a model's responses to problems, in chunks, and reports progress."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import starmap

from transformers import PreTrainedTokenizerBase

from minrl.config import RolloutConfig, TrialConfig
from minrl.config.sampling import MIN_PROBLEMS_PER_CALL, problems_per_sampler_call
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
from minrl.trainer.sampling import Sampler, TrainingSampler
from minrl.trainer.sampling.episodes import EpisodeSampler
from minrl.trainer.sampling.for_evaluation import make_evaluation_sampler
from minrl.trainer.sampling.multi_turn.rules import EpisodeRules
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
    k, prompts = evaluation.sampling.k, model.prompt_lengths
    config = replace(model.config, evaluation=evaluation.apply_to(model.config).evaluation)
    sampler = make_evaluation_sampler(model.sampler, config, model.tokenizer)
    chunks = list(_split_into_chunks(len(problems), prompts, k, config))
    graded = dict[int, Group]()

    def report_progress(phase: str) -> None:
        num_correct = sum(group.num_correct for group in graded.values())
        on_progress(
            SamplingProgress(len(graded), len(problems), phase, num_correct / (k * len(graded)) if graded else None)
        )

    def sample_chunk(index: int, rows: list[int]) -> list[list[Rollout]]:
        report_progress("sampling")
        per_call = k if prompts is None else _responses_per_call([prompts[row] for row in rows], k, config.rollout)
        chunk_seed = derive_seed(seed, "evaluate", 0 if prompts is None else index)
        sampled = _sample_in_several_calls(sampler, [problems[row] for row in rows], k, per_call, chunk_seed)
        report_progress("checking")
        return sampled

    graded_chunks = grade_each_batch(model.grade, starmap(sample_chunk, enumerate(chunks)), config)
    for rows, groups in zip(chunks, graded_chunks, strict=True):
        graded.update(zip(rows, map(shrink, groups), strict=True))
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
) -> LoadedModel:
    """Loads a model for the evaluation that `config` has (`Evaluation.apply_to`). It is valid until the next call.

    task: grades the responses. prompts: the lengths of the problems' prompts in tokens.
    """
    rules = EpisodeRules(replace(config, task=model_rules.settings), model_rules.task, model.full_model, max(prompts))
    backend = samplers.load_policy(model, _size_config_for_evaluation(config, len(prompts)), max(prompts))
    state = TrainerState.at_end(config)
    grade = partial(grade_rollouts, task, config=config.task, state=state, tokenizer=rules.tokenizer)
    batched_prompts = prompts if isinstance(backend, TransformersSampler) else None
    return LoadedModel(EpisodeSampler(backend, rules), config, grade, prompt_lengths=batched_prompts)


def _size_config_for_evaluation(config: TrialConfig, problems: int) -> TrialConfig:
    """`config` for a trial that holds no more tokens at once than this evaluation: no steps, and one chunk for vLLM.

    vLLM's sleep mode is off, because nothing is trained. After sleeping, it would keep memory that a second model
    needs.
    """
    evaluation = replace(
        config.evaluation, problems=min(problems, MIN_PROBLEMS_PER_CALL), k=config.evaluation.final_k or 1
    )
    return replace(config, rollout=replace(config.rollout, prompts_per_step=1, n=1, sleep=False), evaluation=evaluation)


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


def _sample_in_several_calls(
    sampler: Sampler, problems: Sequence[Problem], k: int, per_call: int, seed: int
) -> list[list[Rollout]]:
    """Samples k responses per problem, `per_call` per call."""
    if per_call >= k:
        return sampler.sample(problems, k, seed)
    sampled: list[list[Rollout]] = [[] for _ in problems]
    for first in range(0, k, per_call):
        part = sampler.sample(problems, min(per_call, k - first), derive_seed(seed, "part", first))
        for row, rollouts in enumerate(part):
            sampled[row] += [replace(rollout, sample_index=first + rollout.sample_index) for rollout in rollouts]
    return sampled
