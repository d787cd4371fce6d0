"""LoRA: a model's weights stay frozen, and two small matrices next to each linear layer are trained (peft).

A layer W then computes W x + (alpha / rank) B (A x). B starts at zero, so training starts from the base model. With its
adapters off, the policy equals the base model, so the reference needs no copy.

In float32, samplers get the merged weight W + (alpha / rank) B A. In bfloat16, that sum would lose small updates. There
samplers get the adapter separately, and compute like the trainer (`trainer.models.adapter_weights`).

peft is imported in functions, because full training does not need it.
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import Any, cast

import torch
from torch import Tensor, nn
from transformers import PreTrainedModel
from transformers.pytorch_utils import Conv1D

from minrl.config import ModelConfig, TrialConfig
from minrl.core.errors import ConfigError
from minrl.core.seeds import derive_seed
from minrl.core.values import join_truncated
from minrl.trainer.models.adapter_weights import (
    LoraAdapter,
    NamedWeights,
    check_tensor_names,
    get_base_tensors,
    iter_weight_entries,
    linear_with_adapter,
    merge_adapters,
    pair_with_adapters,
)
from minrl.trainer.models.build import load_policy, load_policy_and_reference, load_policy_for_training
from minrl.trainer.models.family import get_family
from minrl.trainer.models.loading import get_language_model

ADAPTER_NAME = "default"  # peft's name for a single adapter

GatherFn = Callable[[nn.Parameter], Tensor]  # returns all values of a parameter, also if it is sharded


def load_training_models(
    base: Path | str, dtype: torch.dtype, config: TrialConfig, device: torch.device
) -> tuple[PreTrainedModel, PreTrainedModel | None]:
    """Policy and reference from `base`. With adapters there is no separate reference."""
    if not config.model.lora_rank:
        return load_policy_and_reference(base, dtype, config.engine, device)
    policy = load_policy_for_training(base, dtype, config.engine, device)
    add_lora_adapters(policy, config.model, derive_seed(config.seed, "lora"))
    return policy, None


def add_lora_adapters(model: PreTrainedModel, config: ModelConfig, seed: int) -> None:
    """Freezes `model`, and adds a float32 adapter to each linear layer of its language model, except the head.

    Equal seeds give equal adapters. Raises `ConfigError` for a model that peft cannot adapt.
    """
    from peft import LoraConfig, inject_adapter_in_model

    linear_layers = list_adapted_layers(model)
    text_modules = set(get_language_model(model).modules())
    targets = list_target_modules(model, linear_layers)
    settings = LoraConfig(
        r=config.lora_rank, lora_alpha=config.lora_alpha, target_modules=targets, task_type="CAUSAL_LM"
    )
    settings.fan_in_fan_out = any(isinstance(layer, Conv1D) for layer in linear_layers.values())
    with torch.random.fork_rng(devices=[]):
        torch.manual_seed(seed)
        try:
            inject_adapter_in_model(settings, model, ADAPTER_NAME)
        except ValueError as error:
            raise ConfigError(f"peft cannot adapt {type(model).__name__} ({error}): set model.lora_rank=0") from error
    for name, linear in linear_layers.items():  # only now, so that a seed keeps giving the adapters of stored trials
        if linear not in text_modules:
            model.set_submodule(name, linear)
    if model.peft_config[ADAPTER_NAME].target_parameters:  # peft has also adapted experts, which are no linear layers
        raise ConfigError(
            f"model.lora_rank={config.lora_rank} does not support the experts of {type(model).__name__}: "
            "set model.lora_rank=0, or use a dense model"
        )
    for parameter in trainable_parameters(model).values():
        parameter.data = parameter.data.float()
    layers = list_unmerged_lora_layers(model)
    for layer in layers:
        layer.__class__ = _make_single_rounding_class(layer.__class__)
    # On a CPU, LayerNorm does not accept float32 states with bfloat16 weights.
    if layers and not any(isinstance(module, nn.LayerNorm) for module in text_modules):
        model.get_input_embeddings().register_forward_hook(_upcast_embeddings)


def list_linear_layers(model: PreTrainedModel) -> dict[str, nn.Module]:
    """The linear layers by name, without the head. The experts of a mixture are stacked tensors, and no such layers."""
    head = model.get_output_embeddings()
    modules = model.named_modules()
    return {name: module for name, module in modules if isinstance(module, nn.Linear | Conv1D) and module is not head}


def list_adapted_layers(model: PreTrainedModel) -> dict[str, nn.Module]:
    """The linear layers that get adapters. Mamba's kernel reads the weight of its `out_proj`, and would skip one."""
    layers = list_linear_layers(model)
    if not get_family(model.config.to_dict()).has_mamba_layers:
        return layers
    return {name: layer for name, layer in layers.items() if not name.endswith(".out_proj")}


def list_target_modules(model: nn.Module, layers: Collection[str]) -> list[str]:
    """peft's `target_modules` for exactly these layers: short names such as q_proj, unless others have them, too."""
    short_names = {name.rpartition(".")[2] for name in layers}
    others = {name for name, _ in (*model.named_modules(), *model.named_parameters())}.difference(layers)
    is_ambiguous = any(name.rpartition(".")[2] in short_names for name in others)
    return sorted(layers if is_ambiguous else short_names)


def _upcast_embeddings(embedding: nn.Module, tokens: object, states: Tensor) -> Tensor:
    """With autocast, keeps the states between layers in float32, as the float32 weights of full training do."""
    return states.float() if torch.is_autocast_enabled(states.device.type) else states


def adapter_autocast(model: nn.Module, device: torch.device) -> torch.autocast:
    """For callers without autocast: gives a model with bfloat16 adapters the float32 states of `_upcast_embeddings`."""
    return torch.autocast(device.type, torch.bfloat16, enabled=bool(list_unmerged_lora_layers(model)))


def list_unmerged_lora_layers(model: nn.Module) -> list[Any]:
    """The layers with `linear_with_adapter`. They read their submodules' parameters without calling them."""
    layers: list[Any] = [module for module in model.modules() if is_lora_layer(module)]
    return [layer for layer in layers if layer.base_layer.weight.dtype is not torch.float32]


@cache
def _make_single_rounding_class(peft_class: type) -> type:
    """peft's class of a layer, with `linear_with_adapter` as its forward pass."""

    def forward(layer: Any, x: Tensor) -> Tensor:
        x = x.to(layer.base_layer.weight.dtype)
        if layer.disable_adapters:
            return linear_with_adapter(x, _linear_weight(layer), layer.base_layer.bias, None)
        down, up = layer.lora_A[ADAPTER_NAME].weight, layer.lora_B[ADAPTER_NAME].weight
        rows: Tensor = _LoraLinearFunction.apply(x.flatten(0, -2), down, up, layer)
        return cast(Tensor, rows.unflatten(0, x.shape[:-1]))

    return type(f"RoundingOnce{peft_class.__name__}", (peft_class,), {"forward": forward})


class _LoraLinearFunction(torch.autograd.Function):
    """`linear_with_adapter` of x [tokens, inputs], with the gradients of x and of the layer's parameters `down` and
    `up`.

    Stores only x. The backward pass reads the weights from the layer again, because ZeRO-3 releases them in between.
    """

    @staticmethod
    def forward(ctx: Any, x: Tensor, down: Tensor, up: Tensor, layer: Any) -> Tensor:
        ctx.layer = layer
        ctx.save_for_backward(x)
        adapter = _linear_adapter(layer, x.dtype, detach_parameter)
        return linear_with_adapter(x, _linear_weight(layer), layer.base_layer.bias, adapter)

    @staticmethod
    def backward(ctx: Any, gradient: Tensor) -> tuple[Tensor | None, Tensor, Tensor, None]:
        layer = ctx.layer
        [x] = ctx.saved_tensors
        down, up = _linear_adapter(layer, x.dtype, detach_parameter)
        inner_gradient = gradient @ up  # [tokens, rank]
        x_gradient = None
        if ctx.needs_input_grad[0]:
            x_gradient = torch.addmm(inner_gradient @ down, gradient, _linear_weight(layer))
        up_gradient = gradient.T @ (layer.scaling[ADAPTER_NAME] * (x @ down.T))
        return x_gradient, inner_gradient.T @ x, up_gradient, None


def _linear_weight(layer: Any) -> Tensor:
    """The frozen weight [outputs, inputs]. GPT-2 stores it transposed."""
    weight: Tensor = layer.base_layer.weight
    return weight.T if layer.fan_in_fan_out else weight


def _linear_adapter(layer: Any, dtype: torch.dtype, gather: GatherFn) -> LoraAdapter:
    """The adapter of `_linear_weight`. It is rounded before it is scaled, because DeepSpeed has it only so."""
    down, up = (gather(part[ADAPTER_NAME].weight).to(dtype) for part in (layer.lora_A, layer.lora_B))
    return LoraAdapter(down, up * float(layer.scaling[ADAPTER_NAME]))


def trainable_parameters(model: nn.Module) -> dict[str, nn.Parameter]:
    """The parameters that training changes: those of the language model, or only the adapters."""
    return {name: parameter for name, parameter in model.named_parameters() if parameter.requires_grad}


def is_lora_layer(module: nn.Module) -> bool:
    """Whether `module` is a layer with an adapter."""
    return hasattr(module, "lora_A")


def has_adapters(model: nn.Module) -> bool:
    return any(map(is_lora_layer, model.modules()))


def get_lora_rank(model: nn.Module) -> int:
    """The rank of the model's adapters; 0 without any."""
    layers: Iterator[Any] = filter(is_lora_layer, model.modules())
    return next((layer.r[ADAPTER_NAME] for layer in layers), 0)


def checkpoint_state_dict(model: nn.Module) -> dict[str, Tensor]:
    """What a checkpoint needs of `model`: everything, or only the adapters if it has any."""
    state: dict[str, Tensor] = model.state_dict()
    if not has_adapters(model):
        return state
    return {name: state[name] for name in trainable_parameters(model)}


def load_checkpoint_state_dict(model: nn.Module, state: Mapping[str, Tensor]) -> None:
    """Loads what `checkpoint_state_dict` returned. Frozen weights and buffers may be absent, because training never
    changes them.

    Raises `ConfigError` if it lacks a trained weight, or has a tensor for which `model` has no place.
    """
    shapes = {name: tensor.shape for name, tensor in model.state_dict().items()}
    missing = [name for name in trainable_parameters(model) if name not in state]
    mismatched = [name for name, tensor in state.items() if shapes.get(name) != tensor.shape]
    if missing or mismatched:
        problem = (
            f"lack {join_truncated(missing, 3)}"
            if missing
            else f"have {join_truncated(mismatched, 3)}, for which the model has no place"
        )
        raise ConfigError(f"the trained weights {problem}: use the base model that they were trained from")
    model.load_state_dict(state, strict=False)


@contextmanager
def disable_adapters(model: nn.Module) -> Iterator[None]:
    """Makes `model` compute like its base within the block, with the same bits as before training."""
    layers: list[Any] = [module for module in model.modules() if is_lora_layer(module)]
    for layer in layers:
        layer.enable_adapters(False)
    try:
        yield
    finally:
        for layer in layers:
            layer.enable_adapters(True)


def detach_parameter(parameter: nn.Parameter) -> Tensor:
    return parameter.detach()


def get_layer_adapter(layer: Any, dtype: torch.dtype, gather: GatherFn = detach_parameter) -> LoraAdapter:
    """The adapter of the layer's weight, as that is stored."""
    adapter = _linear_adapter(layer, dtype, gather)
    return adapter.transposed() if layer.fan_in_fan_out else adapter


def get_weight_and_adapter(layer: Any, gather: GatherFn = detach_parameter) -> tuple[Tensor, LoraAdapter | None]:
    """What a sampler needs of a linear layer. In float32, an adapter is merged into the weight."""
    if not is_lora_layer(layer):
        return gather(layer.weight), None
    weight = gather(layer.base_layer.weight)
    if weight.dtype is not torch.float32:
        return weight, get_layer_adapter(layer, weight.dtype, gather)
    down, up = (gather(part[ADAPTER_NAME].weight) for part in (layer.lora_A, layer.lora_B))
    change = float(layer.scaling[ADAPTER_NAME]) * (up @ down)
    return weight + (change.T if layer.fan_in_fan_out else change), None


def lora_layers_by_weight_name(model: nn.Module) -> dict[str, Any]:
    """The layers with adapters, by the name of their weight in the base model."""
    return {f"{name}.weight": module for name, module in model.named_modules() if is_lora_layer(module)}


def iter_policy_weights(model: nn.Module, gather: GatherFn = detach_parameter) -> Iterator[tuple[str, Tensor]]:
    """All weights and stored buffers under the base model's names, with the adapters that must stay separate.

    They come in layer order. Tied weights appear under each of their names.
    """
    layers = lora_layers_by_weight_name(model)
    for name, tensor in get_base_tensors(model).items():
        if name in layers:
            yield from iter_weight_entries(name, *get_weight_and_adapter(layers[name], gather))
        else:
            yield name, gather(tensor) if isinstance(tensor, nn.Parameter) else tensor


def iter_merged_weights(model: nn.Module) -> Iterator[tuple[str, Tensor]]:
    """The `iter_policy_weights` with all adapters merged, in float32."""
    return merge_adapters(iter_policy_weights(model))


def load_policy_copy(base: Path | str, dtype: torch.dtype, adapter_rank: int) -> PreTrainedModel:
    """A model that `copy_weights` can fill with a policy whose separate adapters have this rank; 0 for none."""
    model = load_policy(base, dtype)
    if adapter_rank:
        add_lora_adapters(model, ModelConfig(lora_rank=adapter_rank, lora_alpha=adapter_rank), seed=0)
    return model


@torch.no_grad()
def copy_weights(model: nn.Module, weights: NamedWeights) -> None:
    """Copies `iter_policy_weights` into a model from `load_policy_copy`."""
    tensors, layers = get_base_tensors(model), lora_layers_by_weight_name(model)
    copied = []
    for name, weight, adapter in pair_with_adapters(weights):
        tensors[name].copy_(weight)
        copied.append(name)
        if adapter is not None:
            layer = layers[name]
            down, up = adapter.transposed() if layer.fan_in_fan_out else adapter
            layer.lora_A[ADAPTER_NAME].weight.copy_(down)
            layer.lora_B[ADAPTER_NAME].weight.copy_(up)
    check_tensor_names(model, copied)
