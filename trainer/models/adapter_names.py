"""Names a saved adapter's layers as the class in the base model's config.json does.

Of some families, such as Qwen3.5, minrl and `AutoModelForCausalLM` load only the language model, whose layers then have
other names. peft and vLLM skip tensors with unknown names. So such a policy has an adapter for each of the two classes.
"""

from collections.abc import Iterable
from pathlib import Path

import torch
import transformers
from safetensors.torch import load_file, save_file

from minrl.core.files import read_json, translate_disk_errors, write_json
from minrl.trainer.models.loading import build_meta_model, find_decoder_name, load_hf_config

ADAPTER_CONFIG_FILE = "adapter_config.json"
ADAPTER_WEIGHTS_FILE = "adapter_model.safetensors"
PEFT_PREFIX = "base_model.model."  # of the weights' names in that file
TEXT_ONLY_DIR = "text_only"  # inside the adapter's folder


def find_training_adapter(adapter: Path) -> Path:
    """The folder of the adapter for the class that minrl loads."""
    return adapter / TEXT_ONLY_DIR if (adapter / TEXT_ONLY_DIR).is_dir() else adapter


def rename_adapter_for_base(base: Path, adapter: Path) -> None:
    """Gives the adapter the names of the base model's own class. If they differ, it keeps a copy for minrl's class."""
    config = load_hf_config(base)
    declared_class = getattr(transformers, config.architectures[0], None) if config.architectures else None
    if declared_class is None or config.get_text_config(decoder=True) is config:
        return
    trained = build_meta_model(config)
    if isinstance(trained, declared_class) or not isinstance(config, declared_class.config_class):
        return
    with torch.device("meta"):
        declared = declared_class(config)
    old, new = (f"{PEFT_PREFIX}{find_decoder_name(model)}." for model in (trained, declared))
    if old == new:
        return
    tensors = load_file(adapter / ADAPTER_WEIGHTS_FILE)
    renamed = {name.replace(old, new, 1): tensor for name, tensor in tensors.items()}
    settings = read_json(adapter / ADAPTER_CONFIG_FILE)
    with translate_disk_errors(adapter):
        (adapter / TEXT_ONLY_DIR).mkdir()
        (adapter / ADAPTER_WEIGHTS_FILE).rename(adapter / TEXT_ONLY_DIR / ADAPTER_WEIGHTS_FILE)
        save_file(renamed, adapter / ADAPTER_WEIGHTS_FILE, {"format": "pt"})
    for folder, names in ((adapter / TEXT_ONLY_DIR, tensors), (adapter, renamed)):
        write_json(folder / ADAPTER_CONFIG_FILE, settings | {"target_modules": _list_layers(names)})


def _list_layers(tensor_names: Iterable[str]) -> list[str]:
    """The full names. With these, peft rejects a model of the other class."""
    return sorted({name.removeprefix(PEFT_PREFIX).rsplit(".", 2)[0] for name in tensor_names})
