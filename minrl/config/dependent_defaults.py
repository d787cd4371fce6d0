"""Replaces the values that a scale has chosen for its own model or data, if the user trains on others.

They never depend on the machine. A setting of the user always stays.

A scale has its best settings, and `minrl init` adds none. What follows the machine is `OPERATIONAL`, and is chosen when
a trial starts.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, Any

from minrl.config.preset_files import compose_presets
from minrl.core.files import parse_user_path, read_json

if TYPE_CHECKING:
    from omegaconf import DictConfig

PRETRAINED_LR = 1e-6  # for all weights; published runs use 1e-6 to 5e-6
PRETRAINED_RESPONSE_LENGTH = 512  # tokens; room for a few steps of reasoning, as in GSM8K's solutions
MIN_PRETRAINED_SIZES = {"vocab_size": 1000, "hidden_size": 128}  # a saved model below one of these is a toy


def choose_dependent_defaults(
    content: DictConfig, choices: Mapping[str, str], user_keys: Collection[str]
) -> dict[str, Any]:
    """The values that replace the scale's, by dotted key. `content` has the presets in `choices`, and overrides."""
    has_real_model = content.model.path is not None and not _is_saved_toy(content.model.path)
    has_preset_system = "task" not in choices and bool(content.task.params.get("system"))
    if not has_real_model and not has_preset_system:
        return {}
    scale = compose_presets({"scale": choices["scale"]} if "scale" in choices else {})
    defaults = _choose_for_pretrained_model(content, scale) if has_real_model else {}
    if has_preset_system and _has_unfitting_system(content.task.params, scale.task.params):
        defaults["task.params.system"] = None
    return {key: value for key, value in defaults.items() if key not in user_keys}


def _choose_for_pretrained_model(content: DictConfig, scale: DictConfig) -> dict[str, Any]:
    has_toy_scale = scale.model.path is None
    replaces_generated_problems = bool(content.task.params.get("train")) and "train" not in scale.task.params
    defaults: dict[str, Any] = {}
    if has_toy_scale:
        defaults["optim.lr"] = PRETRAINED_LR
    if has_toy_scale or replaces_generated_problems:
        defaults["rollout.max_response_length"] = max(scale.rollout.max_response_length, PRETRAINED_RESPONSE_LENGTH)
    if replaces_generated_problems and not scale.resources.gpus and content.evaluation.problems:
        defaults["evaluation.final_problems"] = content.evaluation.problems  # a whole dataset takes hours on a CPU
    return defaults


def _has_unfitting_system(params: DictConfig, scale_params: DictConfig) -> bool:
    """The scale's system message would replace those of other data, and plain text cannot have one."""
    fits = params.get("train") == scale_params.get("train") and params.get("chat")
    return params.system == scale_params.get("system") and not fits


def _is_saved_toy(path: str) -> bool:
    """Whether this is a folder with a model as small as the toys, such as the policy of a toy trial."""
    try:
        sizes = read_json(parse_user_path(path, "model.path") / "config.json")
    except OSError, ValueError:  # a name on the Hub, or a mistake that the check of the model reports
        return False
    return any(isinstance(sizes.get(key), int) and sizes[key] < least for key, least in MIN_PRETRAINED_SIZES.items())
