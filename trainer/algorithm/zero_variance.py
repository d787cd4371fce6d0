"""Advantages for zero-variance groups: RL-ZVP, with one advantage per token (arXiv 2509.21880, equation 5).

With a group baseline, a group that is all correct or all wrong has no gradient. Here each token gets an advantage from
the entropy H_t of the distribution that it was sampled from: alpha H_t if all responses are correct, and -alpha (max_k
H_k - H_t) if all are wrong.

Worked example with alpha = 0.1 and entropies (0, 2, 0.5): (0, 0.2, 0.05) if correct, (-0.2, 0, -0.15) if wrong.
"""

from collections.abc import Sequence
from dataclasses import replace

from torch import Tensor

from minrl.config import AlgorithmConfig
from minrl.trainer.algorithm.advantage import GroupAdvantages, TokenAdvantages


def add_zero_variance_advantages(
    groups: Sequence[GroupAdvantages], entropies: Sequence[Tensor], algorithm: AlgorithmConfig
) -> list[GroupAdvantages]:
    """Gives each token of the kept zero-variance groups an advantage from its entropy.

    entropies: one tensor [T] per response, group by group, in nats, from before the step's first update. Without
    zero_variance_weight, nothing changes.
    """
    weight = algorithm.zero_variance_weight
    if weight is None:
        return list(groups)
    rows = iter(entropies)
    results = []
    for group in groups:
        group_entropies = [next(rows) for _ in group.rewards]
        if all(group.kept) and min(group.rewards) == max(group.rewards):
            is_correct = group.rewards[0] > 0
            tokens = tuple(
                TokenAdvantages(_advantages_from_entropies(row, is_correct, weight)) for row in group_entropies
            )
            results.append(replace(group, tokens=tokens))
        else:
            results.append(group)
    return results


def _advantages_from_entropies(entropies: Tensor, is_correct: bool, weight: float) -> Tensor:
    return weight * entropies if is_correct else weight * (entropies - entropies.max())
