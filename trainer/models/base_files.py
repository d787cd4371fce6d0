"""Gives a saved policy the config.json of its base model, and the base model's tensors that were not loaded.

transformers writes config.json in the form of its own version, which others misread: transformers 4 then silently takes
the default `rope_theta`. And of some models it loads only the language model, without the part for images.
"""

import json
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from minrl.core.files import read_json, translate_disk_errors
from minrl.trainer.models.loading import inspect_model
from minrl.trainer.models.weight_files import add_tensors, read_meta_tensors, read_tensors

CONFIG_FILE = "config.json"
_DTYPE_KEYS, _QUANTIZATION_KEY = ("dtype", "torch_dtype"), "quantization_config"


def complete_from_base(base: Path, policy: Path) -> None:
    """Gives the model in `policy` the config.json and the unused tensors of `base`.

    Raises `ConfigError` if the result would not load with all its tensors.
    """
    copy_base_config(base, policy)
    if _read_shapes(policy) != _read_shapes(base):
        _add_unused_tensors(base, policy)
        inspect_model(policy)


def copy_base_config(base: Path, policy: Path) -> None:
    """Replaces the config.json of `policy` by that of `base`, which is copied unchanged if it is still true.

    It gets the type of the saved weights: users would otherwise load float32 weights in bfloat16, and lose the updates.
    """
    original, saved = (read_json(folder / CONFIG_FILE) for folder in (base, policy))
    config = {key: value for key, value in original.items() if key != _QUANTIZATION_KEY or key in saved}
    config = _with_dtype(config, saved["dtype"])
    if not config.keys() & _DTYPE_KEYS:
        config["dtype"] = saved["dtype"]
    config = _add_legacy_rope_keys(config)
    if config != original:
        (policy / CONFIG_FILE).write_text(json.dumps(config, indent=2) + "\n")
    elif base != policy:
        shutil.copyfile(base / CONFIG_FILE, policy / CONFIG_FILE)


def set_saved_dtype(folder: Path, dtype: str) -> None:
    """Records the type of the weights in `folder`. transformers writes that of the model in memory."""
    config = _with_dtype(read_json(folder / CONFIG_FILE), dtype)
    with translate_disk_errors(folder):
        (folder / CONFIG_FILE).write_text(json.dumps(config, indent=2) + "\n")


def _with_dtype(config: Mapping[str, Any], dtype: str) -> dict[str, Any]:
    """A copy of `config` with this dtype, also in its nested configurations."""
    changed = dict(config)
    for key, value in config.items():
        if key in _DTYPE_KEYS and value:
            changed[key] = dtype
        elif isinstance(value, dict):
            changed[key] = _with_dtype(value, dtype)
    return changed


def _add_legacy_rope_keys(config: dict[str, Any]) -> dict[str, Any]:
    """Adds the keys that transformers 4 reads, if transformers 5 has written the base model's file."""
    rope = config.get("rope_parameters") or {}
    if "rope_theta" in config or "rope_theta" not in rope:
        return config
    scaling = {key: value for key, value in rope.items() if key != "rope_theta"}
    is_scaled = rope.get("rope_type", "default") != "default"
    return config | {"rope_theta": rope["rope_theta"]} | ({"rope_scaling": scaling} if is_scaled else {})


def _add_unused_tensors(base: Path, policy: Path) -> None:
    """Copies the tensors of `base` that its model does not load."""
    unused = set(inspect_model(base).unused) - read_meta_tensors(policy).keys()
    if unused:
        add_tensors(policy, read_tensors(base, unused))


def _read_shapes(folder: Path) -> dict[str, tuple[int, ...]]:
    return {name: tuple(tensor.shape) for name, tensor in read_meta_tensors(folder).items()}
