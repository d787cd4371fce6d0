"""`sweeps.ray_tune.tuner.run_jobs` without Ray: a sweep's trials one after another, in the process of the tests."""

from __future__ import annotations

import os
import socket
import time
from collections.abc import Callable
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Self

import pytest

from minrl.config import needs_base_training
from minrl.core import keys
from minrl.records.directory import LifecycleState, TrialRecord, TrialStatus
from minrl.records.result_versions import RESULTS_VERSION

if TYPE_CHECKING:  # it brings Ray, which most tests need not import
    from minrl.sweeps.ray_tune.scheduling import JobSchedule
    from minrl.sweeps.running.job import TrialJob


def run_jobs(work: Callable[[TrialJob], str | None], schedule: JobSchedule, on_tick: Callable[[], None]) -> None:
    """Does `work`, which returns an error or None, for each job until a stop is requested."""
    on_tick()
    while not schedule.is_over():
        if (job := schedule.start_next()) is not None:
            schedule.finish(job.path.name, work(job))
        on_tick()


def trained(job: TrialJob) -> str | None:
    """Steps the trial as Tune does in a worker."""
    from minrl.sweeps.ray_tune.trial import SweepTrainable  # here, for it brings Ray
    from minrl.sweeps.running.job import ERROR_KEY  # here, for it brings what a trial needs

    trial = SweepTrainable.__new__(SweepTrainable)  # its constructor needs a cluster
    trial.setup({"job": job})
    while not (result := trial.step()).get("done"):
        pass
    error: str | None = result.get(ERROR_KEY)
    return error


def train_here(monkeypatch: pytest.MonkeyPatch) -> None:
    """Has `minrl` train a sweep's trials in this process."""
    monkeypatch.setattr("minrl.sweeps.ray_tune.starting._start_ray_early", lambda *_: nullcontext())
    monkeypatch.setattr("minrl.sweeps.ray_tune.tuner.run_jobs", partial(run_jobs, trained))
    monkeypatch.setattr("minrl.sweeps.ray_tune.runner.BaseModelTraining", BasesHere)
    monkeypatch.setattr(
        "minrl.sweeps.running.job.redirect_output_to_log", lambda path: None
    )  # it would take what pytest prints, too
    monkeypatch.setattr("minrl.sweeps.ray_tune.trial.RayLauncher", lambda resources, log: None)


def recorded(job: TrialJob) -> None:
    """Writes the record of a trial that is done and has learned nothing."""
    record, steps = TrialRecord(job.path), job.config.trainer.steps
    record.create(job.config, job.identity, {"code_hash": RESULTS_VERSION})
    for step in range(steps + 1):
        record.append_metrics(step, {keys.REWARD_ACCURACY: 0.0})
    now = time.time()
    record.write_status(TrialStatus(LifecycleState.done, steps, steps, now, now, os.getpid(), socket.gethostname()))


class NoBases:
    """`sweeps.storage.bases.BaseModelTraining` for trials that start from nothing."""

    num_running = 0

    def __init__(self, bases_dir: Path) -> None:
        self.bases_dir = bases_dir

    def preload(self, trials) -> None: ...

    def add(self, trial, code_folder=None, devices=()) -> None: ...

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None: ...

    def progress(self) -> None:
        """Every base is there."""


class BasesHere(NoBases):
    """The same for trials that are trained: the bases are made first, in this process."""

    def add(self, trial, code_folder=None, devices=()) -> None:
        from minrl.trainer.recording.code_copies import run_from_copy
        from minrl.trainer.trial.base_models.ensure import ensure_base_model  # here, for it brings PyTorch

        if needs_base_training(trial.config.model) and not (self.bases_dir / trial.base).is_dir():
            with run_from_copy(trial.code):
                ensure_base_model(trial.config, self.bases_dir, base=trial.base)
