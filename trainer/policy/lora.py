"""LoRA: a model's weights stay frozen, and two small matrices next to each linear layer are trained (peft).

A layer W then computes W x + (alpha / rank) B (A x). B starts at zero, so training starts from the base model. With its
adapters off, the policy equals the base model, so the reference needs no copy. Samplers get W + (alpha / rank) B A.

In bfloat16 these two forms are different policies: rounding removes small changes from both, but not the same ones. So
there the layers also train with the rounded sum (`_MergedProduct`). As in full training with mixed precision, the
gradient ignores the rounding, and the optimizer's float32 weights keep small changes until they add up. vLLM's own LoRA
would help only the sampler, because a saved model is one sum. It also supports fewer models and ranks.

peft is imported in functions, because full training does not need it.
"""

from __future__ import annotations

import tempfile
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import Any, cast

import torch
from safetensors.torch import save_file
from torch import Tensor, nn
from torch.nn import functional
from transformers import PreTrainedModel

from minrl.core.errors import ConfigError
from minrl.core.files import as_made_here, disk_errors, write_json
from minrl.core.seeds import derive
from minrl.trainer.config import ModelConfig, TrialConfig
from minrl.trainer.config.machine import ADAPTER as FOLDER
from minrl.trainer.policy.base_files import keep_config
from minrl.trainer.policy.model import load_pair, load_policy, load_trained
from minrl.trainer.policy.saving import GENERATION, home_of, save_model

ADAPTER = "default"  # peft's name for a single adapter
WEIGHTS = "adapter_model.safetensors"
LARGE_WEIGHT = 2**20  # numbers
_PREFIX = "base_model.model."  # of the weights' names in that file
ROUNDING = "rounding.json"  # next to that file, if the trial merged in bfloat16

Whole = Callable[[nn.Parameter], Tensor]  # returns all values of a parameter, also if it is sharded


def load_models(
    base: Path | str, dtype: torch.dtype, config: TrialConfig, device: torch.device
) -> tuple[PreTrainedModel, PreTrainedModel | None]:
    """Policy and reference from `base`. With adapters there is no separate reference."""
    if not config.model.lora_rank:
        return load_pair(base, dtype, config.engine, device)
    policy = load_trained(base, dtype, config.engine, device)
    add_adapters(policy, config.model, derive(config.seed, "lora"))
    return policy, None


def add_adapters(model: PreTrainedModel, config: ModelConfig, seed: int) -> None:
    """Freezes `model`, and adds a float32 adapter to each linear layer except the head.

    Equal seeds give equal adapters. Raises `ConfigError` for a model whose adapters could not be merged.
    """
    from peft import LoraConfig, inject_adapter_in_model

    settings = LoraConfig(
        r=config.lora_rank, lora_alpha=config.lora_alpha, target_modules="all-linear", task_type="CAUSAL_LM"
    )
    with torch.random.fork_rng(devices=[]):
        torch.manual_seed(seed)
        inject_adapter_in_model(settings, model, ADAPTER)
    if model.peft_config[ADAPTER].target_parameters:  # peft has also adapted experts, which are no linear layers
        raise ConfigError(
            f"model.lora_rank={config.lora_rank} does not support the experts of {type(model).__name__}: "
            "set model.lora_rank=0, or use a dense model"
        )
    for parameter in trained(model).values():
        parameter.data = parameter.data.float()
    for layer in (layers := merging_layers(model)):
        layer.__class__ = _merging(layer.__class__)
    # On a CPU, LayerNorm does not accept float32 states with bfloat16 weights.
    if layers and not any(isinstance(module, nn.LayerNorm) for module in model.modules()):
        model.get_input_embeddings().register_forward_hook(_widened)


def _widened(embedding: nn.Module, tokens: object, states: Tensor) -> Tensor:
    """With autocast, keeps the states between layers in float32, as the float32 weights of full training do."""
    return states.float() if torch.is_autocast_enabled(states.device.type) else states


def merging_layers(model: nn.Module) -> list[Any]:
    """The layers that compute with their merged weight. They read their submodules' parameters without calling them."""
    layers: list[Any] = [module for module in model.modules() if is_adapted(module)]
    return [layer for layer in layers if layer.base_layer.weight.dtype is not torch.float32]


@cache
def _merging(of_peft: type) -> type:
    """peft's class of a layer, with a forward pass that merges first."""

    def forward(layer: Any, x: Tensor) -> Tensor:
        if layer.disable_adapters:
            return cast(Tensor, layer.base_layer(x))
        down, up = layer.lora_A[ADAPTER].weight, layer.lora_B[ADAPTER].weight
        x = x.to(layer.base_layer.weight.dtype)
        return cast(Tensor, _MergedProduct.apply(x, down, up, layer))  # type: ignore[no-untyped-call]

    return type(f"Merging{of_peft.__name__}", (of_peft,), {"forward": forward})


class _MergedProduct(torch.autograd.Function):
    """x `merged(layer)`^T + bias, with the gradients of x and of the adapter's matrices `down` and `up`.

    Stores only x, because the merged weights of all layers would be a second model. The backward pass reads the weights
    from the layer again: ZeRO-3 releases them in between.
    """

    @staticmethod
    def forward(ctx: Any, x: Tensor, down: Tensor, up: Tensor, layer: Any) -> Tensor:
        ctx.layer = layer
        ctx.save_for_backward(x)
        weight = merged(layer)
        return functional.linear(x, weight.T if layer.fan_in_fan_out else weight, layer.base_layer.bias)

    @staticmethod
    def backward(ctx: Any, gradient: Tensor) -> tuple[Tensor | None, Tensor, Tensor, None]:
        layer = ctx.layer
        [x] = ctx.saved_tensors
        of_x = None
        if ctx.needs_input_grad[0]:
            of_x = gradient @ (merged(layer).T if layer.fan_in_fan_out else merged(layer))
        down, up = (part[ADAPTER].weight.to(x.dtype) for part in (layer.lora_A, layer.lora_B))
        inputs = x.flatten(0, -2)
        outputs = gradient.flatten(0, -2)
        scale = layer.scaling[ADAPTER]
        return of_x, (scale * (outputs @ up)).T @ inputs, outputs.T @ (scale * (inputs @ down.T)), None


def trained(model: nn.Module) -> dict[str, nn.Parameter]:
    """The parameters that training changes: all of them, or only the adapters."""
    return {name: parameter for name, parameter in model.named_parameters() if parameter.requires_grad}


def is_adapted(module: nn.Module) -> bool:
    """Whether `module` is a layer with an adapter."""
    return hasattr(module, "lora_A")


def has_adapters(model: nn.Module) -> bool:
    return any(map(is_adapted, model.modules()))


def own_state(model: nn.Module) -> dict[str, Tensor]:
    """What a checkpoint needs of `model`: everything, or only the adapters if it has any."""
    state: dict[str, Tensor] = model.state_dict()
    if not has_adapters(model):
        return state
    return {name: state[name] for name in trained(model)}


def load_own_state(model: nn.Module, state: Mapping[str, Tensor]) -> None:
    """Loads what `own_state` returned."""
    model.load_state_dict(state, strict=not has_adapters(model))


@contextmanager
def adapters_off(model: nn.Module) -> Iterator[None]:
    """Makes `model` compute like its base within the block, bit for bit."""
    layers: list[Any] = [module for module in model.modules() if is_adapted(module)]
    for layer in layers:
        layer.enable_adapters(False)
    try:
        yield
    finally:
        for layer in layers:
            layer.enable_adapters(True)


def detached(parameter: nn.Parameter) -> Tensor:
    return parameter.detach()


def merged(layer: Any, whole: Whole = detached) -> Tensor:
    """The weight of a linear layer. If the layer has an adapter, it is merged in, in the type of the weight."""
    if not is_adapted(layer):
        return whole(layer.weight)
    weight = whole(layer.get_base_layer().weight)
    scale = float(layer.scaling[ADAPTER])
    # The adapter is rounded first, because DeepSpeed has it only so, and all engines must give the same weight.
    down, up = (whole(part[ADAPTER].weight).to(weight.dtype) for part in (layer.lora_A, layer.lora_B))
    if weight.dtype is torch.float32:
        update = scale * (up @ down)
        return weight + (update.T if layer.fan_in_fan_out else update)
    left, right = (down.T, up.T) if layer.fan_in_fan_out else (up, down)
    return torch.addmm(weight, left, right, alpha=scale)  # adds in float32 and rounds once, without a float32 copy


def merged_weights(model: nn.Module, whole: Whole = detached) -> Iterator[tuple[str, Tensor]]:
    """All weights under the base model's names, in layer order. Tied weights appear under each of their names."""
    layers = {f"{name}.base_layer.weight": module for name, module in model.named_modules() if is_adapted(module)}
    adapters = trained(model) if layers else {}
    for name, parameter in model.named_parameters(remove_duplicate=False):
        if name not in adapters:
            weight = merged(layers[name], whole) if name in layers else whole(parameter)
            yield name.replace(".base_layer.", "."), weight


def save_adapted(
    model: PreTrainedModel, folder: Path, adapter: Mapping[str, Tensor], weights: Iterable[tuple[str, Tensor]] | None
) -> None:
    """Writes `adapter`, the `own_state` of `model`, and also the merged model if its `weights` are given."""
    _save_adapter(model, adapter, folder / FOLDER)
    if weights is not None:
        with tempfile.TemporaryDirectory(dir=folder, ignore_cleanup_errors=True) as scratch:
            save_model(model, folder, _merged_on_disk(model, weights, Path(scratch)))


def _merged_on_disk(model: PreTrainedModel, weights: Iterable[tuple[str, Tensor]], scratch: Path) -> dict[str, Tensor]:
    """The weights on the host. Large merged ones are mapped from files in `scratch`.

    transformers takes all weights at once. In memory, they would be another copy of the model, which a machine that
    has just enough for training could not hold.
    """
    adapted = {f"{name}.weight" for name, module in model.named_modules() if is_adapted(module)}
    on_host = {}
    for name, weight in weights:
        on_host[name] = weight.to("cpu", model.dtype)
        if name in adapted and weight.numel() >= LARGE_WEIGHT:
            with disk_errors(scratch):
                torch.save(on_host[name].contiguous(), scratch / name)
            on_host[name] = torch.load(scratch / name, mmap=True, weights_only=True)
    return on_host


def merge_saved(folder: Path, base: str | None = None) -> None:
    """Writes the merged model to `folder`, where `save_adapted` has written only the adapter.

    base: where the base model is; default: where the adapter has recorded it.
    """
    from peft import PeftConfig, PeftModel

    base = base or PeftConfig.from_pretrained(folder / FOLDER).base_model_name_or_path
    rounded = (folder / FOLDER / ROUNDING).is_file()
    model = load_policy(base, torch.bfloat16 if rounded else torch.float32)
    PeftModel.from_pretrained(model, folder / FOLDER, is_trainable=True)  # changes `model` itself
    with tempfile.TemporaryDirectory(dir=folder, prefix=".merged") as temporary:
        save_model(model, Path(temporary), dict(merged_weights(model)))
        keep_config(home_of(base), Path(temporary))
        as_made_here(Path(temporary))
        written = {file.name: file for file in Path(temporary).iterdir() if file.name != GENERATION}
        last = written.pop("config.json")  # written last, because it marks a folder as a model
        for file in (*written.values(), last):
            file.replace(folder / file.name)


def _save_adapter(model: PreTrainedModel, adapter: Mapping[str, Tensor], folder: Path) -> None:
    """Writes the adapter in peft's format."""
    from peft import LoraConfig

    layers: dict[str, Any] = {name: module for name, module in model.named_modules() if is_adapted(module)}
    first = next(iter(layers.values()))
    settings = LoraConfig(
        r=first.r[ADAPTER],
        lora_alpha=first.lora_alpha[ADAPTER],
        fan_in_fan_out=first.fan_in_fan_out,
        task_type="CAUSAL_LM",
        base_model_name_or_path=model.name_or_path,
        inference_mode=True,
    )
    # Set afterwards, because peft makes a set of them, and equal trials must write equal files.
    settings.target_modules = sorted({name.rpartition(".")[2] for name in layers})
    tensors = {_PREFIX + name.replace(f".{ADAPTER}.", "."): value.cpu().contiguous() for name, value in adapter.items()}
    with disk_errors(folder):
        settings.save_pretrained(folder)
        save_file(tensors, folder / WEIGHTS, {"format": "pt"})
        if merging_layers(model):
            write_json(folder / ROUNDING, {"dtype": "bfloat16"})
