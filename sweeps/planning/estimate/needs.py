"""Estimates what a sweep's trials need, for `minrl sweep --dry-run`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from rich.text import Text

from minrl.config import TrialConfig
from minrl.config.accelerators import ACCELERATORS, MachineSpec
from minrl.config.model import list_model_paths
from minrl.config.reward_choice import describe_trained_reward
from minrl.core.durations import format_duration
from minrl.core.machine_check import format_bytes
from minrl.core.nonfatal import warn_on_error
from minrl.core.values import join_truncated
from minrl.sweeps.planning.estimate.duration import compute_local_concurrency, compute_makespan, find_measured_speed
from minrl.sweeps.planning.trials import PlannedTrial, estimate_needs
from minrl.trainer.evaluation.planned import find_later_limit
from minrl.trainer.trial.display.tables import build_estimate_table
from minrl.trainer.trial.forecast.estimate import TrialEstimate, estimate_gpu_memory_share, estimate_trial_resources
from minrl.trainer.trial.forecast.memory_fit import AvailableGpus, ModelSizes, describe_starved_vllm
from minrl.trainer.trial.forecast.scenarios import describe_guessed_length
from minrl.trainer.trial.forecast.shapes import describe_unknown_size, list_unknown_sizes, read_decoder_shape
from minrl.trainer.trial.machine_needs import drop_unused_accelerator, estimate_published_bytes, peak_disk_bytes
from minrl.trainer.trial.preflight import (
    count_task_heldout_problems,
    estimate_mean_prompt_tokens,
    longest_prompt_tokens,
)

if TYPE_CHECKING:
    from rich.console import Console

MAX_NAMED_VARIANTS = 6


def print_memory_needs(
    trials: Sequence[PlannedTrial],
    missing: Sequence[str],
    console: Console,
    machine: MachineSpec | None = None,
    shows_peak: bool = True,
) -> dict[TrialEstimate, list[str]]:
    """Prints warnings about what does not fit and what is `missing` here, and what the disk and links must achieve.

    shows_peak: also prints the memory of the largest trial.
    Returns the estimates (`group_variants_by_estimate`), or none if the size of a model is unknown.
    """
    needs = {}
    unknown = list_unknown_sizes(trial.config.model for trial in trials)
    with warn_on_error("the estimate of memory and disk space"):
        known = [trial for trial in trials if not unknown or not list_unknown_sizes([trial.config.model])]
        needs = group_variants_by_estimate(known, machine)
        for warning in dict.fromkeys(filter(None, map(_describe_starved_evaluation, known))):
            print_warning(warning, console)
    for path in unknown:
        print_warning(f"{describe_unknown_size(path)}: there is no estimate of memory, time or disk space", console)
    for warning in dict.fromkeys(warning for need in needs for warning in need.warnings):
        names = [name for need, variants in needs.items() if warning in need.warnings for name in variants]
        is_general = len(names) == sum(map(len, needs.values()))
        print_warning(warning if is_general else f"{join_truncated(names, MAX_NAMED_VARIANTS)}: {warning}", console)
    for warning in dict.fromkeys(filter(None, (describe_guessed_length(trial.config) for trial in trials))):
        print_warning(warning, console)
    for text in missing:
        print_warning(f"not on this machine: {text}", console)
    if unknown:
        return {}
    if needs and shows_peak:
        largest = max(needs, key=lambda need: need.needed_bytes)
        up_to = "up to " if len(needs) > 1 else ""
        where = f"on each {largest.accelerator}" if largest.accelerator else "of memory"
        console.print(f"a trial needs {up_to}{format_bytes(largest.needed_bytes)} {where}")
    if needs:
        for line in max((need.requirements for need in needs), key=len):  # they hardly differ between variants
            console.print(line, soft_wrap=True)
    return needs


def _describe_starved_evaluation(trial: PlannedTrial) -> str | None:
    """A warning if an evaluation sets a share for vLLM with which it could not start."""
    name = drop_unused_accelerator(trial.config).resources.accelerator
    for named, evaluation in trial.sampled_evaluations:
        if name is not None and any(
            item.startswith("rollout.gpu_memory_utilization=") for item in evaluation.execution
        ):
            config, gpus = (
                evaluation.apply_to(trial.config),
                AvailableGpus(f"one {name}", ACCELERATORS[name].memory_gib),
            )
            if problem := describe_starved_vllm(config, ModelSizes(read_decoder_shape(config.model)), gpus):
                return f"evaluation {named.name} does not fit: {problem}. Remove that setting"
    return None


def print_estimates(needs: Mapping[TrialEstimate, Sequence[str]], console: Console) -> None:
    """Prints a table for each distinct estimate."""
    for need, labels in needs.items():
        subject = "every trial" if len(needs) == 1 else ", ".join(labels)
        console.print(build_estimate_table(need, f"estimate of {subject}"))
        if need.fitted_settings:
            console.print(f"on one {need.accelerator}, a trial chooses {need.fitted_settings}", soft_wrap=True)
        if need.seconds is not None:
            console.print(f"a trial takes about {format_duration(need.seconds.trial)}, without named evaluations")


def describe_disk_needs(
    trials: Sequence[PlannedTrial],
    needs: Mapping[TrialEstimate, Sequence[str]],
    concurrency: int,
    is_other_machine: bool = False,
) -> list[str]:
    """Lines with the final and the peak disk usage of the trials, if `concurrency` of them run at a time.

    Another machine also needs space for their models.
    """
    by_variant = {name: need.disk for need, names in needs.items() for name in names}
    disks = [by_variant[get_grid_cell_name(trial)] for trial in trials if get_grid_cell_name(trial) in by_variant]
    if not disks:
        return []
    final_bytes = sum(disk.after for disk in disks)
    peak_bytes = peak_disk_bytes(disks, concurrency)
    lines = [f"they write {format_bytes(final_bytes)} in all, and up to {format_bytes(peak_bytes)} while they run"]
    if is_other_machine:
        total_bytes = peak_bytes + estimate_published_bytes(list_model_paths(trial.config.model for trial in trials))
        lines.append(f"with the models' files, the machine needs {format_bytes(total_bytes)} of disk space")
    return lines


def estimate_local_seconds(
    to_train: Sequence[PlannedTrial],
    runs_dir: Path,
    concurrency: int | None = None,
    trained: Sequence[PlannedTrial] = (),
) -> float | None:
    """How long these trials take on this machine in seconds, estimated from earlier trials of their scale.

    trained: those that lack only their `evaluations`. None if none has finished yet, or if their work is unknown.
    """
    trials = [*to_train, *trained]
    is_known = trials and not estimate_needs(trials).why_unknown
    speed = find_measured_speed(trials[0].config.scale, runs_dir) if is_known else None
    if speed is None or list_unknown_sizes(trial.config.model for trial in trials):
        return None
    return compute_makespan(
        speed.list_job_seconds(to_train, trained),
        compute_local_concurrency(trials[0].config, concurrency),
    )


def count_expected_heldout(config: TrialConfig) -> int | None:
    """The number of held-out problems. Before the data are prepared, it is the published size of their sets."""
    # Imported here, because it brings pyarrow.
    from minrl.trainer.data.prepare.required_datasets import count_published_heldout

    return count_task_heldout_problems(config) or count_published_heldout(config.task)


def describe_trained_rewards(trials: Sequence[PlannedTrial]) -> list[str]:
    """A table of what the variants train on; empty if none has a reward function."""
    if not any(trial.config.task.reward for trial in trials):
        return []
    variants: dict[str, dict[str, None]] = {}
    for trial in trials:
        variants.setdefault(describe_trained_reward(trial.config.algorithm), {})[trial.identity.variant] = None
    return ["the variants train on:", *(f"  {', '.join(names)}: {text}" for text, names in variants.items())]


def print_setting_warnings(trials: Sequence[PlannedTrial], console: Console, trains_here: bool = True) -> None:
    """Prints warnings about the trials' settings, each once, after what the variants train on."""
    for line in describe_trained_rewards(trials):
        console.print(line, markup=False, highlight=False, soft_wrap=True)
    for line in dict.fromkeys(
        line for trial in trials for line in trial.trainer.list_warnings(trial.config, trains_here)
    ):
        print_warning(line, console)


def group_variants_by_estimate(
    trials: Sequence[PlannedTrial], machine: MachineSpec | None = None
) -> dict[TrialEstimate, list[str]]:
    """Groups the variants (with their axes) by their estimate, which is the same for all seeds.

    machine: where they will run; default: the accelerator in their configuration. Raises `ConfigError` like
    `estimate_trial_resources`.
    """
    gpus = machine.gpus * machine.nodes if machine else None
    first_trials: dict[str, PlannedTrial] = {}
    for trial in trials:
        first_trials.setdefault(get_grid_cell_name(trial), trial)
    size_cache: dict[str, tuple[int | None, int, int | None]] = {}
    needs: dict[TrialEstimate, list[str]] = {}
    for name, trial in first_trials.items():
        prompt_tokens, mean_prompt, heldout = _measure_problem_sizes(trial.config, size_cache)
        config, later_limit = drop_unused_accelerator(trial.config), find_later_limit(trial.evaluations, trial.config)
        need = estimate_trial_resources(
            config, prompt_tokens, heldout=heldout, gpus=gpus, mean_prompt=mean_prompt, later_limit=later_limit
        )
        needs.setdefault(need, []).append(name)
    return needs


def estimate_gpu_shares(trials: Sequence[PlannedTrial], memory_gib: float) -> dict[str, float]:
    """The share of a GPU with this much memory that each rank needs, by trial id."""
    size_cache: dict[str, tuple[int | None, int, int | None]] = {}
    shares: dict[str, float] = {}
    for trial in trials:
        if (name := get_grid_cell_name(trial)) not in shares:
            prompt_tokens, _, _ = _measure_problem_sizes(trial.config, size_cache)
            shares[name] = estimate_gpu_memory_share(trial.config, memory_gib, prompt_tokens)
    return {trial.identity.trial_id: shares[get_grid_cell_name(trial)] for trial in trials}


def get_grid_cell_name(trial: PlannedTrial) -> str:
    """The name of the trial's variant, with the values of its axes."""
    return trial.identity.run_name.removesuffix(f"-seed{trial.identity.seed}")


def _measure_problem_sizes(
    config: TrialConfig, cache: dict[str, tuple[int | None, int, int | None]]
) -> tuple[int | None, int, int | None]:
    """The tokens of the longest and of the mean prompt, and the number of held-out problems.

    Cached for each task and model, because reading the problems is the slowest part of the estimate.
    """
    key = repr((config.task, config.model.path, config.evaluation.problems))
    if key not in cache:
        cache[key] = longest_prompt_tokens(config), estimate_mean_prompt_tokens(config), count_expected_heldout(config)
    return cache[key]


def print_warning(text: str, console: Console) -> None:
    console.print(Text.assemble(("warning:", "yellow"), " ", text), soft_wrap=True)
