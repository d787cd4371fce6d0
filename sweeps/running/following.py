"""What a scheduler's job checks before it follows a sweep. It may start hours after it was queued."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack

from rich.console import Console

from minrl.core.slurm import read_current_attempt
from minrl.sweeps.planning.ledger import FINISHED_STATES, read_ledger
from minrl.sweeps.running.preparation import Submission
from minrl.sweeps.running.repair.leftovers import SweepRunningError
from minrl.sweeps.running.submitting import lock_submissions
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.sweeps.storage.slurm_jobs import mark_job_ending, read_stop_time
from minrl.sweeps.storage.stopping import STOP_ALL, STOP_FILE, read_stop_lines
from minrl.trainer.records.owner import HEARTBEAT_S, HEARTBEAT_TIMEOUT_S

LOCK_POLL_S = 2.0


def end_needless_job(submission: Submission, shared: SharedFolder, console: Console) -> bool:
    """Returns True, and prints why, if the sweep is stopped or finished. The caller then has to end."""
    name, attempt = submission.spec.name, read_current_attempt()
    with lock_submissions(shared.path):
        rows = read_ledger(shared.path)
        is_requeued = attempt is not None and attempt.restarts > 0  # it may not have sent the results yet
        if read_stop_time(shared) is not None:
            reason = "it is stopped, so this job trains nothing: submit it again to resume"
        elif all(row.state in FINISHED_STATES for row in rows) and not is_requeued:
            reason = f"all {len(rows)} trials have ended, so nothing is left to train"
        else:
            return False
        if attempt is not None:
            mark_job_ending(shared, attempt)
    console.print(f"{name}: {reason}", soft_wrap=True)
    return True


def wait_for_sweep_lock(
    lock: Callable[[], AbstractContextManager[None]], shared: SharedFolder, stack: ExitStack, console: Console
) -> None:
    """Takes the lock until `stack` closes. Its holder may be stopping, or on a node that has just died.

    Raises `SweepRunningError` if it does neither.
    """
    deadline = None
    while True:
        try:
            stack.enter_context(lock())
            return
        except SweepRunningError:
            if deadline is None:
                console.print("waiting for the process that runs the sweep to end")
                deadline = time.monotonic() + HEARTBEAT_TIMEOUT_S + HEARTBEAT_S
            elif time.monotonic() > deadline and STOP_ALL not in read_stop_lines(shared.path / STOP_FILE):
                raise
        time.sleep(LOCK_POLL_S)
