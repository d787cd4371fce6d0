"""The standard deviation between seeds."""

from dataclasses import replace

import pandas as pd
import pytest

from analysis.figures import FIGURES, METRIC_KEYS
from analysis.measures.x_axis import XAxis
from analysis.runs.load import load
from trainer import keys


@pytest.fixture(scope="module")
def pair(store):
    return load(store.uri, "pair", METRIC_KEYS)


def test_two_seeds_are_too_few(pair):
    assert FIGURES["seed_spread"].missing(pair) == "it needs 3 seeds of a variant"


def test_the_standard_deviation_by_hand(pair):
    """GRPO's two runs are 0.1 below and above their mean. With a third at the mean, the deviation is 0.1."""
    grpo = pair.runs[pair.runs["variant"] == "grpo"]
    logged = pair.metrics[pair.metrics["run_id"].isin(grpo["run_id"])]
    third = logged.groupby(["key", "step"], as_index=False, observed=True)["value"].mean().assign(run_id="third")
    runs = replace(
        pair,
        runs=pd.concat([pair.runs, grpo.iloc[:1].assign(run_id="third", seed=2)], ignore_index=True),
        metrics=pd.concat([pair.metrics, third], ignore_index=True),
    )
    drawing = FIGURES["seed_spread"](runs, XAxis.step)
    assert set(drawing.data["point"]) == {"grpo"}, "the other variant has two runs"
    accuracy = drawing.data[drawing.data["key"] == keys.REWARD_ACCURACY]
    assert accuracy["sd"].tolist() == pytest.approx([0.1] * 4)
    assert accuracy["mean"].tolist() == pytest.approx([0.3, 0.4, 0.5, 0.6])
    shown = {
        place for line in drawing.figure.data if line.x[0] is not None for place in zip(line.x, line.y, strict=True)
    }
    assert shown == set(zip(drawing.data["x"], drawing.data["sd"], strict=True))
