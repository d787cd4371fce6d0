"""Measures and frees the memory of a process that runs several trials, one after the other."""

import contextlib
import gc
import re
import resource
import sys
from pathlib import Path

import psutil
import torch

from minrl.config import TrialConfig
from minrl.config.device import reset_peak_gpu_memory, runs_on_gpu, update_peak_gpu_memory
from minrl.config.schema import shares_gpu
from minrl.core import keys
from minrl.core.allocator import keep_freed_memory, release_memory, stop_keeping_freed_memory
from minrl.core.errors import MachineError
from minrl.core.host import read_host_memory
from minrl.trainer.trial.machine_needs import find_local_misfits

TIGHT_MEMORY_SHARE = 0.5  # share of the host's memory that a trial holds before its first step


def free_memory_and_reset_peak(config: TrialConfig) -> None:
    """Frees what an earlier trial has left, and restarts the measurement of the peak. Call it before a trial."""
    gc.collect()
    release_memory()
    keep_freed_memory()
    reset_peak_gpu_memory()
    if runs_on_gpu(config):
        return
    with contextlib.suppress(OSError):  # not supported everywhere; then the peak is that of the whole process
        Path("/proc/self/clear_refs").write_text("5")


def release_eagerly_if_low(config: TrialConfig) -> None:
    """If the models fill much of the host's memory, the process gives freed tensors back at once from now on.

    Otherwise the pieces that `release_memory` describes add up within one update: to 0.1 GiB for each layer of a model
    with 1.7 B parameters. Giving them back makes an update about a quarter slower.
    """
    if runs_on_gpu(config) or _resident_bytes() < TIGHT_MEMORY_SHARE * read_host_memory().limit:
        return
    stop_keeping_freed_memory()


def explain_out_of_memory(error: Exception, config: TrialConfig) -> MachineError | None:
    """An error with advice if `error` means that memory has run out, on any device. Otherwise None."""
    share = config.rollout.gpu_memory_utilization
    if share and "out of memory" in str(error) and "cumem_allocator" in str(error):  # vLLM could not wake up
        share = max(round(share * 0.75, 2), 0.01)
        return MachineError(
            f"out of memory, as vLLM took back its share of the GPU: add rollout.gpu_memory_utilization={share} and "
            "run the same command again to resume"
        )
    if not isinstance(error, MemoryError | torch.OutOfMemoryError) and "can't allocate memory" not in str(error):
        return None
    if misfits := find_local_misfits([config]):  # smaller micro-batches alone may not be enough
        return MachineError(f"out of memory: {misfits[0].text}")
    settings = f"engine.micro_batch_tokens={max(config.engine.micro_batch_tokens // 2, 1)}"
    if config.resources.gpus and not config.engine.gradient_checkpointing:  # one sequence may fill a micro-batch
        settings += " engine.gradient_checkpointing=true"
    if config.rollout.traits.reserves_memory and not (config.rollout.sleep or shares_gpu(config)):
        settings += " rollout.sleep=true"
    return MachineError(
        f"out of memory: add {settings} and run the same command again to resume. "
        "docs/troubleshooting.md lists more settings that save memory"
    )


def measure_peak_memory(config: TrialConfig) -> dict[str, float]:
    """The peak memory since `free_memory_and_reset_peak`: of the GPU if there is one, else of this process.

    The GPU is measured after each step, and whenever vLLM or torch is about to free its memory for the other.
    """
    if runs_on_gpu(config):
        return {keys.PERF_PEAK_MEMORY: update_peak_gpu_memory() / 2**30}
    return {keys.PERF_PEAK_MEMORY: _peak_resident_bytes() / 2**30}


def _resident_bytes() -> int:
    """The bytes that this process holds now. On a Linux without /proc, its peak stands in for them."""
    try:
        return int(psutil.Process().memory_info().rss)
    except psutil.Error, OSError:
        return _peak_resident_bytes()


def _peak_resident_bytes() -> int:
    """The peak resident memory in bytes. Without Linux's /proc, as on a Mac, it cannot be reset."""
    try:
        status = Path("/proc/self/status").read_text()
    except OSError:
        status = ""
    match = re.search(r"^VmHWM:\s+(\d+) kB$", status, re.MULTILINE)
    if match:
        return int(match[1]) * 1024
    # On Linux, this would include the memory of the process that started this one, and it never resets.
    max_rss = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    return max_rss if sys.platform == "darwin" else max_rss * 1024
