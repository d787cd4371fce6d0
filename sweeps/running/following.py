"""Connects a sweep with the jobs of a scheduler, which may start hours after they were queued."""

from dataclasses import replace
from pathlib import Path

from rich.console import Console

from minrl.core.slurm import read_current_attempt
from minrl.sweeps.planning.ledger import FINISHED_STATES, read_ledger
from minrl.sweeps.running.locks import lock_submissions
from minrl.sweeps.running.options import RunOptions
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.sweeps.storage.slurm_jobs import has_queued_jobs, list_job_scripts, mark_job_ending, read_stop_time


def end_needless_job(shared: SharedFolder, console: Console) -> bool:
    """Returns True, and prints why, if the sweep is stopped or finished. The caller then has to end."""
    name, attempt = shared.path.name, read_current_attempt()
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


def mark_if_slurm_has_jobs(options: RunOptions, sweep_dir: Path, console: Console) -> RunOptions:
    """The options, `by_slurm` if the sweep has jobs in Slurm's queue."""
    if not options.is_job and has_queued_jobs(SharedFolder(sweep_dir)):
        return replace(options, by_slurm=True)
    if list_job_scripts(sweep_dir) and read_current_attempt() is None:
        console.print("note: this command trains on this machine. `minrl submit --slurm` would queue jobs, as before")
    return options
