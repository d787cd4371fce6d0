"""Advantages of every preset on every composition of a group, against numbers worked by hand.

At n = 4 with rewards +1 and -1 and k correct, the group mean is -1, -0.5, 0, 0.5, 1 for k = 0..4. The squared
deviations add up to 3, 4, 3 for k = 1, 2, 3, so the unbiased standard deviation is 1, sqrt(4/3) = 1.1547005, 1; with
rewards 1 and 0 it is half of that. A standard deviation has 1e-6 added before it divides.
"""

import itertools
import random
from collections.abc import Callable
from dataclasses import replace
from functools import cache

import pytest
import torch

from minrl.config import AlgorithmConfig
from minrl.config.compose import compose
from minrl.config.preset_files import list_presets, precompose_algorithms
from minrl.core.errors import ConfigError
from minrl.core.rollout import Group, Verdict
from minrl.trainer.algorithm.advantage import GroupAdvantages, compute_advantages

MakeGroup = Callable[..., Group]
REJECTED = None
NOBODY = 99.0  # stands where the composition has no such response

# For k = 0..4: (advantage of a correct response, advantage of a wrong one), or REJECTED.
Row = tuple[tuple[float | None, float | None], ...]

RAW: Row = ((NOBODY, -1), (1, -1), (1, -1), (1, -1), (1, NOBODY))
CORRECT_ONLY: Row = ((NOBODY, REJECTED), (1, REJECTED), (1, REJECTED), (1, REJECTED), (1, NOBODY))
MIXED_RAW: Row = ((NOBODY, REJECTED), (1, -1), (1, -1), (1, -1), (REJECTED, NOBODY))
MEAN_ZERO: Row = ((NOBODY, 0), (1.5, -0.5), (1, -1), (0.5, -1.5), (0, NOBODY))
GRPO: Row = (
    (NOBODY, 0),
    (1.5 / 1.000001, -0.5 / 1.000001),
    (0.8660246, -0.8660246),  # 1 / 1.1547015
    (0.5 / 1.000001, -1.5 / 1.000001),
    (0, NOBODY),
)
MIXED_GRPO: Row = ((NOBODY, REJECTED), *GRPO[1:4], (REJECTED, NOBODY))
BY_HAND: dict[str, Row] = {
    "raft": CORRECT_ONLY,
    "raft_sum": CORRECT_ONLY,
    "raftpp": CORRECT_ONLY,
    "raftpp_no_clip": CORRECT_ONLY,
    "raftpp_clip_higher": CORRECT_ONLY,
    "reinforce": RAW,
    "reinforce_mean_zero": MEAN_ZERO,
    "reinforce_remove_all_correct": (*RAW[:4], (REJECTED, NOBODY)),
    "reinforce_remove_all_wrong": ((NOBODY, REJECTED), *RAW[1:]),
    "reinforce_rej": MIXED_RAW,
    "reinforce_rej_std": (
        (NOBODY, REJECTED),
        (1 / 1.000001, -1 / 1.000001),
        (0.8660246, -0.8660246),
        (1 / 1.000001, -1 / 1.000001),
        (REJECTED, NOBODY),
    ),
    "grpo": GRPO,
    "rloo": ((NOBODY, 0), (2, -2 / 3), (4 / 3, -4 / 3), (2 / 3, -2), (0, NOBODY)),  # mean zero times 4 / 3
    "dr_grpo": MEAN_ZERO,
    # Responses of 1, 2, 3 and 4 tokens, the correct ones first. At k = 1 the tokens' advantages 1.5, -0.5 (nine times)
    # have the mean -0.3 and the squared deviations 3.6, over 10 - 1; at k = 2 they are -0.4 and 8.4, at 3 -0.3 and 9.6.
    "reinforce_pp_baseline": (
        (NOBODY, 0),
        (1.8 / 0.4**0.5, -0.2 / 0.4**0.5),
        (1.4 / (8.4 / 9) ** 0.5, -0.6 / (8.4 / 9) ** 0.5),
        (0.8 / (9.6 / 9) ** 0.5, -1.2 / (9.6 / 9) ** 0.5),
        (0, NOBODY),
    ),
    "reinforce_batch_mean": MEAN_ZERO,
    "reinforce_rej_batch_mean": ((NOBODY, REJECTED), *MEAN_ZERO[1:4], (REJECTED, NOBODY)),
    "reinforce_random_removal": MIXED_RAW,  # removes the one group there is if it is uniform
    "ppo": RAW,
    "released/ppo": ((NOBODY, 0), (1, 0), (1, 0), (1, 0), (1, NOBODY)),
    "reinforce_01": ((NOBODY, 0), (1, 0), (1, 0), (1, 0), (1, NOBODY)),
    "psr": CORRECT_ONLY,
    "nsr": ((NOBODY, -1), (REJECTED, -1), (REJECTED, -1), (REJECTED, -1), (REJECTED, NOBODY)),
    "w_reinforce": ((NOBODY, -1), (0.1, -1), (0.1, -1), (0.1, -1), (0.1, NOBODY)),
    # Rewards 1 and 0, mean k / 4: (1 - k / 4) / (k / 4) = (4 - k) / k for a correct response, -1 for any other.
    "maxrl": (
        (NOBODY, 0),
        (0.75 / 0.250001, -0.25 / 0.250001),
        (0.5 / 0.500001, -0.5 / 0.500001),
        (0.25 / 0.750001, -0.75 / 0.750001),
        (0, NOBODY),
    ),
    "rgra": GRPO,
    "lite_ppo": GRPO,  # as reinforce_pp_baseline
    "dapo": MIXED_GRPO,
    **dict.fromkeys(("cispo", "sapo", "gmpo", "kl_cov", "clip_cov"), GRPO),  # their losses differ
    "dppo": MEAN_ZERO,
    "remax": RAW,  # minus the greedy response's reward, which these groups have not: test_custom_functions.py
    # Lengths 1, 2, 3, 4 weigh the rewards: the baseline is (1 - 9) / 10 at k = 1, (3 - 7) / 10 and (6 - 4) / 10.
    "opo": ((NOBODY, 0), (1.8, -0.2), (1.4, -0.6), (0.8, -1.2), (0, NOBODY)),
    "zvp": GRPO,  # before the entropies are known: test_zero_variance.py
    # The released code rejects by advantage zero: the sample stays.
    "released/raft": ((NOBODY, 0), (1, 0), (1, 0), (1, 0), (1, NOBODY)),
    "released/raftpp": ((NOBODY, 0), (1, 0), (1, 0), (1, 0), (1, NOBODY)),
    "released/reinforce_rej_pm1": ((NOBODY, 0), (1, -1), (1, -1), (1, -1), (0, NOBODY)),
    "released/reinforce_rej": ((NOBODY, 0), (1, 0), (1, 0), (1, 0), (0, NOBODY)),
    "released/grpo": (
        (NOBODY, 0),
        (0.75 / 0.500001, -0.25 / 0.500001),
        (0.8660239, -0.8660239),  # 0.5 / 0.5773513
        (0.25 / 0.500001, -0.75 / 0.500001),
        (0, NOBODY),
    ),
}


@cache
def algorithm(*overrides: str) -> AlgorithmConfig:
    precompose_algorithms(list_presets("algorithm"))  # all at the price of one
    return compose(overrides).algorithm


def expected(row: tuple[float | None, float | None], correct: int, n: int = 4) -> list[float | None]:
    return [row[0]] * correct + [row[1]] * (n - correct)


def taught(credit: GroupAdvantages) -> list[float | None]:
    """The advantages, with REJECTED where a response takes no part."""
    return [a if kept else REJECTED for a, kept in zip(credit.advantages, credit.kept, strict=True)]


def agree(found: list[float | None], wanted: list[float | None]) -> bool:
    pairs = list(zip(found, wanted, strict=True))
    return all((f is None) == (w is None) and (f is None or w is None or abs(f - w) < 1e-6) for f, w in pairs)


def test_every_preset_has_numbers_worked_by_hand() -> None:
    """But DPO (test_preference_pairs.py) and the controls, which are random; PPO's are those before its critic."""
    assert sorted([*BY_HAND, "dpo", "random_reward", "shuffled_rewards"]) == list_presets("algorithm")


@pytest.mark.parametrize("correct", range(5))
@pytest.mark.parametrize("preset", sorted(BY_HAND))
def test_a_preset_gives_the_numbers_worked_by_hand(preset: str, correct: int, make_group: MakeGroup) -> None:
    [credit] = compute_advantages([make_group(correct)], algorithm(f"algorithm={preset}"), seed=0)
    assert agree(taught(credit), expected(BY_HAND[preset][correct], correct)), taught(credit)


PER_GROUP = sorted(
    set(BY_HAND)
    - {"reinforce_pp_baseline", "lite_ppo", "reinforce_batch_mean", "reinforce_rej_batch_mean"}
    - {"reinforce_random_removal"}
)


@pytest.mark.parametrize("preset", PER_GROUP)
def test_a_groups_advantages_do_not_depend_on_other_groups(preset: str, make_group: MakeGroup) -> None:
    for batch in ((0, 1, 2, 3, 4), (4, 4, 0, 0, 2), (3, 0, 1)):
        credits = compute_advantages([make_group(k) for k in batch], algorithm(f"algorithm={preset}"), seed=0)
        for credit, k in zip(credits, batch, strict=True):
            assert agree(taught(credit), expected(BY_HAND[preset][k], k))


# Groups of 0, 1, 2 and 4 correct: the rewards add up to -4 - 2 + 0 + 4 = -2 over 16 responses.
BATCH = (0, 1, 2, 4)
ROOT = 0.5834249  # sqrt(13.275 / 39): of 40 tokens whose advantages add up to -7 and their squares to 14.5
OVER_THE_BATCH: dict[str, Row] = {
    # mean -2 / 16 = -0.125
    "reinforce_batch_mean": ((NOBODY, -0.875), (1.125, -0.875), (1.125, -0.875), (1.125, NOBODY)),
    # only the two mixed groups count: mean -2 / 8 = -0.25
    "reinforce_rej_batch_mean": ((NOBODY, REJECTED), (1.25, -0.75), (1.25, -0.75), (REJECTED, NOBODY)),
    "reinforce_pp_baseline": (  # less the mean -7 / 40 = -0.175
        (NOBODY, 0.175 / ROOT),
        (1.675 / ROOT, -0.325 / ROOT),
        (1.175 / ROOT, -0.825 / ROOT),
        (0.175 / ROOT, NOBODY),
    ),
}


@pytest.mark.parametrize("preset", sorted(OVER_THE_BATCH))
def test_statistics_of_the_step_are_taken_over_the_groups_that_pass(preset: str, make_group: MakeGroup) -> None:
    credits = compute_advantages([make_group(k) for k in BATCH], algorithm(f"algorithm={preset}"), seed=0)
    for credit, k, row in zip(credits, BATCH, OVER_THE_BATCH[preset], strict=True):
        assert agree(taught(credit), expected(row, k)), taught(credit)


def test_at_four_responses_dividing_by_the_standard_deviation_shows_at_two_correct_only(make_group: MakeGroup) -> None:
    groups = [make_group(k) for k in range(5)]
    mean_zero = compute_advantages(groups, algorithm("algorithm=reinforce_mean_zero"), seed=0)
    grpo = compute_advantages(groups, algorithm("algorithm=grpo"), seed=0)
    same = [a.advantages == pytest.approx(b.advantages, abs=1e-5) for a, b in zip(mean_zero, grpo, strict=True)]
    assert same == [True, True, False, True, True]
    assert grpo[2].advantages == pytest.approx((0.866, 0.866, -0.866, -0.866), abs=1e-4)


def test_two_responses_have_a_standard_deviation_and_one_has_none(make_group: MakeGroup) -> None:
    """Of 1 and -1 it is the root of 2."""
    [two] = compute_advantages([make_group(1, 2)], algorithm("algorithm=grpo"), seed=0)
    assert two.advantages == pytest.approx((0.5**0.5, -(0.5**0.5)), rel=1e-5)
    [one] = compute_advantages([make_group(1, 1)], algorithm("algorithm=grpo"), seed=0)
    assert one.advantages == (0.0,)


def test_raft_keeps_nothing_of_a_group_without_a_correct_response(make_group: MakeGroup) -> None:
    for preset in ("raft", "raft_sum", "raftpp", "raftpp_no_clip", "raftpp_clip_higher"):
        [credit] = compute_advantages([make_group(0)], algorithm(f"algorithm={preset}"), seed=0)
        assert credit.kept == (False,) * 4
        assert credit.rewards == (-1.0,) * 4


def test_unparsable_and_timed_out_responses_count_as_wrong(make_group: MakeGroup) -> None:
    group = make_group(2)
    odd = Group(
        group.problem,
        group.rollouts,
        (Verdict.correct, Verdict.unparsable, Verdict.timed_out, Verdict.wrong),
    )
    [credit] = compute_advantages([odd], algorithm("algorithm=grpo"), seed=0)
    assert credit == compute_advantages([make_group(1)], algorithm("algorithm=grpo"), seed=0)[0]


def test_a_weighted_reward_is_lambda_for_correct_and_minus_one_for_wrong(make_group: MakeGroup) -> None:
    weighted = algorithm("algorithm.reward=weighted", "algorithm.positive_weight=0.5")
    [credit] = compute_advantages([make_group(1)], weighted, seed=0)
    assert credit.rewards == credit.advantages == (0.5, -1.0, -1.0, -1.0)
    [centred] = compute_advantages(
        [make_group(1)],
        algorithm("algorithm=reinforce_mean_zero", "algorithm.reward=weighted", "algorithm.positive_weight=0.5"),
        seed=0,
    )
    assert centred.advantages == (1.125, -0.375, -0.375, -0.375)  # mean (0.5 - 3) / 4 = -0.625


@pytest.mark.parametrize("preset", ["reinforce_mean_zero", "rloo", "grpo"])
@pytest.mark.parametrize("n", [3, 6, 7])
def test_a_zero_variance_group_has_advantages_of_exactly_zero(preset: str, n: int, make_group: MakeGroup) -> None:
    """Rounded sums of 0.1 or 0.7 leave 1e-17 for every sample, which would run through all passes for it."""
    for weight in (0.1, 0.7):
        weighted = algorithm(f"algorithm={preset}", "algorithm.reward=weighted", f"algorithm.positive_weight={weight}")
        [credit] = compute_advantages([make_group(n, n)], weighted, seed=0)
        assert credit.advantages == (0.0,) * n


def test_without_a_baseline_maxrl_averages_over_the_correct_responses_alone(make_group: MakeGroup) -> None:
    """Its estimator without the control variate: 1 / K of each of K correct responses, so n / K before the mean."""
    plain = algorithm("algorithm=maxrl", "algorithm.baseline=none")
    credits = compute_advantages([make_group(k) for k in (0, 1, 2, 4)], plain, seed=0)
    wanted = [(0, 0, 0, 0), (4, 0, 0, 0), (2, 2, 0, 0), (1, 1, 1, 1)]
    assert [credit.advantages for credit in credits] == [pytest.approx(each, rel=1e-5) for each in wanted]


def test_whatever_is_not_correct_is_a_negative_sample(make_group: MakeGroup) -> None:
    verdicts = (Verdict.correct, Verdict.unparsable, Verdict.timed_out, Verdict.wrong)
    [credit] = compute_advantages([replace(make_group(1), verdicts=verdicts)], algorithm("algorithm=nsr"), seed=0)
    assert taught(credit) == [REJECTED, -1, -1, -1]


@pytest.mark.parametrize("batch", list(itertools.combinations_with_replacement(range(5), 3)))
def test_random_removal_drops_as_many_groups_as_have_zero_variance(
    batch: tuple[int, ...], make_group: MakeGroup
) -> None:
    groups = [make_group(k) for k in batch]
    control = algorithm("algorithm=reinforce_random_removal")
    uniform = sum(k in (0, 4) for k in batch)
    for seed in range(5):
        credits = compute_advantages(groups, control, seed)
        assert [len(set(credit.kept)) for credit in credits] == [1] * 3, "a group goes as a whole or stays"
        assert sum(not credit.kept[0] for credit in credits) == uniform
        assert credits == compute_advantages(groups, control, seed)


def test_random_removal_depends_on_the_seed_and_not_on_which_groups_have_zero_variance(make_group: MakeGroup) -> None:
    control = algorithm("algorithm=reinforce_random_removal")

    def removed(batch: tuple[int, ...], seed: int) -> tuple[bool, ...]:
        return tuple(not credit.kept[0] for credit in compute_advantages([make_group(k) for k in batch], control, seed))

    assert len({removed((0, 1, 2, 3, 4, 2), seed) for seed in range(20)}) > 3
    for seed in range(20):
        assert removed((0, 4, 1, 2, 3, 2), seed) == removed((1, 2, 0, 3, 2, 4), seed)


@pytest.mark.parametrize("n", [2, 4, 8])
def test_leave_one_out_is_a_multiple_of_mean_zero(n: int, make_group: MakeGroup) -> None:
    for k in range(n + 1):
        [loo] = compute_advantages([make_group(k, n)], algorithm("algorithm=rloo"), seed=0)
        [mean_zero] = compute_advantages([make_group(k, n)], algorithm("algorithm=reinforce_mean_zero"), seed=0)
        assert loo.advantages == pytest.approx([a * n / (n - 1) for a in mean_zero.advantages], abs=1e-12)


@pytest.mark.parametrize("preset", ["reinforce_mean_zero", "rloo", "grpo"])
@pytest.mark.parametrize("batch", list(itertools.product(range(5), repeat=2)))
def test_with_a_group_baseline_the_filter_changes_who_is_counted_and_no_advantage(
    preset: str, batch: tuple[int, ...], make_group: MakeGroup
) -> None:
    groups = [make_group(k) for k in batch]
    whole = compute_advantages(groups, algorithm(f"algorithm={preset}"), seed=0)
    filtered = compute_advantages(
        groups,
        algorithm(f"algorithm={preset}", "algorithm.keep_all_correct=false", "algorithm.keep_all_wrong=false"),
        seed=0,
    )
    for k, with_all, without in zip(batch, whole, filtered, strict=True):
        assert with_all.advantages == without.advantages
        assert with_all.kept == (True,) * 4
        assert without.kept == (0 < k < 4,) * 4


def test_a_step_without_a_passing_group_gives_finite_numbers_and_keeps_nothing(make_group: MakeGroup) -> None:
    for preset in ("reinforce_rej", "reinforce_rej_std", "reinforce_rej_batch_mean"):
        for credit in compute_advantages([make_group(0), make_group(4)], algorithm(f"algorithm={preset}"), seed=0):
            assert credit.advantages == (0.0,) * 4
            assert credit.kept == (False,) * 4


@pytest.mark.parametrize(("n", "k", "expected"), [(1, 1, (0.0,)), (2, 1, (1.1547005, -0.5773503)), (2, 2, (0.0, 0.0))])
def test_a_step_of_one_or_two_samples_is_whitened_too(
    n: int, k: int, expected: tuple[float, ...], make_group: MakeGroup
) -> None:
    """One token has no spread; of 1, -1 and -1 the mean is -1/3 and the unbiased variance 4/3: 2 and -1 over root 3."""
    [credit] = compute_advantages([make_group(k, n)], algorithm("algorithm=reinforce_pp_baseline"), seed=0)
    assert credit.advantages == pytest.approx(expected, rel=1e-5)


def test_whitening_is_that_of_the_published_code_token_by_token(make_group: MakeGroup) -> None:
    draw = random.Random(0)
    for _ in range(20):
        groups = [make_group(draw.randint(0, 4), lengths=[draw.randint(1, 30) for _ in range(4)]) for _ in range(5)]
        lengths = torch.tensor([[len(rollout.response_ids) for rollout in group.rollouts] for group in groups])
        centred = torch.tensor([[2.0 * (i < group.num_correct) - 1 for i in range(4)] for group in groups]).double()
        centred -= centred.mean(-1, keepdim=True)
        tokens = centred.flatten().repeat_interleave(lengths.flatten())
        expected = (centred - tokens.mean()) * torch.rsqrt(tokens.var() + 1e-8)
        found = compute_advantages(groups, algorithm("algorithm=reinforce_pp_baseline"), seed=0)
        torch.testing.assert_close(torch.tensor([credit.advantages for credit in found]).double(), expected.double())


def test_a_score_is_the_reward_and_the_threshold_still_says_what_is_all_wrong(make_group: MakeGroup) -> None:
    wrong, right = make_group(0), make_group(1)
    by_score = algorithm("algorithm=reinforce_mean_zero", "algorithm.reward=score", "algorithm.keep_all_wrong=false")
    groups = [replace(wrong, scores=(0.5, 0.25, 0.25, 0.0)), replace(right, scores=(1.0, 0.5, 0.5, 0.0))]
    first, second = compute_advantages(groups, by_score, seed=0)
    assert first.rewards == (0.5, 0.25, 0.25, 0.0)
    assert first.kept == (False,) * 4, "none of its responses reached the threshold"
    assert second.advantages == (0.5, 0.0, 0.0, -0.5)
    assert second.kept == (True,) * 4


def test_reward_score_needs_a_task_that_returns_scores(make_group: MakeGroup) -> None:
    with pytest.raises(ConfigError, match=r"but problem .* was not graded: .* set algorithm\.reward=pm1"):
        compute_advantages([make_group(1)], algorithm("algorithm.reward=score"), seed=0)


def test_lite_ppo_divides_by_the_deviation_of_the_steps_rewards(make_group: MakeGroup) -> None:
    """Of rewards four times 1 and four times -1, which is sqrt(8 / 7); the groups' means are -0.5 and 0.5."""
    credits = compute_advantages([make_group(1), make_group(3)], algorithm("algorithm=lite_ppo"), seed=0)
    deviation = (8 / 7) ** 0.5
    assert credits[0].advantages == pytest.approx([1.5 / deviation, *[-0.5 / deviation] * 3], abs=1e-5)
    assert credits[1].advantages == pytest.approx([*[0.5 / deviation] * 3, -1.5 / deviation], abs=1e-5)


def test_batch_std_divides_by_the_deviation_of_centred_advantages(make_group: MakeGroup) -> None:
    """Twice 1.5 and six times 0.5 away from 0, which is sqrt(6 / 7)."""
    config = algorithm("algorithm=lite_ppo", "algorithm.normalize=batch_std")
    credits = compute_advantages([make_group(1), make_group(3)], config, seed=0)
    deviation = (6 / 7) ** 0.5
    assert credits[0].advantages == pytest.approx([1.5 / deviation, *[-0.5 / deviation] * 3], abs=1e-5)


def test_random_rewards_have_their_probability_whatever_the_verdicts(make_group: MakeGroup) -> None:
    control = algorithm("algorithm=raft", "algorithm.random_reward=0.25")
    wrong, right = ([compute_advantages([make_group(k)], control, seed)[0] for seed in range(500)] for k in (0, 4))
    assert wrong == right
    assert sum(sum(credit.kept) for credit in wrong) == pytest.approx(500, abs=60)  # three standard deviations
    assert all(credit.kept == tuple(reward == 1 for reward in credit.rewards) for credit in wrong)


@pytest.mark.parametrize("correct", range(5))
def test_shuffled_rewards_give_the_advantages_of_grpo_to_random_responses(correct: int, make_group: MakeGroup) -> None:
    group, control = make_group(correct), algorithm("algorithm=shuffled_rewards")
    groups = [replace(group, problem=replace(group.problem, id=str(number))) for number in range(400)]
    credits = compute_advantages(groups, control, seed=0)
    assert credits == compute_advantages(groups, control, seed=0)
    for credit in credits:
        assert sorted(credit.advantages, reverse=True) == pytest.approx(expected(GRPO[correct], correct), abs=1e-6)
    assert sum(credit.advantages[0] for credit in credits) / len(credits) == pytest.approx(0, abs=0.15)


def test_filters_and_baselines_see_the_random_rewards(make_group: MakeGroup) -> None:
    filtered = algorithm("algorithm=reinforce_rej", "algorithm.random_reward=0.5")
    seen = set()
    for seed in range(100):
        [credit] = compute_advantages([make_group(4)], filtered, seed)
        seen.add(k := credit.rewards.count(1))
        assert credit.kept == (0 < k < 4,) * 4
        [of_grpo] = compute_advantages([make_group(0)], algorithm("algorithm=random_reward"), seed)
        assert agree(sorted(of_grpo.advantages, reverse=True), expected(GRPO[k], k))  # type: ignore[arg-type]
    assert seen == {0, 1, 2, 3, 4}


@pytest.mark.parametrize("rewards", [(-0.05, 0, 0, 0), (-0.3, 0.1, 0.2, 0), (-1, -1, -1, 1)])
def test_maxrl_rejects_a_mean_reward_that_is_not_positive(make_group: MakeGroup, rewards: tuple[float, ...]) -> None:
    maxrl = algorithm("algorithm=maxrl")
    with pytest.raises(ConfigError, match="group_mean"):
        compute_advantages([replace(make_group(0), rewards=rewards)], maxrl, 0)
    [credit] = compute_advantages([replace(make_group(0), rewards=(*rewards[:3], 4))], maxrl, 0)
    assert credit.advantages[0] < 0 < credit.advantages[3]
