"""A sweep starts its trials from any folder, and ends with Ray's reason if no process starts."""

import os
import subprocess
import sys

import pytest

from minrl.core.errors import MachineError
from minrl.sweeps.ray_tune.process_starts import START_TIMEOUT_S, ProcessStartWatcher
from tests.sweeps.conftest import command_environment

RAYS_REPORT = (
    "[2027-01-02 10:00:00,000 E 1 1] (raylet) worker_pool.cc:600: Some workers of the worker process(7) have not "
    "registered within the timeout. The process is dead, probably it crashed during start.\n"
)
FAILURE = f"bash: line 1: /home/My: No such file or directory\n{RAYS_REPORT}"
BROKEN_WORKERS = """
import os, sys
if any(argument.endswith("default_worker.py") for argument in sys.orig_argv):
    print("libmock.so: cannot open shared object file", file=sys.stderr, flush=True)
    os._exit(1)
"""
KILLED_RAYLET = """
import sys
if any(argument.endswith("default_worker.py") for argument in sys.orig_argv):
    import psutil
    next(parent for parent in psutil.Process().parents() if parent.name() == "raylet").kill()
"""


@pytest.mark.parametrize("is_cluster", [False, True])
@pytest.mark.parametrize(("text", "cause"), [(FAILURE, "/home/My: No such file"), (RAYS_REPORT, "crashed during")])
def test_ray_gets_a_second_attempt_and_no_third(tmp_path, is_cluster, text, cause):
    log = tmp_path / "raylet.err"
    log.write_text(5 * text)  # of an earlier sweep
    watcher = ProcessStartWatcher(log, is_cluster)
    watcher.check(num_jobs=2, num_started=0, now=0)
    log.write_text(7 * text)
    watcher.check(num_jobs=2, num_started=0, now=60)
    log.write_text(8 * text)
    with pytest.raises(MachineError, match=cause):
        watcher.check(num_jobs=2, num_started=0, now=120)


@pytest.mark.parametrize(("num_jobs", "num_started"), [(2, 1), (0, 0)])
def test_time_counts_only_while_all_jobs_wait_for_ray(tmp_path, num_jobs, num_started):
    watcher = ProcessStartWatcher(tmp_path / "raylet.err", is_cluster=False)
    watcher.check(2, 0, now=0)
    watcher.check(num_jobs, num_started, now=2 * START_TIMEOUT_S)
    watcher.check(2, 0, now=3 * START_TIMEOUT_S)
    with pytest.raises(MachineError):
        watcher.check(2, 0, now=4 * START_TIMEOUT_S + 1)


def test_a_long_wait_for_a_cluster_is_reported_once(tmp_path, caplog):
    watcher = ProcessStartWatcher(tmp_path / "raylet.err", is_cluster=True)
    for number in range(4):
        watcher.check(1, 0, now=number * START_TIMEOUT_S)
    assert caplog.text.count("ray status") == 1


@pytest.mark.long
@pytest.mark.parametrize("command", ["sweep small.yaml --offline --add-seeds 1", "reevaluate small --k 2"])
def test_a_command_ends_with_the_error_of_its_processes(
    trained_here, minrl, minrl_process, write_spec, tmp_path, monkeypatch, command
):
    assert minrl("sweep", str(write_spec(variants={"grpo": ["algorithm=grpo"]})), "--offline")[0] == 0
    (tmp_path / "sitecustomize.py").write_text(BROKEN_WORKERS)
    monkeypatch.setenv("RAY_worker_register_timeout_seconds", "5")
    code, output = minrl_process(*command.split())
    assert code == 1, output
    assert "libmock.so" in output.splitlines()[-1]
    assert "Traceback" not in output


def test_only_a_dead_raylet_ends_the_wait_at_once(tmp_path):
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as raylet:
        watcher = ProcessStartWatcher(tmp_path / "raylet.err", is_cluster=False, raylet_pids=[raylet.pid])
        watcher.check(1, 0, now=0)
    with pytest.raises(MachineError, match="raylet has died"):
        watcher.check(1, 0, now=1)


@pytest.mark.long
@pytest.mark.timeout(180)
def test_a_sweep_ends_if_its_raylet_is_killed_before_a_trial_starts(trained_here, minrl_process, write_spec, tmp_path):
    spec = write_spec(variants={"grpo": ["algorithm=grpo"]})
    (tmp_path / "sitecustomize.py").write_text(KILLED_RAYLET)
    code, output = minrl_process("sweep", str(spec), "--offline")
    assert code == 1, output
    assert "raylet has died" in output.splitlines()[-1]
    assert "Traceback" not in output


@pytest.mark.long
def test_a_sweep_runs_from_an_environment_whose_path_needs_quotes(runs_dir, write_spec, tmp_path):
    """The package check has a path with spaces. Without one, Ray does not quote an apostrophe either."""
    environment = tmp_path / "Zoë's$HOME(1)[a]&b"
    os.symlink(sys.prefix, environment)
    spec = write_spec(variants={"grpo": ["algorithm=grpo"]})
    command = [environment / "bin" / "python", "-m", "minrl", "sweep", spec, "--offline"]
    result = subprocess.run(command, cwd=tmp_path, env=command_environment(tmp_path), capture_output=True, text=True)
    assert result.returncode == 0, result.stderr
    assert len(list(runs_dir.glob("small/*/policy"))) == 1
