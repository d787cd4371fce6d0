"""How many trials fit into this machine's available memory at the same time."""

from collections.abc import Sequence
from dataclasses import dataclass

from minrl.config import TrialConfig
from minrl.core.host import HostMemory
from minrl.core.machine_check import format_bytes
from minrl.core.nonfatal import warn_on_error
from minrl.core.values import pluralize
from minrl.sweeps.planning.estimate.duration import compute_local_concurrency
from minrl.sweeps.trainers.registry import estimate_config_needs

RAY_OOM_THRESHOLD = 0.95  # Ray kills a process if more than this share of the host's memory is in use
SWEEP_OVERHEAD_BYTES = 2**30  # of Ray's processes and the sweep's own


@dataclass(frozen=True)
class MemoryLimit:
    """The number of trials that fit. `notice` is empty unless the memory is what limits them."""

    trials: int
    notice: str


def find_memory_limit(configs: Sequence[TrialConfig], memory: HostMemory) -> MemoryLimit | None:
    """At least one trial always runs. None if the trials' memory is unknown.

    Each counts as the largest one, because a process keeps its memory for its next trial.
    """
    with warn_on_error("the estimate of the trials' memory"):
        per_trial = estimate_config_needs(configs).estimate_host_bytes()
        if per_trial is None:
            return None
        usable = max(0.0, memory.available - (1 - RAY_OOM_THRESHOLD) * memory.limit - SWEEP_OVERHEAD_BYTES)
        fitting = max(1, int(usable // per_trial))
        possible = min(len(configs), max(compute_local_concurrency(config, None) for config in configs))
        notice = (
            f"{pluralize(fitting, 'trial')} at a time instead of {possible}: each needs about "
            f"{format_bytes(per_trial)} of memory, and {format_bytes(usable)} is available for trials "
            "(--concurrency overrides this)"
        )
        return MemoryLimit(fitting, notice if fitting < possible else "")
    return None
