"""Fast matrix products on a CPU, for training, scoring and sampling.

PyTorch's own kernels are slow in two cases, and it has no switch for either:

- In float32 it calls Intel's MKL, which uses AVX-512 only on Intel's processors. On others, oneDNN is twice as fast.
- In bfloat16, a processor without instructions for it is several times slower than in float32. A bfloat16 product adds
  in float32 and rounds its result once, so the float32 kernel can take its place.

The numbers stay the same, except for the order of sums. The choice depends only on the type of processor and on the
sizes, so results repeat.
"""

import warnings
from functools import cache, partial
from typing import Any

import torch
from torch import Tensor

MIN_ONEDNN_PRODUCTS = 2**22  # multiplications; a call of oneDNN takes longer to start
MIN_PACKED_WEIGHT = 2**16  # numbers; for smaller weights, rearranging does not pay
TYPICAL_ROWS = 16  # oneDNN chooses the layout of a packed weight for this many, and accepts any number
MAX_COPY_NUMEL = 2**20  # numbers; a larger matrix is converted to float32 in parts, which stay in the cache


def use_fast_cpu_kernels(dtype: torch.dtype, device: torch.device) -> None:
    """Replaces the slow kernels for the rest of this process, if `dtype` on `device` would use them."""
    if device.type != "cpu":
        return
    needs_float32 = dtype is torch.bfloat16 and not _has_bfloat16_kernels()
    if needs_float32:
        _replace_kernel("bmm")
    if needs_float32 or _is_onednn_faster():
        _replace_kernel("mm")
        _replace_kernel("addmm")


def pack_weight(weight: Tensor) -> Tensor:
    """The weight in the form that `multiply_by_weight` reads fastest for a few rows. Only that function takes it."""
    is_float32_on_cpu = weight.device == torch.device("cpu") and weight.dtype is torch.float32
    if is_float32_on_cpu and weight.numel() >= MIN_PACKED_WEIGHT and _has_onednn("AVX"):
        packed: Tensor = torch.ops.mkldnn._reorder_linear_weight(weight, TYPICAL_ROWS)
        return packed
    return weight


def multiply_by_weight(x: Tensor, weight: Tensor, bias: Tensor | None = None) -> Tensor:
    """`functional.linear` for a result of `pack_weight`, without a gradient."""
    return _onednn_linear(x, weight, bias) if weight.is_mkldnn else torch.nn.functional.linear(x, weight, bias)


def _onednn_linear(x: Tensor, weight: Tensor, bias: Tensor | None = None) -> Tensor:
    output: Tensor = torch.ops.mkldnn._linear_pointwise.default(x, weight, bias, "none", [], "")
    return output


def _has_onednn(instructions: str) -> bool:
    return torch.backends.mkldnn.is_available() and torch.backends.cpu.get_cpu_capability().startswith(instructions)


@cache
def _is_onednn_faster() -> bool:
    return _has_onednn("AVX512") and "AMD" in str(torch.cpu.get_capabilities()["cpu_name"])


@cache
def _has_bfloat16_kernels() -> bool:
    return bool(torch.backends.mkldnn.is_available() and torch.ops.mkldnn._is_mkldnn_bf16_supported())


@cache  # also keeps the library alive, whose end would restore the old kernel
def _replace_kernel(name: str) -> torch.library.Library:
    library, original = torch.library.Library("aten", "IMPL"), torch.library.get_kernel(f"aten::{name}", "CPU")
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", message="(?s).*Overriding a previously registered kernel")
        library.impl(name, partial(_multiply, original), "CPU", with_keyset=True)
    return library


def _multiply(kernel: Any, dispatch_keys: Any, *operands: Tensor, **factors: float) -> Any:
    """The operands are those of mm, bmm or addmm, so the last two are the matrices."""
    *added, left, right = operands
    if any(operand.dtype is not right.dtype for operand in operands):  # an error, which PyTorch reports
        return kernel.call_boxed(dispatch_keys, *operands, **factors)
    if right.dtype is torch.bfloat16 and not _has_bfloat16_kernels():
        multiply = partial(_multiply, kernel, dispatch_keys)
        if not added and right.dim() == 2 and left.numel() < MAX_COPY_NUMEL < right.numel():
            rows, parts = left.float(), right.split(max(1, MAX_COPY_NUMEL // len(right)), dim=1)
            return torch.cat([multiply(rows, part.float()).bfloat16() for part in parts], dim=1)
        return multiply(*(operand.float() for operand in operands), **factors).bfloat16()
    if right.dtype is torch.float32 and not factors and _suits_onednn(left, right):
        product = _onednn_linear(left, right.t())
        return product.add_(*added) if added else product
    return kernel.call_boxed(dispatch_keys, *operands, **factors)


def _suits_onednn(left: Tensor, right: Tensor) -> bool:
    """oneDNN is fast only if `right` has no gaps."""
    if left.dim() != 2 or right.dim() != 2 or left.numel() * right.shape[1] < MIN_ONEDNN_PRODUCTS:
        return False
    is_dense = right.is_contiguous() or right.t().is_contiguous()
    return is_dense and left.shape[1] == right.shape[0] and _is_onednn_faster()
