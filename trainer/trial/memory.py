"""Measures and frees the memory of a process that runs several trials, one after the other."""

from __future__ import annotations

import contextlib
import ctypes
import gc
import re
import resource
import sys
from pathlib import Path

import psutil
import torch

from minrl.core import keys
from minrl.core.errors import MachineError
from minrl.trainer.config import TrialConfig
from minrl.trainer.config.device import on_gpu
from minrl.trainer.config.machine import total_memory

TIGHT = 0.5  # share of the host's memory that a trial holds before its first step
M_MMAP_THRESHOLD = -3  # the option of mallopt for the size from which a freed block goes back to the system at once
LARGE_BLOCK = 2**20  # bytes

_used: list[int] = []  # bytes of the GPU: the maximum since `start_afresh`


def start_afresh(config: TrialConfig) -> None:
    """Frees what an earlier trial has left, and restarts the measurement of the peak. Call it before a trial."""
    gc.collect()
    give_back()
    _used.clear()
    if on_gpu(config):
        return
    with contextlib.suppress(OSError):  # not supported everywhere; then the peak is that of the whole process
        Path("/proc/self/clear_refs").write_text("5")


def give_back() -> None:
    """Returns freed memory to the system.

    The C library keeps freed tensors of up to 32 MB, in pieces between those in use. After a trial with 135 M
    parameters, this was two gigabytes, which the next trial did not reuse.
    """
    with contextlib.suppress(OSError, AttributeError):  # only GNU's C library has this function
        ctypes.CDLL(None).malloc_trim(0)


def spare_if_tight(config: TrialConfig) -> None:
    """If the models fill much of the host's memory, the process gives freed tensors back at once from now on.

    Otherwise the pieces that `give_back` describes add up within one update: to 0.1 GiB for each layer of a model with
    1.7 B parameters. Giving them back makes an update about a quarter slower.
    """
    if on_gpu(config) or _resident() < TIGHT * total_memory():
        return
    with contextlib.suppress(OSError, AttributeError):  # only GNU's C library has this function
        ctypes.CDLL(None).mallopt(M_MMAP_THRESHOLD, LARGE_BLOCK)
    give_back()


def shortage(error: Exception, config: TrialConfig) -> MachineError | None:
    """Says what to do if memory has run out, which every device reports with another `error`. Otherwise None."""
    if "out of memory" in str(error) and "cumem_allocator" in str(error):  # vLLM could not wake up
        less = max(round(config.rollout.gpu_memory_utilization * 0.75, 2), 0.01)
        return MachineError(
            f"out of memory, as vLLM took back its share of the GPU: add rollout.gpu_memory_utilization={less} and "
            "run the same command again to resume"
        )
    if not isinstance(error, MemoryError | torch.OutOfMemoryError) and "can't allocate memory" not in str(error):
        return None
    fewer = max(config.engine.micro_batch_tokens // 2, 1)
    return MachineError(
        f"out of memory: add engine.micro_batch_tokens={fewer} and run the same command again to resume. "
        "docs/troubleshooting.md lists more settings that save memory"
    )


def peak(config: TrialConfig) -> dict[str, float]:
    """The peak memory since `start_afresh`: of the GPU if there is one, else of this process.

    The GPU is measured after each step, while torch still holds what the step has used. torch's own peak would include
    memory that vLLM has released in its sleep mode, and could exceed the GPU's.
    """
    if on_gpu(config):
        free, total = torch.cuda.mem_get_info()
        _used[:] = [max([total - free, *_used])]
        return {keys.PERF_PEAK_MEMORY: _used[0] / 2**30}
    return {keys.PERF_PEAK_MEMORY: _peak_of_process() / 2**30}


def _resident() -> int:
    """The bytes that this process holds now. On a Linux without /proc, its peak stands in for them."""
    try:
        return int(psutil.Process().memory_info().rss)
    except (psutil.Error, OSError):
        return _peak_of_process()


def _peak_of_process() -> int:
    """In bytes. Without Linux's /proc, as on a Mac, it is the peak of the process's whole life."""
    try:
        status = Path("/proc/self/status").read_text()
    except OSError:
        status = ""
    found = re.search(r"^VmHWM:\s+(\d+) kB$", status, re.MULTILINE)
    if found:
        return int(found[1]) * 1024
    # On Linux, this would include the memory of the process that started this one, and it never resets.
    largest = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    return largest if sys.platform == "darwin" else largest * 1024
