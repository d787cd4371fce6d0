"""Chooses how much of a GPU each trial reserves, so that trials on the same GPU fit in its memory."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from minrl.config.accelerators import ACCELERATORS
from minrl.core.gpus import read_gpu_memory_gib
from minrl.core.nonfatal import warn_on_error
from minrl.sweeps.planning.estimate.needs import estimate_gpu_shares
from minrl.sweeps.planning.trials import PlannedTrial, estimate_needs
from minrl.trainer.trial.forecast.placement import gpu_reservation_per_rank, max_trials_per_gpu

if TYPE_CHECKING:
    from rich.console import Console


def choose_gpu_reservations(trials: Sequence[PlannedTrial], on_cluster: bool, console: Console) -> dict[str, float]:
    """The number of GPUs that each rank reserves, by trial id. Prints a line if fewer trials than planned fit on a GPU.

    If the GPUs' memory is unknown, or the estimate fails, this is `resources.gpus`.
    """
    reserved = {trial.identity.trial_id: trial.config.resources.gpus for trial in trials}
    with warn_on_error("the estimate of GPU memory"):
        reserved |= _estimate_shared_reservations(trials, on_cluster, console)
    return reserved


def _estimate_shared_reservations(
    trials: Sequence[PlannedTrial], on_cluster: bool, console: Console
) -> dict[str, float]:
    """What the trials that share a GPU have to reserve."""
    sharing = [trial for trial in trials if 0 < trial.config.resources.gpus < 1]
    memory_gib = _find_gpu_memory_gib(sharing[0], on_cluster) if sharing else None
    if memory_gib is None or estimate_needs(sharing).why_unknown:
        return {}
    shares = estimate_gpu_shares(sharing, memory_gib)
    reserved = {
        trial.identity.trial_id: gpu_reservation_per_rank(trial.config, shares[trial.identity.trial_id])
        for trial in sharing
    }
    largest_trial = max(sharing, key=lambda trial: reserved[trial.identity.trial_id])
    configured_share = largest_trial.config.resources.gpus
    needed_share = reserved[largest_trial.identity.trial_id]
    if max_trials_per_gpu(needed_share) < max_trials_per_gpu(configured_share):
        console.print(
            f"{max_trials_per_gpu(configured_share)} trials do not fit on one GPU of {memory_gib:.0f} GiB: "
            f"{max_trials_per_gpu(needed_share)} at a time run there. `--dry-run` shows settings that help",
            soft_wrap=True,
        )
    return reserved


def _find_gpu_memory_gib(trial: PlannedTrial, on_cluster: bool) -> float | None:
    """GiB of the largest GPU of this machine, or of the GPU type in the configuration. None if unknown."""
    local_gib = None if on_cluster else read_gpu_memory_gib()
    name = trial.config.resources.accelerator
    return local_gib or (ACCELERATORS[name].memory_gib if name is not None else None)
