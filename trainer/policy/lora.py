"""LoRA: a model's weights stay frozen, and two small matrices next to each linear layer are trained (peft).

A layer W then computes W x + (alpha / rank) B (A x). B starts at zero, so training starts from the base model. With its
adapters off, the policy equals the base model, so the reference needs no copy. Samplers get W + (alpha / rank) B A.

peft is imported in functions, because full training does not need it.
"""

from __future__ import annotations

import tempfile
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import torch
from safetensors.torch import save_file
from torch import Tensor, nn
from transformers import PreTrainedModel

from minrl.core.files import as_made_here, disk_errors
from minrl.core.seeds import derive
from minrl.trainer.config import ModelConfig, TrialConfig
from minrl.trainer.config.machine import ADAPTER as FOLDER
from minrl.trainer.policy.model import load_pair, load_policy, load_trained
from minrl.trainer.policy.saving import GENERATION, save_model

ADAPTER = "default"  # peft's name for a single adapter
WEIGHTS = "adapter_model.safetensors"
_PREFIX = "base_model.model."  # of the weights' names in that file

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

    Equal seeds give equal adapters.
    """
    from peft import LoraConfig, inject_adapter_in_model

    settings = LoraConfig(
        r=config.lora_rank, lora_alpha=config.lora_alpha, target_modules="all-linear", task_type="CAUSAL_LM"
    )
    with torch.random.fork_rng(devices=[]):
        torch.manual_seed(seed)
        inject_adapter_in_model(settings, model, ADAPTER)
    for parameter in trained(model).values():
        parameter.data = parameter.data.float()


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
    """The weight of a linear layer. If the layer has an adapter, it is merged in, and the result is float32."""
    if not is_adapted(layer):
        return whole(layer.weight)
    down, up = (whole(part[ADAPTER].weight).float() for part in (layer.lora_A, layer.lora_B))
    update: Tensor = layer.scaling[ADAPTER] * (up @ down)
    return whole(layer.get_base_layer().weight).float() + (update.T if layer.fan_in_fan_out else update)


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
        save_model(model, folder, {name: weight.to("cpu", model.dtype) for name, weight in weights})


def merge_saved(folder: Path) -> None:
    """Writes the merged float32 model to `folder`, where `save_adapted` has written only the adapter."""
    from peft import PeftConfig, PeftModel

    base = PeftConfig.from_pretrained(folder / FOLDER).base_model_name_or_path
    model = load_policy(base, torch.float32)
    PeftModel.from_pretrained(model, folder / FOLDER, is_trainable=True)  # changes `model` itself
    with tempfile.TemporaryDirectory(dir=folder, prefix=".merged") as temporary:
        save_model(model, Path(temporary), dict(merged_weights(model)))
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
