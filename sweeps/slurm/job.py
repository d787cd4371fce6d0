"""The main process of a Slurm job. It runs minrl's command, and requeues the job after a time limit or a preemption.

    python -P -m minrl.sweeps.slurm.job work FILE [--workers=N] [options of minrl work]
    python -P -m minrl.sweeps.slurm.job sweep FILE [options of minrl sweep]     with Ray on all nodes of the job

``--workers`` starts so many workers, for trials that share a GPU. The job needs ``--signal=B:USR1@SECONDS`` and
``--requeue``.
"""

import argparse
import math
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import cache, partial
from pathlib import Path
from types import FrameType

from minrl.core.errors import MachineError
from minrl.core.gpus import BUS_ORDER, DEVICE_ORDER_VARIABLE
from minrl.core.signals import block_scheduler_signals
from minrl.core.slurm import (
    JOB_PATIENCE_S,
    RETRY_INTERVAL_S,
    SlurmBusyError,
    find_current_job,
    read_current_attempt,
    read_current_label,
    repeat_while_busy,
    run_slurm_command,
)

POLL_S = 0.2
REQUEUE_LEAD_S = 10.0  # before the job's end. Its processes then still get Slurm's KillWait


class JobSignals:
    """Passes Slurm's signals on to the commands, once these run. received: the signals so far."""

    def __init__(self) -> None:
        self.received: list[int] = []
        self.commands: list[subprocess.Popen[bytes]] = []
        for number in (signal.SIGUSR1, signal.SIGTERM):
            signal.signal(number, self._on_signal)

    def _on_signal(self, number: int, frame: FrameType | None) -> None:
        self.received.append(number)
        if len(self.received) == 1:  # a second one would end their steps at once
            self.pass_on()

    def pass_on(self) -> None:
        for command in self.commands:
            command.send_signal(self.received[0])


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
    if (label := read_current_label()) != attempt.job_id:
        label += f" (id {attempt.job_id})"
    print(f"Slurm job {label} on {os.environ.get('SLURM_JOB_NODELIST')}{restart}", flush=True)
    # Jobs on different nodes would collide in a cache in the shared home folder.
    os.environ.setdefault("TRITON_CACHE_DIR", os.path.join(tempfile.gettempdir(), f"minrl-triton-{os.getuid()}"))
    os.environ.setdefault(DEVICE_ORDER_VARIABLE, BUS_ORDER)  # Slurm numbers the job's GPUs so
    num_workers, arguments = _split_off_workers(arguments)
    progress = JobProgress(*_parse_sweep_arguments(arguments[1:]), attempt)
    try:
        with ExitStack() as stack:
            command = [sys.executable, "-P", "-m", "minrl", *arguments]
            if arguments[0] == "sweep" and not progress.is_stopped():
                command.append(f"--address={stack.enter_context(start_ray_in_job(lambda: bool(signals.received)))}")
            while not signals.received and len(signals.commands) < num_workers:
                signals.commands.append(subprocess.Popen(command))
            _wait_for_commands(signals)
            # A second look would count the attempt twice.
            requeue = partial(_requeue_if_needed, signals, progress.has_filled_gpus(), cache(progress.should_requeue))
            repeat_while_busy(requeue, JOB_PATIENCE_S)
            exit_codes = [process.wait() for process in signals.commands] or [-signals.received[0]]
        repeat_while_busy(progress.cancel_needless_jobs)
    except MachineError as error:
        print(f"error: {error}", file=sys.stderr)
        return 2
    return max(code if code >= 0 else 128 - code for code in exit_codes)


def _split_off_workers(arguments: Sequence[str]) -> tuple[int, list[str]]:
    """The number of commands to start, and their arguments."""
    parser = argparse.ArgumentParser(allow_abbrev=False, add_help=False, usage=argparse.SUPPRESS)
    parser.add_argument("--workers", type=int, default=1)
    options, others = parser.parse_known_args(arguments)
    if options.workers < 1 or (options.workers > 1 and arguments[0] != "work"):
        parser.error("--workers must be 1 or more, and works only with `work`")
    return options.workers, others


def _parse_sweep_arguments(arguments: Sequence[str]) -> tuple[str, Path]:
    """The sweep's name or file, and the runs folder."""
    parser = argparse.ArgumentParser(allow_abbrev=False, add_help=False)
    parser.add_argument("file")
    parser.add_argument("--follow")
    parser.add_argument("--runs-dir", default=os.environ.get("MINRL_RUNS_DIR", "runs"))
    options, _ = parser.parse_known_args(arguments)
    runs_dir = Path(options.runs_dir).expanduser().resolve()
    return options.file if options.follow is None else str(runs_dir / options.follow), runs_dir


def _wait_for_commands(signals: JobSignals) -> None:
    """Returns at their end, or after a signal at the last moment at which the job can requeue itself."""
    deadline, num_answered, ask_at = math.inf, 0, None
    while any(command.poll() is None for command in signals.commands) and time.monotonic() < deadline:
        if signals.received and ask_at is None:
            signals.pass_on()  # again, in case it came while a command was started
            ask_at = -math.inf
        if ask_at is not None and (num_received := len(signals.received)) > num_answered and time.monotonic() >= ask_at:
            try:
                job, num_answered = find_current_job(), num_received
            except SlurmBusyError:
                job, ask_at = None, time.monotonic() + RETRY_INTERVAL_S
            if job is not None and job.seconds_left is not None:
                deadline = time.monotonic() + job.seconds_left - REQUEUE_LEAD_S
        time.sleep(POLL_S)


def _requeue_if_needed(signals: JobSignals, has_filled_gpus: bool, should_requeue: Callable[[bool], bool]) -> None:
    """After a `SlurmBusyError`, call it again: Slurm may have requeued or cancelled the job meanwhile."""
    is_needed = _is_interrupted_by_slurm(signals) if signals.received else has_filled_gpus
    if is_needed and should_requeue(_is_warned(signals)):
        with block_scheduler_signals():  # Slurm may signal `scontrol` before that has got its answer
            run_slurm_command(["scontrol", "requeue", read_current_label()])


def _is_warned(signals: JobSignals) -> bool:
    """Whether the time limit is near. A SIGTERM after the warning is from `scancel`, or from a preemption."""
    return set(signals.received) == {signal.SIGUSR1}


def _is_interrupted_by_slurm(signals: JobSignals) -> bool:
    """After a signal. False after `scancel`, and if Slurm has requeued the job itself."""
    if _is_warned(signals):
        return True
    job = find_current_job()
    return job is not None and not job.is_waiting and (job.is_preempted or job.reason == "TimeLimit")


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
