"""Checks a pretrained model with a trial's settings, without loading its weights."""

import re
from collections.abc import Iterable, Iterator, Mapping
from importlib.util import find_spec
from pathlib import Path

import torch
from torch import nn
from transformers import PreTrainedModel

from minrl.config import TrialConfig
from minrl.config.choices import Attention
from minrl.core.values import join_truncated
from minrl.trainer.models.attention import require_flash_support
from minrl.trainer.models.gradient_checkpointing import enable_gradient_checkpointing
from minrl.trainer.models.loading import (
    ModelInventory,
    build_meta_model,
    inspect_model,
    load_hf_config,
    read_quantization,
)
from minrl.trainer.models.lora import add_lora_adapters, list_adapted_layers
from minrl.trainer.models.weight_files import list_weight_files, read_meta_tensors


def check_pretrained_model(folder: Path, config: TrialConfig, is_download: bool = False) -> list[str]:
    """Raises `ConfigError` for a model that the trial cannot train. Returns notes on its untrained tensors.

    is_download: the weights may still be incomplete. Then only the configuration is checked.
    """
    notes = []
    if method := read_quantization(load_hf_config(folder)):
        notes.append(f"the model's weights are quantized with {method}: they are trained and saved dequantized")
    inventory = inspect_available_files(folder, is_download)
    model = inventory.model
    notes += _describe_unused_tensors(inventory.unused, folder, type(model).__name__)
    if config.engine.gradient_checkpointing:
        enable_gradient_checkpointing(model)
    if config.engine.attention is Attention.flash:
        require_flash_support(model)
    notes += _describe_frozen_weights(model, bool(config.model.lora_rank))
    if config.model.lora_rank and find_spec("peft"):  # another check reports a missing peft
        with torch.device("meta"):
            add_lora_adapters(model, config.model, seed=0)
    return notes


def inspect_available_files(folder: Path, is_download: bool) -> ModelInventory:
    """`inspect_model` if the weights are there, and otherwise the model of the configuration."""
    files = list_weight_files(folder)
    if files and (not is_download or all(file.is_file() for file in files)):
        return inspect_model(folder)
    return ModelInventory(build_meta_model(load_hf_config(folder)), unused=())


def _describe_unused_tensors(unused: tuple[str, ...], folder: Path, class_name: str) -> Iterator[str]:
    """Yields notes on the tensors that the model does not use.

    Those that transformers has renamed are not saved, because their new names do not lead back to the files.
    """
    stored = read_meta_tensors(folder).keys() if unused else set()
    for names, outcome in ((stored & set(unused), "saved unchanged"), (set(unused) - stored, "not saved")):
        if names:
            groups = _summarize_tensor_names(names, stored - names)
            yield f"{class_name} does not use the tensors {groups}: they are not trained, and are {outcome}"


def _describe_frozen_weights(model: PreTrainedModel, has_lora: bool) -> Iterator[str]:
    parameters = dict(model.named_parameters())
    frozen = {name for name, parameter in parameters.items() if not parameter.requires_grad}
    if frozen:
        yield f"{_describe_weight_share(frozen, parameters)} stay frozen, because text does not train them"
    if not has_lora:
        return
    embeddings = [module for module in model.modules() if isinstance(module, nn.Embedding)]
    usual = [*list_adapted_layers(model).values(), *embeddings, model.get_output_embeddings()]
    usual_weights = {parameter for module in usual for parameter in module.parameters()}
    matrices = {name for name, weight in parameters.items() if weight.dim() > 1 and weight not in usual_weights}
    if unadapted := matrices - frozen:
        reason = "adapts no experts" if any("experts" in name for name in unadapted) else "cannot adapt them"
        yield (
            f"{_describe_weight_share(unadapted, parameters)} stay frozen, because LoRA {reason}: "
            "set model.lora_rank=0 to train them"
        )


def _describe_weight_share(names: set[str], parameters: Mapping[str, nn.Parameter]) -> str:
    share = sum(parameters[name].numel() for name in names) / sum(weight.numel() for weight in parameters.values())
    percentage = f"{share:.0%}" if share >= 0.01 else "less than 1%"
    return f"the weights {_summarize_tensor_names(names, parameters.keys() - names)} ({percentage} of the model)"


def _summarize_tensor_names(names: Iterable[str], other_names: Iterable[str]) -> str:
    """The largest modules that hold only `names`, such as "model.visual, model.layers.*.mlp.experts"."""
    shared = {prefix for name in other_names for prefix in _list_prefixes(name)}
    groups = {next((prefix for prefix in _list_prefixes(name) if prefix not in shared), name) for name in names}
    return join_truncated(sorted({re.sub(r"\.\d+\.", ".*.", group) for group in groups}), 6)


def _list_prefixes(name: str) -> list[str]:
    parts = name.split(".")
    return [".".join(parts[:count]) for count in range(1, len(parts) + 1)]
