"""Saves and loads a policy with LoRA: the adapter in peft's format, and the merged model in float32.

peft is imported in functions, because full training does not need it.
"""

from __future__ import annotations

import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import torch
from safetensors.torch import load_file, save_file
from torch import Tensor
from transformers import PreTrainedModel

from minrl.core.files import as_made_here, disk_errors, read_json, write_json
from minrl.trainer.config import ModelConfig
from minrl.trainer.config.machine import ADAPTER as FOLDER
from minrl.trainer.models.adapter_weights import Weights, base_tensors, merge_adapters, named_tensors
from minrl.trainer.models.base_files import CONFIG, complete_from_base, set_saved_dtype
from minrl.trainer.models.build import load_policy, load_shape
from minrl.trainer.models.lora import (
    ADAPTER,
    adapted_weights,
    adapter_of,
    add_adapters,
    is_adapted,
    load_own_state,
    merged_weights,
    name_targets,
    unmerged_layers,
)
from minrl.trainer.models.saving import GENERATION, home_of, save_model

WEIGHTS = "adapter_model.safetensors"
LARGE_WEIGHT = 2**20  # numbers
_PREFIX = "base_model.model."  # of the weights' names in that file
# Next to that file, if the base model was loaded in bfloat16. With the key "dtype", the policy was the rounded sum.
ROUNDING = "rounding.json"


def save_adapted(model: PreTrainedModel, folder: Path, adapter: Mapping[str, Tensor], weights: Weights | None) -> None:
    """Writes the `adapter` weights of `model`, and also the merged model if its `weights` are given."""
    _save_adapter(model, adapter, folder / FOLDER)
    if weights is not None:
        _save_merged(model, folder, merge_adapters(weights), torch.float32)


def _save_merged(model: PreTrainedModel, folder: Path, weights: Weights, dtype: torch.dtype) -> None:
    with tempfile.TemporaryDirectory(dir=folder, ignore_cleanup_errors=True) as scratch:
        save_model(model, folder, _merged_on_disk(model, weights, dtype, Path(scratch)))
    set_saved_dtype(folder, str(dtype).removeprefix("torch."))


def _merged_on_disk(model: PreTrainedModel, weights: Weights, dtype: torch.dtype, scratch: Path) -> dict[str, Tensor]:
    """The weights on the host in `dtype`. Large merged ones are mapped from files in `scratch`.

    transformers takes all weights at once. In memory, they would be another copy of the model, which a machine that
    has just enough for training could not hold.
    """
    adapted = adapted_weights(model)
    first_names = dict(model.named_parameters())
    tied_names = dict(model.named_parameters(remove_duplicate=False)).keys() - first_names.keys()
    on_host = {}
    for name, weight in weights:
        if name in tied_names:
            continue
        on_host[name] = weight.to("cpu", dtype if weight.is_floating_point() else weight.dtype)
        if name in adapted and weight.numel() >= LARGE_WEIGHT:
            with disk_errors(scratch):
                torch.save(on_host[name].contiguous(), scratch / name)
            on_host[name] = torch.load(scratch / name, mmap=True, weights_only=True)
    return on_host


def merge_saved(folder: Path, base: str | None = None) -> None:
    """Writes the merged model to `folder`, where `save_adapted` has written only the adapter.

    base: where the base model is; default: where the adapter has recorded it.
    """
    from peft import PeftConfig

    base = base or PeftConfig.from_pretrained(folder / FOLDER).base_model_name_or_path
    rounding = read_json(folder / FOLDER / ROUNDING) if (folder / FOLDER / ROUNDING).is_file() else {}
    model = load_policy(base, torch.bfloat16 if rounding else torch.float32)
    _load_adapter(model, folder)
    merged_dtype = torch.bfloat16 if "dtype" in rounding else torch.float32
    with tempfile.TemporaryDirectory(dir=folder, prefix=".merged") as temporary:
        _save_merged(model, Path(temporary), merged_weights(model), merged_dtype)
        complete_from_base(home_of(base), Path(temporary))
        as_made_here(Path(temporary))
        written = {file.name: file for file in Path(temporary).iterdir() if file.name != GENERATION}
        last = written.pop(CONFIG)  # written last, because it marks a folder as a model
        for file in (*written.values(), last):
            file.replace(folder / file.name)


def saved_adapter_rank(folder: Path | str, dtype: torch.dtype) -> int:
    """The rank of the adapter that a saved policy needs to compute in `dtype`; 0 if its merged weights are enough."""
    adapter = Path(folder) / FOLDER
    if dtype is torch.float32 or not (adapter / WEIGHTS).is_file() or load_shape(folder).dtype is not torch.float32:
        return 0
    return int(read_json(adapter / "adapter_config.json")["r"])


def unmerge_saved(folder: Path | str, dtype: torch.dtype) -> Iterator[tuple[str, Tensor]]:
    """Yields the base weights and adapters of a saved policy, in `dtype`.

    It subtracts the adapter from the merged weights, and so needs no base model.
    """
    model = load_policy(folder, torch.float32)
    _load_adapter(model, Path(folder))
    layers = adapted_weights(model)
    for name, tensor in base_tensors(model).items():
        adapter = adapter_of(layers[name], dtype) if name in layers else None
        weight = tensor.detach() if adapter is None else tensor.detach() - adapter.weight_change()
        yield from named_tensors(name, weight.to(dtype) if weight.is_floating_point() else weight, adapter)


def _load_adapter(model: PreTrainedModel, folder: Path) -> None:
    """Adds the adapter of the policy in `folder` to `model` itself. Raises `ConfigError` if it is for another model.

    Release 0.5 also saved untrained adapters for the frozen parts that read images. They change no output.
    """
    settings = read_json(folder / FOLDER / "adapter_config.json")
    frozen = {name for name, parameter in model.named_parameters() if not parameter.requires_grad}
    add_adapters(model, ModelConfig(lora_rank=settings["r"], lora_alpha=settings["lora_alpha"]), seed=0)
    state = {}
    for name, tensor in load_file(folder / FOLDER / WEIGHTS).items():
        layer, matrix, _ = name.removeprefix(_PREFIX).rsplit(".", 2)
        if f"{layer}.weight" not in frozen:
            state[f"{layer}.{matrix}.{ADAPTER}.weight"] = tensor
    load_own_state(model, state)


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
    settings.target_modules = name_targets(model, layers)
    tensors = {_PREFIX + name.replace(f".{ADAPTER}.", "."): value.cpu().contiguous() for name, value in adapter.items()}
    with disk_errors(folder):
        settings.save_pretrained(folder)
        save_file(tensors, folder / WEIGHTS, {"format": "pt"})
        if unmerged_layers(model):
            write_json(folder / ROUNDING, {"base_dtype": "bfloat16"})
