"""A linear layer of the built-in sampler."""

from collections.abc import Sequence

import torch
from torch import Tensor, nn

from minrl.trainer.models.adapter_weights import LoraAdapter, linear_with_adapter, stack_adapters
from minrl.trainer.models.cpu_kernels import multiply_by_weight, pack_weight
from minrl.trainer.models.lora import get_weight_and_adapter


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
        if self._adapter is None:
            self._weight = pack_weight(self._weight)

    def __call__(self, x: Tensor) -> Tensor:
        if self._adapter is not None:
            return linear_with_adapter(x, self._weight, self._bias, self._adapter)
        return multiply_by_weight(x, self._weight, self._bias)


def _bias_or_zeros(layer: nn.Linear) -> Tensor:
    return layer.weight.new_zeros(layer.out_features) if layer.bias is None else layer.bias.detach()
