"""The jobs of a runner, which is Ray Tune's driver or a worker. They follow the sweep's newest submission."""

import socket
import time
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from rich.console import Console

from minrl.core.addresses import parse_sqlite_path
from minrl.core.errors import ConfigError, DamagedError, MachineError
from minrl.core.slurm import read_current_attempt
from minrl.core.values import pluralize
from minrl.records.place import TrialPlace, make_local_place
from minrl.records.plan import EMPTY_PLAN, PLAN_FILE, read_plan
from minrl.records.submissions import (
    SubmissionRecord,
    get_submission_file,
    is_own_submission,
    read_submission,
)
from minrl.records.tracking.store import (
    MlflowTarget,
    UnreachableStoreError,
    check_store_reachable,
    explain_store_errors,
)
from minrl.sweeps.planning.estimate.needs import get_grid_cell_name
from minrl.sweeps.planning.evaluations import list_evaluated_configs
from minrl.sweeps.planning.ledger import (
    FINISHED_STATES,
    CachedLedger,
    TrialRow,
    TrialState,
    read_needed_rows,
    read_trial_rows,
)
from minrl.sweeps.planning.retraining import name_last_retraining
from minrl.sweeps.planning.search import SearchState
from minrl.sweeps.planning.submitted_sweep import load_submitted_trials
from minrl.sweeps.planning.trials import PlannedTrial, estimate_needs
from minrl.sweeps.running.job import TrialJob
from minrl.sweeps.running.locks import lock_submissions
from minrl.sweeps.running.mlflow_run import open_sweep_run
from minrl.sweeps.running.options import RunOptions
from minrl.sweeps.running.planned_sweep import PlannedSweep
from minrl.sweeps.running.set_aside import StartEvent, StartOutcome, list_slots
from minrl.sweeps.running.start_log import DRIVER, StartLog, describe_set_aside
from minrl.sweeps.storage.presence import WAITING_FILE
from minrl.sweeps.storage.search_record import record_search
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.sweeps.storage.slurm_jobs import mark_gpus_filled, mark_job_ending
from minrl.sweeps.storage.stopping import StopRequest
from minrl.sweeps.storage.trial_reuse import copy_from_origin
from minrl.trainer.trial.gpus import MachineGpus, count_reserved_gpus, release_gpus

UNKNOWN_SLOT = ""  # stands for those of a cluster on which no trial has failed
SEARCH_INTERVAL_S = 1.0  # between looks at the trials of other runners, while a job runs
FILLED_PATIENCE_S = 30.0  # in a Slurm job. The processes of the node's last job may still be ending


class JobQueue:
    """Knows which jobs are wanted, gives them GPUs, and stops those that a later submission has removed.

    The runner's own `options` decide where trials run and log, also after later submissions. `sweep` is its first one.

    Attributes:
        trials: All trials of the newest submission, by the names of their folders.
        jobs: Those that are to run unless they are finished, in the order of their start. A search replaces them.
        running: The jobs between `start` and `finish`.
        tracking: The sweep in MLflow, with the tags of the newest submission.
        starts: Where trials have failed before their first step, and where they have taken one.
        waiting_for: Why the next job cannot start; empty if it can.
    """

    def __init__(
        self,
        sweep: PlannedSweep,
        options: RunOptions,
        record: SubmissionRecord,
        shared: SharedFolder,
        tracking: MlflowTarget | None,
        stop: StopRequest,
        console: Console,
        runner: str = DRIVER,
    ) -> None:
        self.sweep, self.options, self.stop = sweep, options, stop
        self.running: dict[str, TrialJob] = {}
        self.waiting_for = ""
        has_machines = options.is_worker or options.address is not None or not options.storage.shares_runs_dir
        self._is_central = bool(has_machines and tracking and parse_sqlite_path(tracking.uri))
        self.tracking = tracking
        self._shared, self._console = shared, console
        self._own_code = {_describe_executed_code(trial) for trial in sweep.trials}
        self._plan_version: tuple[int, int] | None = None
        self._gpus = MachineGpus()
        self._waiting_text = ""
        self.jobs: dict[str, TrialJob] = {}
        self._planned_jobs = self.jobs  # also those that the search does not need
        self._search: SearchState | None = None
        self._next_search_at = 0.0
        self._blocked_since: float | None = None
        self._reported_gpus: set[str] = set()
        self._reported_slots: set[str] = set()
        self._runner, self._first_submission = runner, record.name
        self._stepped: set[str] = set()  # running jobs that have taken a step
        self._restarts: Counter[str] = Counter()
        self.starts = StartLog(shared, runner)
        (stop.file.parent / WAITING_FILE).unlink(missing_ok=True)
        self._take_submission(record, sweep.trials, is_trusted=True)

    @property
    def central_tracking(self) -> MlflowTarget | None:
        """Set if the runner sends the trials to MLflow, because machines must not share an SQLite file."""
        return self.tracking if self._is_central else None

    @property
    def lacks_sweep_run(self) -> bool:
        """Whether MLflow did not answer when this runner started."""
        return self.tracking is not None and self.tracking.parent_run_id is None

    # --- submissions --------------------------------------------------------------------------------------------------

    def follow(self) -> bool:
        """Follows the search, and takes a newer submission. Returns whether there was one."""
        is_resubmitted = self._follow_submissions()
        if not self.running or time.monotonic() >= self._next_search_at:
            self.follow_search()
        return is_resubmitted

    def follow_search(self) -> None:
        """Gives `jobs` those that the search needs now, and then those that it may need. Stops the dropped ones."""
        if "search" not in self.record.plan:
            return
        self._next_search_at = time.monotonic() + SEARCH_INTERVAL_S
        self._ledger()
        search = self._ledger.search
        if search is None or search is self._search:
            return
        self._search = search
        record_search(self._shared, search)
        urgencies = {name: search.urgencies.get(job.identity.trial_id) for name, job in self._planned_jobs.items()}
        wanted = {name: urgency for name, urgency in urgencies.items() if urgency is not None}
        for name in self.running.keys() & self.jobs.keys() - wanted.keys():
            self.stop_for_restart(name)  # its value may return
        self.jobs = {name: self._planned_jobs[name] for name in sorted(wanted, key=wanted.__getitem__)}

    def _follow_submissions(self) -> bool:
        """A submission that cannot be read changes nothing."""
        sweep_dir = self._shared.path
        try:
            stat = (sweep_dir / PLAN_FILE).stat()
            if self._plan_version == (stat.st_ino, stat.st_mtime_ns):
                return False
            self._plan_version = stat.st_ino, stat.st_mtime_ns
            name = (read_plan(sweep_dir) or EMPTY_PLAN).get("submission", self.record.name)
            if name == self.record.name:
                return False
            self._shared.refresh()
            file = get_submission_file(sweep_dir, name)
            record = read_submission(file)
            if record.by_worker and record.entries == self.record.entries and not self._has_local_paths(record):
                return False  # the same trials, perhaps with the paths of another machine
            trials = load_submitted_trials(record, sweep_dir, self._find_folder(record))
        except OSError:  # it has not arrived on this machine yet, or is just being replaced
            self._plan_version = None
            return False
        except (ConfigError, DamagedError) as error:
            self._console.print(f"warning: the newest submission is not followed: {error}", soft_wrap=True)
            return False
        self._console.print(f"submission {record.number} by {record.user}: {record.changes}", soft_wrap=True)
        has_same_owner = self.options.storage.is_written_by_user(file)
        self._take_submission(record, trials, is_trusted=has_same_owner or is_own_submission(file))
        return True

    def close_unless_resubmitted(self) -> bool:
        """Returns False if a newer submission or the search has further jobs. Otherwise this runner gets no more."""
        with lock_submissions(self._shared.path):
            self._shared.refresh()
            self._plan_version = None
            known = set(self.jobs)
            if self.follow() or not known.issuperset(self.jobs):
                return False
            self.stop.close()
            if self.options.follows and (attempt := read_current_attempt()) is not None:
                mark_job_ending(self._shared, attempt)
            return True

    def list_trials_or_close(self) -> list[PlannedTrial]:
        """The unfinished trials. If there are none, also in a newer submission, this runner takes no further one."""
        while True:
            rows = self.read_rows(list(self.jobs))
            unfinished = [self.trials[row.path.name] for row in rows if row.state not in FINISHED_STATES]
            if unfinished or self.close_unless_resubmitted():
                return unfinished
            self.send_plan_to_mlflow()

    def send_plan_to_mlflow(self) -> None:
        """Updates the sweep's run, and hides retired trials there. A failure does not stop the sweep."""
        if self.tracking is not None:
            try:
                with explain_store_errors(self.tracking.uri):
                    check_store_reachable(self.tracking.uri)  # MLflow would wait for minutes
                opened = open_sweep_run(self.tracking.uri, self._shared.path, self.record.plan)
                self.tracking = replace(self.tracking, parent_run_id=opened.parent_run_id)
            except ConfigError as error:
                problem = error.problem if isinstance(error, UnreachableStoreError) else error
                self._console.print(f"warning: {problem}", soft_wrap=True)

    def _has_local_paths(self, record: SubmissionRecord) -> bool:
        """If not, the folders of this runner replace those of the submission."""
        if self.options.follows:  # a job sees the folders of the login node
            return Path(record.folder).is_dir() and Path(record.cwd).is_dir()
        return record.host == socket.gethostname() and self.options.address is None

    def _find_folder(self, record: SubmissionRecord) -> Path:
        return Path(record.folder) if self._has_local_paths(record) else self.sweep.spec.folder.resolve()

    def _take_submission(self, record: SubmissionRecord, trials: Sequence[PlannedTrial], is_trusted: bool) -> None:
        self.record = record
        self.trials = {trial.directory: trial for trial in trials}
        self._ledger = CachedLedger(self._shared.path, record.plan)
        self._search = None
        selected = [self.trials[name] for name, submitted in record.trials.items() if submitted.is_selected]
        if self.sweep.choices.only_evaluates and record.name == self._first_submission:
            rows = self.read_rows([trial.directory for trial in selected])
            selected = [trial for trial, row in zip(selected, rows, strict=True) if row.is_trained]
        allowed = [trial for trial in selected if is_trusted or _describe_executed_code(trial) in self._own_code]
        if len(allowed) < len(selected):
            self._console.print(
                f"warning: {pluralize(len(selected) - len(allowed), 'trial')} will not run here, because this account "
                "has not submitted their code: if you trust it, run the sweep with these files yourself",
                soft_wrap=True,
            )
        code_folder = None if record.beside is None else (self._find_folder(record) / record.beside).resolve()
        cwd = Path(record.cwd) if self._has_local_paths(record) else None
        if self.tracking is not None and is_trusted:  # no other account decides what this one uploads
            self.tracking = self.tracking.with_plan(record.plan)
        tracking = None if self.central_tracking else self.tracking
        self._share_estimates = {  # all seeds of a grid cell have one, which remembers its answers
            get_grid_cell_name(trial): estimate_needs([trial]).make_share_estimate() for trial in allowed
        }
        self.jobs = {}
        for trial in allowed:
            job = self._build_job(trial, tracking)
            self.jobs[trial.directory] = replace(job, code_folder=code_folder, cwd=cwd)
        self._planned_jobs = self.jobs
        self.follow_search()
        if self._runner != DRIVER:
            self.starts.offer_gpus(self._list_gpu_slots() if any(job.gpus for job in self.jobs.values()) else [])
        for name, job in self.running.items():
            if name not in self.trials or self.trials[name].config.trainer.steps != job.config.trainer.steps:
                self.stop.stop_job(job.key)

    def _build_job(self, trial: PlannedTrial, tracking: MlflowTarget | None) -> TrialJob:
        """What the trial's process needs."""
        submitted = self.record.trials[trial.directory]
        return TrialJob(
            config=trial.config,
            identity=trial.identity,
            base=trial.base,
            path=(self.sweep.sweep_dir / trial.directory).resolve(),
            bases_dir=self.sweep.bases_dir.resolve(),
            tracking=tracking,
            stop_file=self.stop.file.resolve(),
            storage=self.options.storage,
            inputs=submitted.inputs,
            gpus=submitted.gpus,
            code=trial.code,
            evaluations=trial.evaluations if trial.has_weights else (),
            submission=self.record.name,
            mask_key=self.record.plan.get("private_key"),
            source=replace(self.record.source, inputs=submitted.inputs),
            forks=trial.forks._replace(retraining=name_last_retraining(self.record.plan)),
        )

    # --- trials -------------------------------------------------------------------------------------------------------

    def read_rows(self, names: Sequence[str] | None = None) -> list[TrialRow]:
        """The state of the trials in these folders; by default of all that are needed."""
        if names is None:
            return read_needed_rows(self._shared.path, self.record.plan)
        return read_trial_rows(self._shared.path, [self.record.entries[name] for name in names])

    def glance_at_rows(self) -> list[TrialRow]:
        """`read_rows` for a display."""
        return self._ledger()

    def _is_origin_running(self, name: str) -> bool:
        """Whether the trial still runs under its former name."""
        origin = self.trials[name].origin
        if origin is None:
            return False
        [row] = read_trial_rows(self._shared.path, [{**self.record.entries[name], "directory": origin}], glance=True)
        return origin in self.running or row.state is TrialState.running

    def copy_origin(self, name: str) -> None:
        """Creates the trial's folder from that of its former name, if it has one and that no longer runs."""
        if not self._is_origin_running(name):
            copy_from_origin(self.trials[name], self._shared)

    def start_jobs(self, candidates: Iterable[str]) -> Iterator[TrialJob]:
        """The rule for the next job, for Ray Tune and for workers: the first candidate that can start here now.

        It must not run under a former name, and must get its GPUs. A smaller job may thus pass a larger one.
        candidates: unfinished trials that the runner may take, in order. It calls `finish` for each job that it gets.
        """
        unavailable: set[tuple[float | None, int, str, str]] = set()
        for name in candidates:
            job = self.jobs[name]
            is_size_relevant = job.gpus and self.options.address is None and self._gpus.are_unequal
            cell = get_grid_cell_name(self.trials[name]) if is_size_relevant else ""
            gpu_need = job.gpus, job.config.engine.ranks, cell, name if self.starts.history.has_failed(name) else ""
            if gpu_need in unavailable or self._is_origin_running(name):
                continue
            if (started := self.start(name)) is None:
                unavailable.add(gpu_need)
            else:
                self.report_waiting(lacks_gpus=False)
                self._blocked_since = None
                yield started
        self.report_waiting(lacks_gpus=bool(unavailable))
        self._give_up_filled_gpus()

    def start(self, name: str) -> TrialJob | None:
        """The job with its GPUs; None if too few are free. On a cluster, Ray assigns them later."""
        job = replace(self.jobs[name], restarts=self._restarts[name])
        if self.options.address is not None:
            known = self.starts.history.list_failed_slots(name)
            job = replace(job, avoided=frozenset(known.difference(self._choose_slots(name))))
        else:
            if job.gpus:
                ids = dict(zip(self._list_gpu_slots(), self._gpus.visible, strict=True))
                among = [ids[slot] for slot in self._choose_slots(name)]
                estimate_share = self._share_estimates[get_grid_cell_name(self.trials[name])]
                devices = self._gpus.reserve(job.path, job.gpus, job.config.engine.ranks, among, estimate_share)
                if devices is None:
                    return None
                job = replace(job, devices=devices)
            place = self._make_place(job.devices)
            job = replace(job, place=place, slots=list_slots(place, place.host, self._runner))
        self.running[name] = job
        return job

    def count_spare_gpus(self, name: str) -> int:
        """How many more GPUs this machine has than the job needs; negative if the job can never start here."""
        return len(self._gpus.visible) - self._count_slots(name) if self.jobs[name].gpus else 0

    def stop_for_restart(self, name: str) -> None:
        """Stops a running job, but not its next start."""
        self.stop.stop_job(self.running[name].key)
        self._restarts[name] += 1

    def finish(self, name: str) -> TrialJob:
        """Releases the GPUs of a job that has ended, and returns the job."""
        job = self.running.pop(name)
        self._stepped.discard(name)
        if job.devices:
            release_gpus(job.path)
        return job

    def report_waiting(self, lacks_gpus: bool) -> None:
        """Records for `minrl status` whether trials wait for GPUs, who has them, and which ones are skipped."""
        self.waiting_for = self._gpus.describe_waiting() if lacks_gpus else ""
        skipped = {name: f"{socket.gethostname()}: {line}" for name, line in self._gpus.describe_filled().items()}
        for name in sorted(skipped.keys() - self._reported_gpus):
            self._console.print(skipped[name], soft_wrap=True)
        self._reported_gpus = set(skipped)
        text = "\n".join(filter(None, (self.waiting_for, *skipped.values())))
        if text != self._waiting_text:
            self._waiting_text = text
            with suppress(OSError):  # no display ends a sweep
                (self.stop.file.parent / WAITING_FILE).write_text(text)

    def _give_up_filled_gpus(self) -> None:
        """Raises `MachineError` if other programs keep a Slurm job idle, so that it returns its allocation."""
        attempt = read_current_attempt() if self.options.is_job else None
        if attempt is None or self.running or not (self.waiting_for and self._gpus.is_blocked):
            self._blocked_since = None
        elif self._blocked_since is None:
            self._blocked_since = time.monotonic()
        elif time.monotonic() - self._blocked_since >= FILLED_PATIENCE_S:
            mark_gpus_filled(self._shared, attempt)
            names = ", ".join(self._gpus.filled)
            raise MachineError(
                f"other programs fill GPU {names} of this job on {socket.gethostname()}, so the job ends"
            )

    # --- bad GPUs and machines ----------------------------------------------------------------------------------------

    def record_step(self, name: str) -> None:
        """Records that a running job has taken a step."""
        if name not in self._stepped:
            self._stepped.add(name)
            self._record_start(name, StartOutcome.stepped)

    def record_restart(self, name: str) -> None:
        """Records that a new process takes over a running job, and has to take its own first step."""
        self._stepped.discard(name)

    def record_failure(self, name: str, error: str) -> None:
        """Records the failure of a running job. It counts only before a first step, so never for an evaluation."""
        job = self.running[name]
        if name not in self._stepped and not job.is_only_evaluated(job.path):
            self._record_start(name, StartOutcome.failed, error)

    def forget_failures(self, name: str) -> None:
        if self.starts.history.has_failed(name):
            self.starts.add(StartEvent(0, StartOutcome.forgotten, name))

    def reset_failures(self) -> None:
        """Gives all trials, GPUs and machines a new chance."""
        self.starts.add(StartEvent(0, StartOutcome.reset))

    def can_retry(self, name: str, worker: str | None = None) -> bool:
        """Whether the trial has failed before its first step, and this runner or that `worker` is to try it again."""
        history = self.starts.history
        if name not in self.jobs or not history.has_failed(name):
            return False
        return bool(history.choose_retry_slots(name, self.list_job_slots(name, worker), self._count_slots(name)))

    def list_job_slots(self, name: str, worker: str | None = None) -> list[str]:
        """The slots that this runner or that `worker` has for the job. A cluster may always have further ones."""
        if worker is not None:
            return self.starts.workers[worker].gpu_slots if self.jobs[name].gpus else [worker]
        if self.options.address is not None:
            return [*self.starts.history.list_failed_slots(name), UNKNOWN_SLOT]
        return self._list_gpu_slots() if self.jobs[name].gpus else [self._runner]

    def report_set_aside(self) -> None:
        """Prints the slots that are newly set aside."""
        set_aside = self.starts.history.find_set_aside()
        for slot in sorted(set_aside.keys() - self._reported_slots):
            self._console.print(describe_set_aside(set_aside[slot]), soft_wrap=True)
        self._reported_slots = set(set_aside)

    def _record_start(self, name: str, outcome: StartOutcome, error: str = "") -> None:
        job = self.running[name]
        if job.place is not None:  # a cluster's process may die before it reports that
            self.starts.add(StartEvent(0, outcome, name, job.identity.point, job.slots, job.place, error))
            self.report_set_aside()

    def _choose_slots(self, name: str) -> list[str]:
        history, slots, count = self.starts.history, self.list_job_slots(name), self._count_slots(name)
        return history.choose_retry_slots(name, slots, count) or history.choose_slots(slots, count)

    def _count_slots(self, name: str) -> int:
        """On a cluster, only the place of rank 0 is known."""
        job = self.jobs[name]
        is_local = self.options.address is None
        return count_reserved_gpus(job.gpus, job.config.engine.ranks) if job.gpus and is_local else 1

    def _make_place(self, gpu_ids: Iterable[str]) -> TrialPlace:
        return make_local_place({gpu: self._gpus.visible[gpu].name for gpu in gpu_ids})

    def _list_gpu_slots(self) -> list[str]:
        place = self._make_place(self._gpus.visible)
        return list(list_slots(place, place.host, self._runner)) if place.gpus else []


def _describe_executed_code(trial: PlannedTrial) -> tuple[object, ...]:
    """All that chooses which code a trial runs. It imports nothing."""
    evaluated = (trial.trainer.find_inputs(config, trial.identity.variant) for config in list_evaluated_configs(trial))
    names = trial.files.name_executed_code().union(*(files.name_executed_code() for files in evaluated))
    return names, frozenset(trial.code.items())
