"""Makes a saved policy its base model with other weights: the same config.json, and the tensors that were not loaded.

transformers writes config.json in the form of its own version, which others misread: transformers 4 then silently takes
the default `rope_theta`. And of some models it loads only the language model, without the part for images.
"""

from __future__ import annotations

import json
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from safetensors import safe_open
from safetensors.torch import load_file, save_file

from minrl.core.files import disk_errors, read_json

CONFIG = "config.json"
WEIGHTS = "model.safetensors"
INDEX = "model.safetensors.index.json"
UNTRAINED = "model-untrained.safetensors"  # next to the shards of a large model
_DTYPES, _QUANTIZED = ("dtype", "torch_dtype"), "quantization_config"


def keep_config(base: Path, policy: Path) -> None:
    """Replaces the config.json of `policy` by that of `base`, which is copied unchanged if it is still true.

    It gets the type of the saved weights: users would otherwise load float32 weights in bfloat16, and lose the updates.
    """
    original, saved = (read_json(folder / CONFIG) for folder in (base, policy))
    if original.get("model_type") != saved.get("model_type") and not _add_untrained(base, policy):
        original, base = saved, policy  # only the language model
    kept = _with_dtype({key: it for key, it in original.items() if key != _QUANTIZED or key in saved}, saved["dtype"])
    if not kept.keys() & _DTYPES:
        kept["dtype"] = saved["dtype"]
    if (kept := _with_former_rope(kept)) != original:
        (policy / CONFIG).write_text(json.dumps(kept, indent=2) + "\n")
    elif base != policy:
        shutil.copyfile(base / CONFIG, policy / CONFIG)


def set_saved_dtype(folder: Path, dtype: str) -> None:
    """Records the type of the weights in `folder`. transformers writes that of the model in memory."""
    config = _with_dtype(read_json(folder / CONFIG), dtype)
    with disk_errors(folder):
        (folder / CONFIG).write_text(json.dumps(config, indent=2) + "\n")


def _with_dtype(config: Mapping[str, Any], dtype: str) -> dict[str, Any]:
    """Also in the configurations of its parts."""
    changed = dict(config)
    for key, value in config.items():
        if key in _DTYPES and value:
            changed[key] = dtype
        elif isinstance(value, dict):
            changed[key] = _with_dtype(value, dtype)
    return changed


def _with_former_rope(config: dict[str, Any]) -> dict[str, Any]:
    """Adds the keys that transformers 4 reads, if transformers 5 has written the base model's file."""
    rope = config.get("rope_parameters") or {}
    if "rope_theta" in config or "rope_theta" not in rope:
        return config
    scaling = {key: value for key, value in rope.items() if key != "rope_theta"}
    is_scaled = rope.get("rope_type", "default") != "default"
    return config | {"rope_theta": rope["rope_theta"]} | ({"rope_scaling": scaling} if is_scaled else {})


def _add_untrained(base: Path, policy: Path) -> bool:
    """Adds the tensors that only `base` has. Returns False, and adds none, if the policy has other names."""
    theirs, ours = _files_by_tensor(base), _files_by_tensor(policy)
    if not ours.keys() - {"lm_head.weight"} <= theirs.keys():
        return False
    added = {}
    for name in sorted(theirs.keys() - ours.keys()):
        with safe_open(theirs[name], "pt") as file:
            added[name] = file.get_tensor(name)
    with disk_errors(policy):
        if (policy / INDEX).is_file():
            index = read_json(policy / INDEX)
            save_file(added, policy / UNTRAINED, {"format": "pt"})
            index["weight_map"] |= dict.fromkeys(added, UNTRAINED)
            (policy / INDEX).write_text(json.dumps(index, indent=2) + "\n")
        else:
            save_file(load_file(policy / WEIGHTS) | added, policy / UNTRAINED, {"format": "pt"})
            (policy / UNTRAINED).replace(policy / WEIGHTS)
    return True


def _files_by_tensor(folder: Path) -> dict[str, Path]:
    if (folder / INDEX).is_file():
        return {name: folder / file for name, file in read_json(folder / INDEX)["weight_map"].items()}
    if not (folder / WEIGHTS).is_file():
        return {}
    with safe_open(folder / WEIGHTS, "pt") as file:
        return dict.fromkeys(file.keys(), folder / WEIGHTS)
