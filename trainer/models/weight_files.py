"""The files that hold a model's tensors: one file or shards, in safetensors or in PyTorch's format."""

import json
import pickle
from collections.abc import Collection, Mapping
from pathlib import Path

from safetensors import SafetensorError
from safetensors.torch import load_file, save_file
from torch import Tensor
from transformers.modeling_utils import load_state_dict

from minrl.core.errors import ConfigError
from minrl.core.files import read_json, translate_disk_errors
from minrl.trainer.models.config_files import read_model_json

WEIGHTS_FILE = "model.safetensors"
INDEX_FILE = "model.safetensors.index.json"
UNTRAINED_FILE = "model-untrained.safetensors"  # next to the shards of a large model


def list_weight_files(folder: Path) -> list[Path]:
    """The files that transformers would load. Shards are listed even if they are not there."""
    for name in (WEIGHTS_FILE, "pytorch_model.bin"):
        if (folder / name).is_file():
            return [folder / name]
        if shards := read_model_json(folder, f"{name}.index.json").get("weight_map"):
            return [folder / shard for shard in sorted(set(shards.values()))]
    return []


def read_meta_tensors(folder: Path) -> dict[str, Tensor]:
    """All tensors with their shapes and types, but without values. Raises `ConfigError` for a corrupted file."""
    tensors = {}
    for file in list_weight_files(folder):
        try:
            tensors.update(load_state_dict(str(file), map_location="meta"))
        except (OSError, EOFError, RuntimeError, ValueError, SafetensorError, pickle.UnpicklingError) as error:
            problem = "is incomplete or corrupted" if file.exists() else "is missing"
            raise ConfigError(f"{file} {problem}: download or copy the model again") from error
    return tensors


def read_tensors(folder: Path, names: Collection[str]) -> dict[str, Tensor]:
    """Reads the tensors with these names. The files are mapped, so other tensors take no memory."""
    tensors = {}
    for file in list_weight_files(folder):
        mapped = load_state_dict(str(file))
        tensors.update({name: mapped[name].contiguous().clone() for name in names if name in mapped})
    return tensors


def add_tensors(folder: Path, tensors: Mapping[str, Tensor]) -> None:
    """Adds tensors to a model that is saved in safetensors."""
    with translate_disk_errors(folder):
        if (folder / INDEX_FILE).is_file():
            index = read_json(folder / INDEX_FILE)
            save_file(dict(tensors), folder / UNTRAINED_FILE, {"format": "pt"})
            index["weight_map"] |= dict.fromkeys(tensors, UNTRAINED_FILE)
            (folder / INDEX_FILE).write_text(json.dumps(index, indent=2) + "\n")
        else:
            save_file({**load_file(folder / WEIGHTS_FILE), **tensors}, folder / UNTRAINED_FILE, {"format": "pt"})
            (folder / UNTRAINED_FILE).replace(folder / WEIGHTS_FILE)
