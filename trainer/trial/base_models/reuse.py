"""Finds a toy base model that was trained exactly as a new one would be, so that its weights can be copied.

A base model's id covers all of its task's settings. Many of them, such as the number of problems, change no
demonstration and so no weight.
"""

import hashlib
from contextlib import suppress
from dataclasses import asdict
from itertools import islice
from pathlib import Path

from minrl.config import TrialConfig
from minrl.core.errors import DamagedError
from minrl.core.file_hashes import hash_json
from minrl.core.files import read_json
from minrl.core.package import stored_name
from minrl.core.seeds import derive_seed
from minrl.records.checksums import find_checksum_mismatches
from minrl.records.result_versions import toy_training_version
from minrl.trainer.recording.trial_ids import TRIAL_ONLY_SETTINGS
from minrl.trainer.tasks.arithmetic import ArithmeticTask

TRAINING_HASH_KEY = "training"  # key in report.json


def hash_toy_training(config: TrialConfig, task: ArithmeticTask) -> str:
    """A hash of the model's settings, the device, the version of the training, and all demonstrations it may read."""
    recipe, seed = config.model.base, config.model.base_seed
    skill = islice(task.demonstrations(derive_seed(seed, "skill"), 0.0), recipe.skill_steps * recipe.batch_size)
    habit = task.demonstrations(derive_seed(seed, "habit"), recipe.direct_share)
    examples_hash = hashlib.sha256()
    for example in (*skill, *islice(habit, recipe.habit_steps * recipe.batch_size)):
        examples_hash.update(repr(example).encode())
    model = {name: value for name, value in asdict(config.model).items() if name not in TRIAL_ONLY_SETTINGS}
    version = toy_training_version(stored_name(ArithmeticTask.__module__))
    return hash_json([model, config.resources.gpus > 0, version, examples_hash.hexdigest()])


def find_identical_base_model(bases_dir: Path, key: str) -> Path | None:
    """An intact base model with this `hash_toy_training`."""
    for report in sorted(bases_dir.glob("*/report.json")):
        with suppress(DamagedError, OSError, ValueError):  # its own trials repair it
            if read_json(report).get(TRAINING_HASH_KEY) == key and not list(find_checksum_mismatches(report.parent)):
                return report.parent
    return None
