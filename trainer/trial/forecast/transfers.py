"""Estimates what a large trial needs of the links between its GPUs, and of its disk."""

from minrl.config import TrialConfig
from minrl.core.machine_check import format_bytes
from minrl.core.values import pluralize
from minrl.trainer.trial.forecast.compute_time import StepWork, count_update_passes
from minrl.trainer.trial.forecast.memory import computes_in_bfloat16

SLOW_LINK_BYTES_PER_S = 25e9  # PCIe 4.0, or a network of 200 Gbit/s
MIN_NOTED_DELAY = 0.1  # of a step's time
MIN_NOTED_DISK_BYTES_PER_S = 50e6  # nearly all disks are faster
GRADIENT_BYTES = 4


def count_transferred_bytes(config: TrialConfig, parameters: int, trained: int, work: StepWork) -> float:
    """What each rank receives from the others in the updates of one step. trained: the parameters with gradients."""
    engine, updates = config.engine, config.trainer.updates_per_step
    passes = count_update_passes(config, work)
    weight_bytes = 2 if computes_in_bfloat16(config) else 4
    if engine.zero_stage == 3:  # the forward and the backward pass each gather the weights
        total = passes * (2 * weight_bytes * parameters + GRADIENT_BYTES * trained)
    elif engine.zero_stage:
        total = trained * ((passes if engine.zero_stage == 2 else updates) * GRADIENT_BYTES + updates * weight_bytes)
    else:  # an all-reduce moves each value twice
        total = updates * 2 * GRADIENT_BYTES * trained
    return total * (engine.ranks - 1) / engine.ranks


def describe_link_needs(transferred: float, step_seconds: float) -> list[str]:
    """A line if slow links would delay a step noticeably. The estimated time has NVLink's delay already."""
    delay = transferred / SLOW_LINK_BYTES_PER_S / step_seconds
    if delay < MIN_NOTED_DELAY:
        return []
    return [
        f"the time assumes NVLink: each GPU receives {format_bytes(transferred)} in a step. Over PCIe, or between "
        f"nodes with 200 Gbit/s, a step takes up to {delay:.0%} longer"
    ]


def describe_disk_speed_needs(config: TrialConfig, checkpoint_bytes: float, step_seconds: float) -> list[str]:
    """A line if an ordinary disk may not finish a checkpoint before the next one is due."""
    every = config.trainer.checkpoint_every
    speed = checkpoint_bytes / (every * step_seconds)
    if speed < MIN_NOTED_DISK_BYTES_PER_S or config.trainer.steps <= every:
        return []
    return [
        f"the disk must write {speed / 1e6:,.0f} MB/s for each running trial: a checkpoint of "
        f"{format_bytes(checkpoint_bytes)} is due every {pluralize(every, 'step')}. If it is slower, raise "
        "trainer.checkpoint_every"
    ]
