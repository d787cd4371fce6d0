"""What DeepSpeed allocates if it offloads the optimizer. `tests/trainer/engines/test_offloading.py` counts it."""

import math

from minrl.config import TrialConfig
from minrl.config.choices import Offload


def estimate_offloaded_bytes(config: TrialConfig, trained: int, largest: int, weight_bytes: int) -> float:
    """The host's memory of all ranks, for `trained` parameters of `weight_bytes` each. Frozen weights are extra.

    largest: the values of the largest trained parameter.
    """
    engine = config.engine
    optimizer = 16 * trained  # in float32: weight, gradient, and two moments
    if engine.zero_stage < 3:
        # New weights pass through a copy, and each rank has a buffer for one gradient.
        transfers = weight_bytes * (trained + engine.ranks * largest)
        sums_on_host = engine.zero_stage == 2 and weight_bytes == 4
        return optimizer + transfers + (4 * trained if sums_on_host else 0)
    weights = weight_bytes * trained / engine.ranks if engine.offload is Offload.all else 0
    if weights and config.resources.gpus:  # DeepSpeed always pins these, and PyTorch rounds their size up
        weights = 2 ** math.ceil(math.log2(weights))
    return optimizer + 4 * trained + engine.ranks * weights  # ZeRO-3 sums micro-batches on the host


def estimate_gradient_sum_bytes(config: TrialConfig, trained: int, weight_bytes: int) -> float:
    """What stays on each GPU in spite of offloading: ZeRO 1 and 2 sum micro-batches there, in float32."""
    whole = 4 * trained if config.engine.zero_stage == 1 else 0
    has_summed_shard = config.engine.zero_stage < 3 and weight_bytes == 2
    return whole + (4 * trained / config.engine.ranks if has_summed_shard else 0)
