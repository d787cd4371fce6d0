"""Chooses a trial's device by what the trial reserves, not by what its process can see.

A CPU trial must not use a GPU of its machine. It would share the GPU with all other trials there, compute in bfloat16
although its id means float32, and resume a checkpoint from a CPU.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import torch

from minrl.core.errors import MissingError
from minrl.trainer.config import TrialConfig

DRIVER = Path("/sys/module/nvidia/version")

_most_used = 0


def on_gpu(config: TrialConfig) -> bool:
    """Whether the trial reserves GPUs and the machine has a CUDA device."""
    return config.resources.gpus > 0 and torch.cuda.is_available()


def pick_device(config: TrialConfig) -> torch.device:
    """The device for the trial's models. Raises `MissingError` if the machine has GPUs that PyTorch cannot use."""
    if not on_gpu(config):
        if config.resources.gpus > 0 and torch.cuda.device_count() > 0:  # the driver counts these, not CUDA
            raise MissingError(
                f"PyTorch {torch.__version__} cannot use the GPU with NVIDIA driver {_driver()}: update the driver, or "
                f"install a build of PyTorch for an earlier CUDA than {torch.version.cuda}"
            )
        return torch.device("cpu")
    # PyTorch prefers cuDNN's attention on recent GPUs. It prepares for each new shape, which in sampling is every
    # token.
    torch.backends.cuda.enable_cudnn_sdp(False)
    return torch.device("cuda")


def note_gpu_memory() -> int:
    """The most bytes of the GPU that were in use at any call since `forget_gpu_memory`; 0 without a GPU.

    Call it before memory is freed. torch's own peak would include memory that vLLM has released in its sleep mode, and
    could exceed the GPU's.
    """
    global _most_used
    if torch.cuda.is_available():
        free, total = torch.cuda.mem_get_info()
        _most_used = max(_most_used, total - free)
    return _most_used


def forget_gpu_memory() -> None:
    global _most_used
    _most_used = 0


def _driver() -> str:
    try:
        return DRIVER.read_text().strip()
    except OSError:
        return "of this machine"


def ask_for_same_bits(config: TrialConfig) -> None:
    """Makes torch use deterministic kernels if `trainer.deterministic` is set.

    An operation without such a kernel, like `cumsum` on a GPU, logs a warning, and `trainer.trial.determinism_check`
    tests the results. cuBLAS reads its variable at its first product, so this process must not have used it before.
    """
    wanted = config.trainer.deterministic
    torch.use_deterministic_algorithms(wanted, warn_only=True)
    if wanted and on_gpu(config):
        os.environ.setdefault("CUBLAS_WORKSPACE_CONFIG", ":4096:8")
        os.environ.setdefault("FLASH_ATTENTION_DETERMINISTIC", "1")  # read by transformers for flash-attn


@contextmanager
def same_bits_backward() -> Iterator[None]:
    """Makes torch's fused attention deterministic in a backward pass. It is so only if other kernels raise an error."""
    if not torch.are_deterministic_algorithms_enabled():
        yield
        return
    torch.use_deterministic_algorithms(True)
    try:
        yield
    finally:
        torch.use_deterministic_algorithms(True, warn_only=True)
