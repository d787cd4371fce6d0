"""Finds the trained base model that a trial began with, which a later release may give another id.

A resumed trial must keep it, because it is the reference of the trial's KL.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from minrl.core.errors import DamagedError
from minrl.trainer.config import TrialConfig, needs_base_training
from minrl.trainer.config.compose import config_to_dict
from minrl.trainer.records.directory import BASE_WEIGHTS_KEY, TrialRecord
from minrl.trainer.records.result_versions import RESULTS_VERSIONS
from minrl.trainer.records.trial_ids import hash_json, weights_hash

log = logging.getLogger(__name__)

BASE_ID = "base_id"  # in environment.json: the name of the trained base model's folder

# What the first release made the id of a toy base model from. It did not record the id.
FIRST_RELEASE_SOURCES = "4c4645fe51894b48"
FIRST_RELEASE_RECIPE_KEYS = (
    "skill_steps",
    "habit_steps",
    "direct_share",
    "batch_size",
    "lr",
    "warmup_steps",
    "threads",
)
FIRST_RELEASE_MODEL_KEYS = (
    "architecture",
    "hidden_size",
    "intermediate_size",
    "num_layers",
    "num_heads",
    "num_kv_heads",
    "max_positions",
    "initializer_range",
    "rope_theta",
    "vocab_size",
    "tie_embeddings",
    "base_seed",
)


def find_recorded_base_id(record: TrialRecord, config: TrialConfig, bases_dir: Path) -> str | None:
    """The id of the trial's trained base model; None if the record does not show it, or `bases_dir` lacks the model."""
    try:
        base_id = _recorded_base_id(record.environment(), config)
    except (DamagedError, FileNotFoundError):  # not begun, or to be repaired when it resumes
        return None
    return base_id if base_id is not None and (bases_dir / base_id).is_dir() else None


def base_model_metadata(record: TrialRecord, base: Path) -> dict[str, str]:
    """The id of the trained base model, and the hash of its weights, which also depend on the processor.

    Logs a warning if the trial began with another model. Empty for a model that is used without training it first.
    """
    config, environment = record.config(), record.environment()
    if not needs_base_training(config.model):
        return {}
    weights = weights_hash(base)
    if environment.get(BASE_WEIGHTS_KEY, weights) != weights or _recorded_base_id(environment, config) not in (
        None,
        base.name,
    ):
        log.warning(
            "%s continues with another base model than it began with, because that was trained again: "
            "its KL is to the new one",
            record.path.name,
        )
    return {BASE_ID: base.name, BASE_WEIGHTS_KEY: weights}


def _recorded_base_id(environment: Mapping[str, Any], config: TrialConfig) -> str | None:
    if re.fullmatch("[0-9a-f]{16}", base := str(environment.get(BASE_ID))):  # a record must not name any other path
        return base
    # With a hash of weights, a later release has resumed the trial from a base model of its own.
    is_first_release = environment.get("code_hash") == RESULTS_VERSIONS[0].label and BASE_WEIGHTS_KEY not in environment
    return _first_release_base_id(config) if is_first_release and needs_base_training(config.model) else None


def _first_release_base_id(config: TrialConfig) -> str:
    content = config_to_dict(config)
    model = {name: content["model"][name] for name in FIRST_RELEASE_MODEL_KEYS}
    model["base"] = {name: content["model"]["base"][name] for name in FIRST_RELEASE_RECIPE_KEYS}
    task = {name: content["task"][name] for name in ("name", "params")}
    return hash_json({"model": model, "task": task, "sources": FIRST_RELEASE_SOURCES})
