"""Chooses the job that Ray Tune gets next. Needs no Ray."""

import time
from collections.abc import Iterator
from dataclasses import replace

from rich.console import Console

from minrl.core.host import available_cores, read_host_memory
from minrl.sweeps.planning.estimate.host_memory import find_memory_limit
from minrl.sweeps.planning.ledger import FINISHED_STATES
from minrl.sweeps.planning.trials import collect_base_model_configs
from minrl.sweeps.progress.notifications import notify_of_failure
from minrl.sweeps.running.job import TrialJob
from minrl.sweeps.running.queue import JobQueue
from minrl.sweeps.storage.bases import BaseModelError, BaseModelTraining
from minrl.sweeps.storage.shared_folder import SharedFolder

GPU_RETRY_S = 1.0
TRUNK_RETRY_S = 20.0  # each look at a trunk costs a new process
CORES_TOLERANCE = 1e-6


class JobSchedule:
    """The unfinished jobs of a `JobQueue`. Each submission runs each of them once, unless its GPU may be bad.

    Attributes:
        errors: Those of failed trials, by the names of their folders.
    """

    def __init__(self, queue: JobQueue, bases: BaseModelTraining, shared: SharedFolder, console: Console) -> None:
        self.queue = queue
        self.errors: dict[str, str] = {}
        self._bases, self._shared = bases, shared
        self._console = console
        self._cores, self._memory = available_cores(), read_host_memory()  # before any trial takes its part
        self._max_processes: int | None = None  # of trials and base models together, by the memory
        self._next_try_at = 0.0
        self._waiting: dict[str, float] = {}  # the earliest start of each job
        self._early_errors: dict[str, str] = {}  # of jobs that have failed before their first step
        self._restarting: set[str] = set()
        self._known_jobs = queue.jobs
        self._list_waiting_jobs()

    @property
    def waiting(self) -> list[TrialJob]:
        return [self.queue.jobs[name] for name in self._waiting]

    def follow(self) -> None:
        """Takes a newer submission, if there is one, and what the search has decided."""
        if self.queue.follow():
            self._on_submission()
        self._follow_changed_jobs()

    def _follow_changed_jobs(self) -> None:
        """A search reorders, drops and adds jobs. Unlike a submission, it gives failed ones no new chance."""
        queue = self.queue
        if queue.jobs is self._known_jobs:
            return
        added = queue.jobs.keys() - self._known_jobs.keys() - self.errors.keys()
        self._known_jobs = queue.jobs
        self._restarting |= added & queue.running.keys()  # they are just being stopped
        waiting = self._waiting | dict.fromkeys(added - queue.running.keys(), 0.0)
        self._waiting = {name: waiting[name] for name in queue.jobs if name in waiting}
        self._early_errors = {name: error for name, error in self._early_errors.items() if name in queue.jobs}
        if added:
            self._prepare_waiting_jobs()

    def is_over(self) -> bool:
        """Whether no further job will start."""
        if self.queue.stop.is_requested():
            return True
        while not self._waiting and not self.queue.running:
            if self.queue.close_unless_resubmitted():
                return True
            self._on_submission()
        return False

    def start_next(self) -> TrialJob | None:
        """The first job that has room. On this machine, it has its GPUs, and Tune can start it at once."""
        now = time.monotonic()
        if now < self._next_try_at or self._is_full():
            return None
        job = next(self.queue.start_jobs(self._iter_candidates(now)), None)
        if job is None:
            self._next_try_at = now + GPU_RETRY_S
            return None
        name = job.path.name
        del self._waiting[name]
        self.errors.pop(name, None)
        self._limit_base_models()
        self._bases.add(self.queue.trials[name], job.code_folder, job.devices)
        return job

    def _iter_candidates(self, now: float) -> Iterator[str]:
        """The waiting jobs that are due, and have cores on this machine. Finished ones stop waiting."""
        queue = self.queue
        free_cores = self._cores - sum(job.cpus for job in queue.running.values()) + CORES_TOLERANCE
        for name, earliest in list(self._waiting.items()):
            lacks_cores = queue.options.address is None and queue.jobs[name].cpus > free_cores
            if queue.running and (lacks_cores or now < earliest):
                continue
            if queue.trials[name].origin is not None:
                queue.copy_origin(name)
            if self._is_finished(name):
                del self._waiting[name]
            else:
                yield name

    def finish(self, name: str, error: str | None = None, needs_new_process: bool = False) -> None:
        """Records the end of a job. It waits again if a later submission wants more of it."""
        is_restarting = name in self._restarting or self._is_resubmitted(self.queue.running[name])
        self._restarting.discard(name)
        if error is not None and not is_restarting:
            self.queue.record_failure(name, error)
        is_placed = self._release(name).place is not None
        self.queue.follow_search()
        self._follow_changed_jobs()
        if name not in self.queue.jobs:
            return
        if needs_new_process:
            self._waiting[name] = time.monotonic() + TRUNK_RETRY_S
        elif is_restarting and not self._is_finished(name):
            self._waiting = {name: 0.0, **self._waiting}
        elif error is not None and is_placed and self.queue.starts.history.has_failed(name):
            self._early_errors[name] = error
        else:
            self._early_errors.pop(name, None)
            if error is not None:
                self._report_error(name, error)
        self._review_early_errors()

    def record_step(self, name: str) -> None:
        """Records that a running job has taken a step, which shows that its GPU or node works."""
        self.queue.record_step(name)
        self._early_errors.pop(name, None)
        self._review_early_errors()

    def put_back(self, name: str, may_wait: bool) -> None:
        """Lets a job wait again that a cluster has put on a slot which it avoids. may_wait: for all other jobs."""
        self._release(name)
        if name in self.queue.jobs:
            self._waiting = {**self._waiting, name: 0.0} if may_wait else {name: 0.0, **self._waiting}

    def drop_avoided_slots(self, name: str) -> TrialJob | None:
        """For a job that has room only on slots that it avoids. A new trial takes them, and a retry is given up."""
        if name not in self._early_errors:
            job = self.queue.running[name] = replace(self.queue.running[name], avoided=None)
            return job
        self._release(name)
        self.queue.forget_failures(name)
        self._report_error(name, self._early_errors.pop(name))
        return None

    def restart_after_base_error(self, error: BaseModelError) -> None:
        """Lets the trials of a base model start again if another GPU may train it. Otherwise raises `error`."""
        queue = self.queue
        if error.trial in queue.running:
            queue.record_failure(error.trial, str(error))
        if error.trial not in queue.running or not queue.can_retry(error.trial):
            raise error
        for name, job in queue.running.items():
            if job.base == queue.running[error.trial].base:
                queue.stop_for_restart(name)
                self._restarting.add(name)

    def _release(self, name: str) -> TrialJob:
        job = self.queue.finish(name)
        self._limit_base_models()
        self._next_try_at = 0.0
        return job

    def _review_early_errors(self) -> None:
        """Lets the jobs wait that another slot is to try, and reports the others. Each start can change that."""
        for name, error in self._early_errors.items():
            if name in self.queue.running:
                continue
            if not self.queue.can_retry(name):
                self._waiting.pop(name, None)
                self._report_error(name, error)
            elif name not in self._waiting:
                self._waiting = {name: 0.0, **self._waiting}

    def _report_error(self, name: str, error: str) -> None:
        if not self.errors:
            job = self.queue.jobs[name]
            notify_of_failure(self.queue.options.notify, job.identity, job.config, error)
        self.errors[name] = error

    def _is_full(self) -> bool:
        num_running, concurrency = len(self.queue.running), self.queue.record.concurrency
        if concurrency is not None:
            return num_running >= concurrency
        return self._max_processes is not None and num_running + self._bases.num_running >= self._max_processes

    def _fit_into_memory(self) -> None:
        """Limits the number of processes, unless the user or a cluster decides it."""
        queue, limit = self.queue, None
        if queue.record.concurrency is None and queue.options.address is None:
            limit = find_memory_limit([job.config for job in (*queue.running.values(), *self.waiting)], self._memory)
        if limit is not None and limit.notice:
            self._console.print(limit.notice, soft_wrap=True)
        self._max_processes = None if limit is None else limit.trials
        self._limit_base_models()

    def _limit_base_models(self) -> None:
        """One may always train, because the running trials may be waiting for it."""
        if self._max_processes is None:
            self._bases.max_running = self.queue.record.concurrency
        else:
            self._bases.max_running = max(1, self._max_processes - len(self.queue.running))

    def _is_resubmitted(self, job: TrialJob) -> bool:
        return job.submission != self.queue.record.name

    def _is_finished(self, name: str) -> bool:
        return self.queue.read_rows([name])[0].state in FINISHED_STATES

    def _on_submission(self) -> None:
        self.queue.send_plan_to_mlflow()
        self.queue.reset_failures()
        self._early_errors.clear()
        self._list_waiting_jobs()

    def _list_waiting_jobs(self) -> None:
        queue = self.queue
        names = [name for name in queue.jobs if name not in queue.running and not self._is_finished(name)]
        self._waiting, self._known_jobs = dict.fromkeys(names, 0.0), queue.jobs
        self._prepare_waiting_jobs()

    def _prepare_waiting_jobs(self) -> None:
        queue, names = self.queue, list(self._waiting)
        self._next_try_at = 0.0
        self._fit_into_memory()
        self._shared.share_base_models(collect_base_model_configs(queue.trials[name] for name in names))
        for name in names:
            if not queue.jobs[name].gpus:  # the others get the GPU of their first trial
                self._bases.add(queue.trials[name], queue.jobs[name].code_folder)
