"""Finds the trained base model that a trial began with, which a later release may give another id.

A resumed trial must keep it, because it is the reference of the trial's KL.
"""

import re
from pathlib import Path

from minrl.config import needs_base_training
from minrl.core.errors import ConfigError, DamagedError
from minrl.records.directory import TrialRecord
from minrl.records.environment import TrialEnvironment
from minrl.trainer.recording.content_hashes import weights_hash


def find_recorded_base_id(record: TrialRecord, bases_dir: Path) -> str | None:
    """The id of the trial's trained base model; None if the record does not show it, or `bases_dir` lacks the model."""
    try:
        base_id = str(record.environment().get("base_id"))
    except DamagedError, FileNotFoundError:  # not begun, or to be repaired when it resumes
        return None
    is_id = re.fullmatch("[0-9a-f]{16}", base_id)  # a record must not name any other path
    return base_id if is_id and (bases_dir / base_id).is_dir() else None


def base_model_metadata(record: TrialRecord, base: Path) -> TrialEnvironment:
    """The id of the trained base model, and the hash of its weights, which also depend on the processor.

    Raises `ConfigError` if the trial has taken steps from other weights. Empty for a model that is not trained first.
    """
    if not needs_base_training(record.config().model):
        return {}
    weights = weights_hash(base)
    if record.environment().get("base_weights", weights) != weights and record.metric_lines():
        raise ConfigError(
            f"{record.path.name} began with other weights of its base model than {base} has now, so it cannot "
            "continue: restore that folder, or train it again with --retrain"
        )
    return {"base_id": base.name, "base_weights": weights}
