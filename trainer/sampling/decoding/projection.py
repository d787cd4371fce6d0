"""A linear layer of the built-in sampler."""

from __future__ import annotations

from collections.abc import Sequence

import torch
from torch import Tensor, nn
from torch.nn import functional

from minrl.trainer.models.adapter_weights import LoraAdapter, linear_with_adapter, stack_adapters
from minrl.trainer.models.lora import get_weight_and_adapter

# A CPU multiplies a few rows faster if oneDNN has rearranged the weight once. For small weights, that does not pay.
MIN_PACKED_WEIGHT = 2**18  # numbers
TYPICAL_ROWS = 16  # oneDNN chooses its layout for this many, and accepts any number


class FusedLinear:
    """Computes several linear `layers` of the same input as one, in `dtype`. `order` rearranges their outputs."""

    def __init__(self, layers: Sequence[nn.Linear], dtype: torch.dtype, order: Tensor | None = None) -> None:
        rows = slice(None) if order is None else order
        weights, adapters = zip(*map(get_weight_and_adapter, layers), strict=True)
        self._weight = (weights[0] if len(weights) == 1 else torch.cat(weights)).to(dtype)[rows]
        self._bias = None
        if any(layer.bias is not None for layer in layers):
            self._bias = torch.cat([_bias_or_zeros(layer) for layer in layers]).to(dtype)[rows]
        self._adapter = None
        if adapters[0] is not None:
            down, up = stack_adapters(adapters)
            self._adapter = LoraAdapter(down, up[rows])
        if _packing_is_faster(self._weight):
            self._weight = torch.ops.mkldnn._reorder_linear_weight(self._weight, TYPICAL_ROWS)

    def __call__(self, x: Tensor) -> Tensor:
        if self._adapter is not None:
            return linear_with_adapter(x, self._weight, self._bias, self._adapter)
        if self._weight.is_mkldnn:
            output: Tensor = torch.ops.mkldnn._linear_pointwise(x, self._weight, self._bias, "none", [], "")
            return output
        return functional.linear(x, self._weight, self._bias)


def _packing_is_faster(weight: Tensor) -> bool:
    if not (weight.device == torch.device("cpu") and weight.dtype is torch.float32):
        return False
    is_x86 = torch.backends.cpu.get_cpu_capability().startswith("AVX")
    return is_x86 and torch.backends.mkldnn.is_available() and weight.numel() >= MIN_PACKED_WEIGHT


def _bias_or_zeros(layer: nn.Linear) -> Tensor:
    return layer.weight.new_zeros(layer.out_features) if layer.bias is None else layer.bias.detach()
