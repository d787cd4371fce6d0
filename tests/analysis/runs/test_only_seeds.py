"""A part of the seeds as a study of its own."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from minrl.api.runs_request import filter_runs_by_seeds
from minrl.cli.notes import PrintedNotes
from minrl.core.errors import ConfigError

if TYPE_CHECKING:
    from tests.analysis.conftest import Planted


def test_selecting_only_new_seeds_drops_the_planned_looks(planted: Planted) -> None:
    runs = replace(planted({"grpo": {}, "raft": {}}, range(10)), plan={"looks": [4, 6]})
    [new], [both] = (
        filter_runs_by_seeds([runs], "6-9", PrintedNotes()),
        filter_runs_by_seeds([runs], "5-9", PrintedNotes()),
    )
    assert sorted(set(new.runs["seed"])) == sorted(set(new.metrics["seed"])) == [6, 7, 8, 9]
    assert (new.looks, both.looks) == ((), (4, 6))
    assert filter_runs_by_seeds([runs], None, PrintedNotes()) == [runs]


def test_seeds_without_a_run_are_named(planted: Planted) -> None:
    with pytest.raises(ConfigError, match="has no run of seed 20-30: it has 0-4"):
        filter_runs_by_seeds([planted({"grpo": {}}, range(5))], "20-30", PrintedNotes())
