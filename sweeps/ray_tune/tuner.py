"""Runs trials with Ray Tune: each in its own process, as many at a time as the resources allow.

Tune is only used for scheduling. It stores nothing that a sweep needs: the state of each trial is in its folder, and
resuming a sweep starts a new Tune run with the unfinished trials.
"""

from __future__ import annotations

import pickle
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from ray import tune
from ray.air.execution._internal.actor_manager import RayActorManager
from ray.exceptions import OutOfMemoryError, RayActorError
from ray.tune import Callback, Stopper

from minrl.sweeps.ray_tune.connection import connect_to_ray
from minrl.sweeps.ray_tune.ranks import make_placement_group
from minrl.sweeps.ray_tune.trial import SweepTrainable
from minrl.sweeps.running.job import ERROR_KEY, REQUEUE_KEY, TrialJob
from minrl.sweeps.storage.stopping import StopRequest


def run_jobs(
    jobs: Sequence[TrialJob],
    concurrency: int | None,
    retries: int,
    address: str | None,
    stop: StopRequest,
    on_tick: Callable[[], None],
    on_failure: Callable[[int, str], None],
) -> dict[int, str]:
    """Runs each job until it ends, fails, or is stopped. Returns the errors by the job's index.

    If a trial's process or machine dies, the trial resumes from its checkpoint wherever resources are free, at most
    `retries` times. Trials that have only trained a trunk, or would wait for one, run in a further round.

    on_tick: called several times per second.
    on_failure: called for the first failed job, with its index and error.
    """
    with connect_to_ray(address, stop, [job.config for job in jobs], concurrency), _treat_oom_as_actor_death():
        try:
            watcher = _TrialWatcher(stop, on_tick, on_failure)
            stop.trials_run = True
            waiting = list(range(len(jobs)))
            while waiting:
                watcher.later.clear()
                with tempfile.TemporaryDirectory(prefix="minrl-tune-", ignore_cleanup_errors=True) as scratch:
                    _build_tuner(jobs, waiting, concurrency, retries, watcher, scratch).fit()
                waiting = [] if stop.is_requested() else sorted(watcher.later)
            return watcher.errors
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


def _build_tuner(
    jobs: Sequence[TrialJob],
    job_indices: list[int],
    concurrency: int | None,
    retries: int,
    watcher: _TrialWatcher,
    scratch: str,
) -> tune.Tuner:
    def get_resources(config: Mapping[str, Any]) -> tune.PlacementGroupFactory:
        job = jobs[config["index"]]
        return make_placement_group(job.config, job.gpus)

    reuse_actors = not any(job.needs_new_process for job in jobs)
    trainable = tune.with_resources(tune.with_parameters(SweepTrainable, jobs=list(jobs)), get_resources)
    return tune.Tuner(
        trainable,
        param_space={"index": tune.grid_search(job_indices)},
        tune_config=tune.TuneConfig(max_concurrent_trials=concurrency, reuse_actors=reuse_actors),
        run_config=tune.RunConfig(
            name="sweep",
            storage_path=scratch,
            verbose=0,
            stop=_StopWhenIdle(watcher),
            callbacks=[watcher],
            failure_config=tune.FailureConfig(max_failures=retries),
            checkpoint_config=tune.CheckpointConfig(checkpoint_at_end=False),
        ),
    )


class _TrialWatcher(Callback):  # type: ignore[misc]  # Ray ships no types
    """Tracks running trials and their errors, and calls `on_tick` regularly."""

    def __init__(self, stop: StopRequest, on_tick: Callable[[], None], on_failure: Callable[[int, str], None]) -> None:
        self.stop = stop
        self.errors: dict[int, str] = {}
        self.running: set[int] = set()
        self.later: set[int] = set()
        self._on_tick, self._on_failure = on_tick, on_failure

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

    def on_trial_start(self, iteration: int, trials: list[Any], trial: Any, **info: Any) -> None:
        self.running.add(trial.config["index"])

    def on_trial_recover(self, iteration: int, trials: list[Any], trial: Any, **info: Any) -> None:
        self.running.discard(trial.config["index"])  # until resources are free

    def on_trial_complete(self, iteration: int, trials: list[Any], trial: Any, **info: Any) -> None:
        self.running.discard(trial.config["index"])
        if REQUEUE_KEY in trial.last_result:
            self.later.add(trial.config["index"])
        if ERROR_KEY in trial.last_result:
            self._record_failure(trial.config["index"], trial.last_result[ERROR_KEY])

    def on_trial_error(self, iteration: int, trials: list[Any], trial: Any, **info: Any) -> None:
        index = trial.config["index"]
        self.running.discard(index)
        self._record_failure(index, _describe_trial_error(trial))

    def _record_failure(self, index: int, error: str) -> None:
        if not self.errors:
            self._on_failure(index, error)
        self.errors[index] = error


def _describe_trial_error(trial: Any) -> str:
    """Why a trial failed, in one line. Reads the driver's files, because Tune copies them to its storage later."""
    exception_file = trial.pickled_error_file
    if exception_file and isinstance(pickle.loads(Path(exception_file).read_bytes()), RayActorError | OutOfMemoryError):
        times = f", {trial.num_failures} times" if trial.num_failures > 1 else ""
        return f"its process died{times}: it crashed or was killed, perhaps out of memory"
    lines = [line for line in Path(trial.error_file).read_text().splitlines() if line.strip()]
    return lines[-1].strip() if lines else "its process ended without a message"


class _StopWhenIdle(Stopper):  # type: ignore[misc]
    """After a stop request, keeps Tune from starting more trials. Running ones end because of the stop file."""

    def __init__(self, watcher: _TrialWatcher) -> None:
        self._watcher = watcher

    def __call__(self, trial_id: str, result: dict[str, Any]) -> bool:
        return False

    def stop_all(self) -> bool:
        return self._watcher.stop.is_requested() and not self._watcher.running
