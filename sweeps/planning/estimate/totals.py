"""Adds up the estimated time and disk space of trials, without their data."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from minrl.sweeps.planning.estimate.needs import peak_disk, variant_of
from minrl.sweeps.planning.trials import Trial
from minrl.trainer.config import TrialConfig
from minrl.trainer.forecast.estimate import estimate
from minrl.trainer.forecast.shapes import fetch_config
from minrl.trainer.trial.preflight import heldout_problems


@dataclass(frozen=True)
class Totals:
    """What a sweep takes on `machine`. `seconds` is None if that is unknown. `disk_bytes` is the peak."""

    seconds: float | None
    gpu_hours: float
    disk_bytes: float
    machine: str


def forecast_totals(trials: Sequence[Trial]) -> Totals:
    """The totals if the trials run one after the other, on the GPUs that their settings name."""
    from minrl.trainer.prepare.needed import published_heldout  # only here, because it brings pyarrow

    kinds = {variant_of(trial): trial.config for trial in trials}
    for path in {config.model.path for config in kinds.values()}:
        if path is not None:
            fetch_config(path)
    tasks = {repr(config.task): config for config in kinds.values()}
    heldout = {task: heldout_problems(config) or published_heldout(config.task) for task, config in tasks.items()}
    needs = {name: estimate(config, heldout=heldout[repr(config.task)]) for name, config in kinds.items()}
    disk = peak_disk([needs[variant_of(trial)].disk for trial in trials], together=1)
    seconds = gpu_hours = 0.0
    for trial in trials:
        time = needs[variant_of(trial)].seconds
        if time is None or not trial.config.resources.gpus:
            return Totals(None, 0.0, disk, "")
        seconds += time.trial
        gpu_hours += time.trial * gpus_of(trial.config) / 3600
    largest = max(kinds.values(), key=gpus_of)
    return Totals(seconds, gpu_hours, disk, f"{gpus_of(largest):g} x {largest.resources.accelerator}")


def gpus_of(config: TrialConfig) -> float:
    return config.resources.gpus * config.engine.ranks
