"""Records what a trial uses of its machine, in the trial's folder.

MLflow's own monitor writes directly to a store, which offline trials and most workers cannot do. The metrics have its
names, so its pages show them.
"""

import json
import logging
import os
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict
from functools import cached_property
from pathlib import Path

from minrl.core.gpus import read_visible_gpus
from minrl.core.repeater import PeriodicThread
from minrl.records.directory import MetricLine

SYSTEM_FILE = "system.jsonl"
SWITCH_VARIABLE = "MLFLOW_ENABLE_SYSTEM_METRICS_LOGGING"
# The pause between two samples grows, so that both short and long trials get a useful number of them.
FIRST_PAUSE_S, LONGEST_PAUSE_S, PAUSE_GROWTH = 1.0, 60.0, 1.3
MEGABYTE = 1e6

log = logging.getLogger(__name__)


@contextmanager
def record_system_metrics(trial: Path, has_gpus: bool) -> Iterator[None]:
    """Takes samples in a thread while the block runs."""
    if os.environ.get(SWITCH_VARIABLE, "").lower() in ("false", "0"):
        yield
        return
    with PeriodicThread(_SystemSampler(trial, has_gpus).sample_if_due, FIRST_PAUSE_S, "records system metrics"):
        yield


def read_system_metrics(trial: Path) -> list[MetricLine]:
    """The samples of all attempts. Their steps count them."""
    lines = []
    with suppress(FileNotFoundError):
        for text in (trial / SYSTEM_FILE).read_bytes().splitlines():
            with suppress(ValueError, TypeError):  # a crash has cut it off
                lines.append(MetricLine(**json.loads(text)))
    return lines


class _SystemSampler:
    def __init__(self, trial: Path, has_gpus: bool) -> None:
        self._trial, self._has_gpus = trial, has_gpus
        self._step = len(read_system_metrics(trial))
        self._pause_s = FIRST_PAUSE_S
        self._due_at = 0.0

    @cached_property
    def _gpu_ids(self) -> list[str]:
        """Read once, because that starts nvidia-smi."""
        return list(read_visible_gpus())

    def sample_if_due(self) -> None:
        if time.monotonic() < self._due_at:
            return
        self._due_at = time.monotonic() + self._pause_s
        self._pause_s = min(self._pause_s * PAUSE_GROWTH, LONGEST_PAUSE_S)
        measured = measure_host()
        if self._has_gpus:
            try:
                measured |= measure_gpus(self._gpu_ids)
            except Exception as error:  # the package or the driver may be missing
                log.info("the system metrics lack the GPUs, which need the package nvidia-ml-py: %r", error)
                self._has_gpus = False
        metrics = {f"system/{name}": round(value, 1) for name, value in measured.items()}
        line = MetricLine(self._step, time.time_ns() // 1_000_000, metrics)
        with suppress(OSError), open(self._trial / SYSTEM_FILE, "a") as file:  # the trial reports a full disk itself
            file.write(f"{json.dumps(asdict(line))}\n")
            self._step += 1


def measure_host() -> dict[str, float]:
    """The memory of this process and its children, and the memory and processor load of the whole machine."""
    import psutil  # only here, because the small installation lacks it

    resident = 0
    for process in (psutil.Process(), *psutil.Process().children(recursive=True)):
        with suppress(psutil.Error):  # it has just ended
            resident += process.memory_info().rss
    return {
        "trial_memory_usage_megabytes": resident / MEGABYTE,
        "system_memory_usage_megabytes": psutil.virtual_memory().used / MEGABYTE,
        "cpu_utilization_percentage": psutil.cpu_percent(interval=0.1),
    }


def measure_gpus(gpu_ids: Iterable[str]) -> dict[str, float]:
    """Memory, load and power of these GPUs, numbered from 0."""
    import pynvml

    pynvml.nvmlInit()
    metrics = {}
    for index, device in enumerate(gpu_ids):
        if device.isdecimal():
            handle = pynvml.nvmlDeviceGetHandleByIndex(int(device))
        else:
            handle = pynvml.nvmlDeviceGetHandleByUUID(device)
        metrics[f"gpu_{index}_memory_usage_megabytes"] = pynvml.nvmlDeviceGetMemoryInfo(handle).used / MEGABYTE
        with suppress(pynvml.NVMLError):  # a partition of a GPU reports neither
            metrics[f"gpu_{index}_utilization_percentage"] = pynvml.nvmlDeviceGetUtilizationRates(handle).gpu
            metrics[f"gpu_{index}_power_usage_watts"] = pynvml.nvmlDeviceGetPowerUsage(handle) / 1000
    return metrics
