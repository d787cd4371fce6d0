"""Turns verdicts into advantages: rewards, group filter, baseline, normalization, sign.

One function covers all algorithms of the paper (arXiv 2504.11343, sections 2 and 4) and related ones. Each variant is a
value of `AlgorithmConfig`, and has no code of its own.

Worked example with n = 4 and rewards (+1, +1, +1, -1): the group mean is 0.5 and the unbiased standard deviation 1.
Reinforce gives (1, 1, 1, -1). Mean Zero and GRPO give (0.5, 0.5, 0.5, -1.5). RAFT++ keeps the first three with 1. DPO
keeps one of the first three with 1, and the last with -1.
"""

from __future__ import annotations

import random
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import compress
from math import sqrt
from statistics import fmean, stdev
from typing import TYPE_CHECKING

from minrl.config import AlgorithmConfig
from minrl.config.choices import Baseline, Normalize, Objective, Rejected, Reward, Sign
from minrl.core.errors import ConfigError
from minrl.core.rollout import Group, Verdict
from minrl.core.seeds import derive_seed
from minrl.trainer.algorithm.custom_functions import compute_custom_advantages
from minrl.trainer.algorithm.preference_pairs import choose_preference_pairs

if TYPE_CHECKING:
    from torch import Tensor


NO_SCORES_HINT = (
    "its task returns only verdicts: set algorithm.reward=pm1, or give a custom task a `threshold` for scores"
)
VARIANCE_EPSILON = 1e-8
_ROUNDING_TOLERANCE = 1e-7  # rewards that cancel may leave a mean of this size
STD_EPSILON = AlgorithmConfig.std_epsilon  # as in the released code; a group of equal rewards gets 0 / (0 + eps) = 0


@dataclass(frozen=True, slots=True)
class TokenAdvantages:
    """Advantages for the single tokens of one response: float32 of shape [T] each, on the CPU.

    `advantages` weight the policy's tokens. `returns`, with a critic, are the targets for its values of the same
    tokens.
    """

    advantages: Tensor
    returns: Tensor | None = None


@dataclass(frozen=True, slots=True)
class GroupAdvantages:
    """The rewards and advantages of one group's n samples, in sample order.

    - `kept`: which samples take part in the update. With rejected=zero_advantage, rejected samples are kept with
      advantage 0.
    - `tokens`: if not empty, replaces `advantages`. A critic sets it (`trainer.algorithm.gae`), and then
      `advantages` are the rewards. Zero-variance groups can have it too (`trainer.algorithm.zero_variance`).
    - `metrics`: what a custom advantage function logs for the group
    - `penalties`: what was subtracted from the rewards before the advantages were computed
      (`trainer.algorithm.kl_reward`)

    With objective=dpo, the chosen response of a pair has advantage 1 and the rejected one -1.
    """

    rewards: tuple[float, ...]
    advantages: tuple[float, ...]
    kept: tuple[bool, ...]
    tokens: tuple[TokenAdvantages, ...] = ()
    metrics: Mapping[str, float] = field(default_factory=dict)
    penalties: tuple[float, ...] = ()


def compute_advantages(
    groups: Sequence[Group], algorithm: AlgorithmConfig, seed: int, penalties: Sequence[float] = ()
) -> list[GroupAdvantages]:
    """Computes the advantages of each group. `seed` affects only random rewards, random_removal and DPO's pairs.

    The batch's mean and standard deviation are over the samples of the groups that pass the filter. `penalties`, one
    per response, are subtracted from the rewards. Unscored responses are not kept, and count in no baseline.
    """
    groups = [apply_random_rewards(group, algorithm, seed) for group in groups]
    if not any(group.unscored for group in groups):
        return _compute_scored_advantages(groups, algorithm, seed, penalties)
    has_score = [i not in group.unscored for group in groups for i in range(len(group.verdicts))]
    scored = [group for group in map(_drop_unscored, groups) if group.verdicts]
    advantages = iter(_compute_scored_advantages(scored, algorithm, seed, list(compress(penalties, has_score))))
    return [
        _reinsert_unscored(
            next(advantages) if _drop_unscored(group).verdicts else GroupAdvantages((), (), ()), group, bool(penalties)
        )
        for group in groups
    ]


def apply_random_rewards(group: Group, algorithm: AlgorithmConfig, seed: int) -> Group:
    """The group as the algorithm sees it: with `random_reward`, its verdicts and scores are drawn (arXiv 2506.10947).

    A draw depends only on `seed`, the problem and the response's index. Metrics of accuracy use the true group.
    """
    if algorithm.random_reward is None:
        return group
    rng = random.Random(derive_seed(seed, "random reward", group.problem.id))
    drawn = [rng.random() < algorithm.random_reward for _ in group.verdicts]
    return replace(
        group,
        verdicts=tuple(Verdict.correct if is_correct else Verdict.wrong for is_correct in drawn),
        scores=tuple(map(float, drawn)),
        greedy=group.greedy and apply_random_rewards(group.greedy, algorithm, derive_seed(seed, "greedy")),
        parts=(),
        unscored=frozenset(),
    )


def _drop_unscored(group: Group) -> Group:
    """The group without its unscored responses."""
    keep = [i not in group.unscored for i in range(len(group.verdicts))]
    return replace(
        group,
        rollouts=tuple(compress(group.rollouts, keep)),
        verdicts=tuple(compress(group.verdicts, keep)),
        scores=group.scores and tuple(compress(group.scores, keep)),
        parts=tuple(compress(group.parts, keep)),
        rewards=group.rewards and tuple(compress(group.rewards, keep)),
        unscored=frozenset(),
    )


def _reinsert_unscored(scored: GroupAdvantages, group: Group, has_penalties: bool) -> GroupAdvantages:
    """Extends the advantages of the scored responses to the whole group. Unscored responses are not kept."""

    def fill_gaps[T](values: Sequence[T], missing: T) -> tuple[T, ...]:
        remaining = iter(values)
        return tuple(missing if i in group.unscored else next(remaining) for i in range(len(group.verdicts)))

    return replace(
        scored,
        rewards=fill_gaps(scored.rewards, 0.0),
        advantages=fill_gaps(scored.advantages, 0.0),
        kept=fill_gaps(scored.kept, False),
        penalties=fill_gaps(scored.penalties, 0.0) if has_penalties else (),
    )


def _compute_scored_advantages(
    groups: Sequence[Group], algorithm: AlgorithmConfig, seed: int, penalties: Sequence[float]
) -> list[GroupAdvantages]:
    raw_rewards = [compute_group_rewards(group, algorithm) for group in groups]
    if algorithm.objective is Objective.dpo:
        return [
            _dpo_pair_advantages(group, pair)
            for group, pair in zip(raw_rewards, choose_preference_pairs(groups, seed), strict=True)
        ]
    rewards = raw_rewards
    penalties_by_group: list[tuple[float, ...]] = [()] * len(groups)
    if penalties:
        remaining = iter(penalties)
        penalties_by_group = [tuple(next(remaining) for _ in group) for group in raw_rewards]
        rewards = [
            [reward - penalty for reward, penalty in zip(group_rewards, group_penalties, strict=True)]
            for group_rewards, group_penalties in zip(raw_rewards, penalties_by_group, strict=True)
        ]
    passes = _group_filter_mask(groups, algorithm, seed)
    custom_metrics: Sequence[Mapping[str, float]] = [{} for _ in groups]
    if algorithm.advantage is None:
        advantages = [_subtract_group_baseline(group, algorithm.baseline) for group in rewards]
    else:
        greedy = [
            None if group.greedy is None else compute_group_rewards(group.greedy, algorithm)[0] for group in groups
        ]
        advantages, custom_metrics = compute_custom_advantages(groups, rewards, greedy, algorithm)
    if algorithm.baseline is Baseline.batch_mean:
        mean = fmean(_flatten_passing_groups(rewards, passes) or [0.0])
        advantages = [[reward - mean for reward in group] for group in rewards]
    if algorithm.normalize is Normalize.whiten and algorithm.baseline is not Baseline.critic:
        advantages = _whiten_advantages(groups, advantages, passes)
    if algorithm.normalize is Normalize.group_mean:
        _check_positive_means(list(compress(groups, passes)), list(compress(rewards, passes)))
    scales = normalization_divisors(rewards, advantages, passes, algorithm.normalize, algorithm.std_epsilon)
    results = []
    for index, group in enumerate(groups):
        normalized = [advantage / scales[index] for advantage in advantages[index]]
        result = _mask_rejected_responses(group, raw_rewards[index], normalized, passes[index], algorithm)
        results.append(replace(result, metrics=custom_metrics[index], penalties=penalties_by_group[index]))
    return results


def compute_group_rewards(group: Group, algorithm: AlgorithmConfig) -> list[float]:
    """The rewards of a group. Unparsable and timed-out responses count as wrong.

    With reward=score, the reward is the score. Raises `ConfigError` if the task has given none.
    """
    if group.rewards is not None:
        return list(group.rewards)
    if algorithm.reward is Reward.score:
        if group.scores is None:
            raise ConfigError(
                f"algorithm.reward=score, but problem {group.problem.id!r} was not graded: {NO_SCORES_HINT}"
            )
        return list(group.scores)
    correct_reward, wrong_reward = _correct_and_wrong_rewards(algorithm)
    return [correct_reward if verdict is Verdict.correct else wrong_reward for verdict in group.verdicts]


def _correct_and_wrong_rewards(algorithm: AlgorithmConfig) -> tuple[float, float]:
    """The reward of a correct response, and that of any other."""
    match algorithm.reward:
        case Reward.zero_one:
            return 1.0, 0.0
        case Reward.weighted:
            assert algorithm.positive_weight is not None  # checked by `validate`
            return algorithm.positive_weight, -1.0
        case _:
            return 1.0, -1.0


def _group_filter_mask(groups: Sequence[Group], algorithm: AlgorithmConfig, seed: int) -> list[bool]:
    """Whether each group passes. random_removal removes as many random groups as there are zero-variance groups."""
    if algorithm.random_removal:
        num_zero_variance = sum(not group.mixed for group in groups)
        removed = set(random.Random(seed).sample(range(len(groups)), num_zero_variance))
        return [index not in removed for index in range(len(groups))]
    return [passes_group_filter(group, algorithm) for group in groups]


def depends_on_verdicts(algorithm: AlgorithmConfig) -> bool:
    """Whether the algorithm's rewards or filters depend on which responses are correct."""
    keeps_all = algorithm.keep_all_correct and algorithm.keep_all_wrong and algorithm.sign is Sign.both
    return algorithm.reward is not Reward.score or algorithm.dpo_beta is not None or not keeps_all


def passes_group_filter(group: Group, algorithm: AlgorithmConfig) -> bool:
    """Whether keep_all_correct and keep_all_wrong allow training on a group. Apply random rewards first."""
    group = _drop_unscored(group) if group.unscored else group
    return (algorithm.keep_all_correct or not group.all_correct) and (algorithm.keep_all_wrong or not group.all_wrong)


def _subtract_group_baseline(rewards: Sequence[float], baseline: Baseline) -> list[float]:
    if baseline in (Baseline.group_mean, Baseline.leave_one_out) and min(rewards) == max(rewards):
        return [0.0] * len(rewards)  # exact zeros, which need no pass; the mean of three times 0.3 is not 0.3
    match baseline:
        case Baseline.group_mean:
            return [reward - fmean(rewards) for reward in rewards]
        case Baseline.leave_one_out:
            others = len(rewards) - 1
            return [reward - (sum(rewards) - reward) / others for reward in rewards]
        case Baseline.none | Baseline.batch_mean | Baseline.critic:  # batch mean and critic values are not known here
            return list(rewards)


def normalization_divisors(
    rewards: Sequence[Sequence[float]],
    advantages: Sequence[Sequence[float]],
    passes: Sequence[bool],
    normalize: Normalize,
    epsilon: float,
) -> list[float]:
    """The divisor of each group's advantages.

    - group_std: the unbiased standard deviation of the group's rewards (GRPO)
    - reward_std: that of all rewards in the step (Lite PPO)
    - batch_std: that of all centred advantages in the step
    - group_mean: the share of correct responses (MaxRL, arXiv 2602.02710, with the epsilon of its code); a group
      without one gets 0 / (0 + eps) = 0
    """
    match normalize:
        case Normalize.none | Normalize.whiten:  # whitening is done already, or waits for a critic's values
            return [1.0] * len(rewards)
        case Normalize.group_std:
            return [_std_or_zero(group) + epsilon for group in rewards]
        case Normalize.group_mean:
            return [fmean(group) + epsilon for group in rewards]
        case Normalize.batch_std:
            return [_std_or_zero(_flatten_passing_groups(advantages, passes)) + epsilon] * len(rewards)
        case Normalize.reward_std:
            return [_std_or_zero(_flatten_passing_groups(rewards, passes)) + epsilon] * len(rewards)


def _check_positive_means(groups: Sequence[Group], rewards: Sequence[Sequence[float]]) -> None:
    """Raises `ConfigError` if dividing by a group's mean would reverse its advantages, or divide them by zero."""
    for group, group_rewards in zip(groups, rewards, strict=True):
        if min(group_rewards) < 0 and fmean(group_rewards) < _ROUNDING_TOLERANCE:
            raise ConfigError(
                f"algorithm.normalize=group_mean needs a positive mean reward, but problem {group.problem.id!r} has "
                f"{fmean(group_rewards):.3g}. Use rewards that are not negative, or set algorithm.normalize=group_std"
            )


def _whiten_advantages(
    groups: Sequence[Group], advantages: Sequence[Sequence[float]], passes: Sequence[bool]
) -> list[list[float]]:
    """Advantages minus their mean, divided by their standard deviation, both over all tokens of the step.

    Each token has its response's advantage. This is REINFORCE++ (arXiv 2501.03262, equation 10), with the unbiased
    variance and the epsilon of verl's `masked_whiten`.
    """
    lengths = [[len(rollout.response_ids) for rollout in group.rollouts] for group in groups]
    tokens = list(
        zip(_flatten_passing_groups(advantages, passes), _flatten_passing_groups(lengths, passes), strict=True)
    )
    count = sum(length for _, length in tokens)
    if count < 2:  # too few tokens to compare
        return [list(group) for group in advantages]
    mean = sum(advantage * length for advantage, length in tokens) / count
    variance = sum((advantage - mean) ** 2 * length for advantage, length in tokens) / (count - 1)
    return [[(advantage - mean) / sqrt(variance + VARIANCE_EPSILON) for advantage in group] for group in advantages]


def _std_or_zero(values: Sequence[float]) -> float:
    """The unbiased standard deviation; 0 for a single value, as in an evaluation with one response per problem."""
    return stdev(values) if len(values) > 1 else 0.0


def _mask_rejected_responses(
    group: Group, rewards: Sequence[float], advantages: Sequence[float], passed: bool, algorithm: AlgorithmConfig
) -> GroupAdvantages:
    accepted = [passed and _passes_sign_filter(verdict, algorithm.sign) for verdict in group.verdicts]
    return GroupAdvantages(
        rewards=tuple(rewards),
        advantages=tuple(advantage if accept else 0.0 for advantage, accept in zip(advantages, accepted, strict=True)),
        kept=tuple(accept or algorithm.rejected is Rejected.zero_advantage for accept in accepted),
    )


def _passes_sign_filter(verdict: Verdict, sign: Sign) -> bool:
    """Whether a response is trained on.

    RAFT keeps correct responses, not the best of a group, which may all be wrong.
    """
    match sign:
        case Sign.both:
            return True
        case Sign.positive:
            return verdict is Verdict.correct
        case Sign.negative:
            return verdict is not Verdict.correct


def _dpo_pair_advantages(rewards: Sequence[float], pair: tuple[int, int] | None) -> GroupAdvantages:
    """The advantages of a DPO group: 1 for chosen, -1 for rejected. Without a pair, no sample is kept."""
    signs = {} if pair is None else {pair[0]: 1.0, pair[1]: -1.0}
    indices = range(len(rewards))
    return GroupAdvantages(
        tuple(rewards), tuple(signs.get(i, 0.0) for i in indices), tuple(i in signs for i in indices)
    )


def _flatten_passing_groups(groups: Sequence[Sequence[float]], passes: Sequence[bool]) -> list[float]:
    return [value for group, passed in zip(groups, passes, strict=True) if passed for value in group]
