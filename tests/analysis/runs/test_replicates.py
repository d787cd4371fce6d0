"""Bases of one seed are one model only where their weights are."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

import pytest

from minrl.analysis.runs.pool import pool_sweeps
from minrl.analysis.runs.replicates import BASE_SEED, format_seed_ranges, list_base_seeds

if TYPE_CHECKING:
    from tests.analysis.conftest import Planted


def test_retrained_base_model_gets_a_new_number(planted: Planted, caplog: pytest.LogCaptureFixture) -> None:
    """The same trials on both count twice: they are runs on two base models."""
    machines = [
        planted({"grpo": {}}, seeds=range(3), base=2, sweep=name, hardware=name) for name in ("this one", "that one")
    ]
    pooled = pool_sweeps(machines)
    assert list_base_seeds(pooled) == [2, 102]
    assert len(pooled.runs) == 6
    assert "for model.base_seed 2 there are base models of several weights (this one and that one)" in caplog.text
    assert "treated as separate bases, 2, 102" in caplog.text
    pool_sweeps(machines)
    assert len(caplog.records) == 1, "a page pools the same runs for each of its views"


def test_one_sweep_may_have_been_run_on_two_machines(planted: Planted) -> None:
    machines = ["this one", "that one", "this one"]
    runs = planted({"grpo": {}}, seeds=range(3))
    runs.runs["hardware"] = machines
    assert pool_sweeps([runs]).runs[BASE_SEED].tolist() == [0, 0, 0], "each seed keeps its weight"


def test_the_same_weights_and_a_given_model_are_one_base_on_every_machine(
    planted: Planted, caplog: pytest.LogCaptureFixture
) -> None:
    for recorded in ({"model.base_weights": "c0ffee"}, {"model.path": "some/model"}):
        sweeps = [planted({label: {}}, hardware=label, **recorded) for label in ("grpo", "raft")]
        with caplog.at_level(logging.WARNING):
            assert list_base_seeds(pool_sweeps(sweeps)) == [0]
    assert caplog.text == ""


def test_runs_that_do_not_record_their_base_have_that_of_the_same_processor(planted: Planted) -> None:
    """Else one base would count as two, and a difference on it as two pieces of evidence."""
    recorded = {"model.base_weights": "c0ffee", "hardware": "2 cores of this one"}
    old, new = planted({"raft": {}}, hardware="8 cores of this one"), planted({"grpo": {}}, sweep="later", **recorded)
    elsewhere = planted({"raft": {}}, sweep="elsewhere", hardware="8 cores of that one")
    pooled = pool_sweeps([old, new, elsewhere])
    assert pooled.runs.groupby("variant")[BASE_SEED].unique().map(list).to_dict() == {
        "raft": [0, 100],
        "grpo": [0],
    }
    other = planted({"grpo": {}}, sweep="again", **{**recorded, "model.base_weights": "decaf"})
    assert list_base_seeds(pool_sweeps([old, new, other])) == [0, 100, 200], (
        "two have been made there: nobody knows which it was"
    )


def test_seeds_are_formatted_as_ranges() -> None:
    assert format_seed_ranges([3, 0, 1, 7]) == "0-1, 3, 7"
