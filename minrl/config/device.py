"""Chooses a trial's device by what the trial reserves, not by what its process can see.

A CPU trial must not use a GPU of its machine. It would share the GPU with all other trials there, compute in bfloat16
although its id means float32, and resume a checkpoint from a CPU.
"""

import importlib
import logging
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from importlib.util import find_spec

import torch

from minrl.config import TrialConfig
from minrl.config.machine import check_gpu_driver

log = logging.getLogger(__name__)

_peak_gpu_bytes = 0


def runs_on_gpu(config: TrialConfig) -> bool:
    """Whether the trial reserves GPUs and the machine has a CUDA device."""
    return config.resources.gpus > 0 and torch.cuda.is_available()


def pick_device(config: TrialConfig) -> torch.device:
    """The device for the trial's models. Raises `MissingError` if the machine has GPUs that PyTorch cannot use."""
    if not runs_on_gpu(config):
        check_gpu_driver(config)
        return torch.device("cpu")
    hide_broken_flash_attn()
    # PyTorch prefers cuDNN's attention on recent GPUs. It prepares for each new shape, which in sampling is every
    # token.
    torch.backends.cuda.enable_cudnn_sdp(False)
    # cuBLAS may otherwise round partial sums to bfloat16, which distorts the small output of a LoRA adapter.
    torch.backends.cuda.matmul.allow_bf16_reduced_precision_reduction = False
    return torch.device("cuda")


def update_peak_gpu_memory() -> int:
    """Measures the GPU memory in use, and returns its peak in bytes since the last reset; 0 without a GPU.

    Call it before memory is freed. torch's own peak would include memory that vLLM has released in its sleep mode, and
    could exceed the GPU's.
    """
    global _peak_gpu_bytes
    if torch.cuda.is_available():
        free, total = torch.cuda.mem_get_info()
        _peak_gpu_bytes = max(_peak_gpu_bytes, total - free)
    return _peak_gpu_bytes


def reset_peak_gpu_memory() -> None:
    global _peak_gpu_bytes
    _peak_gpu_bytes = 0


@cache
def hide_broken_flash_attn() -> str | None:
    """If flash-attn is installed and fails to import, warns and returns the error. It then counts as not installed.

    vLLM also imports flash-attn, and tolerates only its absence. A build for another PyTorch would end the trial.
    """
    if find_spec("flash_attn") is None:
        return None
    try:
        importlib.import_module("flash_attn")
    except Exception as error:  # of a compiled extension, so it can have any type
        sys.modules["flash_attn"] = None  # type: ignore[assignment]
        log.warning("flash-attn fails to import (%s), so minrl does not use it: run `make flash-attn`", error)
        return repr(error)
    return None


def configure_determinism(config: TrialConfig) -> None:
    """Makes torch use deterministic kernels if `trainer.deterministic` is set.

    An operation without such a kernel, like `cumsum` on a GPU, logs a warning, and `trainer.trial.determinism_check`
    tests the results. cuBLAS reads its variable at its first product, so this process must not have used it before.
    """
    deterministic = config.trainer.deterministic
    torch.use_deterministic_algorithms(deterministic, warn_only=True)
    if deterministic and runs_on_gpu(config):
        os.environ.setdefault("CUBLAS_WORKSPACE_CONFIG", ":4096:8")
        os.environ.setdefault("FLASH_ATTENTION_DETERMINISTIC", "1")  # read by transformers for flash-attn


@contextmanager
def deterministic_backward() -> Iterator[None]:
    """Turns off `warn_only` during a backward pass, because fused attention is deterministic only without it."""
    if not torch.are_deterministic_algorithms_enabled():
        yield
        return
    torch.use_deterministic_algorithms(True)
    try:
        yield
    finally:
        torch.use_deterministic_algorithms(True, warn_only=True)
