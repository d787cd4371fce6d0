"""Runs trials under Ray Tune, each in its own process."""

from __future__ import annotations

from typing import Any

from ray.tune import Trainable

from minrl.sweeps.ray_tune.ranks import RayLauncher
from minrl.sweeps.running.job import TrialJob, TrialRunner
from minrl.trainer.custom_code.loading import move_cwd_last_in_sys_path


class SweepTrainable(Trainable):  # type: ignore[misc]  # Ray ships no types
    """Lets Tune step a `TrialRunner`. The only parameter in Tune's config is the job.

    Trials are stopped through a file, not by Tune. Tune kills a process ten seconds after a stop request, which is too
    early for a large model to finish its step and write a checkpoint.

    If `step` raises an error, Tune restarts the trial.
    """

    _runner: TrialRunner

    def setup(self, config: dict[str, Any]) -> None:
        move_cwd_last_in_sys_path()
        self._start_job(config["job"])

    def reset_config(self, new_config: dict[str, Any]) -> bool:
        """Runs the next trial in the same process, which saves ten seconds of loading packages."""
        self.config = new_config
        self._start_job(new_config["job"])
        return True

    def step(self) -> dict[str, Any]:
        return self._runner.step()

    def cleanup(self) -> None:
        self._runner.close()

    def _start_job(self, job: TrialJob) -> None:
        self._runner = TrialRunner(job, None if job.devices else RayLauncher, gives_way=True)
