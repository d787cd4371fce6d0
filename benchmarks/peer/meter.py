"""Measures the processor and wall time of a process by phase, and its peak memory."""

import resource
import time
from pathlib import Path
from typing import Any

import torch


class PhaseMeter:
    """Adds up CPU time and wall time by phase, from the last call of `begin`."""

    def __init__(self, device: str) -> None:
        self._cuda = device == "cuda"
        self._phase = ""
        self._since = (0.0, 0.0)
        self.processor: dict[str, float] = {}
        self.wall: dict[str, float] = {}

    def begin(self, phase: str) -> None:
        self.processor, self.wall = {}, {}
        self._phase, self._since = phase, self._now()

    def enter(self, phase: str) -> None:
        """Ends the current phase and starts another. A phase can be entered several times."""
        now = self._now()
        for seconds_by_phase, before, after in zip((self.processor, self.wall), self._since, now, strict=True):
            seconds_by_phase[self._phase] = seconds_by_phase.get(self._phase, 0.0) + after - before
        self._phase, self._since = phase, now

    def totals(self) -> dict[str, Any]:
        """Ends the last phase, and returns all results."""
        self.enter("")
        return {
            "processor": sum(self.processor.values()),
            "wall": sum(self.wall.values()),
            "phases": self.wall if self._cuda else self.processor,
            "peak_mib": peak_memory_mib(self._cuda),
        }

    def _now(self) -> tuple[float, float]:
        if self._cuda:
            torch.cuda.synchronize()
        return time.process_time(), time.perf_counter()


def peak_memory_mib(cuda: bool) -> float:
    """The peak memory in MiB since `reset_peak_mib`: of tensors on a GPU, otherwise the process's resident memory."""
    if cuda:
        return torch.cuda.max_memory_allocated() / 2**20
    try:
        lines = Path("/proc/self/status").read_text().splitlines()
        return int(next(line for line in lines if line.startswith("VmHWM")).split()[1]) / 1024
    except OSError, StopIteration:
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024


def reset_peak_mib(cuda: bool) -> float:
    """Resets the peak, and returns the memory in use now, in MiB, for comparison with later peaks."""
    if cuda:
        torch.cuda.reset_peak_memory_stats()
    else:
        try:
            Path("/proc/self/clear_refs").write_text("5")
        except OSError:
            return 0.0  # not supported everywhere; the peak is then that since the process started
    return peak_memory_mib(cuda)
