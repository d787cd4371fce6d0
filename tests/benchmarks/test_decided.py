"""The table of decided claims at equal processor time, on made-up runs whose numbers can be worked out by hand."""

from __future__ import annotations

from dataclasses import replace

import pandas as pd
import pytest

from benchmarks.decided import format_decided_table
from minrl.analysis.runs import Runs
from minrl.core import keys
from minrl.core.errors import ConfigError
from tests.analysis.conftest import SCORE, Planted

FINAL, PROBLEMS = (keys.final_key(keys.VAL_ALL, name) for name in (keys.average_at(32), keys.PROBLEMS))


@pytest.fixture
def sweep() -> Runs:
    """Ten seeds of the built-in sweep `no_ratio`, whose two claims compare final accuracy.

    A trial trains for 1500 s, evaluates five times for 60 s, and then for 600 s. During training, `rgra` is 0.1 above
    the others for odd seeds, and 0.1 below for even ones. In the end, `raft` is always 0.1 below the others.
    """
    made = Planted()({"grpo": {}, "rgra": {}, "raft": {}}, noise=0.0, sweep="no_ratio", **{"resources.cpus": 1})
    metrics = made.metrics
    swings = metrics["variant"].eq("rgra") & metrics["key"].eq(SCORE)
    metrics = metrics.assign(value=metrics["value"] + 0.1 * swings * (metrics["seed"] % 2 * 2 - 1))
    val = metrics[metrics["key"] == SCORE]
    last = val[val["step"] == Planted.steps]
    added = [
        val.assign(key=keys.timing_key("evaluate"), value=60.0),
        last.assign(key=keys.PERF_WALL_TIME, value=1500.0),
        last.assign(key=keys.timing_key("final"), value=600.0),
        last.assign(key=PROBLEMS, value=256.0),
        last.assign(key=FINAL, value=0.4 - 0.1 * last["variant"].eq("raft")),
    ]
    return replace(made, metrics=pd.concat([metrics, *added], ignore_index=True))


def test_equal_time_is_enough_for_fewer_seeds_with_a_final_evaluation(sweep: Runs) -> None:
    """A seed of three trials takes 1.5 h, and 2 h with the final evaluations.

    Without any spread, n seeds have p = 2^-n. Each of two claims needs p <= 0.05 / 4, which seven seeds reach. 9 x 1.5
    / 2 = 6.75 seeds therefore decide in 75% of cases.
    """
    _, _, *lines = format_decided_table([sweep], subsets=2).splitlines()
    assert lines[:6] == [
        "| 15.00 | last evaluations | 10.0 | 0% | 0% |",
        "| 15.00 | final | 7.5 | 100% | 100% |",
        "| 13.50 | last evaluations | 9.0 | 0% | 0% |",
        "| 13.50 | final | 6.8 | 75% | 75% |",
        "| 12.00 | last evaluations | 8.0 | 0% | 0% |",
        "| 12.00 | final | 6.0 | 0% | 0% |",
    ]


def test_a_sweep_without_final_evaluations_is_named(sweep: Runs) -> None:
    during = sweep.metrics[~sweep.metrics["key"].isin([FINAL, PROBLEMS, keys.timing_key("final")])]
    with pytest.raises(ConfigError, match="minrl reevaluate no_ratio"):
        format_decided_table([replace(sweep, metrics=during)])
