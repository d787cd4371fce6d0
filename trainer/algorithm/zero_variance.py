"""Advantages for zero-variance groups: RL-ZVP, with one advantage per token (arXiv 2509.21880, equation 5).

With a group baseline, a group that is all correct or all wrong has no gradient. Here each token gets an advantage from
the entropy H_t of the distribution that it was sampled from: alpha H_t if all responses are correct, and -alpha (max_k
H_k - H_t) if all are wrong.

Worked example with alpha = 0.1 and entropies (0, 2, 0.5): (0, 0.2, 0.05) if correct, (-0.2, 0, -0.15) if wrong.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from torch import Tensor

from minrl.trainer.algorithm.advantage import Credit, TokenCredit
from minrl.trainer.config import AlgorithmConfig


def weigh_zero_variance(
    credits: Sequence[Credit], entropies: Sequence[Tensor], algorithm: AlgorithmConfig
) -> list[Credit]:
    """The credits, with an advantage per token for the zero-variance groups that the filter has kept.

    entropies: one tensor [T] per response, group by group, in nats, from before the step's first update. Without
    zero_variance_weight, the credits are unchanged.
    """
    weight = algorithm.zero_variance_weight
    if weight is None:
        return list(credits)
    rows = iter(entropies)
    each = [(credit, [next(rows) for _ in credit.rewards]) for credit in credits]
    return [
        replace(credit, tokens=tuple(TokenCredit(_advantages(line, credit.rewards[0] > 0, weight)) for line in lines))
        if all(credit.kept) and min(credit.rewards) == max(credit.rewards)
        else credit
        for credit, lines in each
    ]


def _advantages(entropies: Tensor, right: bool, weight: float) -> Tensor:
    return weight * entropies if right else weight * (entropies - entropies.max())
