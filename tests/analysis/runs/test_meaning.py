"""Values of axes are compared by what they mean: however a sweep, a claim or a command line has written them."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pytest

from minrl.analysis.compare.comparisons import compare_variants
from minrl.analysis.figures import METRIC_KEYS
from minrl.analysis.runs import Runs
from minrl.analysis.runs.load import load_sweep_runs
from minrl.analysis.runs.pool import pool_sweeps
from minrl.analysis.runs.slices import parse_assignments, select_by_settings, select_fullest_axis_values
from minrl.core import keys
from tests.analysis.conftest import made_up

if TYPE_CHECKING:
    from tests.analysis.conftest import Store

CLIP, SCALE = "algorithm.clip_ratio_c", "optim.lr_scale"
Cross = Callable[..., Runs]


@pytest.fixture
def cross(empty_store: Store) -> Cross:
    """A sweep of GRPO and RAFT at every value of an axis; GRPO is better by 0.1."""

    def make(name: str, axis: str | None, *values: Any, seeds: tuple[int, ...] = (0, 1)) -> Runs:
        for variant, better in (("grpo", 0.1), ("raft", 0.0)):
            for seed in seeds:
                for value in values:
                    axes = {} if axis is None else {axis: value}
                    tags = {keys.TAG_TRIAL_ID: f"{name}-{variant}-{seed}-{value}"}
                    empty_store.trial(name, variant, seed, made_up(better + seed / 10), axes, **tags)
        return load_sweep_runs(empty_store.uri, name, METRIC_KEYS)

    return make


def test_different_spellings_of_a_number_are_equal(cross: Cross) -> None:
    texts, numbers = cross("texts", SCALE, "1e-6", "10"), cross("numbers", SCALE, 1.0e-6, 10.0)
    assert texts.points == numbers.points
    assert texts.points[:2] == ("grpo, lr_scale=1e-06", "grpo, lr_scale=10"), "in the order of numbers"
    for written in ("1e-6", "1.0e-06", "0.000001", "'1e-6'"):
        assert len(select_by_settings(numbers, parse_assignments([f"{SCALE}={written}"])).runs) == 4


def test_null_on_an_axis_is_a_value(cross: Cross) -> None:
    runs = cross("dual", CLIP, None, 3.0)
    assert set(runs.points) == {f"{name}, clip_ratio_c={value}" for name in ("grpo", "raft") for value in ("3", "null")}
    for written in ("null", "~"):
        selected = select_by_settings(runs, parse_assignments([f"{CLIP}={written}"]))
        assert (len(selected.runs), selected.points) == (4, ("grpo", "raft"))
    missing_one = replace(runs, runs=runs.runs[(runs.runs["variant"] == "grpo") | runs.runs[CLIP].isna()])
    assert select_fullest_axis_values(missing_one, ["grpo", "raft"]).points == ("grpo", "raft")


def test_a_sweep_without_the_axis_is_pooled_where_its_configuration_says(cross: Cross) -> None:
    """It says null, which is a text in MLflow; and pairs are found at null as at any other value."""
    sources = [cross("dual", CLIP, None, 3.0), cross("plain", None, "", seeds=(2, 3))]
    both = pool_sweeps(sources)
    assert both.runs.groupby("point").size().to_dict() == {
        f"{name}, clip_ratio_c={value}": runs for name in ("grpo", "raft") for value, runs in (("3", 2), ("null", 4))
    }
    for values, seeds in (({CLIP: None}, [0, 1, 2, 3]), ({CLIP: 3}, [0, 1]), ({}, [0, 1, 2, 3])):
        difference = compare_variants(sources, "grpo", "raft", "accuracy_late", values)
        assert difference.units["seed"].tolist() == seeds
        assert difference.effect == pytest.approx(0.1)
