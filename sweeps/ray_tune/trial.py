"""Runs trials under Ray Tune, each in its own process."""

import time
from dataclasses import astuple, replace
from typing import Any

import ray
from ray.tune import Trainable

from minrl.core.gpus import read_visible_gpus
from minrl.records.place import make_local_place
from minrl.sweeps.ray_tune.clusters.parking import must_park
from minrl.sweeps.ray_tune.ranks import RayLauncher
from minrl.sweeps.running.job import TrialJob, TrialRunner
from minrl.sweeps.running.set_aside import list_slots
from minrl.trainer.custom_code.loading import move_cwd_last_in_sys_path

# Keys of results. Tune flattens and logs them, so a place is a list.
STEPPED_KEY = "stepped"  # once, after the first step of this attempt
PLACE_KEY = "place"  # in the first result on a cluster: the fields of `TrialPlace`
SLOTS_KEY = "slots"
PARKED_KEY = "parked"
PARKED_POLL_S = 0.5
REPORT_INTERVAL_S = 2.0  # after each result, the trial waits for Tune, so short steps share one


class SweepTrainable(Trainable):  # type: ignore[misc]  # Ray ships no types
    """Lets Tune step a `TrialRunner`. The only parameter in Tune's config is the job.

    Trials are stopped through a file, not by Tune. Tune kills a process ten seconds after a stop request, which is too
    early for a large model to finish its step and write a checkpoint.

    If `step` raises an error, Tune restarts the trial. On a cluster, its first call only reports where the process is.
    The process is parked if the job avoids that place (`sweeps.ray_tune.clusters.parking`).
    """

    _job: TrialJob
    _runner: TrialRunner | None
    _has_reported_step: bool
    _is_parked: bool

    def setup(self, config: dict[str, Any]) -> None:
        move_cwd_last_in_sys_path()
        self._start_job(config["job"])

    def reset_config(self, new_config: dict[str, Any]) -> bool:
        """Runs the next trial in the same process, which saves ten seconds of loading packages."""
        self.config = new_config
        self._start_job(new_config["job"])
        return True

    def step(self) -> dict[str, Any]:
        if self._job.place is None:
            return self._find_place()
        if self._is_parked:
            time.sleep(PARKED_POLL_S)
            return {}
        self._runner = self._runner or self._make_runner()
        deadline = time.monotonic() + REPORT_INTERVAL_S
        while True:
            result = self._runner.step()
            if self._runner.has_stepped and not self._has_reported_step:
                self._has_reported_step = result[STEPPED_KEY] = True
            if result or time.monotonic() > deadline:
                return result

    def cleanup(self) -> None:
        if self._runner is not None:
            self._runner.close()

    def _start_job(self, job: TrialJob) -> None:
        self._job = job
        self._has_reported_step = self._is_parked = False
        self._runner = None if job.place is None else self._make_runner()

    def _make_runner(self) -> TrialRunner:
        return TrialRunner(self._job, None if self._job.devices else RayLauncher, gives_way=True)

    def _find_place(self) -> dict[str, Any]:
        visible = read_visible_gpus() if self._job.gpus else {}  # Ray has set CUDA_VISIBLE_DEVICES
        place = make_local_place({gpu_id: gpu.number if gpu else gpu_id for gpu_id, gpu in visible.items()})
        node = ray.get_runtime_context().get_node_id()
        self._job = replace(self._job, place=place, slots=list_slots(place, node, node))
        self._is_parked = must_park(self._job)
        return {PLACE_KEY: astuple(place), SLOTS_KEY: self._job.slots, PARKED_KEY: self._is_parked}
