"""Accuracies are compared only if both variants count the same responses as correct."""

from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest

import minrl
from minrl.analysis.compare.comparisons import compare_variants
from minrl.analysis.compare.conditions import SAME_MEASURE
from minrl.analysis.runs.archive import read_archive

TWO = {"reward": "r.py:ALL"}
CASES = {
    "weights decide": (TWO | {"reward_weights": "[1, 0]"}, TWO | {"reward_weights": "[1, 1]"}, "fails"),
    "other rewards decide": ({"reward": "r.py:a"}, {"reward": "r.py:b"}, "fails"),
    "parameters decide": (TWO | {"reward_params.bonus": "0"}, TWO | {"reward_params.bonus": "1"}, "fails"),
    "a reward replaces the checker": ({}, TWO, "fails"),
    "other thresholds": (TWO | {"correct_from": "1.0"}, TWO | {"correct_from": "0.5"}, "fails"),
    "other functions": (TWO | {"correct_by": "a"}, TWO | {"correct_by": "b"}, "fails"),
    "equal rewards": (TWO, TWO, "holds"),
    "the checker decides": ({}, TWO | {"correct_by": "task"}, "holds"),
    "one part decides": (
        TWO | {"correct_by": "a", "reward_weights": "[1, 0]"},
        TWO | {"correct_by": "a", "reward_weights": "[1, 1]"},
        "holds",
    ),
    "another function decides": (
        {"reward": "r.py:a", "correct_by": "r.py:c"},
        {"reward": "r.py:b", "correct_by": "r.py:c"},
        "holds",
    ),
    "one name in two files": (
        {"reward": "r.py:a", "correct_by": "a"},
        {"reward": "s.py:a", "correct_by": "a"},
        "cannot be checked",
    ),
}


@pytest.fixture(scope="module")
def runs():
    return read_archive(Path(minrl.__file__).parent / "analysis" / "shipped" / "word_problems.zip")[0]


def state(runs, old, new, endpoint):
    table = runs.runs.copy()
    for key in {"reward", *old, *new}:
        values = [(new if variant == "raftpp" else old).get(key) for variant in table["variant"]]
        table[f"task.{key}"] = pd.Series(values, table.index, dtype=object)
    overrides = {
        name: [f"task.{key}={it}" for key, it in settings.items()]
        for name, settings in (("grpo", old), ("raftpp", new))
    }
    variants = {name: [*settings, *overrides.get(name, ())] for name, settings in runs.plan["variants"].items()}
    difference = compare_variants(
        [replace(runs, runs=table, plan={**runs.plan, "variants": variants})], "raftpp", "grpo", endpoint
    )
    return next(str(each.state) for each in difference.conditions if each.name == SAME_MEASURE)


@pytest.mark.parametrize("name", CASES)
def test_accuracy_needs_one_definition_and_entropy_needs_none(runs, name):
    old, new, expected = CASES[name]
    assert (state(runs, old, new, "end_score"), state(runs, old, new, "entropy_late")) == (expected, "holds")


def test_mean_rewards_need_equal_rewards(runs):
    old, new, _ = CASES["one part decides"]
    assert state(runs, old, new, "reward/mean") == "fails"
