"""Selects the responses on which a step measures entropy and KL, and estimates both for all its responses. Pure.

Most of the noise is between problems, so the sample has as many problems as it can. A few tokens that the policy
hardly ever samples make up much of k3, so the responses that have them are scored for certain if there is room.
Weights undo both choices (Cochran, Sampling Techniques, chapters 5, 6 and 10).
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import accumulate, chain, zip_longest
from statistics import fmean, variance

from torch import Tensor

from minrl.config import TrialConfig
from minrl.config.choices import KlLossType
from minrl.config.required_passes import count_scored_responses
from minrl.core import keys
from minrl.core.rollout import Problem, Rollout, Scores
from minrl.core.seeds import derive_seed
from minrl.trainer.algorithm.loss import estimate_token_kl

MAX_CERTAIN_SHARE = 0.25  # of the sample


@dataclass(frozen=True, slots=True)
class GroupSample:
    """The scored rows of a group of `size` responses. Those that are `drawn` stand for all but the `certain` ones."""

    size: int
    certain: Sequence[int]
    drawn: Sequence[int]

    @property
    def drawn_share(self) -> float:
        """The share of the group that the drawn responses stand for."""
        return 1 - len(self.certain) / self.size

    def estimate_mean(self, values: Sequence[float]) -> float:
        """The mean over the group. values: by row."""
        certain = sum(values[row] for row in self.certain) / self.size
        return certain + (self.drawn_share * fmean(values[row] for row in self.drawn) if self.drawn else 0.0)


def shuffle_problems(problems: Sequence[Problem], config: TrialConfig, step: int) -> list[int]:
    """The indices of the problems, in the order in which they join the sample. It is the same for all variants."""
    return sorted(range(len(problems)), key=lambda index: derive_seed(config.seed, "measure", step, problems[index].id))


def select_metric_sample(groups: Sequence[Sequence[Rollout]], config: TrialConfig, step: int) -> list[GroupSample]:
    """The sample of each group. Rows count through all groups. No reward has a part in the choice."""
    rollouts = list(chain.from_iterable(groups))
    size = count_scored_responses(config.rollout.score_problems, len(groups), len(rollouts))
    certain = _select_least_likely(rollouts, min(int(MAX_CERTAIN_SHARE * size), size - len(groups)))
    starts = [0, *accumulate(map(len, groups))]
    rows = [range(starts[index], starts[index + 1]) for index in range(len(groups))]
    # The responses of a group are independent draws, so its first ones are as good as random ones.
    order = shuffle_problems([group[0].problem for group in groups], config, step)
    rounds = zip_longest(*([row for row in rows[index] if row not in certain] for index in order))
    drawn = set([row for row in chain.from_iterable(rounds) if row is not None][: size - len(certain)])
    return [GroupSample(len(own), sorted(certain.intersection(own)), sorted(drawn.intersection(own))) for own in rows]


def list_sample_rows(sample: Sequence[GroupSample]) -> list[int]:
    return sorted(row for group in sample for row in (*group.certain, *group.drawn))


def _select_least_likely(rollouts: Sequence[Rollout], count: int) -> set[int]:
    """The rows with the least likely tokens, if the sampler shows them. A token's k3 is at most about 1 / pi."""
    if count <= 0 or any(rollout.logprobs is None for rollout in rollouts):
        return set()
    lowest = [min(rollout.logprobs or (), default=0.0) for rollout in rollouts]
    return set(sorted(range(len(rollouts)), key=lambda row: lowest[row])[:count])


def estimate_entropy_and_kl(
    groups: Sequence[Sequence[Rollout]], sample: Sequence[GroupSample], scores: Scores
) -> dict[str, float]:
    """The means over the tokens of all responses, and their standard errors. All problems weigh the same.

    Entropies that the sampler gives cost nothing in any variant, so all of them are used.
    """
    rollouts = list(chain.from_iterable(groups))
    lengths = [len(rollout.response_ids) for rollout in rollouts]
    k1, k3 = [0.0] * len(rollouts), [0.0] * len(rollouts)
    for row in list_sample_rows(sample):
        logprobs, references = scores.logprobs[row].double(), scores.ref_logprobs[row].double()
        k1[row] = _sum(estimate_token_kl(logprobs, references, KlLossType.k1))
        k3[row] = _sum(estimate_token_kl(logprobs, references, KlLossType.k3))
    entropy_sample = sample
    if all(rollout.entropies is not None for rollout in rollouts):
        ends = accumulate(map(len, groups))
        entropy_sample = [
            GroupSample(len(group), range(end - len(group), end), ()) for group, end in zip(groups, ends, strict=True)
        ]
    metrics = {}
    for key, error_key, sums, own_sample in (
        (keys.ROLLOUT_ENTROPY, keys.ROLLOUT_ENTROPY_ERROR, list(map(_sum, scores.entropies)), entropy_sample),
        (keys.ROLLOUT_KL_K1, keys.ROLLOUT_KL_K1_ERROR, k1, sample),
        (keys.ROLLOUT_KL_K3, keys.ROLLOUT_KL_K3_ERROR, k3, sample),
    ):
        metrics[key], metrics[error_key] = _estimate_per_token(own_sample, sums, lengths)
    return metrics


def estimate_from_new_responses(
    groups: Sequence[Sequence[Rollout]], scores: Scores, num_problems: int, config: TrialConfig
) -> dict[str, float]:
    """`estimate_entropy_and_kl` for a step of `num_problems`, from only these responses to some of them."""
    ends = accumulate(map(len, groups))
    rows = [range(end - len(group), end) for group, end in zip(groups, ends, strict=True)]
    sample = [GroupSample(config.rollout.n, (), drawn) for drawn in (*rows, *[()] * (num_problems - len(groups)))]
    without_entropies = [[replace(rollout, entropies=None) for rollout in group] for group in groups]
    metrics = estimate_entropy_and_kl(without_entropies, sample, scores)
    return {key: value for key, value in metrics.items() if config.rollout.score_problems or "_error" not in key}


def _sum(values: Tensor) -> float:
    return values.double().sum().item()


def _estimate_per_token(
    sample: Sequence[GroupSample], sums: Sequence[float], lengths: Sequence[int]
) -> tuple[float, float]:
    """The ratio of `sums` to `lengths` over all rows, and its standard error."""
    tokens = sum(group.estimate_mean(lengths) for group in sample)
    ratio = sum(group.estimate_mean(sums) for group in sample) / tokens
    if not math.isfinite(ratio):
        return ratio, math.nan
    residuals = [(value - ratio * length) / tokens for value, length in zip(sums, lengths, strict=True)]
    return ratio, math.sqrt(_estimate_variance(sample, residuals))


def _estimate_variance(sample: Sequence[GroupSample], values: Sequence[float]) -> float:
    """The variance of the sum of the groups' estimated means, from the choice of groups and of their responses.

    One response does not show the spread in its group. The spread of single responses over the groups stands in for
    it. That includes the differences between problems, so it errs on the high side.
    """
    drawn = [group for group in sample if group.drawn]
    if not drawn:
        return 0.0
    reached = sum(bool(group.drawn or group.certain) for group in sample) / len(sample)
    spreads = [variance(values[row] for row in group.drawn) for group in drawn if len(group.drawn) > 1]
    overall = variance(values[group.drawn[0]] for group in drawn) if len(drawn) > 1 else 0.0
    assumed = fmean(spreads) if 2 * len(spreads) >= len(drawn) else overall
    within = 0.0
    for group in drawn:
        spread = variance(values[row] for row in group.drawn) if len(group.drawn) > 1 else assumed
        unscored = 1 - len(group.drawn) / (group.size - len(group.certain))
        within += unscored * group.drawn_share**2 * spread / len(group.drawn)
    return (1 - reached) * len(drawn) * overall + reached * within
