"""Measures in how many groups the reward and its parts vary. Their means cannot show this."""

from collections import defaultdict
from collections.abc import Sequence
from itertools import compress
from statistics import fmean

from minrl.core import keys
from minrl.core.rollout import Group
from minrl.trainer.algorithm.advantage import GroupAdvantages


def reward_variation_metrics(groups: Sequence[Group], advantages: Sequence[GroupAdvantages]) -> dict[str, float]:
    """The metrics group/varied/*. A group counts for a metric if at least two of its responses have a value."""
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
