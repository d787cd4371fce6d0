"""Estimates how a sweep would run on another machine, for `minrl sweep --dry-run --machine`."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from minrl.config import ConfigError, MissingError, TrialConfig, is_pretrained
from minrl.config.accelerators import MachineSpec, identify_accelerator
from minrl.config.compose import apply_overrides
from minrl.config.machine import check_models_available
from minrl.config.preset_files import list_presets
from minrl.core.durations import format_duration
from minrl.core.gpus import read_visible_gpus
from minrl.core.values import pluralize
from minrl.sweeps.grid.values import GpuPrice
from minrl.sweeps.planning.estimate.duration import compute_makespan
from minrl.sweeps.planning.estimate.needs import (
    describe_disk_needs,
    estimate_gpu_shares,
    get_grid_cell_name,
    group_variants_by_estimate,
    print_memory_needs,
    print_warning,
)
from minrl.sweeps.planning.estimate.totals import (
    FORECAST_NOTE,
    VariantsByEstimate,
    count_trial_gpus,
    forecast_sweep_totals,
)
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.trainer.trial.forecast.estimate import TrialEstimate
from minrl.trainer.trial.forecast.placement import gpu_reservation_per_rank, max_concurrent_trials, max_trials_per_gpu
from minrl.trainer.trial.forecast.shapes import list_unknown_sizes
from minrl.trainer.trial.machine_needs import find_local_misfits
from minrl.trainer.trial.preflight import check_task, longest_prompt_tokens

if TYPE_CHECKING:
    from rich.console import Console


def list_paper_scales() -> list[str]:
    """The scales with the paper's data."""
    return [name for name in list_presets("scale") if name.startswith("paper_")]


def place_on_local_gpus(
    trials: Sequence[PlannedTrial], console: Console
) -> tuple[list[PlannedTrial], MachineSpec | None]:
    """The trials on the largest visible GPU, and this machine. Prints which GPU that is.

    Without a GPU, or with one of an unknown type, they keep the GPU of their scale, and the machine is None.
    """
    on_gpu = [trial for trial in trials if trial.config.resources.gpus]
    visible = read_visible_gpus() if on_gpu else {}
    sizes = {gpu.total_mib / 1024: gpu.name for gpu in visible.values() if gpu and gpu.total_mib}
    if not sizes:
        if visible:
            print_warning("nvidia-smi reports no memory of this machine's GPUs: name them with --machine", console)
        return list(trials), None
    memory_gib, name = max(sizes.items())
    described = f"{name} ({memory_gib:.0f} GiB)"
    if (accelerator := identify_accelerator(name, memory_gib)) is not None:
        which = "largest GPU" if len(set(sizes.values())) > 1 else "GPU"
        text = f"planned for this machine's {which}, {described}: --machine names another"
        console.print(text, soft_wrap=True)
        machine = MachineSpec(accelerator, sum(gpu is None or gpu.name == name for gpu in visible.values()))
        return [_with_machine_accelerator(machine, trial) for trial in trials], machine
    if list_unknown_sizes(trial.config.model for trial in on_gpu):
        return list(trials), None
    needed_gib = max(estimate_gpu_shares(on_gpu, memory_gib).values()) * memory_gib
    if misfits := find_local_misfits([trial.config for trial in on_gpu], longest_prompt_tokens):
        print_warning(misfits[0].text, console)
    else:
        console.print(
            f"a trial takes {needed_gib:.1f} GiB, and fits on this machine's GPU, {described}", soft_wrap=True
        )
    console.print("minrl does not know its speed, so the other estimates are for the scale's GPU", soft_wrap=True)
    return list(trials), None


def print_machine_plan(
    trials: Sequence[PlannedTrial],
    remaining: Sequence[PlannedTrial],
    machine: MachineSpec,
    concurrency: int | None,
    price: GpuPrice | None,
    console: Console,
    fewest: Sequence[PlannedTrial] | None = None,
) -> dict[TrialEstimate, list[str]]:
    """Prints what the trials need on `machine`, how many run at a time, and how long the `remaining` ones take.

    fewest: those of `remaining` that a search needs at least. Returns the estimates (`group_variants_by_estimate`).
    """
    placed = [_with_machine_accelerator(machine, trial) for trial in trials]
    lacks_gpus = any(count_trial_gpus(trial.config) > machine.gpus * machine.nodes for trial in placed)
    if lacks_gpus:
        print_warning(f"{_describe_gpu_shortage(placed, machine)}. The estimates below are for that many", console)
        placed = [_limit_ranks_to_machine(machine, trial) for trial in placed]
    grouped = print_memory_needs(placed, _list_missing_inputs(trials), console, machine)
    if not any(trial.config.resources.gpus for trial in placed):
        advice = "set resources: {gpus: 1} in the sweep file"
        if not any(is_pretrained(trial.config.model) for trial in placed):
            advice = (
                f"they train toy models. For a real model, add --scale with one of {', '.join(list_paper_scales())}"
            )
        print_warning(f"the trials do not use the GPUs of {machine}: {advice}", console)
        return grouped
    if not grouped:
        return grouped
    if not min(_count_capacities(placed, grouped, machine)):
        if not lacks_gpus:
            print_warning(_describe_gpu_shortage(placed, machine), console)
        return grouped
    directories = {trial.directory for trial in remaining}

    def describe(changed: Sequence[PlannedTrial], needs: VariantsByEstimate) -> list[str]:
        to_run = [trial for trial in changed if trial.directory in directories]
        return _describe_machine_use(changed, to_run, needs, machine, concurrency, price)

    lines = describe(placed, grouped) if can_start(grouped) else []
    if lines and fewest is not None and len(fewest) < len(remaining):
        names = {trial.directory for trial in fewest}
        to_run = [trial for trial in placed if trial.directory in names]
        of_fewest = _describe_machine_use(placed, to_run, grouped, machine, concurrency, price)
        lines += [f"with the search's fewest trials, {len(fewest)}: {line}" for line in of_fewest if line not in lines]
    lines += _describe_remedies(placed, grouped, machine, describe)
    if lines and remaining and all(need.seconds for need in grouped):
        lines.append(FORECAST_NOTE)
    for line in lines:
        console.print(line, soft_wrap=True)
    return grouped


def can_start(needs: VariantsByEstimate) -> bool:
    """False if a trial is so large for its GPU that the sweep would be rejected. It then has no time or disk space."""
    return not any(need.misfit and need.misfit.is_certain for need in needs)


def describe_remedy_costs(
    remaining: Sequence[PlannedTrial], needs: VariantsByEstimate, machine: MachineSpec | None, price: GpuPrice | None
) -> list[str]:
    """The disk space and the GPU-hours with each remedy, if the trials run one at a time. Empty if they fit."""

    def describe(changed: Sequence[PlannedTrial], needs: VariantsByEstimate) -> list[str]:
        totals = forecast_sweep_totals(changed, needs)
        hours = [f"estimate: {totals.describe_gpu_hours(price)}"]
        return [*describe_disk_needs(changed, needs, concurrency=1), *(hours if totals.seconds else [])]

    lines = _describe_remedies(remaining, needs, machine, describe)
    return [*lines, FORECAST_NOTE] if lines and not can_start(needs) else lines  # else the trials' own cost has it


def _describe_remedies(
    trials: Sequence[PlannedTrial],
    needs: VariantsByEstimate,
    machine: MachineSpec | None,
    describe: Callable[[Sequence[PlannedTrial], VariantsByEstimate], list[str]],
) -> list[str]:
    """For each remedy of the largest trial that does not fit, what `describe` says once all `trials` have it."""
    largest = max((need for need in needs if need.misfit), key=lambda need: need.needed_bytes, default=None)
    if largest is None or largest.misfit is None:
        return []
    lines = []
    for overrides in largest.misfit.remedies:
        try:
            changed = _with_overrides(trials, overrides)
        except ConfigError as error:
            described = [f"not all variants allow this: {error}"]
        else:
            described = describe(changed, group_variants_by_estimate(changed, machine))
        lines += [f"with {overrides}:", *(f"  {line}" for line in described)]
    return lines


def _with_overrides(trials: Sequence[PlannedTrial], overrides: str) -> list[PlannedTrial]:
    """For estimates only: all seeds of a variant get the settings of one."""
    cells = _pick_trial_per_cell(trials)
    configs = {name: apply_overrides(trial.config, overrides.split()) for name, trial in cells.items()}
    return [replace(trial, config=configs[get_grid_cell_name(trial)]) for trial in trials]


def _list_gpu_shares(
    trials: Sequence[PlannedTrial], needs: VariantsByEstimate
) -> list[tuple[TrialConfig, float | None]]:
    """The settings of each variant, with the share of a GPU that each rank needs."""
    cells = _pick_trial_per_cell(trials)
    return [(cells[name].config, need.gpu_share) for need, names in needs.items() for name in names]


def _count_capacities(trials: Sequence[PlannedTrial], needs: VariantsByEstimate, machine: MachineSpec) -> list[int]:
    """For each variant, how many of its trials the machine can run at a time."""
    return [max_concurrent_trials(config, machine, share) for config, share in _list_gpu_shares(trials, needs)]


def _describe_machine_use(
    trials: Sequence[PlannedTrial],
    remaining: Sequence[PlannedTrial],
    needs: VariantsByEstimate,
    machine: MachineSpec,
    concurrency: int | None,
    price: GpuPrice | None,
) -> list[str]:
    """How many trials run at a time, and the disk space and the time of the `remaining` ones."""
    num_parallel = min(*_count_capacities(trials, needs, machine), concurrency or len(trials), len(trials))
    shares = [gpu_reservation_per_rank(config, share) for config, share in _list_gpu_shares(trials, needs)]
    trials_per_gpu = max(map(max_trials_per_gpu, filter(None, shares)))
    sharing = min(trials_per_gpu, num_parallel)
    per_gpu_text = f", up to {sharing} on each GPU" if sharing > 1 else ""
    lines = [f"{machine}: {num_parallel} of {len(trials)} trials run at a time{per_gpu_text}"]
    if remaining:
        lines += describe_disk_needs(remaining, needs, min(num_parallel, len(remaining)), is_other_machine=True)
        lines.append(_describe_time_and_cost(remaining, needs, num_parallel, trials_per_gpu, price))
    return lines


def _describe_time_and_cost(
    remaining: Sequence[PlannedTrial],
    needs: VariantsByEstimate,
    num_parallel: int,
    trials_per_gpu: int,
    price: GpuPrice | None,
) -> str:
    """The time, GPU-hours and price. The time is a range if trials share a GPU and slow each other."""
    totals = forecast_sweep_totals([_round_up_gpus(trial) for trial in remaining], needs)
    if totals.seconds is None:
        return "no estimate of the time: some trials do not use a GPU"
    time_text = format_duration(compute_makespan(totals.trial_seconds, num_parallel))
    cost_text = totals.describe_gpu_hours(price)
    if min(trials_per_gpu, num_parallel) > 1:
        unshared_time = format_duration(compute_makespan(totals.trial_seconds, max(1, num_parallel // trials_per_gpu)))
        time_text = f"{time_text} to {unshared_time}, because trials that share a GPU slow each other"
        cost_text = f"at most {cost_text}"
    to_run = f"{pluralize(len(remaining), 'trial')} to run {'takes' if len(remaining) == 1 else 'take'}"
    return f"{to_run} about {time_text}; {cost_text}"


def _round_up_gpus(trial: PlannedTrial) -> PlannedTrial:
    resources = replace(trial.config.resources, gpus=math.ceil(trial.config.resources.gpus))
    return replace(trial, config=replace(trial.config, resources=resources))


def _with_machine_accelerator(machine: MachineSpec, trial: PlannedTrial) -> PlannedTrial:
    if not trial.config.resources.gpus:
        return trial
    resources = replace(trial.config.resources, accelerator=machine.accelerator)
    return replace(trial, config=replace(trial.config, resources=resources))


def _limit_ranks_to_machine(machine: MachineSpec, trial: PlannedTrial) -> PlannedTrial:
    engine = replace(trial.config.engine, ranks=min(trial.config.engine.ranks, machine.gpus * machine.nodes))
    return replace(trial, config=replace(trial.config, engine=engine))


def _pick_trial_per_cell(trials: Sequence[PlannedTrial]) -> dict[str, PlannedTrial]:
    """One trial for each variant and value of the axes."""
    return {get_grid_cell_name(trial): trial for trial in trials}


def _describe_gpu_shortage(trials: Sequence[PlannedTrial], machine: MachineSpec) -> str:
    config = max((trial.config for trial in trials), key=count_trial_gpus)
    num_gpus = machine.gpus * machine.nodes
    return f"a trial needs {count_trial_gpus(config):g} GPUs, and {machine} has {num_gpus}: set engine.ranks={num_gpus}"


def _list_missing_inputs(trials: Sequence[PlannedTrial]) -> list[str]:
    """Error messages for models and data that are not here. Without them, the plan rests on assumptions."""
    messages: dict[str, None] = {}
    passed: set[str] = set()
    for trial in _pick_trial_per_cell(trials).values():
        for check in (check_models_available, partial(check_task, passed=passed)):
            try:
                check(trial.config)
            except MissingError as error:
                messages[str(error)] = None
    return list(messages)
