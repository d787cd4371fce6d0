"""Hashes a trial's data and custom code when its sweep starts, and compares them when the trial starts.

Hours may lie between the two. If a file changed in between, the trial's id would no longer match its data.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from minrl.core.errors import ConfigError
from minrl.core.files import local_path
from minrl.trainer.config import ModelConfig, TaskConfig, TrialConfig
from minrl.trainer.config.external_trainer import scripts
from minrl.trainer.config.model import at_step
from minrl.trainer.config.trunks import trunks_of
from minrl.trainer.custom_code import trial_hashes
from minrl.trainer.custom_code.approved_hashes import CODE, code_of
from minrl.trainer.custom_code.dependencies import FILE, texts_in
from minrl.trainer.custom_code.file_hashes import hashes
from minrl.trainer.custom_code.task_loading import data_parameters
from minrl.trainer.records import trial_ids
from minrl.trainer.records.directory import TrialRecord

# In environment.json: the trial's first plain id and inputs, and the files in parameters that it has written.
INPUTS, WRITTEN = "inputs", "written_files"


def inputs(config: TrialConfig) -> dict[str, str]:
    """The hash of each input of a trial, as its id includes it. Data that are not on this machine are left out."""
    if config.program.command is not None:
        return hashes(scripts(config.program))
    places = {place: path for key in data_parameters(config.task.name) for place, path in _paths(config, key)}
    data = {place: trial_ids.contents_hash(path) for place, path in places.items() if path.exists()}
    code = {f"module {it}": found for it, found in (code_of(config.task) | trial_hashes.algorithm_code(config)).items()}
    others = {f"model.others.{name}": path for name, path in config.model.others.items() if at_step(path) is None}
    models = {place: str(trial_ids.given_hash(ModelConfig(path))) for place, path in others.items()}
    of_trunks = {place: it for trunk in trunks_of(config).values() for place, it in inputs(trunk.config).items()}
    return of_trunks | data | code | models | trial_ids.further_inputs(config)


def noted_inputs(config: TrialConfig) -> dict[str, Any]:
    """The entry for the environment.json of a new trial, if it has any inputs."""
    found = inputs(config)
    return {INPUTS: {"id": trial_ids.ids_of(config).plain, "hashes": found}} if found else {}


def changed_inputs(environment: Mapping[str, Any], config: TrialConfig) -> list[str]:
    """The inputs that differ from those with which a trial began. Files that its own code has written do not count."""
    earlier = {f"module {module}": found for module, found in environment.get(CODE, {}).items()}
    noted = environment.get(INPUTS, {}).get("hashes", earlier)
    now = inputs(config)
    return [key for key, it in noted.items() if now.get(key, it) != it and key not in environment.get(WRITTEN, ())]


def changed_grading(record: TrialRecord, task: TaskConfig) -> list[str]:
    """`changed_inputs` for an evaluation of the trial with `task`: its code, its files and its held-out data.

    Training data count only without held-out sets, because the held-out problems are then a part of them.
    """
    changed = changed_inputs(record.environment(), TrialConfig(task=task))
    return [place for place in changed if not (place.startswith("task.params.train") and task.params.get("eval"))]


def is_data(place: str, task: TaskConfig) -> bool:
    """Whether this key of `inputs` is a file or folder with problems."""
    return re.split(r"[.=\[]", place.removeprefix("task.params."))[0] in data_parameters(task.name)


def forget_hashes() -> None:
    """Makes this process read data and code again for their hashes."""
    for kept in (trial_ids.contents_hash, trial_hashes.task_source_hash, trial_hashes.foreign_source_hash):
        kept.cache_clear()


def refuse_changed(config: TrialConfig, noted: Mapping[str, str]) -> None:
    """Raises `ConfigError` if an input in `noted` (from `inputs`) has changed since."""
    forget_hashes()
    now = inputs(config)
    # A file in a parameter may be an output of earlier trials.
    changed = [place for place, found in noted.items() if now.get(place, found) != found and not place.startswith(FILE)]
    if changed:
        raise ConfigError(
            f"{' and '.join(changed)} changed after the sweep started: run the same command again to train on the new "
            "content, or restore the old one first"
        )


def _paths(config: TrialConfig, key: str) -> Iterator[tuple[str, Path]]:
    """Each path in a parameter, with the setting that names it."""
    for place, value in texts_in(config.task.params.get(key), f"task.params.{key}"):
        yield f"{place}={value}", local_path(value, place).resolve()
