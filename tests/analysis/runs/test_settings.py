"""What variants were told beside each other, by meaning."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from minrl.analysis.runs import Runs
from minrl.analysis.runs.comparability import Difference
from minrl.analysis.runs.settings import Switch, by_variant, differing, no_switch, studied_settings, switches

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


def test_two_variants_that_differ_in_one_setting_are_found_with_the_default_as_the_usual_value(three: Runs) -> None:
    assert switches(three) == [
        Switch(HIGH, of="wide", against="plain", value="0.28", usual="0.2"),
        Switch(NORMALIZE, of="std", against="plain", value="group_std", usual="none"),
    ]
    assert no_switch(three) is None


def test_settings_are_told_with_both_values(three: Runs) -> None:
    assert differing(studied_settings(three), "std", "wide") == [
        Difference(NORMALIZE, "group_std", "none"),
        Difference(HIGH, "0.2", "0.28"),
    ]
    assert no_switch(three.select(["std", "wide"])) == (
        f"no two variants differ in one part alone: wide and std differ in {NORMALIZE}, {HIGH}"
    )


def test_an_axis_is_no_difference_between_variants(planted: Planted) -> None:
    runs = planted({"a": {}, "b": {}}, [0], axes={"rollout.n": 4})
    table = runs.runs.assign(**{"rollout.n": [4, 8], "optim.lr": [1e-3, 1e-4]})
    pairs = switches(Runs("s", table, runs.metrics, runs.axes, runs.points))
    assert pairs == [Switch("optim.lr", of="a", against="b", value="0.001", usual="0.0001")]
    assert by_variant(Runs("s", table, runs.metrics, runs.axes, runs.points)).loc["rollout.n"].tolist() == ["4", "8"]


def test_one_variant_has_no_other(three: Runs) -> None:
    assert no_switch(three.select(["std"])) == "it takes two variants, and all runs are of std"
