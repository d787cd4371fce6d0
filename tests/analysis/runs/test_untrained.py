"""The base as a variant: what each run was at step 0, paired like any other."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from minrl.analysis.compare.comparisons import compare_variants
from minrl.analysis.measures.endpoints import ENDPOINTS
from minrl.analysis.measures.histories import AfterStop, RunHistories
from minrl.analysis.runs import Runs
from minrl.analysis.runs.untrained import add_untrained_variant, has_untrained
from minrl.core import keys
from minrl.core.errors import ConfigError

if TYPE_CHECKING:
    from tests.analysis.conftest import Planted

SCORE = keys.val_key(keys.VAL_ALL, keys.average_at(4))


def learnt(runs: Runs, gain: float) -> Runs:
    """Every evaluation after the first is `gain` above it."""
    later = runs.metrics["key"].eq(SCORE) & runs.metrics["step"].gt(0)
    return replace(runs, metrics=runs.metrics.assign(value=runs.metrics["value"] + gain * later))


def test_training_gain_is_a_comparison_with_the_base_variant(planted: Planted) -> None:
    two = [learnt(planted({"grpo": {}, "raft": {}}, base=base, noise=0.0), 0.2) for base in (0, 1)]
    difference = compare_variants(two, "grpo", "base")
    assert (difference.effect, difference.n) == (pytest.approx(0.2), 20)
    assert compare_variants(two, "base", "raft").effect == pytest.approx(-0.2)


def test_metric_without_step_0_has_no_base_value(planted: Planted) -> None:
    with pytest.raises(ConfigError, match="grpo and base cannot be compared in late entropy"):
        compare_variants([planted({"grpo": {}})], "grpo", "base", "entropy_late")


def test_each_axis_value_gets_an_untrained_run(planted: Planted) -> None:
    runs = planted({"grpo": {}, "raft": {}}, seeds=range(3), axes={"rollout.n": 8})
    extended = add_untrained_variant(runs, ["grpo", "base"])
    added = extended.runs[extended.runs["variant"] == "base"]
    assert list(added["point"]) == ["base, n=8"] * 3
    assert extended.points == (*runs.points, "base, n=8")
    assert not extended.metrics["run_id"].astype(str).duplicated().all()
    of_added = extended.metrics[extended.metrics["run_id"].isin(added["run_id"])]
    values = of_added.groupby(["run_id", "key"], observed=True)["value"]
    assert values.nunique().eq(1).all()
    assert has_untrained(extended)


def test_base_variant_is_not_added_if_unrequested_or_present(planted: Planted) -> None:
    runs, with_base = planted({"grpo": {}}), planted({"grpo": {}, "base": {}})
    assert add_untrained_variant(runs, ["grpo"]) is runs
    assert add_untrained_variant(with_base, ["grpo", "base"]) is with_base


def test_base_run_does_not_inherit_divergence(planted: Planted) -> None:
    """Else it would count as 0 wherever accuracies are taken as 0 after a stop."""
    runs = add_untrained_variant(planted({"grpo": {}}, seeds=range(3), stopped={("grpo", 1): 5}, noise=0.0), ["base"])
    ways: tuple[AfterStop, ...] = ("carry", "zero")
    for after_stop in ways:
        scores = RunHistories(runs, after_stop).measure(ENDPOINTS["score"])
        assert scores["planted-grpo-0-1@0"] > 0.3


def test_the_base_variant_is_added_once_and_keeps_the_metrics_categorical(planted: Planted) -> None:
    runs = planted({"grpo": {}}, seeds=range(3))
    extended = add_untrained_variant(runs, ["base"])
    assert extended is add_untrained_variant(runs, ["grpo", "base"])
    assert extended is not add_untrained_variant(runs, ["base"], like="grpo")
    for name in ("run_id", "variant", "point", "key"):
        assert extended.metrics[name].dtype == "category"
        assert extended.metrics[name].tolist()[: len(runs.metrics)] == runs.metrics[name].tolist()
    assert set(extended.metrics["variant"]) == {"grpo", "base"}
