"""A control that has GRPO's advantages, but gives them to random responses of the group."""

import random
from statistics import fmean, stdev

from minrl import AdvantageInputs


def shuffled(group: AdvantageInputs) -> list[float]:
    rewards = list(group.rewards)
    random.shuffle(rewards)  # minrl seeds this generator
    return [(reward - fmean(rewards)) / (stdev(rewards) + 1e-6) for reward in rewards]
