"""Makes vLLM's linear layers compute with the trainer's `linear_with_adapter`. Import it only inside `VllmIsolation`.

verl and prime-rl use vLLM's own LoRA. That adds the adapter's output to a rounded product, and so loses small updates.
Here, `vllm_loader` gives each linear layer an adapter before vLLM compiles the model. The adapters are updated in
place, because CUDA graphs keep their addresses.
"""

from collections.abc import Mapping
from typing import Any

import torch
from torch import Tensor
from torch.nn import functional
from vllm.model_executor.layers.linear import LinearBase, UnquantizedLinearMethod
from vllm.model_executor.models.interfaces import supports_lora

from minrl.trainer.models.adapter_weights import LoraAdapter, linear_with_adapter, stack_adapters
from minrl.trainer.sampling.vllm_weights import list_source_names


def list_adaptable_weights(model: Any) -> set[str]:
    """The weights whose adapters vLLM's `model` can apply, as `list_source_names` names them."""
    return {name for layer in _adapted_layers(model) for name in layer.adapter_sources}


@torch.inference_mode()
def set_adapters(model: Any, adapters: Mapping[str, LoraAdapter]) -> None:
    """Overwrites all adapters of vLLM's `model`. A layer without one gets zeros."""
    for layer in _adapted_layers(model):
        down, up = _stack_layer_adapters(layer, adapters)
        layer.adapter_down.copy_(down)
        layer.adapter_up.copy_(up)


@torch.inference_mode()
def find_mismatched_adapters(model: Any, adapters: Mapping[str, LoraAdapter]) -> list[str]:
    """Reads the adapters of vLLM's `model` back, and names those that differ from `adapters`."""
    names = []
    for layer in _adapted_layers(model):
        pairs = zip((layer.adapter_down, layer.adapter_up), _stack_layer_adapters(layer, adapters), strict=True)
        if not all(actual.allclose(given.to(actual), rtol=0, atol=0, equal_nan=True) for actual, given in pairs):
            names.append(f"the adapter of {layer.adapter_sources[0]}")
    return names


def _stack_layer_adapters(layer: Any, adapters: Mapping[str, LoraAdapter]) -> LoraAdapter:
    if adapters.keys().isdisjoint(layer.adapter_sources):
        return LoraAdapter(torch.zeros_like(layer.adapter_down), torch.zeros_like(layer.adapter_up))
    down, up = stack_adapters([adapters[name] for name in layer.adapter_sources])
    if spare := len(layer.adapter_down) - len(down):  # the engine was started for a higher rank
        down, up = functional.pad(down, (0, 0, 0, spare)), functional.pad(up, (0, spare))
    return LoraAdapter(down, up)


def _adapted_layers(model: Any) -> list[Any]:
    return [module for module in model.modules() if hasattr(module, "adapter_sources")]


# As an operator, it is opaque to torch.compile, which might round its product before the sum.
@torch.library.custom_op("minrl::adapted_linear", mutates_args=())
def _adapted_linear(x: Tensor, weight: Tensor, bias: Tensor | None, down: Tensor, up: Tensor) -> Tensor:
    return linear_with_adapter(x, weight, bias, LoraAdapter(down, up))


@_adapted_linear.register_fake
def _empty_output(x: Tensor, weight: Tensor, bias: Tensor | None, down: Tensor, up: Tensor) -> Tensor:
    return x.new_empty(*x.shape[:-1], weight.shape[0])


class AdaptedLinearMethod(UnquantizedLinearMethod):  # type: ignore[misc]
    def apply(self, layer: Any, x: Tensor, bias: Tensor | None = None) -> Any:
        return torch.ops.minrl.adapted_linear(x, layer.weight, bias, layer.adapter_down, layer.adapter_up)


def add_adapters(model: Any, rank: int) -> None:
    """Gives each linear layer of vLLM's `model` an adapter of zeros."""
    if not supports_lora(model):  # such a model may reorder the rows of its weights
        return
    for name, layer in model.named_modules():
        is_plain = isinstance(layer, LinearBase) and isinstance(layer.quant_method, UnquantizedLinearMethod)
        if is_plain and layer.weight.dim() == 2:  # vLLM also keeps convolutions in linear layers
            _add_adapter(layer, list_source_names(f"{name}.weight", model), rank)


def _add_adapter(layer: Any, sources: list[str], rank: int) -> None:
    """Gives a layer an adapter of zeros.

    The matrices are plain attributes, because they are no part of the weights that vLLM loads.
    """
    rows, columns = layer.weight.shape
    layer.adapter_sources = sources
    layer.adapter_down = torch.zeros(rank * len(sources), columns).to(layer.weight.device, layer.weight.dtype)
    layer.adapter_up = layer.adapter_down.new_zeros(rows, rank * len(sources))
    layer.quant_method = AdaptedLinearMethod()
