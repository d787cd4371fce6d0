"""Held-out evaluation: average@k and pass@k, over all problems, by set and by difficulty."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from minrl.config import TrialConfig
from minrl.config.sampling import eval_sampling_options, train_sampling_options
from minrl.core import keys
from minrl.core.rollout import Group, Problem, Scores
from minrl.core.seeds import derive_seed
from minrl.records.samples import SampleRow
from minrl.trainer.algorithm.advantage import compute_advantages
from minrl.trainer.algorithm.kl_reward import compute_kl_penalties
from minrl.trainer.custom_code.task_protocols import Task
from minrl.trainer.engines import Engine
from minrl.trainer.models.token_texts import decode_each_token
from minrl.trainer.rewards.accuracy import (
    compute_accuracy_metrics,
    compute_pass_at_k_curve,
    compute_score_metrics,
    macro_average_over_sets,
    unclosed_thinking_share,
)
from minrl.trainer.rewards.grading import TrainerState, grade_rollouts
from minrl.trainer.rewards.overlap import grade_during
from minrl.trainer.rewards.report import RewardReport
from minrl.trainer.sampling import RolloutSource
from minrl.trainer.sampling.multi_turn.metrics import compute_episode_metrics
from minrl.trainer.step.rollout_metrics import build_sample_rows, compute_entropy_and_kl

if TYPE_CHECKING:
    from transformers import PreTrainedTokenizerBase


@dataclass(frozen=True, slots=True)
class HeldoutEvaluation:
    """The graded groups of k responses, in the problems' order.

    `scores` has one row per response of the `scored` groups.
    """

    groups: Sequence[Group]
    scored: Sequence[Group]
    scores: Scores
    metrics: Mapping[str, float]


def evaluate_heldout(
    sampler: RolloutSource,
    engine: Engine,
    task: Task,
    problems: Sequence[Problem],
    seed: int,
    config: TrialConfig,
    step: int = 0,
    tokenizer: PreTrainedTokenizerBase | None = None,
    on_report: Callable[[RewardReport], None] | None = None,
) -> HeldoutEvaluation:
    """Samples `evaluation.k` responses to each problem, and measures the val/* metrics.

    Entropy and KL are measured on only `evaluation.score_problems` problems. They need two forward passes, which cost
    more than sampling for long responses, and a mean over tokens is precise with fewer problems. They are left out if
    evaluations sample differently from training, because the responses are then not from the policy itself.
    """
    k = config.evaluation.k
    sampled = sampler.sample(problems, k, seed)
    state = TrainerState(step, config.trainer.steps)
    groups, scores = grade_during(
        partial(grade_rollouts, task, sampled, config.task, state, tokenizer, on_report),
        partial(engine.score, [rollout for group in select_problems_to_score(sampled, config) for rollout in group]),
        config,
    )
    scored = select_problems_to_score(groups, config)
    count = len(scored)
    is_on_policy = eval_sampling_options(config) == train_sampling_options(config)
    kl_metrics = _entropy_and_kl_metrics(scored, scores, k) if is_on_policy else {}
    metrics = _compute_accuracy_metrics(groups, k) | kl_metrics
    metrics |= {keys.val_key(keys.VAL_ALL, name): value for name, value in compute_episode_metrics(groups).items()}
    if config.evaluation.mean_of_sets:
        metrics |= {
            keys.val_key(keys.VAL_ALL, name): value for name, value in macro_average_over_sets(groups, k).items()
        }
    if count < min(len(groups), config.evaluation.record_problems):  # recorded samples need scores, too
        others = [group for group in groups if not any(group is scored_group for scored_group in scored)]
        scored += others[: config.evaluation.record_problems - count]
        scores = engine.score([rollout for group in scored for rollout in group.rollouts])
    return HeldoutEvaluation(groups, scored, scores, metrics)


def select_problems_to_score[Item](by_problem: Sequence[Item], config: TrialConfig) -> list[Item]:
    """`evaluation.score_problems` of the problems or their groups, evenly spread."""
    total = len(by_problem)
    count = min(total, config.evaluation.score_problems or total)
    return [by_problem[index * total // count] for index in range(count)]


def build_evaluation_sample_rows(
    step: int, result: HeldoutEvaluation, config: TrialConfig, tokenizer: PreTrainedTokenizerBase
) -> list[SampleRow]:
    """The responses to the first problems, with the advantages that they would have in a training batch."""
    groups = result.scored[: config.evaluation.record_problems]
    count = sum(len(group.rollouts) for group in groups)
    penalty_sums = [penalty.sum().item() for penalty in compute_kl_penalties(result.scores, config.algorithm)[:count]]
    advantages = compute_advantages(groups, config.algorithm, derive_seed(config.seed, "assign", step), penalty_sums)
    return build_sample_rows(step, groups, advantages, result.scores, partial(decode_each_token, tokenizer))


def _compute_accuracy_metrics(groups: Sequence[Group], k: int) -> dict[str, float]:
    metrics: dict[str, float] = {}
    for name, rows in _rows_by_heldout_set(groups).items():
        members = [groups[row] for row in rows]
        values = (
            compute_accuracy_metrics(members, k) | compute_pass_at_k_curve(members, k) | compute_score_metrics(members)
        )
        if (unclosed := unclosed_thinking_share(members)) is not None:
            values[keys.UNCLOSED_THINKING] = unclosed
        metrics |= {keys.val_key(name, key): value for key, value in values.items()}
    by_difficulty: dict[str, list[Group]] = {}
    for group in groups:
        by_difficulty.setdefault(keys.level_set_name(group.problem.difficulty), []).append(group)
    for name, members in by_difficulty.items():
        metrics[keys.val_key(name, keys.average_at(k))] = compute_accuracy_metrics(members, k)[keys.average_at(k)]
    return metrics


def _entropy_and_kl_metrics(scored: Sequence[Group], scores: Scores, k: int) -> dict[str, float]:
    metrics: dict[str, float] = {}
    for name, rows in _rows_by_heldout_set(scored).items():
        stats = compute_entropy_and_kl(scores, [row * k + i for row in rows for i in range(k)])
        metrics |= {keys.val_key(name, "entropy"): stats.entropy, keys.val_key(name, "kl_k3"): stats.kl_k3}
    return metrics


def _rows_by_heldout_set(groups: Sequence[Group]) -> dict[str, list[int]]:
    """The rows of each held-out set, and of all together."""
    sets: dict[str, list[int]] = {}
    for row, group in enumerate(groups):
        sets.setdefault(keys.task_set_name(group.problem.split_set), []).append(row)
    return {keys.VAL_ALL: list(range(len(groups))), **sets}
