"""Measures what one step cannot show by its metrics: compilation, growing memory, and tools that never ran."""

import gc
import os
from collections import defaultdict
from collections.abc import Mapping, Sequence
from itertools import pairwise

import torch
from torch._dynamo.utils import calculate_time_spent

from minrl.core.allocator import release_memory
from minrl.core.rollout import CallError, Group
from minrl.trainer.step.timer import PHASE_LABELS
from minrl.trainer.trial.rehearsal.job import process_tree_resident_bytes

MIN_GROWTH_BYTES = 4 * 2**20  # between two readings; less may come from the allocator


class CompileTimeMeter:
    """Splits the time of `torch.compile` in this process by the phases of a trial."""

    def __init__(self) -> None:
        self.seconds: dict[str, float] = defaultdict(float)
        self._phase = "start"
        self._counted_s = calculate_time_spent()["total_wall_time"]

    def begin_phase(self, message: str) -> None:
        """Switches to the phase that a progress message names. Any other message continues the current phase."""
        total_s = calculate_time_spent()["total_wall_time"]
        self.seconds[self._phase] += total_s - self._counted_s
        self._counted_s = total_s
        self._phase = next((phase for phase, text in PHASE_LABELS.items() if message.startswith(text)), self._phase)

    def seconds_in(self, phase: str) -> float:
        """The compile time in a phase. The phase "step" includes all but the evaluation."""
        phases = PHASE_LABELS.keys() - {"evaluate"} if phase == "step" else {phase}
        return sum(self.seconds[name] for name in phases)


class MemoryGrowthMeter:
    """Reads the memory in use after 1, 2, 4, 8, ... steps. Each reading needs a slow garbage collection."""

    def __init__(self) -> None:
        self.steps = 0
        self._readings: dict[str, dict[int, int]] = {"host": {}, "gpu": {}}

    def count_step(self) -> None:
        self.steps += 1
        if self.steps.bit_count() == 1:
            gc.collect()
            release_memory()
            self._readings["host"][self.steps] = process_tree_resident_bytes(os.getpid())
            self._readings["gpu"][self.steps] = torch.cuda.memory_allocated() if torch.cuda.is_initialized() else 0

    def growth_per_step(self) -> dict[str, float]:
        """The growth of memory in bytes per step, for "host" and "gpu"."""
        return {kind: steady_growth_per_step(readings) for kind, readings in self._readings.items()}


def steady_growth_per_step(bytes_by_step: Mapping[int, int]) -> float:
    """The lower slope of the last two intervals. So a single jump, or a cache that has filled up, counts as zero."""
    intervals = list(pairwise(bytes_by_step.items()))[-2:]
    changes = [(after - before, last - first) for (first, before), (last, after) in intervals]
    if len(changes) < 2 or any(grown < MIN_GROWTH_BYTES for grown, _ in changes):
        return 0.0
    return min(grown / steps for grown, steps in changes)


def list_called_tools(groups: Sequence[Group]) -> set[str]:
    """The tools whose code has run in these episodes."""
    episodes = [rollout.episode for group in groups for rollout in group.rollouts if rollout.episode is not None]
    calls = [call for episode in episodes for turn in episode.turns for call in turn.calls]
    return {call.name for call in calls if call.result is not None and call.error is not CallError.malformed}
