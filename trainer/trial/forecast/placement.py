"""Calculates how many trials run at the same time on a machine with GPUs.

Ray starts trials on the same GPU as long as their reserved shares add up to at most 1. Each trial reserves at least the
share of the memory that it needs (`Estimate.gpu_share`), so that all of them fit.
"""

from minrl.config import TrialConfig
from minrl.config.accelerators import MachineSpec
from minrl.config.schema import shares_gpu

ROUNDING_TOLERANCE = 1e-6  # 1 / 0.1 is a little less than 10 in floating point


def reserved_gpu_share(config: TrialConfig) -> float:
    """The share of a GPU that `resources.gpus` reserves for each rank; 1 if a rank uses whole GPUs."""
    return config.resources.gpus if shares_gpu(config) else 1.0


def max_trials_per_gpu(share: float) -> int:
    """How many ranks fit on one GPU if each reserves this `share` of it; at least 1."""
    return max(1, int(1 / share + ROUNDING_TOLERANCE))


def gpu_reservation_per_rank(config: TrialConfig, needed: float | None) -> float:
    """The GPUs to reserve for each rank: `resources.gpus`, or more if trials that share a GPU need more memory."""
    if not shares_gpu(config) or needed is None:
        return config.resources.gpus
    return min(1.0, max(config.resources.gpus, needed))


def max_ranks_per_node(num_gpus: int, gpus_per_rank: float) -> int:
    """How many ranks fit on the `num_gpus` GPUs of a computer if each reserves `gpus_per_rank`."""
    return num_gpus * max_trials_per_gpu(gpus_per_rank) if gpus_per_rank < 1 else num_gpus // int(gpus_per_rank)


def max_concurrent_trials(config: TrialConfig, machine: MachineSpec, needed: float | None) -> int:
    """How many trials like this one run at the same time; 0 if the machine has too few GPUs for one.

    Counts only GPUs, not processor cores.
    """
    return (
        machine.nodes
        * max_ranks_per_node(machine.gpus, gpu_reservation_per_rank(config, needed))
        // config.engine.ranks
    )
