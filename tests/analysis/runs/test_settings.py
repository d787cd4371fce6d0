"""What variants were told beside each other, by meaning."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from minrl.analysis.runs import Runs
from minrl.analysis.runs.comparability import SettingDifference
from minrl.analysis.runs.settings import (
    AblationPair,
    explain_no_ablation_pair,
    get_settings_by_variant,
    list_ablation_pairs,
    list_differing_settings,
    select_studied_settings,
)
from minrl.config.compose import compose

if TYPE_CHECKING:
    from tests.analysis.conftest import Planted

NORMALIZE, HIGH = "algorithm.normalize", "algorithm.clip_ratio_high"


@pytest.fixture
def three(planted: Planted) -> Runs:
    """`std` normalises, `wide` clips at 0.28; `plain` has the defaults."""
    runs = planted({"wide": {}, "std": {}, "plain": {}}, [0, 1])
    variant = runs.runs["variant"]
    settings = {
        NORMALIZE: ["group_std" if each == "std" else "none" for each in variant],
        HIGH: [0.28 if each == "wide" else 0.2 for each in variant],
        "rollout.n": ["4" if each == "wide" else 4.0 for each in variant],  # the same number
        "resources.cpus": [1 if each == "wide" else 2 for each in variant],  # changes no number
    }
    return Runs("s", runs.runs.assign(**settings), runs.metrics, (), runs.points)


def test_ablation_pair_has_the_default_value_as_baseline(three: Runs) -> None:
    assert list_ablation_pairs(three) == [
        AblationPair(HIGH, of="wide", against="plain", value="0.28", usual="0.2"),
        AblationPair(NORMALIZE, of="std", against="plain", value="group_std", usual="none"),
    ]
    assert explain_no_ablation_pair(three) is None


@pytest.mark.parametrize(("is_control", "partner"), [(True, "grpo"), (False, "reinforce")])
def test_the_control_is_paired_with_the_method_whose_advantages_it_shuffles(planted, is_control, partner) -> None:
    advantage = compose(["algorithm=shuffled_rewards"]).algorithm.advantage if is_control else "mine:advantages"
    runs = planted({"reinforce": {}, "grpo": {}, "custom": {}}, [0])
    settings = {
        "algorithm.baseline": ["none", "group_mean", "none"],
        NORMALIZE: ["none", "group_std", "none"],
        "algorithm.advantage": [None, None, advantage],
    }
    runs = Runs("s", runs.runs.assign(**settings), runs.metrics, (), runs.points)
    pairs = list_ablation_pairs(runs)
    assert [(pair.of, pair.against) for pair in pairs] == [("grpo", "reinforce"), ("custom", partner)]
    assert list_ablation_pairs(runs.select(["custom"])) == []


def test_differing_settings_are_listed_with_both_values(three: Runs) -> None:
    assert list_differing_settings(select_studied_settings(three), "std", "wide") == [
        SettingDifference(NORMALIZE, "group_std", "none"),
        SettingDifference(HIGH, "0.2", "0.28"),
    ]
    assert explain_no_ablation_pair(three.select(["std", "wide"])) == (
        f"no two variants differ in one part alone: wide and std differ in {NORMALIZE}, {HIGH}"
    )


def test_an_axis_is_no_difference_between_variants(planted: Planted) -> None:
    runs = planted({"a": {}, "b": {}}, [0], axes={"rollout.n": 4})
    table = runs.runs.assign(**{"rollout.n": [4, 8], "optim.lr": [1e-3, 1e-4]})
    pairs = list_ablation_pairs(Runs("s", table, runs.metrics, runs.axes, runs.points))
    assert pairs == [AblationPair("optim.lr", of="a", against="b", value="0.001", usual="0.0001")]
    assert get_settings_by_variant(Runs("s", table, runs.metrics, runs.axes, runs.points)).loc[
        "rollout.n"
    ].tolist() == ["4", "8"]


def test_single_variant_has_no_ablation_pair(three: Runs) -> None:
    assert explain_no_ablation_pair(three.select(["std"])) == "it takes two variants, and all runs are of std"
