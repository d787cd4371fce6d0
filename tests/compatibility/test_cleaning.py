"""Trials with an earlier cleaning stay finished, but count as outdated.

In the sample, 0.4.0 trained the sweep `four`, and 0.5.0 trained `five`. Each kept other rows than minrl keeps today.
"""

import tarfile
from pathlib import Path

import pytest

from minrl.records.directory import TrialRecord
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.ledger import TrialState
from minrl.sweeps.running.submission import Submission, plan_sweep
from minrl.trainer.recording.resuming import why_results_outdated


@pytest.fixture(autouse=True)
def in_sample(tmp_path, monkeypatch):
    with tarfile.open(Path(__file__).with_name("runs_on_data_files.tar.xz")) as archive:
        archive.extractall(tmp_path, filter="data")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


@pytest.mark.parametrize("sweep", ["four", "five"])
def test_a_finished_trial_stays_finished(sweep, tmp_path):
    [row] = plan_sweep(Submission(load_spec(tmp_path / f"{sweep}.yaml"), tmp_path / "runs")).rows
    assert row.state is TrialState.done
    assert "data files" in why_results_outdated(TrialRecord(row.path))
