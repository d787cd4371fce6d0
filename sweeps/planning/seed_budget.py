"""Chooses the seeds of a sweep for a budget of GPU-hours."""

import math
from dataclasses import replace

from minrl.core.errors import ConfigError
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.estimate.totals import forecast_sweep_totals
from minrl.sweeps.planning.trials import expand_to_trials

MAX_SEEDS = 100


def fit_seeds_to_budget(spec: SweepSpec, gpu_hours: float) -> SweepSpec:
    """The sweep with the most seeds whose expected GPU-hours fit the budget, counted from its first seed.

    Raises `ConfigError` if the sweep has no estimate in GPU-hours, or if the budget gives no seed or too many.
    """
    if not 0 < gpu_hours < math.inf:
        raise ConfigError(f"--gpu-hours must be a number above 0, not {gpu_hours:g}")
    spec.trainer.require_settings(spec.source, "--gpu-hours", "use --seeds")
    one_seed, two_seeds = (
        forecast_sweep_totals(expand_to_trials(_with_seed_count(spec, num_seeds), missing=[])) for num_seeds in (1, 2)
    )
    if one_seed.seconds is None:
        raise ConfigError(
            f"--gpu-hours: scale {spec.scale} has no GPU of known speed. Add --scale paper_small, or use --seeds"
        )
    if gpu_hours < one_seed.gpu_hours:
        raise ConfigError(
            f"--gpu-hours {gpu_hours:g} is too little: one seed takes about {one_seed.gpu_hours:,.1f}. "
            "Raise it, choose fewer --variants, or lower trainer.steps"
        )
    # The first seed costs more, because it also evaluates the base model.
    num_seeds = 1 + math.floor((gpu_hours - one_seed.gpu_hours) / (two_seeds.gpu_hours - one_seed.gpu_hours))
    if num_seeds > MAX_SEEDS:
        raise ConfigError(
            f"--gpu-hours {gpu_hours:g} gives more than {MAX_SEEDS} seeds. Raise trainer.steps, or use --seeds"
        )
    return _with_seed_count(spec, num_seeds)


def _with_seed_count(spec: SweepSpec, num_seeds: int) -> SweepSpec:
    first = min(spec.seeds)
    return replace(spec, seeds=tuple(range(first, first + num_seeds)))
