import random
from collections.abc import Callable
from dataclasses import replace

import pytest

from minrl.config import AlgorithmConfig
from minrl.core.rollout import Group
from minrl.trainer.algorithm.advantage import GroupAdvantages
from minrl.trainer.algorithm.mini_batches import (
    MiniBatch,
    TrainingSample,
    find_rows_with_gradient,
    split_into_mini_batches,
)
from minrl.trainer.models.packing import MicroBatch, distribute_micro_batches, pack_by_token_budget

MakeGroup = Callable[..., Group]


def credit(*kept: bool) -> GroupAdvantages:
    return GroupAdvantages(rewards=(1.0,) * len(kept), advantages=tuple(0.5 + i for i in range(len(kept))), kept=kept)


def test_mini_batches_are_cut_by_prompt_before_anything_is_dropped(make_group: MakeGroup) -> None:
    groups = [make_group(1, n=2, lengths=(1, 5), name=f"p{i}") for i in range(4)]
    credits = [credit(False, False), credit(True, False), credit(True, True), credit(False, True)]
    first, second = split_into_mini_batches(groups, credits, updates=2)
    assert [sample.rollout.problem.id for sample in first.samples] == ["p1"]
    assert [sample.rollout.problem.id for sample in second.samples] == ["p2", "p2", "p3"]


def test_an_index_counts_all_responses_of_the_step(make_group: MakeGroup) -> None:
    groups = [make_group(1, n=2, name=f"p{i}") for i in range(4)]
    credits = [credit(False, False), credit(True, False), credit(True, True), credit(False, True)]
    minis = split_into_mini_batches(groups, credits, updates=2)
    rollouts = [rollout for group in groups for rollout in group.rollouts]
    samples = [sample for mini in minis for sample in mini.samples]
    assert [sample.index for sample in samples] == [2, 4, 5, 7]
    assert all(rollouts[sample.index] is sample.rollout for sample in samples)
    assert [sample.advantage for sample in samples] == [0.5, 0.5, 1.5, 1.5]


def test_lengths_are_known_of_rejected_responses_too(make_group: MakeGroup) -> None:
    groups = [make_group(1, n=2, lengths=(1, 5)), make_group(1, n=2, lengths=(2, 3))]
    [mini] = split_into_mini_batches(groups, [credit(False, False), credit(False, True)], updates=1)
    assert mini.all_lengths == (1, 5, 2, 3)
    assert mini.kept_lengths == (3,)
    assert mini.samples[0].num_tokens == 3 + 3  # prompts have three tokens


def rows(minis: list[MiniBatch]) -> list[list[int]]:
    return [[sample.index for sample in mini.samples] for mini in minis]


def test_shuffling_spreads_groups_over_mini_batches_of_equal_size(make_group: MakeGroup) -> None:
    groups, credits = [make_group(1, n=4)] * 8, [credit(*[True] * 4)] * 8
    first, second = rows(split_into_mini_batches(groups, credits, updates=2, shuffle_seed=0))
    assert len(first) == len(second) == 16
    assert sorted(first + second) == list(range(32))
    assert {row // 4 for row in first} & {row // 4 for row in second}
    assert rows(split_into_mini_batches(groups, credits, updates=2, shuffle_seed=0)) == [first, second]
    assert rows(split_into_mini_batches(groups, credits, updates=2, shuffle_seed=1)) != [first, second]


def test_shuffling_does_not_depend_on_what_a_variant_keeps(make_group: MakeGroup) -> None:
    groups = [make_group(1, n=2)] * 8
    every = split_into_mini_batches(groups, [credit(True, True)] * 8, updates=2, shuffle_seed=0)
    half = split_into_mini_batches(groups, [credit(True, False)] * 8, updates=2, shuffle_seed=0)
    assert rows(half) == [[row for row in mini if row % 2 == 0] for mini in rows(every)]
    assert [mini.all_lengths for mini in half] == [mini.all_lengths for mini in every]


def test_a_mini_batch_may_keep_nothing(make_group: MakeGroup) -> None:
    empty, full = split_into_mini_batches(
        [make_group(0, n=2), make_group(2, n=2)], [credit(False, False), credit(True, True)], updates=2
    )
    assert empty.samples == ()
    assert empty.all_lengths == (1, 2)
    assert len(full.samples) == 2


@pytest.mark.parametrize(("groups", "sizes"), [(3, [4, 2]), (1, [2, 0]), (0, [0, 0])])
def test_any_number_of_groups_is_shared_out(make_group: MakeGroup, groups: int, sizes: list[int]) -> None:
    minis = split_into_mini_batches([make_group(1, n=2)] * groups, [credit(True, True)] * groups, updates=2)
    assert [len(mini.samples) for mini in minis] == sizes


def test_zero_advantages_have_a_gradient_only_by_kl_loss_and_entropy_bonus(make_group: MakeGroup) -> None:
    plain = AlgorithmConfig(kl_loss_coef=0.0)
    rollouts = make_group(1, n=4, lengths=(5, 2, 7, 2)).rollouts

    def samples(*advantages: float) -> list[TrainingSample]:
        return [TrainingSample(i, rollouts[i], advantage) for i, advantage in enumerate(advantages)]

    assert find_rows_with_gradient(samples(0.0, 0.5, -0.0, -1.5), plain) == [1, 3]
    assert find_rows_with_gradient(samples(0.0, 0.0, 0.0, 0.0), plain) == [1], "the shortest, for an optimizer step"
    for term in ({"kl_loss_coef": 0.001}, {"entropy_coeff": 0.001}):
        assert find_rows_with_gradient(samples(0.0, 0.5, 0.0, -1.5), replace(plain, **term)) == [0, 1, 2, 3]


@pytest.mark.parametrize("seed", range(20))
def test_packing_places_every_sequence_once_within_the_budget(seed: int) -> None:
    rng = random.Random(seed)
    lengths = [rng.randint(1, 60) for _ in range(rng.randint(1, 40))]
    budget = rng.randint(60, 400)
    batches = pack_by_token_budget(lengths, budget)
    assert sorted(position for batch in batches for position in batch) == list(range(len(lengths)))
    assert all(len(batch) * max(lengths[position] for position in batch) <= budget for batch in batches)


def test_a_sequence_longer_than_the_budget_is_packed_alone() -> None:
    assert pack_by_token_budget([4, 100, 4, 4], token_budget=8) == [[1], [0, 2], [3]]


def test_packing_nothing_gives_nothing() -> None:
    assert pack_by_token_budget([], token_budget=8) == []


@pytest.mark.parametrize("ranks", [1, 2, 3, 4])
@pytest.mark.parametrize("lengths", [(), (5,), (3, 2, 1), (4, 4, 4, 4, 9, 1, 2), tuple(range(1, 20))])
def test_every_sequence_counts_on_one_rank_and_all_ranks_take_equally_many_passes(
    lengths: tuple[int, ...], ranks: int
) -> None:
    hands = distribute_micro_batches(lengths, 12, ranks)
    assert len({len(hand) for hand in hands}) == 1
    counted = [row for hand in hands for micro in hand if micro.counts for row in micro.rows]
    assert sorted(counted) == list(range(len(lengths)))
    tokens = [sum(lengths[row] for micro in hand if micro.counts for row in micro.rows) for hand in hands]
    assert max(tokens) - min(tokens) <= max(lengths, default=0)
    for micro in (micro for hand in hands for micro in hand):
        longest = max(lengths[row] for row in micro.rows)
        assert len(micro.rows) == 1 or len(micro.rows) * longest <= 12


def test_distributing_to_one_rank_equals_packing() -> None:
    lengths = (4, 4, 9, 1, 2, 30)
    assert [list(micro.rows) for micro in distribute_micro_batches(lengths, 12, 1)[0]] == pack_by_token_budget(
        lengths, 12
    )


def test_a_rank_without_a_share_repeats_the_shortest_sequence() -> None:
    assert distribute_micro_batches((7, 3), 100, 3) == [
        [MicroBatch((0,))],
        [MicroBatch((1,))],
        [MicroBatch((1,), counts=False)],
    ]
