"""Results that are computed once for a set of runs."""

from __future__ import annotations

import copy
import gc
import weakref
from dataclasses import replace

import pytest

from minrl.analysis.compare.comparisons import compare
from minrl.analysis.measures.curves import curves
from minrl.analysis.measures.endpoints import ENDPOINTS
from minrl.analysis.measures.histories import Histories
from minrl.analysis.runs import Runs
from minrl.analysis.runs.completeness import completeness
from tests.analysis.conftest import SCORE, Planted


@pytest.fixture
def runs(planted: Planted) -> Runs:
    return planted({"grpo": {}, "raftpp": {SCORE: 0.1}}, seeds=range(4), noise=0.0)


def gain(runs: Runs) -> float:
    return compare([runs], "raftpp", "grpo").effect


def test_changed_runs_get_new_results(runs: Runs) -> None:
    assert gain(runs) == pytest.approx(0.1)
    assert gain(replace(runs, metrics=runs.metrics.assign(value=2 * runs.metrics["value"]))) == pytest.approx(0.2)
    copied = copy.deepcopy(runs)
    copied.metrics["value"] *= 3
    assert gain(copied) == pytest.approx(0.3)
    assert gain(runs) == pytest.approx(0.1)


def test_a_caller_can_change_the_table_that_it_got(runs: Runs) -> None:
    trials, scores = completeness(runs), Histories(runs).measure(ENDPOINTS["score"])
    trials["standing"], scores[:] = "failed", 0.0
    assert set(completeness(runs)["standing"]) == {"done"}
    assert gain(runs) == pytest.approx(0.1)


def test_the_two_rules_for_stopped_runs_do_not_share_values(planted: Planted) -> None:
    runs = planted({"grpo": {}}, seeds=range(2), stopped={("grpo", 0): 10})
    carried, zero = (Histories(runs, rule).measure(ENDPOINTS["score"]).iloc[0] for rule in ("carry", "zero"))
    assert carried > 0.3
    assert zero == 0


def test_cached_results_do_not_keep_old_runs_in_memory(runs: Runs) -> None:
    fresh = replace(runs)
    gain(fresh)
    curves(fresh, SCORE)
    gc.collect()
    alive = weakref.ref(fresh)
    del fresh
    assert alive() is None
