"""How a job speaks to Slurm, with commands that only record their calls."""

import signal
from types import SimpleNamespace

import pytest

from minrl.core import slurm
from minrl.core.slurm import JobAttempt, SlurmError, repeat_while_busy, run_slurm_command
from minrl.sweeps.slurm import job
from minrl.sweeps.slurm.requeuing import JobProgress
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.sweeps.storage.slurm_jobs import mark_gpus_filled

# It fails once with the text of the file NAME.error, and otherwise prints NAME.output.
PROGRAM = """#!/bin/sh
if [ -e "$0.error" ]; then cat "$0.error" >&2; rm "$0.error"; exit 1; fi
echo "$@" >> "$0.calls"; env > "$0.variables"; cat "$0.output" 2> /dev/null; exit 0
"""
TIMEOUT = "error: Socket timed out on send/recv operation"


@pytest.fixture
def commands(tmp_path, monkeypatch):
    """Their folder, in the last job of an array."""
    for name in ("sbatch", "squeue", "scontrol"):
        (tmp_path / name).write_text(PROGRAM)
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    for name, value in {"SLURM_JOB_ID": "100", "SLURM_ARRAY_JOB_ID": "100", "SLURM_ARRAY_TASK_ID": "3"}.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setattr(slurm, "RETRY_INTERVAL_S", 0.0)
    return tmp_path


@pytest.mark.parametrize(
    ("received", "preempted_at", "requeues"),
    [([signal.SIGUSR1], "N/A", True), ([signal.SIGTERM], "5", True), ([signal.SIGUSR1, signal.SIGTERM], "N/A", False)],
)
def test_a_job_requeues_only_itself_although_calls_time_out(commands, received, preempted_at, requeues):
    (commands / "squeue.output").write_text(f"100_3|100|100|0|0|me|RUNNING|n1|None|1|2|9:00|{preempted_at}|job.sh|")
    for name in ("squeue", "scontrol"):
        (commands / f"{name}.error").write_text(TIMEOUT)
    (commands / "scontrol.calls").touch()
    repeat_while_busy(lambda: job._requeue_if_needed(SimpleNamespace(received=received), False, lambda _: True))
    assert (commands / "scontrol.calls").read_text() == "requeue 100_3\n" * requeues


def test_a_rejection_is_not_repeated(commands):
    (commands / "scontrol.error").write_text("Requested operation is presently disabled for job 100")
    with pytest.raises(SlurmError, match="disabled"):
        repeat_while_busy(lambda: run_slurm_command(["scontrol", "requeue", "100_3"]))


def test_sbatch_gets_no_variable_that_would_end_the_continuation(commands, monkeypatch):
    for name in ("SBATCH_NO_REQUEUE", "SBATCH_SIGNAL", "SBATCH_ACCOUNT"):
        monkeypatch.setenv(name, "1")
    run_slurm_command(["sbatch", "job.sh"])
    names = {line.partition("=")[0] for line in (commands / "sbatch.variables").read_text().splitlines()}
    assert {name for name in names if name.startswith(("SBATCH_", "SLURM_ARRAY_"))} == {"SBATCH_ACCOUNT"}


@pytest.mark.parametrize(("filled", "requeues"), [([3], True), ([0, 2, 3], True), ([1, 2, 3], False)])
def test_a_job_with_filled_gpus_is_not_requeued_for_ever(tmp_path, monkeypatch, filled, requeues):
    monkeypatch.setattr("minrl.sweeps.slurm.requeuing.read_ledger", lambda folder: [])
    progress = JobProgress(str(tmp_path), tmp_path, JobAttempt("7", "7", 3))
    assert not progress.has_filled_gpus()
    for restarts in filled:
        mark_gpus_filled(SharedFolder(tmp_path), JobAttempt("7", "7", restarts))
    assert progress.has_filled_gpus()
    assert progress.should_requeue(is_time_limit=False) is requeues
