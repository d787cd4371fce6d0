"""Samples the greedy response to each problem, for advantages whose baseline is its reward, as in ReMax.

It is sampled only for an advantage function with `trainer.algorithm.needs_greedy`, and is not trained on.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace

from minrl.trainer.algorithm.custom import advantage_function
from minrl.trainer.config.sampling import GREEDY
from minrl.trainer.parts import Parts
from minrl.trainer.rollout import Group
from minrl.trainer.tasks.verify import TrainerState, verify


def with_greedy(
    step: int, groups: Sequence[Group], parts: Parts, clock: Callable[[str], AbstractContextManager[None]]
) -> list[Group]:
    """The groups, each with its greedy response if the algorithm asks for one."""
    algorithm = parts.config.algorithm
    if algorithm.advantage is None or not advantage_function(algorithm).needs_greedy or not groups:
        return list(groups)
    with clock("sample"):
        sampled = parts.generator.sample([group.problem for group in groups], 1, 0, GREEDY)
    with clock("verify"):
        verified = verify(parts.task, sampled, parts.config.task, TrainerState(step - 1, parts.config.trainer.steps))
    return [replace(group, greedy=one) for group, one in zip(groups, verified, strict=True)]


def sampled_tokens(groups: Iterable[Group]) -> int:
    """The number of tokens in all responses, including greedy ones."""
    total = 0
    for group in groups:
        greedy = group.greedy.rollouts if group.greedy else ()
        total += sum(len(rollout.response_ids) for rollout in (*group.rollouts, *greedy))
    return total
