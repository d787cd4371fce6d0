"""One trial is stopped for good, whether it runs, waits or has failed, and may be taken up again."""

import os
import socket
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from minrl.core.errors import ConfigError
from minrl.records.directory import LifecycleState, TrialRecord, TrialStatus
from minrl.records.owner import HEARTBEAT_FILE, lock_trial_dir
from minrl.records.plan import write_plan
from minrl.records.result_versions import RESULTS_VERSION
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.ledger import TrialRow, TrialState, read_ledger
from minrl.sweeps.planning.trials import build_plan, expand_to_trials
from minrl.sweeps.progress.table import format_state_counts, format_trial_details
from minrl.sweeps.running.repair.stopping_trial import find_trial, stop_trial, undo_trial_stop

SPEC = SweepSpec(source="small.yaml", name="small", variants={"grpo": ("algorithm=grpo",)}, seeds=(0, 1, 2))


@pytest.fixture
def sweep(tmp_path: Path) -> Iterator[Path]:
    """grpo-seed0 runs, in this process, grpo-seed1 has failed, and grpo-seed2 is planned."""
    trials = expand_to_trials(SPEC)
    write_plan(tmp_path / "small", build_plan(SPEC, trials, RESULTS_VERSION))
    for trial, state in zip(trials[:2], (LifecycleState.running, LifecycleState.failed), strict=True):
        record = TrialRecord(tmp_path / "small" / trial.directory)
        record.create(trial.config, trial.identity, {"code_hash": RESULTS_VERSION})
        for step in range(4):
            record.append_metrics(step, {})
        record.write_status(TrialStatus(state, 3, 50, time.time(), time.time(), os.getpid(), socket.gethostname()))
    with lock_trial_dir(tmp_path / "small" / trials[0].directory):
        yield tmp_path / "small"


def trial(sweep: Path, name: str) -> TrialRow:
    return find_trial(read_ledger(sweep), name)


def test_a_trial_that_does_not_run_is_stopped_at_once(sweep: Path) -> None:
    for name in ("grpo-seed1", "grpo, seed 2"):
        assert "is stopped: it will not start again" in stop_trial(trial(sweep, name), "empty answers")
    rows = read_ledger(sweep)
    assert format_state_counts(rows) == "1 running, 2 stopped"
    assert [line.plain for line in format_trial_details(rows)][1:] == [
        "stopped: grpo, seed 1: step 3/50, empty answers",
        "stopped: grpo, seed 2: step 0/50, empty answers",
    ]
    with pytest.raises(ConfigError, match="grpo, seed 1 has ended already: it is stopped"):
        stop_trial(trial(sweep, "grpo-seed1"), "again")


def test_a_running_trial_is_asked_to_stop(sweep: Path) -> None:
    row = trial(sweep, "grpo-seed0")
    assert stop_trial(row, "empty answers") == "grpo, seed 0 stops after its current step"
    assert trial(sweep, "grpo-seed0").state is TrialState.running
    (row.path / HEARTBEAT_FILE).unlink()  # nothing holds its lock, as after a kill
    row = trial(sweep, "grpo-seed0")
    assert (row.state, row.reason) == (TrialState.stopped, "empty answers")


def test_a_stopped_trial_can_continue(sweep: Path) -> None:
    before = [row.state for row in read_ledger(sweep)]
    for name in ("grpo-seed0", "grpo-seed1", "grpo-seed2"):
        stop_trial(trial(sweep, name), "a mistake")
        undo_trial_stop(trial(sweep, name))
    assert [row.state for row in read_ledger(sweep)] == [before[0], TrialState.interrupted, TrialState.planned]
    assert not trial(sweep, "grpo-seed2").path.exists()
    with pytest.raises(ConfigError, match="grpo, seed 2 was not stopped by `minrl stop`: it is planned"):
        undo_trial_stop(trial(sweep, "grpo-seed2"))


def test_an_unknown_trial_is_named_with_the_nearest(sweep: Path) -> None:
    with pytest.raises(ConfigError, match=r"no trial 'gropo-seed1' \(did you mean 'grpo-seed1'\?\)"):
        trial(sweep, "gropo-seed1")
