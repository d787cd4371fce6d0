"""The name that a new trial gets, and the key of its base model."""

from typing import NamedTuple

from minrl.trainer.recording.recipes import build_recipe, diff_settings
from minrl.trainer.recording.trial_ids import base_model_hash, compute_trial_id


class Ids(NamedTuple):
    trial: str
    base: str


def compute_ids(config):
    return Ids(compute_trial_id(config), base_model_hash(config))


def is_same_experiment(stored, planned):
    """Whether two configurations differ only in how a trial runs."""
    return not diff_settings(build_recipe(stored), build_recipe(planned))
