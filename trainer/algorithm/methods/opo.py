"""OPO (arXiv 2505.23585): the baseline that minimises the variance of the gradient, a mean weighted by length."""

from minrl.trainer.algorithm import AdvantageInputs


def advantages(group: AdvantageInputs) -> list[float]:
    """r - sum(length * r) / sum(length)"""
    weighted = sum(length * reward for length, reward in zip(group.lengths, group.rewards, strict=True))
    baseline = weighted / sum(group.lengths)
    return [reward - baseline for reward in group.rewards]
