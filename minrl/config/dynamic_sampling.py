"""Computes how many extra problems dynamic sampling requests with `rollout.resample_ahead`.

Each call of a sampler waits for its longest response, so a few spare groups cost less than another call.
"""

import math

MARGIN_STDS = 3.0  # standard deviations: about one round in a thousand still lacks groups


def estimate_pass_rate(passed: int, tried: int) -> float:
    """The share of groups that pass the filter. It is never 0 or 1 (Laplace's rule of succession)."""
    return (passed + 1) / (tried + 2)


def num_extra_problems(batch_size: int, pass_rate: float) -> int:
    """How many problems to sample in addition to a batch, so that a full batch passes the filter on average."""
    return math.floor(batch_size / pass_rate) - batch_size


def num_problems_to_resample(missing_groups: int, pass_rate: float) -> int:
    """How many problems almost certainly give the missing groups (negative binomial distribution)."""
    if missing_groups <= 0:
        return 0
    return math.ceil((missing_groups + MARGIN_STDS * math.sqrt(missing_groups * (1 - pass_rate))) / pass_rate)
