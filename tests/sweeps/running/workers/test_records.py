"""What a worker writes for trials whose processes died, in the words of `minrl status`."""

import time
from pathlib import Path

import pytest

from minrl.records.directory import LifecycleState, TrialRecord, TrialStatus
from minrl.records.plan import write_plan
from minrl.records.result_versions import RESULTS_VERSION
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.ledger import TrialState, read_ledger
from minrl.sweeps.planning.trials import PlannedTrial, build_plan, expand_to_trials
from minrl.sweeps.running.workers.dead_trials import record_process_death, record_trial_failure

SPEC = SweepSpec(source="small.yaml", name="small", variants={"grpo": ("algorithm=grpo",)}, seeds=(0,))


@pytest.fixture
def trial(tmp_path: Path) -> PlannedTrial:
    (planned,) = expand_to_trials(SPEC)
    write_plan(tmp_path / "small", build_plan(SPEC, [planned], RESULTS_VERSION))
    return planned


def test_a_trial_that_died_elsewhere_is_interrupted_whatever_the_clock_there_said(
    tmp_path: Path, trial: PlannedTrial
) -> None:
    record = TrialRecord(tmp_path / "small" / trial.directory)
    record.create(trial.config, trial.identity, {"code_hash": RESULTS_VERSION})
    ahead = time.time() + 3600
    record.write_status(TrialStatus(LifecycleState.running, 3, 80, ahead, ahead, 1, "far.away"))
    assert read_ledger(tmp_path / "small")[0].state is TrialState.running
    record_process_death(record.path)
    (row,) = read_ledger(tmp_path / "small")
    assert (row.state, row.step, row.crash_count) == (TrialState.interrupted, 3, 1)
    record_process_death(record.path)  # it is not running any more
    assert read_ledger(tmp_path / "small")[0].crash_count == 1


def test_a_failure_is_shown_also_if_the_trial_never_began(tmp_path: Path, trial: PlannedTrial) -> None:
    path = tmp_path / "small" / trial.directory
    record_trial_failure(path, 50, "its process died 4 times in a row")
    (row,) = read_ledger(tmp_path / "small")
    assert (row.state, row.reason, row.progress) == (TrialState.failed, "its process died 4 times in a row", "0/50")
    record_trial_failure(path, 50, "something else")
    assert read_ledger(tmp_path / "small")[0].reason == "its process died 4 times in a row"
