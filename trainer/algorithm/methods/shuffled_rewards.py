"""A control that has GRPO's advantages, but gives them to random responses of the group."""

import random
from statistics import fmean, stdev

from minrl.core.seeds import derive_seed
from minrl.trainer.algorithm import AdvantageInputs


def advantages(group: AdvantageInputs, epsilon: float = 1e-6) -> list[float]:
    """(shuffle(r) - mean) / std"""
    rewards = list(group.rewards)
    if len(set(rewards)) == 1:
        return [0.0] * len(rewards)
    # The sampled tokens seed the shuffle, so a resumed trial repeats it.
    tokens = [token for rollout in group.group.rollouts for token in rollout.response_ids]
    random.Random(derive_seed(0, group.group.problem.id, *tokens)).shuffle(rewards)
    mean, std = fmean(rewards), stdev(rewards)
    return [(reward - mean) / (std + epsilon) for reward in rewards]
