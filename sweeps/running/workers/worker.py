"""Trains one trial of a sweep after another, as one of several workers.

They have only the sweep's folder in common, on a shared disk or in object storage.
"""

from __future__ import annotations

import json
import os
import socket
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from rich.console import Console

from minrl.core.addresses import sqlite_file
from minrl.core.errors import DamagedError, MachineError
from minrl.core.nonfatal import warn_on_error
from minrl.sweeps.planning.estimate.gpu_sharing import gpus_to_reserve
from minrl.sweeps.planning.ledger import FINISHED, CachedLedger, TrialRow, TrialState
from minrl.sweeps.planning.trials import (
    PLAN_FILE,
    Trial,
    bases_of,
    entries,
    first_wanted,
    of_what,
    read_plan,
    write_plan,
)
from minrl.sweeps.progress.notice import tell
from minrl.sweeps.progress.views import NonfatalView, SweepProgress, open_nonfatal_view
from minrl.sweeps.running.central_mirror import sent_from_here, turn
from minrl.sweeps.running.ending import conclude
from minrl.sweeps.running.preparation import (
    Submission,
    check_all_data,
    check_machine,
    job_of,
    plan_of,
    settle_changed,
    tracked,
)
from minrl.sweeps.running.repair.leftovers import joined
from minrl.sweeps.running.workers.gpus import reserved
from minrl.sweeps.running.workers.leases import Claim, Lease, Leases
from minrl.sweeps.running.workers.process import ProcessEnd, TrialProcess
from minrl.sweeps.storage.bases import BaseTraining
from minrl.sweeps.storage.presence import Presence, workers
from minrl.sweeps.storage.shared_folder import SharedFolder, StoredFolder
from minrl.sweeps.storage.sharing import take_over
from minrl.sweeps.storage.stopping import StopRequest, stop_requested
from minrl.sweeps.storage.trial import STOP_OBJECT, has_base, send_base
from minrl.trainer.records.directory import DIED, State, Status, TrialRecord
from minrl.trainer.records.tracking.parent import mirror_sweep
from minrl.trainer.records.tracking.store import Tracking, prepare_store
from minrl.trainer.trial.display.progress import PROGRESS_DISPLAY

POLL_S = 0.5
WAIT_S = 3.0  # between looks at trials whose workers may be gone
STOPPING = "stopping: the trial finishes its step and writes a checkpoint"
UNHEARD = "stopped, because the storage does not answer: other workers may take the trial soon"
SILENT = "other workers have taken this worker's trial, because it was silent for minutes: start it again"


def work(submission: Submission, console: Console) -> int:
    """Trains free trials until none is left. Returns the exit code, as `sweeps.ray_tune.submission.submit`."""
    spec, sweep_dir = submission.spec, submission.sweep_dir
    missing: list[str] = []
    trials = submission.trials(missing)
    shared = _shared(submission)
    if submission.storage is not None:
        missing.clear()
        trials = submission.trials(missing)  # includes seeds that were added elsewhere
    if all(row.standing in FINISHED for row in submission.rows(trials)):
        console.print(f"{spec.name}: all {len(trials)} trials have ended, so nothing is left to train")
        return 0
    check_machine(replace(submission, concurrency=1), trials, console, missing)  # a worker trains one at a time
    check_all_data(submission, trials, console)
    of = ""
    with warn_on_error("the description of the sweep"):
        of = of_what(trials)
    with joined(sweep_dir), shared.followed():
        tracking = _announce(submission, shared, trials, of)
        stop = None
        try:
            with Presence(shared) as me:
                stop = StopRequest(me.folder, spec.budget_s, spec.grace_s)
                worker = Worker(submission, trials, of, shared, me, tracking, stop, console)
                with stop.cleared():
                    stop.install()
                    try:
                        worker.run()
                    except KeyboardInterrupt:
                        if stop.exit_code is None:
                            raise
                        if stop.grace_over:
                            console.print(f"the step has not ended within the {spec.grace_s:g} s of grace")
            return _leave(worker.failed, submission, trials, of, shared, tracking, stop, console)
        except KeyboardInterrupt:  # a signal after the last trial
            if stop is None or stop.exit_code is None:
                raise
            return stop.exit_code


def _leave(
    failed: bool,
    submission: Submission,
    trials: Sequence[Trial],
    of: str,
    shared: SharedFolder,
    tracking: Tracking | None,
    stop: StopRequest,
    console: Console,
) -> int:
    """Concludes the sweep if this worker is the last. Returns the exit code."""
    shared.refresh()
    rows = submission.rows(trials)
    if others := len(workers(shared)):
        left = sum(row.standing not in FINISHED for row in rows)
        they = "another" if others == 1 else f"{others} others"
        console.print(f"this worker ends: {left} of {len(rows)} trials are left to {they}")
        return stop.exit_code or int(failed)
    with turn(submission.uri):
        return conclude(submission, trials, rows, of, tracking, stop, console)


def _shared(submission: Submission) -> SharedFolder:
    """The sweep's folder. Of a sweep in object storage, this machine then has the records of all trials."""
    if submission.storage is None:
        return SharedFolder(submission.sweep_dir)
    submission.storage.check_exclusive()
    submission.storage.remove(f"{submission.spec.name}/{STOP_OBJECT}")  # has stopped an earlier `minrl sweep`
    shared = StoredFolder(submission.sweep_dir, submission.storage)
    shared.fetch()
    return shared


def _announce(submission: Submission, shared: SharedFolder, trials: Sequence[Trial], of: str) -> Tracking | None:
    """Writes the plan, unless other workers have written the same one, and creates the sweep's run in MLflow."""
    plan = plan_of(submission, trials, of)
    before = read_plan(submission.sweep_dir)
    same = before is not None and _without_time(before) == _without_time(plan)
    if not same or not workers(shared):
        write_plan(submission.sweep_dir, plan)
        shared.publish(submission.sweep_dir / PLAN_FILE)
    with turn(submission.uri):
        if submission.uri is not None:
            prepare_store(submission.uri)
        return tracked(submission, plan)


def _without_time(plan: Mapping[str, Any]) -> str:
    return json.dumps({**plan, "submitted_at": None})


class Worker:
    """This process as the worker `me`."""

    def __init__(
        self,
        submission: Submission,
        trials: Sequence[Trial],
        of: str,
        shared: SharedFolder,
        me: Presence,
        tracking: Tracking | None,
        stop: StopRequest,
        console: Console,
    ) -> None:
        self.failed = False  # whether a trial has failed here
        self._submission = submission
        self._trials = first_wanted(submission.spec, trials)
        self._me = me
        self._shared = shared
        self._stop, self._console = stop, console
        # Several machines must not write to an SQLite file at the same time, so this process writes there, in turn.
        self._sent_here = tracking if tracking is not None and sqlite_file(tracking.uri) else None
        gpus = gpus_to_reserve(trials, False, console)
        self._jobs = {
            trial.identity.trial_id: job_of(
                submission, trial, None if self._sent_here else tracking, stop.file, gpus[trial.identity.trial_id]
            )
            for trial in trials
        }
        self._leases = Leases(shared, me.name, submission.rows(trials))
        ledger = CachedLedger(submission.sweep_dir, entries(trials))
        self._following = SweepProgress(ledger, submission.spec.name, of, since=time.time())
        if workers(shared) == [me.name]:
            with warn_on_error(PROGRESS_DISPLAY):
                self._following.note(submission.sweep_dir)

    def run(self) -> None:
        """Trains trials until others train all that are left, or until this worker is to stop."""
        with TrialProcess() as process, open_nonfatal_view(self._console, self._following) as shown:
            while not self._leaves():
                found = self._train_next(process, shown)
                if found is Claim.over:
                    return
                if found is Claim.unclear:
                    shown.tick("waiting for a free GPU, or for trials whose workers may be gone")
                    time.sleep(WAIT_S)

    def _leaves(self) -> bool:
        """Whether this worker is to stop: by a signal, its budget, or `minrl stop`."""
        return self._stop.requested() or stop_requested(self._stop.file)

    def _train_next(self, process: TrialProcess, shown: NonfatalView) -> Claim:
        """Trains the first free trial. Otherwise returns `unclear` if one may become free soon, or else `over`."""
        # Leases come first: if a trial can then be taken, nobody has trained it since, and its row is up to date.
        newest, found = self._leases.newest(), Claim.over
        self._shared.refresh()
        rows = {row.trial_id: row for row in self._submission.rows(self._trials)}
        for trial in self._trials:
            row = rows[trial.identity.trial_id]
            job = self._jobs[trial.identity.trial_id]
            before = newest.get(row.path.name)
            claim = self._leases.claim(row, before)
            if claim is Claim.free:
                with reserved(job.gpus or 0.0, job.config.engine.ranks) as room:
                    lease = self._leases.take(row, before) if room else None
                    if lease is not None:
                        (row,) = self._submission.rows([trial])  # it may show more now (`Leases.take`)
                        if row.standing in FINISHED:
                            self._leases.give_back(lease)
                        else:
                            self._train(trial, row, lease, process, shown)
                        return claim
            if claim in (Claim.free, Claim.unclear):
                found = Claim.unclear
        return found

    def _train(self, trial: Trial, row: TrialRow, lease: Lease, process: TrialProcess, shown: NonfatalView) -> None:
        """Trains a trial to its end. If its process dies, the trial stays leased, and the next look counts this."""
        with self._shared.changing(row.path, whole=bool(row.other_code)):
            begins = self._prepare(trial, row, lease, shown)
        if begins:
            end = self._run(trial, process, shown)
            if end.again:
                shown.notice(f"{row.name}: {end.error}")
                return
            if end.error is not None:
                with self._shared.changing(row.path):
                    self._fail(trial, row, end.error)
        self._leases.give_back(lease)
        if self._sent_here is not None:
            self._shared.refresh()
            with turn(self._submission.uri):
                mirror_sweep(self._sent_here, self._submission.spec.name, [TrialRecord(row.path)])

    def _prepare(self, trial: Trial, row: TrialRow, lease: Lease, shown: NonfatalView) -> bool:
        """Handles what earlier processes have left of a trial. Returns False if it is not to be trained."""
        submission = self._submission
        note_death(row.path)
        if lease.died > submission.spec.retries:
            self._fail(trial, row, f"its process died {lease.died} times in a row: it was killed, or it crashed")
            return False
        if taken := take_over([trial], submission.sweep_dir):
            shown.notice(f"{row.name} is done in {taken[row.trial_id]}, and is taken over from there")
            return False
        if row.other_code:
            with turn(submission.uri):
                settle_changed([row], submission, self._console)
        shown.notice(f"training {row.name}" + (f" from step {row.step}" if row.step else ""))
        return True

    def _fail(self, trial: Trial, row: TrialRow, error: str) -> None:
        note_failure(row.path, trial.config.trainer.steps, error)
        if not self.failed:
            sweep = self._submission.spec.name
            tell(self._submission.notify, sweep, f"{sweep}: {trial.identity.run_name} has failed: {error}")
        self.failed = True

    def _run(self, trial: Trial, process: TrialProcess, shown: NonfatalView) -> ProcessEnd:
        """Trains the trial's base model if it is missing, and then the trial in its process."""
        train_base = self._train_base if self._submission.storage is None else self._train_stored_base
        if not train_base(trial, shown):
            return ProcessEnd()
        job = self._jobs[trial.identity.trial_id]
        self._stop.trials_run = True
        try:
            process.begin(job)
            with sent_from_here([job.path], self._sent_here, partial(turn, self._submission.uri)):
                while (end := process.wait(POLL_S)) is None:
                    shown.tick(STOPPING if self._leaves() else "")
                    if self._me.dismissed():
                        raise MachineError(SILENT)
                    if self._me.unheard():
                        process.kill()
                        return ProcessEnd(UNHEARD, again=True)
            return end
        finally:
            self._stop.trials_run = False

    def _train_base(self, trial: Trial, shown: NonfatalView) -> bool:
        """Trains the trial's base model if this runs folder lacks it. Returns False if this worker is to stop first."""
        with BaseTraining(bases_of([trial]), self._submission.bases_dir) as bases:
            while (share := bases.progress()) is not None:
                shown.tick(f"training the base model: {share:.0%}")
                if self._leaves():
                    return False
                time.sleep(POLL_S)
        return True

    def _train_stored_base(self, trial: Trial, shown: NonfatalView) -> bool:
        """The same for object storage. One worker trains the model, because another machine's would differ."""
        storage = self._submission.storage
        bases_dir = self._submission.bases_dir
        assert storage is not None
        for name in bases_of([trial]):
            row = TrialRow("base model", trial.config.seed, {}, name, bases_dir / name, TrialState.planned, 0, 0)
            while not has_base(storage, name):
                before = self._leases.newest().get(name)
                free = self._leases.claim(row, before) is Claim.free
                lease = self._leases.take(row, before) if free else None
                if lease is not None:
                    if not self._train_base(trial, shown):
                        return False
                    send_base(storage, name, bases_dir)
                    self._leases.give_back(lease)
                elif self._leaves():
                    return False
                else:
                    shown.tick("waiting for the base model, which another worker trains")
                    time.sleep(WAIT_S)
        return True


# --- records ----------------------------------------------------------------------------------------------------------
# Writes states of trials that their own processes could not write, because they died.


def note_death(trial: Path) -> None:
    """Turns a trial whose process died while it ran into an interrupted one, which this process may resume.

    Otherwise a trial from another machine would count as running for some minutes more, or for hours if the clocks of
    the two machines differ.
    """
    record = TrialRecord(trial)
    with suppress(DamagedError, FileNotFoundError):  # the trial repairs its files when it starts
        status = record.status()
        if status is not None and status.state is State.running:
            environment = record.environment()
            record.write_environment({**environment, DIED: environment.get(DIED, 0) + 1})
            record.write_status(replace(status, state=State.interrupted))


def note_failure(trial: Path, steps: int, reason: str) -> None:
    """Writes that a trial has failed, unless its process has already done so with a reason."""
    record, status = TrialRecord(trial), None
    with suppress(DamagedError):  # it is replaced
        status = record.status()
    if status is not None and (status.state.final or status.state is State.failed):
        return
    now = time.time()
    blank = Status(State.failed, 0, steps, now, now, os.getpid(), socket.gethostname())
    record.write_status(replace(status or blank, state=State.failed, updated_at=now, reason=reason))
