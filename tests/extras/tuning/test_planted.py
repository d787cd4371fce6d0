"""Two methods that are equal at their own best learning rates, and differ at a shared one. Nothing is trained."""

import math
from collections.abc import Mapping, Sequence
from typing import Any

import pytest

from minrl.analysis.compare.comparisons import PairedDifference, compare_variants
from minrl.analysis.runs import Runs
from minrl.analysis.runs.pool import pool_sweeps
from minrl.core.errors import ConfigError
from minrl.extras.tuning.grid import build_tuning_grid, widen_grid
from minrl.extras.tuning.search import measure_grid
from tests.analysis.conftest import PASS, SCORE, Planted

LR = "optim.lr_scale"
BEST_AT = {"bold": 9.0, "careful": 1.0}


def accuracy_lost(variant: str, lr_scale: float) -> float:
    """0.05 for each factor of 3 between the learning rate and the variant's best one."""
    return -0.05 * abs(math.log(lr_scale / BEST_AT[variant], 3))


def runs_at(lr_scales: Mapping[str, float], seeds: Sequence[int], **config: Any) -> Runs:
    added = {variant: {SCORE: accuracy_lost(variant, lr_scale)} for variant, lr_scale in lr_scales.items()}
    return Planted()(added, seeds, **config)


def tuning_runs(values: Sequence[Any]) -> Runs:
    config = {"evaluation.tuning": True}
    return pool_sweeps(
        [runs_at(dict.fromkeys(BEST_AT, value), (1000, 1001), axes={LR: value}, **config) for value in values]
    )


def difference_at(lr_scales: Mapping[str, float]) -> PairedDifference:
    return compare_variants([runs_at(lr_scales, range(10))], "bold", "careful")


def test_equal_methods_differ_at_a_shared_learning_rate_and_not_when_each_is_tuned() -> None:
    shared = difference_at({"bold": 1.0, "careful": 1.0})
    assert shared.high < -0.09  # the planted difference is -0.1

    grid = build_tuning_grid({LR: [0.333, 1.0, 3.0]}, {})
    while True:
        best = measure_grid(tuning_runs(grid[LR].tried), grid, None)
        chosen = {variant: choice.values for variant, choice in best.by_variant.items()}
        if (wider := widen_grid(grid, list(chosen.values()))) == grid:
            break
        grid = wider
    assert grid[LR].tried == (0.333, 1.0, 3.0, 9.0, 27.0)
    assert chosen == {"bold": {LR: 9.0}, "careful": {LR: 1.0}}

    tuned = difference_at({variant: values[LR] for variant, values in chosen.items()})
    assert tuned.low < 0 < tuned.high
    assert abs(tuned.effect) < 0.005


def test_any_metric_with_a_better_direction_can_choose() -> None:
    grid, config = build_tuning_grid({LR: [1.0, 3.0]}, {}), {"evaluation.tuning": True}
    effects = {1.0: {PASS: 0.1}, 3.0: {SCORE: 0.1}}
    runs = pool_sweeps([Planted()({"a": effects[rate]}, (1000,), axes={LR: rate}, **config) for rate in effects])
    assert measure_grid(runs, grid, None).by_variant["a"].values == {LR: 3.0}
    assert measure_grid(runs, grid, PASS).by_variant["a"].values == {LR: 1.0}
    with pytest.raises(ConfigError, match="unknown whether higher or lower is better"):
        measure_grid(runs, grid, "entropy_late")


def test_runs_that_have_chosen_a_setting_do_not_test_it() -> None:
    with pytest.raises(ConfigError, match="the runs of planted have chosen settings, so they cannot test them"):
        compare_variants([tuning_runs([1.0, 3.0])], "bold", "careful")
