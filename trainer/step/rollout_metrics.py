"""Metrics of a step's samples before any filter: rollout/*, reward/*, group/*, response_length/*, verify/*, critic/*.

They cover all samples, because each variant trains on another selection. For the same policy, the entropy over correct
responses is a fraction of that over all. So metrics over the kept samples would differ between variants even without
training.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import compress
from statistics import fmean

import torch

from minrl.config.choices import KlLossType
from minrl.core import keys
from minrl.core.rollout import Group, Scores, Verdict, is_scored
from minrl.records.samples import SampleRow, earlier_messages_json
from minrl.trainer.algorithm.advantage import GroupAdvantages
from minrl.trainer.algorithm.gae import explained_variance
from minrl.trainer.algorithm.loss import estimate_token_kl
from minrl.trainer.rewards.accuracy import compute_score_metrics, unclosed_thinking_share
from minrl.trainer.sampling.multi_turn.metrics import compute_episode_metrics, turns_to_json

TokenDecoder = Callable[[Sequence[int]], tuple[str, ...]]  # returns the text that each token adds


@dataclass(frozen=True, slots=True)
class EntropyAndKl:
    """Means over all tokens of the scored responses, in nats."""

    entropy: float
    kl_k1: float
    kl_k3: float


def compute_entropy_and_kl(scores: Scores, rows: Sequence[int] | None = None) -> EntropyAndKl:
    """Entropy of the policy and its divergence from the base model, over all responses or those in `rows`."""
    chosen = range(len(scores.logprobs)) if rows is None else rows
    logprobs, entropies, references = (
        torch.cat([values[row] for row in chosen]).double()
        for values in (scores.logprobs, scores.entropies, scores.ref_logprobs)
    )
    return EntropyAndKl(
        entropy=entropies.mean().item(),
        kl_k1=estimate_token_kl(logprobs, references, KlLossType.k1).mean().item(),
        kl_k3=estimate_token_kl(logprobs, references, KlLossType.k3).mean().item(),
    )


def compute_rollout_metrics(
    groups: Sequence[Group], advantages: Sequence[GroupAdvantages], scores: Scores
) -> Mapping[str, float]:
    """The metrics of one step's samples. In means, all problems weigh the same, whatever the sizes of their groups."""
    metrics = _pooled_response_metrics(groups, advantages, scores)
    if len({len(group.rollouts) for group in groups}) == 1:
        return metrics
    totals = defaultdict[str, float](float)
    weights = defaultdict[str, float](float)
    start = 0
    for group, group_advantages in zip(groups, advantages, strict=True):
        group_metrics = _pooled_response_metrics(
            [group], [group_advantages], scores.of_rows(range(start, start + len(group.rollouts)))
        )
        group_metrics.setdefault(keys.VERIFY_UNCLOSED_THINKING, 0.0)
        start += len(group.rollouts)
        for key, weight in _group_weights_by_metric(group_metrics).items():
            totals[key] += weight * group_metrics.get(key, 0.0)
            weights[key] += weight
    return metrics | {key: totals[key] / weights[key] for key in metrics if weights[key]}


def _group_weights_by_metric(group_metrics: Mapping[str, float]) -> dict[str, float]:
    """The weight of a group in each mean over responses or tokens, as if it had one response."""
    length = group_metrics[keys.RESPONSE_LENGTH_MEAN]
    accuracy = group_metrics[keys.REWARD_ACCURACY]
    return {
        **{key: 1.0 for key in group_metrics if key.startswith(("reward/", "verify/", "episode/"))},
        **{key: length for key in group_metrics if key.startswith("rollout/")},
        keys.RESPONSE_LENGTH_MEAN: 1.0,
        keys.RESPONSE_LENGTH_CLIP_RATIO: 1.0,
        f"{keys.RESPONSE_LENGTH_CORRECT}/mean": accuracy,
        f"{keys.RESPONSE_LENGTH_WRONG}/mean": 1 - accuracy,
    }


def _pooled_response_metrics(
    groups: Sequence[Group], advantages: Sequence[GroupAdvantages], scores: Scores
) -> dict[str, float]:
    rollouts = [rollout for group in groups for rollout in group.rollouts]
    verdicts = [verdict for group in groups for verdict in group.verdicts]
    lengths = [len(rollout.response_ids) for rollout in rollouts]
    penalties = [penalty for group_advantages in advantages for penalty in group_advantages.penalties]
    correct_lengths = [length for length, verdict in zip(lengths, verdicts, strict=True) if verdict is Verdict.correct]
    unclosed = unclosed_thinking_share(groups)
    kept_advantages = list(_iter_kept_advantages(advantages))
    wrong_lengths = [
        length for length, verdict in zip(lengths, verdicts, strict=True) if verdict is not Verdict.correct
    ]
    return {
        **{keys.reward_key(name): score for name, score in compute_score_metrics(groups).items()},
        **_entropy_and_kl_metrics(scores),
        keys.REWARD_MEAN: _mean([reward for group_advantages in advantages for reward in group_advantages.rewards]),
        **({keys.REWARD_KL_PENALTY: _mean(penalties)} if penalties else {}),
        keys.REWARD_ACCURACY: _mean([verdict is Verdict.correct for verdict in verdicts]),
        keys.GROUP_ALL_CORRECT: _mean([group.all_correct for group in groups]),
        keys.GROUP_ALL_WRONG: _mean([group.all_wrong for group in groups]),
        keys.GROUP_MIXED: _mean([group.mixed for group in groups]),
        **reward_variation_metrics(groups, advantages),
        keys.VERIFY_UNPARSABLE: _mean([verdict is Verdict.unparsable for verdict in verdicts]),
        **({} if unclosed is None else {keys.VERIFY_UNCLOSED_THINKING: unclosed}),
        keys.VERIFY_TIMEOUT: _mean([verdict is Verdict.timed_out for verdict in verdicts]),
        keys.RESPONSE_LENGTH_MEAN: _mean(lengths),
        keys.RESPONSE_LENGTH_MAX: float(max(lengths)),
        keys.RESPONSE_LENGTH_CLIP_RATIO: _mean([rollout.finish_reason == "length" for rollout in rollouts]),
        **_summarize_lengths(keys.RESPONSE_LENGTH_CORRECT, correct_lengths),
        **_summarize_lengths(keys.RESPONSE_LENGTH_WRONG, wrong_lengths),
        **compute_episode_metrics(groups),
        keys.BATCH_KEPT: _mean([kept for group_advantages in advantages for kept in group_advantages.kept]),
        **(
            {keys.BATCH_ADVANTAGE_MAX: max(kept_advantages), keys.BATCH_ADVANTAGE_MIN: min(kept_advantages)}
            if kept_advantages
            else {}
        ),
    }


def _entropy_and_kl_metrics(scores: Scores) -> dict[str, float]:
    if not any(map(is_scored, scores.entropies)):
        return {}
    stats = compute_entropy_and_kl(scores)
    if not any(map(is_scored, scores.ref_logprobs)):
        return {keys.ROLLOUT_ENTROPY: stats.entropy}
    return {
        keys.ROLLOUT_ENTROPY: stats.entropy,
        keys.ROLLOUT_KL_K1: stats.kl_k1,
        keys.ROLLOUT_KL_K3: stats.kl_k3,
    }


def reward_variation_metrics(groups: Sequence[Group], advantages: Sequence[GroupAdvantages]) -> dict[str, float]:
    """group/varied/*: in how many groups the reward and its parts vary. Their means cannot show this.

    A group counts for a metric if at least two of its responses have a value.
    """
    is_single = all(len(group.rollouts) == 1 for group in groups)
    values: dict[str, dict[int, list[float]]] = defaultdict(lambda: defaultdict(list))
    for index, (group, group_advantages) in enumerate(zip(groups, advantages, strict=True)):
        group_index = 0 if is_single else index
        scored = [i not in group.unscored for i in range(len(group.rollouts))]
        values[keys.GROUP_VARIED_REWARD][group_index] += compress(group_advantages.rewards, scored)
        values[keys.GROUP_VARIED_SCORE][group_index] += compress(group.scores or (), scored)
        for parts in group.parts:
            for name, value in parts.items():
                values[keys.group_varied_key(keys.score_part_name(name))][group_index].append(value)
    varied = {
        key: [min(group_values) < max(group_values) for group_values in by_group.values() if len(group_values) > 1]
        for key, by_group in values.items()
    }
    return {key: fmean(varies) for key, varies in varied.items() if varies}


def compute_advantage_metrics(
    advantages: Sequence[GroupAdvantages], values: Sequence[torch.Tensor] | None
) -> dict[str, float]:
    """A critic's explained variance, and the mean of a custom advantage's metrics over the groups that have them."""
    variance = explained_variance(advantages, values) if values else None
    names = dict.fromkeys(name for group in advantages for name in group.metrics)
    custom = {
        keys.batch_key(name): _mean([group.metrics[name] for group in advantages if name in group.metrics])
        for name in names
    }
    return custom if variance is None else {keys.CRITIC_EXPLAINED_VARIANCE: variance, **custom}


def _iter_kept_advantages(advantages: Sequence[GroupAdvantages]) -> Iterator[float]:
    """The advantages in the update. For a response with one per token, these are the largest and the smallest."""
    for group in advantages:
        for index, kept in enumerate(group.kept):
            if kept:
                values = group.tokens[index].advantages.aminmax() if group.tokens else [group.advantages[index]]
                yield from map(float, values)


def build_sample_rows(
    step: int,
    groups: Sequence[Group],
    advantages: Sequence[GroupAdvantages],
    scores: Scores,
    decode_tokens: TokenDecoder,
) -> list[SampleRow]:
    """Builds one record for each response of `groups`.

    The first rows of `scores` belong to these responses, group by group.
    """
    rows: list[SampleRow] = []
    for group, group_advantages in zip(groups, advantages, strict=True):
        for i, rollout in enumerate(group.rollouts):
            rows.append(
                SampleRow(
                    step=step,
                    problem_id=group.problem.id,
                    sample_index=rollout.sample_index,
                    prompt=group.problem.prompt + rollout.observation,
                    earlier_messages=earlier_messages_json(group.problem),
                    response=rollout.response,
                    turns=turns_to_json(rollout),
                    answer=group.problem.answer,
                    verdict=group.verdicts[i],
                    score=None if group.scores is None else group.scores[i],
                    reward=group_advantages.rewards[i],
                    advantage=group_advantages.advantages[i] if group_advantages.kept[i] else None,
                    kept=group_advantages.kept[i],
                    token_ids=rollout.response_ids,
                    logprobs=tuple(scores.logprobs[len(rows)].tolist()),
                    entropies=tuple(scores.entropies[len(rows)].tolist()),
                    ref_logprobs=tuple(scores.ref_logprobs[len(rows)].tolist()),
                    finish_reason=rollout.finish_reason,
                    pieces=decode_tokens(rollout.response_ids),
                    parts=group.parts[i] if group.parts else {},
                )
            )
    return rows


def _summarize_lengths(key: str, lengths: Sequence[int]) -> dict[str, float]:
    """Mean, 10th and 90th percentile of lengths. Empty without any response."""
    if not lengths:
        return {}
    low, high = torch.tensor(lengths).double().quantile(torch.tensor([0.1, 0.9]).double()).tolist()
    return {f"{key}/mean": _mean(lengths), f"{key}/p10": low, f"{key}/p90": high}


def _mean(values: Sequence[float]) -> float:
    return sum(values) / len(values)
