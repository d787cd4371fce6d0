"""How many further problems dynamic sampling asks for with `rollout.resample_ahead`. Pure.

Each call of a sampler waits for its longest response, so a few spare groups cost less than another call.
"""

from __future__ import annotations

import math

MARGIN = 3.0  # standard deviations: about one round in a thousand still lacks groups


def pass_rate(passed: int, tried: int) -> float:
    """The share of groups that pass the filter. It is never 0 or 1 (Laplace's rule of succession)."""
    return (passed + 1) / (tried + 2)


def asked_with_batch(batch: int, rate: float) -> int:
    """The further problems that fill a batch on average. They are sampled together with it."""
    return math.floor(batch / rate) - batch


def asked_for(missing: int, rate: float) -> int:
    """The further problems that almost certainly give so many groups (negative binomial distribution)."""
    if missing <= 0:
        return 0
    return math.ceil((missing + MARGIN * math.sqrt(missing * (1 - rate))) / rate)
