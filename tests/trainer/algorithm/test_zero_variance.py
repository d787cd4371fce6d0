"""What groups of equal rewards are worth to RL-ZVP, token by token, by hand."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

import pytest
import torch
from torch import Tensor

from minrl.config.compose import compose
from minrl.core.rollout import Group
from minrl.trainer.algorithm.advantage import GroupAdvantages, compute_advantages
from minrl.trainer.algorithm.zero_variance import add_zero_variance_advantages

MakeGroup = Callable[..., Group]

ENTROPIES = [torch.tensor(line) for line in ([0.0, 2.0, 0.5], [1.0])]  # of a group's two responses


def weighed(groups: Sequence[Group], *overrides: str) -> list[GroupAdvantages]:
    algorithm = compose(["algorithm=zvp", *overrides]).algorithm
    entropies: list[Tensor] = [line for _ in groups for line in ENTROPIES]
    return add_zero_variance_advantages(compute_advantages(groups, algorithm, seed=0), entropies, algorithm)


def advantages(credit: GroupAdvantages) -> list[Any]:
    return [pytest.approx(each.advantages.tolist(), abs=1e-7) for each in credit.tokens]


def test_zero_variance_advantages_follow_the_verdict_and_token_entropy(make_group: MakeGroup) -> None:
    wrong, mixed, right = weighed([make_group(k, n=2, lengths=(3, 1)) for k in range(3)])
    assert advantages(wrong) == [[-0.2, 0.0, -0.15], [0.0]], "a choice is spared, and so is a response's only token"
    assert advantages(right) == [[0.0, 0.2, 0.05], [0.1]]
    assert mixed.tokens == ()
    assert mixed.advantages == pytest.approx((0.5**0.5, -(0.5**0.5)), rel=1e-5), "GRPO's"


@pytest.mark.parametrize("reward", [["zero_one"], ["weighted", "algorithm.positive_weight=0.1"]])
def test_advantages_do_not_depend_on_the_reward_of_a_wrong_answer(reward: list[str], make_group: MakeGroup) -> None:
    groups = [make_group(k, n=2, lengths=(3, 1)) for k in (0, 2)]
    first, *more = reward
    found, plain = weighed(groups, f"algorithm.reward={first}", *more), weighed(groups)
    assert [advantages(credit) for credit in found] == [
        [each.advantages.tolist() for each in credit.tokens] for credit in plain
    ]


def test_a_filtered_group_is_not_trained_on(make_group: MakeGroup) -> None:
    groups = [make_group(k, n=2, lengths=(3, 1)) for k in (0, 2)]
    wrong, right = weighed(groups, "algorithm.keep_all_wrong=false")
    assert (wrong.tokens, wrong.kept) == ((), (False, False))
    assert advantages(right) == [[0.0, 0.2, 0.05], [0.1]]


def test_the_weight_scales_advantages_and_null_changes_nothing(make_group: MakeGroup) -> None:
    groups = [make_group(2, n=2, lengths=(3, 1))]
    assert advantages(weighed(groups, "algorithm.zero_variance_weight=0.5")[0]) == [[0.0, 1.0, 0.25], [0.5]]
    assert weighed(groups, "algorithm.zero_variance_weight=null")[0].tokens == ()


def test_a_group_of_which_a_part_is_rejected_is_not_weighed(make_group: MakeGroup) -> None:
    algorithm = compose(["algorithm=zvp"]).algorithm
    [credit] = compute_advantages([make_group(2, n=2, lengths=(3, 1))], algorithm, seed=0)
    partly = replace(credit, kept=(True, False))
    assert add_zero_variance_advantages([partly], ENTROPIES, algorithm) == [partly]
