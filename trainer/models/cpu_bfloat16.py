"""Fast bfloat16 matrix products on processors without instructions for them.

There, PyTorch's own kernels are several times slower than in float32. A bfloat16 product adds in float32 and rounds its
result once. So the float32 kernel gives the same numbers, except for the order of its sums.
"""

from __future__ import annotations

import warnings
from functools import cache, partial
from typing import Any

import torch
from torch import Tensor

MATMUL_OPS = ("mm", "addmm", "bmm")
MAX_COPY_NUMEL = 2**20  # numbers; a larger matrix is converted in parts, which stay in the cache


def speed_up_cpu_bfloat16(dtype: torch.dtype, device: torch.device) -> None:
    """Replaces the slow kernels for the rest of this process, if `dtype` on `device` would use them."""
    if dtype is torch.bfloat16 and device.type == "cpu" and not _has_fast_kernels():
        _replace_kernels()


def _has_fast_kernels() -> bool:
    return bool(torch.backends.mkldnn.is_available() and torch.ops.mkldnn._is_mkldnn_bf16_supported())


@cache  # also keeps the library alive, whose end would restore the old kernels
def _replace_kernels() -> torch.library.Library:
    library = torch.library.Library("aten", "IMPL")
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", message="(?s).*Overriding a previously registered kernel")
        for name in MATMUL_OPS:
            original = torch.library.get_kernel(f"aten::{name}", "CPU")
            library.impl(name, partial(_matmul_in_float32, original), "CPU", with_keyset=True)
    return library


def _matmul_in_float32(kernel: Any, dispatch_keys: Any, *operands: Tensor, **factors: float) -> Any:
    if any(operand.dtype is not torch.bfloat16 for operand in operands):
        return kernel.call_boxed(dispatch_keys, *operands, **factors)
    if len(operands) == 2 and operands[1].dim() == 2 and operands[0].numel() < MAX_COPY_NUMEL < operands[1].numel():
        left = operands[0].float()
        parts = operands[1].split(max(1, MAX_COPY_NUMEL // len(operands[1])), dim=1)
        return torch.cat([kernel.call_boxed(dispatch_keys, left, part.float()).bfloat16() for part in parts], dim=1)
    return kernel.call_boxed(dispatch_keys, *(operand.float() for operand in operands), **factors).bfloat16()
