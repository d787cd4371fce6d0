"""Adds up the estimated time and disk space of trials. Every command takes the price of a sweep from here."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from minrl.config import TrialConfig
from minrl.config.base_evaluation import base_evaluation_settings
from minrl.core.durations import format_duration
from minrl.sweeps.grid.values import GpuPrice
from minrl.sweeps.planning.estimate.duration import find_measured_speed
from minrl.sweeps.planning.estimate.evaluations import list_evaluation_work
from minrl.sweeps.planning.estimate.needs import (
    count_expected_heldout,
    estimate_local_seconds,
    get_grid_cell_name,
    group_variants_by_estimate,
)
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.trainer.evaluation.planned import needs_process_for_evaluations
from minrl.trainer.trial.display.tables import format_with_si_prefix
from minrl.trainer.trial.forecast.compute_time import VLLM_COMPILE_SECONDS
from minrl.trainer.trial.forecast.estimate import TrialEstimate, estimate_trial_resources
from minrl.trainer.trial.machine_needs import drop_unused_accelerator, peak_disk_bytes

FORECAST_NOTE = (
    "The range is an estimate from the response lengths and sampling times of public runs. "
    "A rehearsal on the GPU measures the time."
)
VariantsByEstimate = Mapping[TrialEstimate, Sequence[str]]  # as `group_variants_by_estimate` returns them


@dataclass(frozen=True)
class SweepTotals:
    """What a sweep takes on `machine`. `disk_bytes` is the peak.

    - seconds, gpu_hours: the expected values. `seconds` is None if the time is unknown
    - gpu_hours_range: low and high. Both equal `gpu_hours` if that follows from a measurement
    - trial_seconds: the expected time of each trial
    - offloads: whether a trial offloads to the host, whose time the forecast leaves out
    """

    seconds: float | None
    gpu_hours: float
    disk_bytes: float
    machine: str
    gpu_hours_range: tuple[float, float] = (0.0, 0.0)
    trial_seconds: tuple[float, ...] = ()
    offloads: bool = False

    def describe_gpu_hours(self, price: GpuPrice | None = None) -> str:
        """Describes the cost, as in ``60 to 110 GPU-hours (84 expected), 24.00 EUR to 44.00 EUR``."""
        low, high = self.gpu_hours_range
        uncounted = ", plus the time for offloading" if self.offloads else ""
        if _format_hours(low) == _format_hours(high):
            return f"{_describe_hours(self.gpu_hours, price)}{uncounted}"
        hours = f"{_format_hours(low)} to {_format_hours(high)} GPU-hours ({_format_hours(self.gpu_hours)} expected)"
        cost = f", {price.format_cost(low)} to {price.format_cost(high)}" if price else ""
        return f"{hours}{cost}{uncounted}"


def forecast_sweep_totals(trials: Sequence[PlannedTrial], needs: VariantsByEstimate | None = None) -> SweepTotals:
    """The totals if the trials run one after the other, on the GPUs that their settings name.

    needs: the estimates of their variants, if the caller has them. The data need not be prepared.
    """
    by_variant = _index_by_variant(needs) if needs else _estimate_variants(trials)
    disk = peak_disk_bytes([by_variant[get_grid_cell_name(trial)].disk for trial in trials], together=1)
    if not any(trial.config.resources.gpus for trial in trials):
        return SweepTotals(None, 0.0, disk, "")
    times = []
    added_seconds: dict[str, tuple[float, ...]] = {}
    marks = mark_base_evaluations(trials)
    compiled: set[tuple[str | None, int]] = set()
    for trial, evaluates_base, added in zip(trials, marks, list_evaluation_work(trials), strict=True):
        need = by_variant[get_grid_cell_name(trial)]
        if need.seconds is None or need.seconds_range is None:
            return SweepTotals(None, 0.0, disk, "")
        scenarios = (need.seconds, *need.seconds_range)
        parts = [tuple(seconds.trial + (seconds.base if evaluates_base else 0.0) for seconds in scenarios)]
        waiting = need.seconds.start if needs_process_for_evaluations(trial.evaluations, trial.config) else 0.0
        model = trial.config.model.path, trial.config.model.lora_rank
        if trial.config.rollout.traits.starts_slowly and model not in compiled:
            compiled.add(model)
            waiting += VLLM_COMPILE_SECONDS
        parts.append((waiting,) * len(scenarios))
        for work in added:
            if (key := repr(work)) not in added_seconds:
                added_seconds[key] = work.forecast_seconds()
            parts.append(added_seconds[key])
        times.append(list(map(sum, zip(*parts, strict=True))))
    expected, fast, slow = zip(*times, strict=True)
    largest = max((trial.config for trial in trials), key=count_trial_gpus)
    return SweepTotals(
        seconds=sum(expected),
        gpu_hours=sum_gpu_hours(trials, expected),
        disk_bytes=disk,
        machine=f"{count_trial_gpus(largest):g} x {largest.resources.accelerator}",
        gpu_hours_range=(sum_gpu_hours(trials, fast), sum_gpu_hours(trials, slow)),
        trial_seconds=expected,
        offloads=any(by_variant[get_grid_cell_name(trial)].memory.host for trial in trials),
    )


def mark_base_evaluations(trials: Sequence[PlannedTrial]) -> list[bool]:
    """For each trial, whether it is the first that needs a certain final evaluation of its base model."""
    seen = set()
    marks = []
    for trial in trials:
        evaluation = repr((trial.base, trial.config.task, base_evaluation_settings(trial.config)))
        marks.append(evaluation not in seen)
        seen.add(evaluation)
    return marks


def sum_gpu_hours(trials: Sequence[PlannedTrial], seconds: Sequence[float]) -> float:
    """The GPU-hours that the trials reserve, if they take so many `seconds`."""
    return sum(time * count_trial_gpus(trial.config) for trial, time in zip(trials, seconds, strict=True)) / 3600


def count_trial_gpus(config: TrialConfig) -> float:
    return config.resources.gpus * config.engine.ranks


def describe_gpu_cost(
    trials: Sequence[PlannedTrial], needs: VariantsByEstimate, runs_dir: Path, price: GpuPrice | None = None
) -> str | None:
    """The trials' GPU-hours and their cost: from finished trials on this machine, or else the forecast.

    None if the trials reserve no GPUs, or if their time is unknown.
    """
    if not needs or not any(trial.config.resources.gpus for trial in trials):
        return None
    pace = find_measured_speed(trials[0].config.scale, runs_dir)
    if pace is not None:
        hours = sum_gpu_hours(trials, pace.list_job_seconds(trials))
        return f"about {_describe_hours(hours, price)}, at the speed of the sweep {pace.sweep}"
    totals = forecast_sweep_totals(trials, needs)
    if totals.seconds is None:
        return None
    return f"estimate: {totals.describe_gpu_hours(price)}\n{FORECAST_NOTE}"


def describe_cost(trials: Sequence[PlannedTrial], runs_dir: Path) -> str:
    """A short description of the cost. It is ``5 min here`` if trials of the same scale have finished on this machine.

    Otherwise it is the forecast of GPU-hours if the trials name an accelerator, and ``3.2 PFLOP`` if not.
    """
    seconds = estimate_local_seconds(trials, runs_dir)
    if seconds is not None:
        return f"{format_duration(seconds)} here"
    needs = group_variants_by_estimate(trials)
    totals = forecast_sweep_totals(trials, needs)
    if totals.seconds is not None:
        return f"{totals.describe_gpu_hours()} on {totals.machine}"
    by_variant = _index_by_variant(needs)
    return f"{format_with_si_prefix(sum(by_variant[get_grid_cell_name(trial)].flops for trial in trials))}FLOP"


def _index_by_variant(needs: VariantsByEstimate) -> dict[str, TrialEstimate]:
    return {name: need for need, names in needs.items() for name in names}


def _estimate_variants(trials: Sequence[PlannedTrial]) -> dict[str, TrialEstimate]:
    configs = {get_grid_cell_name(trial): drop_unused_accelerator(trial.config) for trial in trials}
    tasks = {repr(config.task): config for config in configs.values()}
    heldout = {task: count_expected_heldout(config) for task, config in tasks.items()}
    return {
        name: estimate_trial_resources(config, heldout=heldout[repr(config.task)]) for name, config in configs.items()
    }


def _describe_hours(hours: float, price: GpuPrice | None) -> str:
    cost = f", {price.format_cost(hours)}" if price else ""
    return f"{_format_hours(hours)} GPU-hours{cost}"


def _format_hours(hours: float) -> str:
    return f"{hours:,.0f}" if hours >= 10 else f"{hours:.1f}"
