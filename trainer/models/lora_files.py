"""Saves and loads a policy with LoRA: the adapter in peft's format, and the merged model in float32.

peft is imported in functions, because full training does not need it.
"""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import torch
from safetensors.torch import load_file, save_file
from torch import Tensor
from transformers import PreTrainedModel

from minrl.config import ModelConfig
from minrl.config.machine import ADAPTER_DIR
from minrl.core.files import read_json, reset_file_permissions, scratch_folder, translate_disk_errors, write_json
from minrl.trainer.models.adapter_names import (
    ADAPTER_CONFIG_FILE,
    ADAPTER_WEIGHTS_FILE,
    PEFT_PREFIX,
    find_training_adapter,
)
from minrl.trainer.models.adapter_weights import NamedWeights, get_base_tensors, iter_weight_entries, merge_adapters
from minrl.trainer.models.base_files import CONFIG_FILE, complete_from_base, set_saved_dtype
from minrl.trainer.models.build import load_hf_config, load_policy
from minrl.trainer.models.lora import (
    ADAPTER_NAME,
    add_lora_adapters,
    get_layer_adapter,
    is_lora_layer,
    iter_merged_weights,
    iter_policy_weights,
    list_target_modules,
    list_unmerged_lora_layers,
    load_checkpoint_state_dict,
    lora_layers_by_weight_name,
)
from minrl.trainer.models.saving import GENERATION_CONFIG_FILE, resolve_model_folder, save_model

MIN_MAPPED_NUMEL = 2**20  # numbers
# In the adapter, if the base model was loaded in bfloat16. With the key "dtype", the policy was the rounded sum.
ROUNDING_FILE = "rounding.json"


def save_lora_policy(
    model: PreTrainedModel, folder: Path, adapter: Mapping[str, Tensor], weights: NamedWeights | None
) -> None:
    """Writes the `adapter` weights of `model`, and also the merged model if its `weights` are given."""
    _save_adapter(model, adapter, folder / ADAPTER_DIR)
    if weights is not None:
        _save_merged_model(model, folder, merge_adapters(weights), torch.float32)


def _save_merged_model(model: PreTrainedModel, folder: Path, weights: NamedWeights, dtype: torch.dtype) -> None:
    with scratch_folder(folder) as scratch:
        save_model(model, folder, _offload_merged_weights(model, weights, dtype, scratch))
    set_saved_dtype(folder, str(dtype).removeprefix("torch."))


def _offload_merged_weights(
    model: PreTrainedModel, weights: NamedWeights, dtype: torch.dtype, scratch: Path
) -> dict[str, Tensor]:
    """The weights on the host in `dtype`. Large merged ones are mapped from files in `scratch`.

    transformers takes all weights at once. In memory, they would be another copy of the model, which a machine that
    has just enough for training could not hold.
    """
    adapted = lora_layers_by_weight_name(model)
    first_names = dict(model.named_parameters())
    tied_names = dict(model.named_parameters(remove_duplicate=False)).keys() - first_names.keys()
    on_host = {}
    for name, weight in weights:
        if name in tied_names:
            continue
        on_host[name] = weight.to("cpu", dtype if weight.is_floating_point() else weight.dtype)
        if name in adapted and weight.numel() >= MIN_MAPPED_NUMEL:
            with translate_disk_errors(scratch):
                torch.save(on_host[name].contiguous(), scratch / name)
            on_host[name] = torch.load(scratch / name, mmap=True, weights_only=True)
    return on_host


def merge_saved_adapter(folder: Path, base: str | None = None) -> None:
    """Writes the merged model to `folder`, where `save_lora_policy` has written only the adapter.

    base: where the base model is; default: where the adapter has recorded it.
    """
    from peft import PeftConfig

    base = base or PeftConfig.from_pretrained(folder / ADAPTER_DIR).base_model_name_or_path
    model = load_adapted_model(folder, base, torch.float32)
    merged_dtype = torch.bfloat16 if _is_rounded_sum(folder) else torch.float32
    with scratch_folder(folder) as temporary:
        _save_merged_model(model, temporary, iter_merged_weights(model), merged_dtype)
        complete_from_base(resolve_model_folder(base), temporary)
        reset_file_permissions(temporary)
        written = {file.name: file for file in temporary.iterdir() if file.name != GENERATION_CONFIG_FILE}
        last = written.pop(CONFIG_FILE)  # written last, because it marks a folder as a model
        for file in (*written.values(), last):
            file.replace(folder / file.name)


def load_adapted_model(folder: Path, base: Path | str, dtype: torch.dtype) -> PreTrainedModel:
    """The model `base` with the adapter of the policy in `folder`. It is in bfloat16 if it was trained so."""
    model = load_policy(base, torch.bfloat16 if (folder / ADAPTER_DIR / ROUNDING_FILE).is_file() else dtype)
    _load_adapter(model, folder)
    return model


def load_adapted_weights(folder: Path, base: Path | str, dtype: torch.dtype) -> NamedWeights:
    """The weights of `load_adapted_model`, for a sampler that computes in `dtype`."""
    model = load_adapted_model(folder, base, dtype)
    if _is_rounded_sum(folder):
        adapted = lora_layers_by_weight_name(model)
        return ((name, weight.bfloat16() if name in adapted else weight) for name, weight in iter_merged_weights(model))
    return iter_merged_weights(model) if dtype is torch.float32 else iter_policy_weights(model)


def read_separate_adapter_rank(folder: Path, dtype: torch.dtype) -> int:
    """The rank of the adapters among `load_adapted_weights`; 0 if they are merged."""
    if dtype is torch.float32 or _is_rounded_sum(folder):
        return 0
    return int(read_json(folder / ADAPTER_DIR / ADAPTER_CONFIG_FILE)["r"])


def _is_rounded_sum(folder: Path) -> bool:
    file = folder / ADAPTER_DIR / ROUNDING_FILE
    return file.is_file() and "dtype" in read_json(file)


def read_saved_adapter_rank(folder: Path | str, dtype: torch.dtype) -> int:
    """The rank of the adapter that a saved policy needs to compute in `dtype`; 0 if its merged weights are enough."""
    adapter = Path(folder) / ADAPTER_DIR
    if (
        dtype is torch.float32
        or not (adapter / ADAPTER_WEIGHTS_FILE).is_file()
        or load_hf_config(folder).dtype is not torch.float32
    ):
        return 0
    return int(read_json(adapter / ADAPTER_CONFIG_FILE)["r"])


def load_unmerged_weights(folder: Path | str, dtype: torch.dtype) -> Iterator[tuple[str, Tensor]]:
    """Yields the base weights and adapters of a saved policy, in `dtype`.

    It subtracts the adapter from the merged weights, and so needs no base model.
    """
    model = load_policy(folder, torch.float32)
    _load_adapter(model, Path(folder))
    layers = lora_layers_by_weight_name(model)
    for name, tensor in get_base_tensors(model).items():
        adapter = get_layer_adapter(layers[name], dtype) if name in layers else None
        weight = tensor.detach() if adapter is None else tensor.detach() - adapter.weight_change()
        yield from iter_weight_entries(name, weight.to(dtype) if weight.is_floating_point() else weight, adapter)


def _load_adapter(model: PreTrainedModel, folder: Path) -> None:
    """Adds the adapter of the policy in `folder` to `model` itself. Raises `ConfigError` if it is for another model.

    Release 0.5 also saved untrained adapters for the frozen parts that read images. They change no output.
    """
    settings = read_json(folder / ADAPTER_DIR / ADAPTER_CONFIG_FILE)
    frozen = {name for name, parameter in model.named_parameters() if not parameter.requires_grad}
    add_lora_adapters(model, ModelConfig(lora_rank=settings["r"], lora_alpha=settings["lora_alpha"]), seed=0)
    state = {}
    for name, tensor in load_file(find_training_adapter(folder / ADAPTER_DIR) / ADAPTER_WEIGHTS_FILE).items():
        layer, matrix, _ = name.removeprefix(PEFT_PREFIX).rsplit(".", 2)
        if f"{layer}.weight" not in frozen:
            state[f"{layer}.{matrix}.{ADAPTER_NAME}.weight"] = tensor
    load_checkpoint_state_dict(model, state)


def _save_adapter(model: PreTrainedModel, adapter: Mapping[str, Tensor], folder: Path) -> None:
    """Writes the adapter in peft's format."""
    from peft import LoraConfig

    layers: dict[str, Any] = {name: module for name, module in model.named_modules() if is_lora_layer(module)}
    first = next(iter(layers.values()))
    settings = LoraConfig(
        r=first.r[ADAPTER_NAME],
        lora_alpha=first.lora_alpha[ADAPTER_NAME],
        fan_in_fan_out=first.fan_in_fan_out,
        task_type="CAUSAL_LM",
        base_model_name_or_path=model.name_or_path,
        inference_mode=True,
    )
    # Set afterwards, because peft makes a set of them, and equal trials must write equal files.
    settings.target_modules = list_target_modules(model, layers)
    tensors = {
        PEFT_PREFIX + name.replace(f".{ADAPTER_NAME}.", "."): value.cpu().contiguous()
        for name, value in adapter.items()
    }
    with translate_disk_errors(folder):
        settings.save_pretrained(folder)
        save_file(tensors, folder / ADAPTER_WEIGHTS_FILE, {"format": "pt"})
        if list_unmerged_lora_layers(model):
            write_json(folder / ROUNDING_FILE, {"base_dtype": "bfloat16"})
