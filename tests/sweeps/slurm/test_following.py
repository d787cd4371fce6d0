"""What a job does when it starts, with Slurm's variables and without its commands."""

import os
import subprocess
import time

import pytest

from minrl.core.addresses import default_tracking_uri
from minrl.records.owner import HEARTBEAT_TIMEOUT_S
from minrl.records.plan import list_submission_files
from minrl.records.tracking.store import connect_to_mlflow, prepare_mlflow_store
from minrl.sweeps.planning.ledger import TrialState, read_ledger
from minrl.sweeps.running.locks import SWEEP_LOCK_FILE, is_sweep_running
from minrl.sweeps.storage.presence import PROCESS_FILE, WorkerLiveness, WorkerMonitor, WorkerPresence
from minrl.sweeps.storage.shared_folder import SharedFolder
from tests.ports import free_port
from tests.sweeps.conftest import COMMAND, command_environment
from tests.sweeps.slurm.cluster import FOLDER_NAME
from tests.sweeps.slurm.conftest import read_starts, write_sweep

ON_CPU = {"resources": {"cpus": 1}, "seeds": [0, 1]}


@pytest.fixture
def work(tmp_path):
    """Runs a worker, as a job of the array `array` or else as a user."""

    def run(*options, array=None, task=0):
        job = {} if array is None else {"SLURM_ARRAY_JOB_ID": str(array), "SLURM_JOB_ID": str(array + task)}
        command = [*COMMAND, "work", "my sweep.yaml", "--allow-command", *options]
        environment = command_environment(tmp_path) | job
        return subprocess.run(command, cwd=tmp_path, env=environment, input="", capture_output=True, text=True)

    (tmp_path / "release").touch()
    write_sweep(tmp_path, **ON_CPU)
    return run


@pytest.mark.long
def test_only_the_first_job_of_an_array_submits(work, tmp_path):
    assert work("--offline", array=100).returncode == 0
    write_sweep(tmp_path, **ON_CPU | {"seeds": [0, 1, 2]})
    assert work("--offline", array=100, task=1).returncode == 0
    assert read_starts(tmp_path) == ["0", "1"]
    assert len(list_submission_files(tmp_path / "runs" / "small")) == 1
    assert work("--offline", array=200).returncode == 0
    assert read_starts(tmp_path) == ["0", "1", "2"]


@pytest.mark.long
def test_a_silent_mlflow_stops_a_user_but_no_job(work, tmp_path):
    store = f"--tracking-uri=http://127.0.0.1:{free_port()}"
    assert work(store).returncode == 2
    assert not read_starts(tmp_path)
    job = work(store, array=100)
    assert job.returncode == 0, job.stderr
    assert "does not answer" in job.stdout
    assert [row.state for row in read_ledger(tmp_path / "runs" / "small")] == [TrialState.done] * 2


@pytest.mark.long
def test_a_new_store_opens_in_a_folder_with_both_kinds_of_quotes(tmp_path, monkeypatch):
    folder = tmp_path / FOLDER_NAME
    folder.mkdir()
    monkeypatch.chdir(folder)
    uri = default_tracking_uri(folder / "runs")
    prepare_mlflow_store(uri)
    assert {experiment.name for experiment in connect_to_mlflow(uri).search_experiments()} == {"Default", "minrl"}


@pytest.mark.parametrize(("silence_s", "is_running"), [(5, True), (HEARTBEAT_TIMEOUT_S + 5, False)])
def test_a_driver_on_another_host_runs_as_long_as_it_sends_heartbeats(tmp_path, silence_s, is_running):
    lock = tmp_path / SWEEP_LOCK_FILE
    lock.write_text("4711 another-host driver")
    os.utime(lock, (time.time() - silence_s,) * 2)
    assert is_sweep_running(SharedFolder(tmp_path)) is is_running


@pytest.mark.parametrize(
    ("job", "silence_s", "liveness"),
    [("7", 200, WorkerLiveness.gone), ("7", 100, WorkerLiveness.silent), ("8", 200, WorkerLiveness.silent)],
)
def test_a_requeued_job_does_not_watch_its_dead_predecessor(tmp_path, monkeypatch, job, silence_s, liveness):
    shared = SharedFolder(tmp_path)
    monkeypatch.setenv("SLURM_JOB_ID", "7")
    with WorkerPresence(shared) as dead:
        os.utime(dead.folder / PROCESS_FILE, (time.time() - silence_s,) * 2)
        monkeypatch.setattr("socket.gethostname", lambda: "another-node")
        monkeypatch.setenv("SLURM_JOB_ID", job)
        monkeypatch.setenv("SLURM_RESTART_COUNT", "1")
        assert WorkerMonitor(shared).check_liveness(dead.name) is liveness
