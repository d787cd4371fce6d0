"""Finds a limit of responses that a scale has chosen for its generated problems, and that now applies to a dataset."""

from __future__ import annotations

from minrl.trainer.config.compose import compose
from minrl.trainer.config.preset_files import list_presets
from minrl.trainer.config.schema import TrialConfig, is_pretrained

RESPONSE_LENGTH_KEY = "rollout.max_response_length"
DATASET_RESPONSE_LENGTH = 512  # tokens; room for a few steps of reasoning, as in GSM8K's solutions


def replaces_generated_problems(config: TrialConfig) -> bool:
    """Whether a pretrained model trains on a data file, at a scale whose own task generates its problems."""
    if not is_pretrained(config.model) or not config.task.params.get("train"):
        return False
    return config.scale in list_presets("scale") and "train" not in compose([f"scale={config.scale}"]).task.params


def describe_short_responses(config: TrialConfig) -> str | None:
    """A warning for such a limit. Scales of toy models get none: their other settings do not fit, either."""
    if not replaces_generated_problems(config):
        return None
    scale = compose([f"scale={config.scale}"])
    limit = config.rollout.max_response_length
    if not is_pretrained(scale.model) or limit != scale.rollout.max_response_length or limit >= DATASET_RESPONSE_LENGTH:
        return None
    return (
        f"responses end after {limit} tokens, which scale {config.scale} has chosen for its own short problems. "
        f"For reasoning on your data, set {RESPONSE_LENGTH_KEY}={DATASET_RESPONSE_LENGTH}"
    )
