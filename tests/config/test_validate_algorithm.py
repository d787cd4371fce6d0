"""Points of the space of algorithms that mean nothing are refused in one line that says what to write instead."""

import pytest

from minrl.config.compose import compose
from minrl.core.errors import ConfigError

RESAMPLE = ("algorithm.rejected=resample", "algorithm.resample_rounds=3")
REFUSED = [
    (
        ["algorithm=nsr", "algorithm.baseline=group_mean"],
        "trains on wrong samples only, .*: set algorithm.baseline=none",
    ),
    (["algorithm=psr", "algorithm.baseline=group_mean"], "trains on correct samples only, .*baseline=none"),
    (["algorithm=nsr", "algorithm.reward=zero_one"], "set algorithm.reward=pm1"),
    (["algorithm=nsr", "algorithm.reward=weighted", "algorithm.positive_weight=0.1"], "set algorithm.reward=pm1"),
    (["algorithm=maxrl", "algorithm.reward=pm1"], "mean of algorithm.reward=pm1 is not: set algorithm.reward=zero_one"),
    (["algorithm=maxrl", "algorithm.baseline=batch_mean"], "set algorithm.baseline=group_mean or none"),
    (
        ["algorithm=ppo", "algorithm.normalize=group_mean", "algorithm.reward=zero_one"],
        "set algorithm.normalize=whiten",
    ),
    (["algorithm=reinforce_rej", "algorithm.rejected=resample"], "set both .algorithm=dapo does., or rejected=drop"),
    (["algorithm=grpo", "algorithm.resample_rounds=3"], "belongs to algorithm.rejected=resample"),
    (["algorithm=dapo", "algorithm.resample_rounds=0"], "resample_rounds must be above 0"),
    (["algorithm=grpo", *RESAMPLE], "it rejects none: set keep_all_correct=false"),
    (["algorithm=reinforce_random_removal", *RESAMPLE], "it rejects none"),
    (["algorithm=dapo", "algorithm.denominator=all"], "set algorithm.denominator=kept"),
    (["algorithm=dpo", *RESAMPLE], "set algorithm.rejected=drop, as algorithm=dpo does"),
    (["algorithm=zvp", "algorithm.zero_variance_weight=0"], "must be above 0: 0.1 is usual"),
    (["algorithm=reinforce", "algorithm.zero_variance_weight=0.1"], "set algorithm.baseline=group_mean"),
    (["algorithm=dapo", "algorithm.zero_variance_weight=0.1"], "set keep_all_correct=true or keep_all_wrong=true"),
    (["algorithm=zvp", "algorithm.rejected=zero_advantage", "algorithm.denominator=all"], "algorithm.rejected=drop"),
    (["algorithm=zvp", "algorithm.reward=score"], "set algorithm.reward=pm1"),
]


@pytest.mark.parametrize(("overrides", "said"), REFUSED, ids=[" ".join(overrides) for overrides, _ in REFUSED])
def test_meaningless_combinations_are_rejected(overrides: list[str], said: str) -> None:
    with pytest.raises(ConfigError, match=said) as caught:
        compose(overrides)
    assert "\n" not in str(caught.value)


@pytest.mark.parametrize(
    "overrides",
    [
        ["algorithm=raftpp", "algorithm.keep_all_wrong=false", *RESAMPLE],
        ["algorithm=ppo", "algorithm.keep_all_wrong=false", *RESAMPLE],
        ["algorithm=maxrl", "algorithm.baseline=leave_one_out"],
        ["algorithm=maxrl", "algorithm.zero_variance_weight=0.1"],
        ["algorithm=zvp", "algorithm.keep_all_wrong=false", *RESAMPLE],
    ],
)
def test_unusual_combinations_are_accepted(overrides: list[str]) -> None:
    compose(overrides)
