"""A linear layer of the built-in sampler."""

from __future__ import annotations

from collections.abc import Sequence

import torch
from torch import Tensor, nn
from torch.nn import functional

from minrl.trainer.policy.adapter_weights import Adapter, adapted_linear, stack_adapters
from minrl.trainer.policy.lora import weight_and_adapter


class Projection:
    """Computes several linear `layers` of the same input as one, in `dtype`. `order` rearranges their outputs."""

    def __init__(self, layers: Sequence[nn.Linear], dtype: torch.dtype, order: Tensor | None = None) -> None:
        rows = slice(None) if order is None else order
        weights, adapters = zip(*map(weight_and_adapter, layers), strict=True)
        self._weight = (weights[0] if len(weights) == 1 else torch.cat(weights)).to(dtype)[rows]
        self._bias = None
        if any(layer.bias is not None for layer in layers):
            self._bias = torch.cat([_bias_or_zeros(layer) for layer in layers]).to(dtype)[rows]
        self._adapter = None
        if adapters[0] is not None:
            down, up = stack_adapters(adapters)
            self._adapter = Adapter(down, up[rows])

    def __call__(self, x: Tensor) -> Tensor:
        if self._adapter is not None:
            return adapted_linear(x, self._weight, self._bias, self._adapter)
        return functional.linear(x, self._weight, self._bias)


def _bias_or_zeros(layer: nn.Linear) -> Tensor:
    return layer.weight.new_zeros(layer.out_features) if layer.bias is None else layer.bias.detach()
