"""Runs trials with Ray Tune: each in its own process, as many at a time as the resources allow.

Tune is only used for scheduling. It stores nothing that a sweep needs: the state of each trial is in its folder. A
`Searcher` hands it one job after another, so jobs can arrive while others run.
"""

import itertools
import pickle
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from ray import tune
from ray.air.execution._internal.actor_manager import RayActorManager
from ray.exceptions import OutOfMemoryError, RayActorError
from ray.tune import Callback, Stopper
from ray.tune.search import Searcher

from minrl.records.place import TrialPlace
from minrl.sweeps.ray_tune.clusters.parking import has_room_elsewhere
from minrl.sweeps.ray_tune.connection import connect_to_ray, watch_process_starts
from minrl.sweeps.ray_tune.ranks import make_placement_group
from minrl.sweeps.ray_tune.scheduling import JobSchedule
from minrl.sweeps.ray_tune.trial import PARKED_KEY, PLACE_KEY, SLOTS_KEY, STEPPED_KEY, SweepTrainable
from minrl.sweeps.running.job import ERROR_KEY, REQUEUE_KEY, TrialJob


def run_jobs(schedule: JobSchedule, on_tick: Callable[[], None]) -> None:
    """Runs each job until it ends, fails, or is stopped. Calls `on_tick` at least once per second.

    If a trial's process or machine dies, the trial resumes from its checkpoint wherever resources are free, at most
    `retries` times.
    """
    options, stop = schedule.queue.options, schedule.queue.stop
    with connect_to_ray(options.address, stop), _treat_oom_as_actor_death():
        try:
            stop.trials_run = True
            while not schedule.is_over():
                with tempfile.TemporaryDirectory(prefix="minrl-tune-", ignore_cleanup_errors=True) as scratch:
                    _build_tuner(schedule, on_tick, scratch).fit()
        finally:
            stop.trials_run = False


@contextmanager
def _treat_oom_as_actor_death() -> Iterator[None]:
    """Makes Tune handle a process that Ray has killed for lack of memory like any other that has died.

    Tune does not expect Ray's error for this, and would end the whole sweep with a traceback.
    """
    # Needed until tests/upstream/test_ray.py::test_memory_kill fails.
    task_failed = RayActorManager._actor_task_failed

    def on_task_failed(self: Any, tracked_actor_task: Any, exception: Exception) -> None:
        if isinstance(exception, OutOfMemoryError):
            exception = RayActorError()
        task_failed(self, tracked_actor_task, exception)

    RayActorManager._actor_task_failed = on_task_failed
    try:
        yield
    finally:
        RayActorManager._actor_task_failed = task_failed


def _build_tuner(schedule: JobSchedule, on_tick: Callable[[], None], scratch: str) -> tune.Tuner:
    reuse_actors = not any(job.needs_new_process for job in schedule.waiting)

    watcher = _TrialWatcher(schedule, on_tick)
    searcher = _JobSearcher(schedule, watcher, on_tick, reuse_actors)
    return tune.Tuner(
        tune.with_resources(SweepTrainable, partial(_request_resources, reuses_processes=reuse_actors)),
        tune_config=tune.TuneConfig(search_alg=searcher, num_samples=-1, reuse_actors=reuse_actors),
        run_config=tune.RunConfig(
            name="sweep",
            storage_path=scratch,
            verbose=0,
            stop=_StopWhenIdle(watcher),
            callbacks=[watcher],
            failure_config=tune.FailureConfig(max_failures=schedule.queue.sweep.spec.retries),
            checkpoint_config=tune.CheckpointConfig(checkpoint_at_end=False),
        ),
    )


def _request_resources(config: Mapping[str, Any], reuses_processes: bool) -> tune.PlacementGroupFactory:
    """What Tune reserves for a job. On this machine, the job already has its GPUs."""
    job: TrialJob = config["job"]
    group = make_placement_group(job.config, 0 if job.devices else job.gpus)
    if not (reuses_processes and job.needs_new_process):
        return group
    # Tune reuses a process only for equal resources. So a job that came later asks for a few bytes more.
    bundles = [{**bundle, "memory": config["number"]} for bundle in group.bundles]
    return tune.PlacementGroupFactory(bundles, strategy=group.strategy)


class _JobSearcher(Searcher):  # type: ignore[misc]  # Ray ships no types
    """Suggests the jobs of the schedule."""

    def __init__(
        self, schedule: JobSchedule, watcher: _TrialWatcher, on_tick: Callable[[], None], reuses_processes: bool
    ) -> None:
        super().__init__()
        self._schedule, self._watcher, self._on_tick = schedule, watcher, on_tick
        self._reuses_processes = reuses_processes
        self._numbers = itertools.count(1)
        self._has_suggested = False

    def __reduce__(self) -> tuple[type[Searcher], tuple[()]]:
        """Like `_TrialWatcher.__reduce__`."""
        return Searcher, ()

    def suggest(self, trial_id: str) -> dict[str, Any] | str | None:
        schedule = self._schedule
        if not schedule.queue.running:  # Tune then calls no callback
            self._on_tick()
        # A process that waits for its next job would keep its GPU. So such jobs wait for the next run of Tune.
        if schedule.is_over() or (self._reuses_processes and any(job.gpus for job in schedule.waiting)):
            self._watcher.gets_more_jobs = False
            return str(Searcher.FINISHED)
        job = schedule.start_next()
        if job is not None and job.avoided and not self._watcher.has_room_for(job):
            job = schedule.drop_avoided_slots(job.path.name)
        if job is None and self._has_suggested and schedule.queue.waiting_for and not schedule.queue.running:
            # Without trials, Tune does nothing but ask for ten minutes. The processes of the last ones would stay so
            # long, and keep the GPUs that the next job waits for. The end of Tune's run ends them.
            return str(Searcher.FINISHED)
        self._has_suggested |= job is not None
        return None if job is None else {"job": job, "number": next(self._numbers)}

    def on_trial_complete(self, trial_id: str, result: Any = None, error: bool = False) -> None:
        """`_TrialWatcher` does this, because it also gets the error."""

    def save(self, checkpoint_path: str) -> None:
        """There is nothing to save, but Tune expects a file."""
        Path(checkpoint_path).touch()


class _TrialWatcher(Callback):  # type: ignore[misc]
    """Tracks running trials, reports their ends to the schedule, and calls `on_tick` regularly."""

    def __init__(self, schedule: JobSchedule, on_tick: Callable[[], None]) -> None:
        self.stop = schedule.queue.stop
        self.running: set[str] = set()
        self.gets_more_jobs = True
        self._parked: dict[str, TrialJob] = {}  # by Tune's id
        self._starts = watch_process_starts(schedule.queue.options.address)
        self._schedule, self._on_tick = schedule, on_tick

    def __reduce__(self) -> tuple[type[Callback], tuple[()]]:
        """Tune pickles its callbacks for a restore that is never used, and a display cannot be pickled."""
        return Callback, ()

    def on_step_begin(self, iteration: int, trials: list[Any], **info: Any) -> None:
        """Installs the signal handlers again, because Tune replaces that of SIGUSR1 when it starts.

        With Tune's handler, the signal would end the sweep as if all trials were done.
        """
        # Needed until tests/upstream/test_ray.py::test_sigusr1 fails.
        self.stop.install()

    def on_step_end(self, iteration: int, trials: list[Any], **info: Any) -> None:
        self._on_tick()
        self._starts.check(len(self._schedule.queue.running), len(self.running), time.monotonic())

    def on_trial_start(self, iteration: int, trials: list[Any], trial: Any, **info: Any) -> None:
        self.running.add(trial.trial_id)

    def on_trial_recover(self, iteration: int, trials: list[Any], trial: Any, **info: Any) -> None:
        self.running.discard(trial.trial_id)  # until resources are free
        if trial.trial_id not in self._parked:
            self._schedule.queue.record_restart(trial.config["job"].path.name)

    def on_trial_result(
        self, iteration: int, trials: list[Any], trial: Any, result: dict[str, Any], **info: Any
    ) -> None:
        if PLACE_KEY in result and trial.trial_id not in self._parked:
            self._place_job(trial, TrialPlace(*result[PLACE_KEY]), tuple(result[SLOTS_KEY]), result[PARKED_KEY])
        if STEPPED_KEY in result:
            self._schedule.record_step(trial.config["job"].path.name)

    def on_trial_complete(self, iteration: int, trials: list[Any], trial: Any, **info: Any) -> None:
        self.running.discard(trial.trial_id)
        result = trial.last_result
        if self._parked.pop(trial.trial_id, None) is None:
            self._schedule.finish(trial.config["job"].path.name, result.get(ERROR_KEY), REQUEUE_KEY in result)

    def on_trial_error(self, iteration: int, trials: list[Any], trial: Any, **info: Any) -> None:
        self.running.discard(trial.trial_id)
        if self._parked.pop(trial.trial_id, None) is None:
            self._schedule.finish(trial.config["job"].path.name, _describe_trial_error(trial))

    def has_room_for(self, job: TrialJob) -> bool:
        """Whether the cluster can run the job without the slots that it avoids."""
        avoided = self._list_avoided_slots(job)
        parked = (other for other in self._parked.values() if not avoided.isdisjoint(other.slots))
        return has_room_elsewhere(job, avoided, parked)

    def should_unpark(self, trial_id: str, result: Mapping[str, Any]) -> bool:
        """Whether the process is parked, and the next job may have its resources."""
        if (parked := self._parked.get(trial_id)) is None:
            return False
        if PLACE_KEY in result or self.stop.is_requested():  # Tune has restarted it elsewhere
            return True
        if (job := next((job for job in self._schedule.queue.running.values() if job.place is None), None)) is not None:
            return self._list_avoided_slots(job).isdisjoint(parked.slots) or not self.has_room_for(job)
        return not (self.gets_more_jobs and self._schedule.waiting and self._is_set_aside(parked.slots))

    def _place_job(self, trial: Any, place: TrialPlace, slots: tuple[str, ...], is_parked: bool) -> None:
        job: TrialJob = trial.config["job"]
        placed = replace(job, place=place, slots=slots)
        if not is_parked:
            self._schedule.queue.running[job.path.name] = placed
            trial.config["job"] = replace(job, avoided=None)  # a restart by Tune is never parked
        else:
            self._parked[trial.trial_id] = placed
            self._schedule.put_back(job.path.name, may_wait=not self._is_set_aside(slots))

    def _list_avoided_slots(self, job: TrialJob) -> frozenset[str]:
        set_aside = self._schedule.queue.starts.history.find_set_aside()
        return frozenset() if job.avoided is None else job.avoided.union(set_aside)

    def _is_set_aside(self, slots: tuple[str, ...]) -> bool:
        return not self._schedule.queue.starts.history.find_set_aside().keys().isdisjoint(slots)


def _describe_trial_error(trial: Any) -> str:
    """Why a trial failed, in one line. Reads the driver's files, because Tune copies them to its storage later."""
    exception_file = trial.pickled_error_file
    if exception_file and isinstance(pickle.loads(Path(exception_file).read_bytes()), RayActorError | OutOfMemoryError):
        times = f", {trial.num_failures} times" if trial.num_failures > 1 else ""
        return f"its process died{times}: it crashed or was killed, perhaps out of memory"
    lines = [line for line in Path(trial.error_file).read_text().splitlines() if line.strip()]
    return lines[-1].strip() if lines else "its process ended without a message"


class _StopWhenIdle(Stopper):  # type: ignore[misc]
    """After a stop request, keeps Tune from starting more trials. Running ones end because of the stop file.

    It also ends parked processes.
    """

    def __init__(self, watcher: _TrialWatcher) -> None:
        self._watcher = watcher

    def __call__(self, trial_id: str, result: dict[str, Any]) -> bool:
        return self._watcher.should_unpark(trial_id, result)

    def stop_all(self) -> bool:
        return self._watcher.stop.is_requested() and not self._watcher.running
