"""ReMax (arXiv 2310.10505, equation 4): the baseline is the reward of the greedy response to the same problem."""

from minrl.trainer.algorithm import AdvantageInputs, needs_greedy


@needs_greedy
def advantages(group: AdvantageInputs) -> list[float]:
    """r - r(greedy)"""
    baseline = group.greedy_reward or 0.0  # None in evaluations, whose samples are recorded but not trained on
    return [reward - baseline for reward in group.rewards]
