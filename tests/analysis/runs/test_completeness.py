"""What is not there is told, cell by cell."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pandas as pd
import pytest

from minrl.analysis.runs.completeness import describe_unfinished_trials, get_trial_states
from minrl.analysis.runs.load import load_sweep_runs
from minrl.core import keys

if TYPE_CHECKING:
    from tests.analysis.conftest import Store

HISTORY = {keys.REWARD_MEAN: {1: 0.1, 2: 0.2}}


@pytest.fixture
def holed(empty_store: Store) -> Store:
    """grpo: 0 done, 1 diverged, 2 and 3 missing; raft: 0 running, 1 failed, 2 done by other code, 3 interrupted."""
    states = {("grpo", 0): "done", ("grpo", 1): "diverged", ("raft", 0): "running", ("raft", 1): "failed"}
    states |= {("raft", 2): "done", ("raft", 3): "interrupted"}
    for (variant, seed), state in states.items():
        code = "01d" if (variant, seed) == ("raft", 2) else "c0de"
        tags = {keys.TAG_STATE: state, keys.TAG_CODE_HASH: code, keys.TAG_FINISH_REASON: f"it was {state}"}
        empty_store.trial("s", variant, seed, HISTORY, **tags)
    empty_store.plan("s", [(variant, seed) for seed in range(4) for variant in ("grpo", "raft")])
    return empty_store


def test_every_planned_trial_has_a_state(holed: Store) -> None:
    table = get_trial_states(load_sweep_runs(holed.uri, "s"))
    standing = table.set_index(["variant", "seed"])["standing"].to_dict()
    assert standing == {
        ("grpo", 0): "done",
        ("grpo", 1): "diverged",
        ("grpo", 2): "missing",
        ("grpo", 3): "missing",
        ("raft", 0): "running",
        ("raft", 1): "failed",
        ("raft", 2): "done",
        ("raft", 3): "interrupted",
    }
    row = table.set_index(["variant", "seed"]).loc[("raft", 1)]
    assert (row["step"], row["steps"], row["reason"]) == (2, 4, "it was failed")
    assert row["last_point"] == pd.Timestamp(holed.start_ms + 2000, unit="ms", tz="UTC")


def test_unfinished_trials_are_reported_in_one_line(holed: Store) -> None:
    assert describe_unfinished_trials(load_sweep_runs(holed.uri, "s")) == (
        "sweep s is incomplete: of 8 trials 2 missing (grpo seeds 2-3), 1 failed (raft seed 1), "
        "1 interrupted (raft seed 3), 1 running (raft seed 0), 1 diverged (grpo seed 1)"
    )


def test_complete_sweep_gives_no_message(empty_store: Store) -> None:
    empty_store.trial("s", "grpo", 0, HISTORY)
    empty_store.plan("s", [("grpo", 0)])
    runs = load_sweep_runs(empty_store.uri, "s")
    assert describe_unfinished_trials(runs) is None
    assert get_trial_states(runs)["standing"].tolist() == ["done"]


def test_without_a_plan_only_existing_runs_are_listed(store: Store) -> None:
    table = get_trial_states(load_sweep_runs(store.uri, "sizes"))
    assert table["point"].tolist() == ["grpo, n=4", "grpo, n=8", "grpo, n=16"]
    assert table["rollout.n"].tolist() == [4, 8, 16]
    assert table["steps"].isna().all()
    assert set(table["standing"]) == {"done"}


def test_many_missing_variants_are_counted(empty_store: Store) -> None:
    empty_store.trial("s", "grpo", 0, HISTORY)
    empty_store.plan("s", [("grpo", 0), *((f"variant_{index}", 0) for index in range(6))])
    message = describe_unfinished_trials(load_sweep_runs(empty_store.uri, "s"))
    assert message is not None
    assert message.endswith("variant_3 seed 0 and 2 more)")
