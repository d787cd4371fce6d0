"""The main process of a Slurm job. It runs minrl's command, and requeues the job after a time limit or a preemption.

    python -P -m minrl.sweeps.slurm.job work FILE [options of minrl work]
    python -P -m minrl.sweeps.slurm.job sweep FILE [options of minrl sweep]     with Ray on all nodes of the job

The job needs ``--signal=B:USR1@SECONDS`` and ``--requeue``.
"""

from __future__ import annotations

import argparse
import math
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from types import FrameType

from minrl.core.errors import MachineError
from minrl.core.signals import block_scheduler_signals
from minrl.core.slurm import JobAttempt, find_queued_job, read_current_attempt, run_slurm_command

POLL_S = 0.2
REQUEUE_LEAD_S = 10.0  # before the job's end. Its processes then still get Slurm's KillWait


class JobSignals:
    """Passes Slurm's signals on to the command, once that runs. received: the signals so far."""

    def __init__(self) -> None:
        self.received: list[int] = []
        self.command: subprocess.Popen[bytes] | None = None
        for number in (signal.SIGUSR1, signal.SIGTERM):
            signal.signal(number, self._on_signal)

    def _on_signal(self, number: int, frame: FrameType | None) -> None:
        self.received.append(number)
        if self.command is not None and len(self.received) == 1:  # a second one would end its step at once
            self.command.send_signal(number)


def main(arguments: Sequence[str]) -> int:
    signals = JobSignals()
    attempt = read_current_attempt()
    if attempt is None or not arguments or arguments[0] not in ("work", "sweep"):
        print(f"error: run this in a Slurm job.\n{__doc__}", file=sys.stderr)
        return 2
    # Imported only now, because a signal may arrive meanwhile.
    from minrl.sweeps.slurm.ray_nodes import start_ray_in_job
    from minrl.sweeps.slurm.requeuing import JobProgress

    restart = f", restart {attempt.restarts}" if attempt.restarts else ""
    task = os.environ.get("SLURM_ARRAY_TASK_ID")
    label = f"{attempt.array_id}_{task} (id {attempt.job_id})" if task else attempt.job_id
    print(f"Slurm job {label} on {os.environ.get('SLURM_JOB_NODELIST')}{restart}", flush=True)
    # Jobs on different nodes would collide in a cache in the shared home folder.
    os.environ.setdefault("TRITON_CACHE_DIR", os.path.join(tempfile.gettempdir(), f"minrl-triton-{os.getuid()}"))
    progress = JobProgress(*_parse_sweep_arguments(arguments[1:]), attempt)
    try:
        with ExitStack() as stack:
            command = [sys.executable, "-P", "-m", "minrl", *arguments]
            if arguments[0] == "sweep" and not progress.is_stopped():
                command.append(f"--address={stack.enter_context(start_ray_in_job(lambda: bool(signals.received)))}")
            if not signals.received:
                signals.command = subprocess.Popen(command)
            _wait_for_command(signals, attempt)
            if _is_interrupted_by_slurm(signals, attempt) and progress.should_requeue(_is_warned(signals)):
                print("this job goes back into the queue", flush=True)
                with block_scheduler_signals():  # Slurm may signal `scontrol` before that has got its answer
                    run_slurm_command(["scontrol", "requeue", attempt.job_id])
            exit_code = 128 + signals.received[0] if signals.command is None else signals.command.wait()
        progress.cancel_needless_jobs()
    except MachineError as error:
        print(f"error: {error}", file=sys.stderr)
        return 2
    return exit_code if exit_code >= 0 else 128 - exit_code


def _parse_sweep_arguments(arguments: Sequence[str]) -> tuple[str, Path]:
    """The sweep's name or file, and the runs folder."""
    parser = argparse.ArgumentParser(allow_abbrev=False, add_help=False)
    parser.add_argument("file")
    parser.add_argument("--follow")
    parser.add_argument("--runs-dir", default=os.environ.get("MINRL_RUNS_DIR", "runs"))
    options, _ = parser.parse_known_args(arguments)
    runs_dir = Path(options.runs_dir).expanduser().resolve()
    return options.file if options.follow is None else str(runs_dir / options.follow), runs_dir


def _wait_for_command(signals: JobSignals, attempt: JobAttempt) -> None:
    """Returns at the command's end, or after a signal at the last moment at which the job can requeue itself."""
    deadline, num_seen = math.inf, 0
    while signals.command is not None and signals.command.poll() is None and time.monotonic() < deadline:
        if len(signals.received) > num_seen:
            if not num_seen:
                with suppress(ProcessLookupError):  # again, in case it came while the command was started
                    signals.command.send_signal(signals.received[0])
            num_seen = len(signals.received)
            if (job := find_queued_job(attempt)) is not None and job.seconds_left is not None:
                deadline = time.monotonic() + job.seconds_left - REQUEUE_LEAD_S
        time.sleep(POLL_S)


def _is_warned(signals: JobSignals) -> bool:
    """Whether the time limit is near. A SIGTERM after the warning is from `scancel`, or from a preemption."""
    return set(signals.received) == {signal.SIGUSR1}


def _is_interrupted_by_slurm(signals: JobSignals, attempt: JobAttempt) -> bool:
    """False after `scancel`, and if Slurm has requeued the job itself."""
    if not signals.received or _is_warned(signals):
        return bool(signals.received)
    job = find_queued_job(attempt)
    return job is not None and not job.is_waiting and (job.is_preempted or job.reason == "TimeLimit")


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
