"""Measures in how many groups the reward and its parts vary. Their means cannot show this."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from itertools import compress
from statistics import fmean

from minrl.core import keys
from minrl.trainer.algorithm.advantage import Credit
from minrl.trainer.rollout import Group


def varied_shares(groups: Sequence[Group], credits: Sequence[Credit]) -> dict[str, float]:
    """The metrics group/varied/*. A group counts for a metric if at least two of its responses have a value."""
    is_single = all(len(group.rollouts) == 1 for group in groups)
    values: dict[str, dict[int, list[float]]] = defaultdict(lambda: defaultdict(list))
    for number, (group, credit) in enumerate(zip(groups, credits, strict=True)):
        place = 0 if is_single else number
        scored = [i not in group.unscored for i in range(len(group.rollouts))]
        values[keys.GROUP_VARIED_REWARD][place] += compress(credit.rewards, scored)
        values[keys.GROUP_VARIED_SCORE][place] += compress(group.scores or (), scored)
        for parts in group.parts:
            for name, value in parts.items():
                values[keys.varied(keys.score_of(name))][place].append(value)
    varied = {key: [min(each) < max(each) for each in found.values() if len(each) > 1] for key, found in values.items()}
    return {key: fmean(found) for key, found in varied.items() if found}
