"""Curves against numbers worked by hand."""

from collections.abc import Mapping

import pandas as pd
import pytest

from minrl.analysis.measures.curves import compute_mean_curves, compute_run_curves
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.core import keys
from minrl.core.errors import ConfigError


def runs_of(by_seed: Mapping[int, Mapping[str, Mapping[int, float]]]) -> Runs:
    """The runs of one variant, from seed: key: step: value."""
    rows = [
        {"run_id": f"run{seed}", "point": "grpo", "seed": seed, "step": step, "key": key, "value": value}
        for seed, history in by_seed.items()
        for key, by_step in history.items()
        for step, value in by_step.items()
    ]
    table = pd.DataFrame({"run_id": [f"run{seed}" for seed in by_seed], "point": "grpo", "seed": list(by_seed)})
    return Runs("hand", table, pd.DataFrame(rows), (), ("grpo",))


def test_mean_and_band_are_over_seeds() -> None:
    drawn = compute_mean_curves(
        runs_of({0: {"a": {1: 0.0, 2: 1.0}}, 1: {"a": {1: 1.0, 2: 3.0}}, 2: {"a": {1: 5.0, 2: 2.0}}}), "a"
    )
    assert drawn[["x", "mean", "low", "high", "seeds"]].values.tolist() == [[1, 2, 0, 5, 3], [2, 2, 1, 3, 3]]


def test_a_seed_that_ended_early_leaves_the_mean_to_the_others_and_the_count_says_so() -> None:
    drawn = compute_mean_curves(runs_of({0: {"a": {1: 0.0}}, 1: {"a": {1: 1.0, 2: 3.0}}}), "a")
    assert drawn[["mean", "low", "high", "seeds"]].values.tolist() == [[0.5, 0, 1, 2], [3, 3, 3, 1]]


def test_the_running_mean_is_centred_and_shorter_at_the_ends() -> None:
    drawn = compute_mean_curves(runs_of({0: {"a": {1: 3.0, 2: 6.0, 3: 0.0, 4: 3.0}}}), "a", window=3)
    assert drawn["mean"].tolist() == pytest.approx([4.5, 3.0, 3.0, 1.5])


def test_each_run_is_smoothed_over_its_own_values() -> None:
    runs = runs_of({0: {"a": {1: 1e30, 2: 0.1, 3: 1e30, 4: 1e30}}, 1: {"a": {1: 3.0, 3: 6.0, 4: 0.0}}})
    single = compute_run_curves(runs, "a", window=3)
    assert single.loc[single["run_id"] == "run1", ["x", "value"]].values.tolist() == [[1, 4.5], [3, 3], [4, 3]]


def test_the_running_mean_is_taken_before_the_band() -> None:
    drawn = compute_mean_curves(runs_of({0: {"a": {1: 0.0, 2: 2.0}}, 1: {"a": {1: 4.0, 2: 0.0}}}), "a", window=3)
    assert drawn[["low", "high"]].values.tolist() == [[1, 2], [1, 2]]


def test_a_token_axis_uses_the_token_count_of_each_seed() -> None:
    # Seed 0 spends 10 tokens a step, seed 1 spends 20: on the common grid 20, 25, 30 seed 0 stands at steps 2, 2.5, 3
    # and seed 1 at steps 1, 1.25, 1.5.
    tokens = keys.PERF_GENERATED_TOKENS
    by_seed = {
        0: {"a": {1: 1.0, 2: 2.0, 3: 4.0}, tokens: {1: 10.0, 2: 20.0, 3: 30.0}},
        1: {"a": {1: 0.0, 2: 4.0, 3: 8.0}, tokens: {1: 20.0, 2: 40.0, 3: 60.0}},
    }
    drawn = compute_mean_curves(runs_of(by_seed), "a", XAxis.generated_tokens)
    assert drawn["x"].tolist() == pytest.approx([20, 25, 30])
    assert drawn["low"].tolist() == pytest.approx([0, 1, 2])
    assert drawn["high"].tolist() == pytest.approx([2, 3, 4])
    assert drawn["mean"].tolist() == pytest.approx([1, 2, 3])
    assert drawn["seeds"].tolist() == [2, 2, 2]


def test_an_evaluation_before_the_first_step_stands_at_zero_seconds_and_one_between_is_interpolated() -> None:
    history = {"v": {0: 0.1, 3: 0.2, 4: 0.3}, keys.PERF_WALL_TIME: {2: 8.0, 4: 12.0}}
    drawn = compute_mean_curves(runs_of({0: history}), "v", XAxis.wall_time)
    assert drawn["x"].tolist() == pytest.approx([0, 6, 12])  # the grid; step 3 itself stands at 10 s
    assert drawn["mean"].tolist() == pytest.approx([0.1, 0.16, 0.3])


def test_a_short_run_does_not_truncate_the_other_curves() -> None:
    tokens = keys.PERF_TRAINED_TOKENS
    by_seed = {
        0: {"a": {1: 1.0, 2: 2.0, 3: 3.0}, tokens: {1: 1.0, 2: 2.0, 3: 3.0}},
        1: {"a": {1: 3.0}, tokens: {1: 1.0}},
    }
    drawn = compute_mean_curves(runs_of(by_seed), "a", XAxis.trained_tokens)
    assert drawn[["x", "mean", "seeds"]].values.tolist() == [[1, 2, 2], [2, 2, 1], [3, 3, 1]]


def test_an_unlogged_x_axis_is_rejected() -> None:
    with pytest.raises(ConfigError, match="has no perf/generated_tokens: draw it against --x step"):
        compute_mean_curves(runs_of({0: {"a": {1: 1.0}}}), "a", XAxis.generated_tokens)


def test_a_metric_that_nobody_logged_is_an_empty_table() -> None:
    assert compute_mean_curves(runs_of({0: {"a": {1: 1.0}}}), "b").empty
