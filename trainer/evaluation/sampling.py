"""Samples and grades a model's responses to problems, in chunks, and reports progress."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from functools import partial
from itertools import starmap

from minrl.config import RolloutConfig, TrialConfig
from minrl.config.sampling import MIN_PROBLEMS_PER_CALL, problems_per_sampler_call
from minrl.core.rollout import Group, Problem, Rollout
from minrl.core.seeds import derive_seed
from minrl.trainer.custom_code.stop_signals import confirm_custom_results
from minrl.trainer.custom_code.task_protocols import Task
from minrl.trainer.evaluation.evaluated_model import EvaluatedModel
from minrl.trainer.evaluation.policy_sampler import PolicySamplerCache
from minrl.trainer.evaluation.rules import ModelRules
from minrl.trainer.models.build import load_tokenizer
from minrl.trainer.models.packing import pack_by_token_budget
from minrl.trainer.rewards.grading import TrainerState, grade_rollouts
from minrl.trainer.rewards.overlap import grade_each_batch
from minrl.trainer.sampling import Sampler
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


def sample_and_grade_problems(
    model_path: str | EvaluatedModel,
    config: TrialConfig,
    task: Task,
    problems: Sequence[Problem],
    prompts: Sequence[int],
    k: int,
    seed: int,
    on_progress: OnProgress,
    model_rules: ModelRules | None = None,
    samplers: PolicySamplerCache | None = None,
) -> list[Group]:
    """k graded responses to each problem, in order. `prompts` are the lengths of the prompts in tokens.

    `task` grades the responses. It also plays the episodes, unless the model has `model_rules`.
    `samplers` keeps the sampler for the next model.

    With `generate`, chunks are the batches that `rollout.max_tokens_in_flight` allows, each with its own seed. So a
    response depends on the other problems in its chunk, as in training. With the other samplers each response has its
    own seed, and chunks change nothing. Equal arguments give equal responses on a CPU.
    """
    model_rules = model_rules or ModelRules(task, config.task)
    model = EvaluatedModel(model_path, model_path, None) if isinstance(model_path, str) else model_path
    rules = EpisodeRules(replace(config, task=model_rules.settings), model_rules.task, model.full_model, max(prompts))
    tokenizer = None if config.evaluation.max_response_length is None else load_tokenizer(model.full_model)
    graded = dict[int, Group]()

    def report_progress(phase: str) -> None:
        num_correct = sum(group.num_correct for group in graded.values())
        on_progress(
            SamplingProgress(len(graded), len(problems), phase, num_correct / (k * len(graded)) if graded else None)
        )

    with closing(PolicySamplerCache()) as temporary:
        sized_config = _size_config_for_evaluation(config, len(problems), k)
        backend = (samplers or temporary).load_policy(model, sized_config, max(prompts))
        sampler = make_evaluation_sampler(EpisodeSampler(backend, rules), config, tokenizer)
        by_batch = isinstance(backend, TransformersSampler)
        chunks = list(_split_into_chunks(prompts, k, config, by_batch))

        def sample_chunk(index: int, rows: list[int]) -> list[list[Rollout]]:
            report_progress("sampling")
            per_call = _responses_per_call([prompts[row] for row in rows], k, config.rollout) if by_batch else k
            chunk_seed = derive_seed(seed, "evaluate", index if by_batch else 0)
            sampled = _sample_in_several_calls(sampler, [problems[row] for row in rows], k, per_call, chunk_seed)
            report_progress("checking")
            return sampled

        state = TrainerState.at_end(config)
        grade = partial(grade_rollouts, task, config=config.task, state=state, tokenizer=rules.tokenizer)
        graded_chunks = grade_each_batch(grade, starmap(sample_chunk, enumerate(chunks)), config)
        for rows, groups in zip(chunks, graded_chunks, strict=True):
            graded.update(zip(rows, groups, strict=True))
        confirm_custom_results()
        report_progress("done")
    return [graded[row] for row in range(len(problems))]


def _size_config_for_evaluation(config: TrialConfig, problems: int, k: int) -> TrialConfig:
    """`config` for a trial that holds no more tokens at once than this evaluation: no steps, and one chunk for vLLM.

    vLLM's sleep mode is off, because nothing is trained. After sleeping, it would keep memory that a second model
    needs.
    """
    evaluation = replace(config.evaluation, problems=min(problems, MIN_PROBLEMS_PER_CALL), k=k)
    return replace(config, rollout=replace(config.rollout, prompts_per_step=1, n=1, sleep=False), evaluation=evaluation)


def _split_into_chunks(prompts: Sequence[int], k: int, config: TrialConfig, by_batch: bool) -> Iterator[list[int]]:
    """The row numbers of problems that are sampled together."""
    if not by_batch:
        rows = list(range(len(prompts)))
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
