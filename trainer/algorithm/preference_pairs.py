"""Chooses the two responses of a group that iterative DPO compares: the best and the worst.

Verdicts have only two ranks, so the best is any correct response, and the worst any other. They are drawn at random
with the trial's seed. A group that is all correct or all wrong has no pair. The pairs are on-policy, because they come
from each step's own samples; that is why the method is called iterative. `trainer.algorithm.loss.compute_dpo_loss`
computes their loss.
"""

import random
from collections.abc import Sequence

from minrl.core.rollout import Group, Verdict
from minrl.core.seeds import derive_seed


def choose_preference_pairs(groups: Sequence[Group], seed: int) -> list[tuple[int, int] | None]:
    """For each group the sample indices (chosen, rejected), or None if it has no pair.

    Example: verdicts (correct, wrong, correct, unparsable) give (0, 1), (0, 3), (2, 1) or (2, 3) with equal
    probability. The choice depends on `seed`, the group's index in the step and its own verdicts, not on other groups.
    """
    return [_choose_pair(group, random.Random(derive_seed(seed, "pair", index))) for index, group in enumerate(groups)]


def _choose_pair(group: Group, rng: random.Random) -> tuple[int, int] | None:
    if not group.mixed:
        return None
    correct = [i for i, verdict in enumerate(group.verdicts) if verdict is Verdict.correct]
    others = [i for i, verdict in enumerate(group.verdicts) if verdict is not Verdict.correct]
    return rng.choice(correct), rng.choice(others)
