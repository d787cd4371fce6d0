"""Handles what earlier runs of a sweep have left: processes, unfinished trials, and trials of other code."""

import socket
import time
from collections.abc import Sequence
from pathlib import Path

from rich.console import Console

from minrl.core.errors import ConfigError, DamagedError
from minrl.core.terminal import escape_unprintable
from minrl.core.values import join_truncated
from minrl.records.abandoned import ABANDONED_DIR, describe_abandoned_files
from minrl.records.directory import OUTPUT_DIR, TrialRecord
from minrl.records.owner import HEARTBEAT_TIMEOUT_S, describe_owner, lock_trial_dir
from minrl.records.repair import repair_trial_record
from minrl.records.temporary_files import remove_leftover_files
from minrl.sweeps.planning.ledger import FINISHED_STATES, TrialRow, TrialState
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.sweeps.progress.views import ReadRows
from minrl.sweeps.storage.trial import BASES_DIR

MAX_LISTED_TRIALS = 4  # trials named in one line
ORPHANS_WAIT_S = 30.0  # Ray ends the trials of a killed driver within a few seconds


def wait_for_orphaned_trials(read_rows: ReadRows, console: Console) -> list[TrialRow]:
    """The state of all trials, after waiting until processes of a killed driver have ended.

    Those on other hosts count as running until their last heartbeat is too old.
    """
    started_at = time.monotonic()
    has_printed = False
    while True:
        rows = read_rows()
        running = [row for row in rows if row.state is TrialState.running]
        if not running:
            return rows
        status = TrialRecord(running[0].path).job_record().status()
        assert status is not None
        silence_s = 0.0 if status.host == socket.gethostname() else HEARTBEAT_TIMEOUT_S
        if time.monotonic() - started_at > silence_s + ORPHANS_WAIT_S:
            raise ConfigError(f"{running[0].path} is still being run {describe_owner(status, running[0].path)}")
        if not has_printed:
            console.print(f"waiting for {len(running)} trials of an earlier run to end")
            has_printed = True
        time.sleep(0.5)


def repair_finished_trials(trials: Sequence[PlannedTrial], rows: Sequence[TrialRow], console: Console) -> None:
    """Restores the lost records of finished trials, which no process does, because they do not run again."""
    for trial, row in zip(trials, rows, strict=True):
        if row.is_damaged and row.state in FINISHED_STATES:
            try:
                with lock_trial_dir(row.path):
                    repair_trial_record(TrialRecord(row.path), trial.config, trial.identity)
            except (ConfigError, DamagedError) as error:
                console.print(f"warning: {row.name} stays finished, but {error}", soft_wrap=True)


def clean_up_after_trials(sweep_dir: Path, rows: Sequence[TrialRow], since: float, console: Console) -> None:
    """Removes the temporary files of killed processes. Prints what the trials have moved aside after `since`."""
    for folder in (sweep_dir, sweep_dir.parent / BASES_DIR):
        remove_leftover_files(folder)
    lines = [f"{row.name}: {line}" for row in rows for line in describe_abandoned_files(row.path, since)]
    for line in lines[:MAX_LISTED_TRIALS]:
        console.print(escape_unprintable(line), soft_wrap=True)
    if len(lines) > MAX_LISTED_TRIALS:
        console.print(f"{len(lines) - MAX_LISTED_TRIALS} more are in {sweep_dir}/*/{ABANDONED_DIR}", soft_wrap=True)


def describe_resumed_trials(to_run: Sequence[TrialRow]) -> list[str]:
    """Lines that say which trials resume, and from which step, and which start again. Empty if none had started."""
    to_run = [row for row in to_run if not row.is_trained]
    started = [row for row in to_run if row.state is not TrialState.planned]
    resuming = []
    restarting = []
    shown_errors: set[str | None] = set()
    for row in started:
        step = row.read_resume_step()
        total = f" of {row.steps}" if row.steps else ""
        failed = ""
        if row.state is TrialState.failed:
            failed = " after it failed" + ("" if row.reason in shown_errors else f" ({row.reason})")
            shown_errors.add(row.reason)
        if step is not None:
            resuming.append(f"{row.name} from step {step}{total}{failed}")
        elif row.ended_at is not None:
            restarting.append(f"{row.name}, which did not keep its state after step {row.ended_at}")
        elif row.step and (row.path / OUTPUT_DIR).is_dir():
            restarting.append(f"{row.name}{failed}, which has no `resume` (its files move to {ABANDONED_DIR}/)")
        elif TrialRecord(row.path).checkpoint_step() is not None:
            restarting.append(f"{row.name}, which has lost metrics (its checkpoints move to {ABANDONED_DIR}/)")
        else:
            restarting.append(f"{row.name}{failed or ', which was stopped'} before its first checkpoint")
    waiting = f"{len(to_run) - len(started)} not begun yet" if started and len(started) < len(to_run) else ""
    fresh = "; ".join(filter(None, (join_truncated(restarting, MAX_LISTED_TRIALS, "; "), waiting)))
    lines = {"resuming": join_truncated(resuming, MAX_LISTED_TRIALS, "; "), "from the start": fresh}
    return [f"{heading}: {names}" for heading, names in lines.items() if names]
