"""Hashes a trial's data and custom code for its record, and finds out which of them have changed.

A sweep copies code, but not data. So a trial compares its data with those of its submission when it starts.
"""

from collections.abc import Iterator, Mapping
from pathlib import Path

from minrl.config import ModelConfig, TaskConfig, TrialConfig
from minrl.config.trainings import list_trainings
from minrl.core.errors import ConfigError
from minrl.core.file_hashes import hash_json
from minrl.core.file_versions import SCRIPT_SUFFIXES
from minrl.core.files import parse_user_path
from minrl.records.directory import TrialRecord
from minrl.records.environment import TrialEnvironment
from minrl.records.file_changes import FileChanges, read_watched_files
from minrl.trainer.custom_code import trial_hashes
from minrl.trainer.custom_code.approved_hashes import hash_task_modules
from minrl.trainer.custom_code.dependencies import (
    FILE_KEY_PREFIX,
    hash_helper_modules,
    hash_parameter_files,
    hash_private_parameter_files,
    iter_nested_strings,
)
from minrl.trainer.custom_code.static_analysis import hash_indirect_imports
from minrl.trainer.custom_code.task_loading import data_path_parameters
from minrl.trainer.custom_code.trial_hashes import has_custom_code
from minrl.trainer.recording.content_hashes import hash_path_contents, pretrained_model_hash

MODULE_PREFIX = "module "  # of a label
TOOLS_INPUT = "the descriptions of the tools"  # the model reads them, but the hashes of modules have no docstrings


def hash_trial_inputs(config: TrialConfig) -> dict[str, str]:
    """The hashes of the data, the other models and the custom code of all of a trial's trainings, by label.

    Data that are not on this machine are left out.
    """
    hashes = hash_trial_data(config)
    docstrings = []
    for trial in list_trainings(config):
        modules = hash_task_modules(trial.task) | trial_hashes.hash_algorithm_modules(trial)
        hashes |= {MODULE_PREFIX + module: digest for module, digest in modules.items()}
        packages = trial_hashes.task_package_versions(trial.task.name)
        hashes |= {f"package {package}": version for package, version in packages.items()}
        if has_custom_code(trial):
            hashes |= hash_helper_modules(trial) | hash_parameter_files(trial) | hash_indirect_imports(trial)
            docstrings += trial_hashes.list_tool_docstrings(trial.task)
        if trial.model.path != config.model.path:
            hashes[f"model.path={trial.model.path}"] = str(pretrained_model_hash(trial.model))
    return hashes | ({TOOLS_INPUT: hash_json(docstrings)} if docstrings else {})


def hash_trial_modules(config: TrialConfig) -> dict[str, str]:
    """The part of `hash_trial_inputs` that is custom code."""
    return {label: digest for label, digest in hash_trial_inputs(config).items() if label.startswith(MODULE_PREFIX)}


def hash_trial_data(config: TrialConfig) -> dict[str, str]:
    """The hashes of the datasets and other models of a trial's trainings."""
    hashes: dict[str, str] = {}
    for trial in list_trainings(config):
        hashes |= {label: hash_path_contents(path) for label, path in list_data_paths(trial).items()}
        for name, model in trial.model.other_paths.items():
            hashes[f"model.others.{name}"] = str(pretrained_model_hash(ModelConfig(model)))
    return hashes


def list_data_paths(config: TrialConfig) -> dict[str, Path]:
    """The task's files and folders of data that are on this machine, by the settings that name them."""
    paths = (pair for key in data_path_parameters(config.task.name) for pair in _paths_in_parameter(config, key))
    return {label: path for label, path in paths if path.exists()}


def input_hashes_entry(config: TrialConfig) -> TrialEnvironment:
    """The entry for the environment.json of a new trial, if it has any inputs."""
    input_hashes = hash_trial_inputs(config)
    entry: TrialEnvironment = {"inputs": {"hashes": input_hashes}} if input_hashes else {}
    return {**entry, "private_versions": private} if (private := hash_private_parameter_files(config)) else entry


def find_changed_inputs(environment: TrialEnvironment, config: TrialConfig, history: FileChanges) -> list[str]:
    """The inputs that differ from those with which a trial began, except for outputs. history: of its sweep."""
    recorded = environment.get("inputs", {}).get("hashes", {})
    current = hash_trial_inputs(config)
    changed = (label for label, digest in recorded.items() if current.get(label, digest) != digest)
    return [label for label in changed if not is_output(label, environment, history)]


def is_output(label: str, environment: TrialEnvironment, history: FileChanges) -> bool:
    """Whether this input is a file in a parameter that the trial's code writes."""
    if not label.startswith(FILE_KEY_PREFIX):
        return False
    path = Path(label.partition("=")[2]).expanduser()
    watched = read_watched_files(environment)
    if label in watched.files and watched.files[label].is_redirected:
        return True
    return path.suffix.lower() not in SCRIPT_SUFFIXES and history.is_output(label, path, watched.code)


def find_changed_eval_inputs(record: TrialRecord, task: TaskConfig) -> list[str]:
    """`find_changed_inputs` for an evaluation of the trial with `task`: its code, its files and its held-out data.

    Training data count only without held-out sets, because the held-out problems are then a part of them.
    """
    changed = find_changed_inputs(record.environment(), TrialConfig(task=task), FileChanges(record.path.parent))
    return [label for label in changed if not (label.startswith("task.params.train") and task.params.get("eval"))]


def clear_hash_caches() -> None:
    """Makes this process read data and code again for their hashes."""
    hash_path_contents.cache_clear()
    clear_code_caches()


def clear_code_caches() -> None:
    """Makes this process read code again for its hashes."""
    trial_hashes.task_source_hash.cache_clear()
    trial_hashes.module_source_hash.cache_clear()
    data_path_parameters.cache_clear()


def check_inputs_unchanged(config: TrialConfig, recorded: Mapping[str, str]) -> None:
    """Raises `ConfigError` if an input in `recorded` (data, or modules without a copy) has changed since."""
    clear_hash_caches()
    has_modules = any(label.startswith(MODULE_PREFIX) for label in recorded)
    current = hash_trial_data(config) | (hash_trial_modules(config) if has_modules else {})
    changed = [label for label, digest in recorded.items() if current.get(label, digest) != digest]
    if changed:
        raise ConfigError(
            f"{' and '.join(changed)} changed after the sweep started: run the same command again to train on the new "
            "content, or restore the old one first"
        )


def _paths_in_parameter(config: TrialConfig, key: str) -> Iterator[tuple[str, Path]]:
    """Each path in a parameter, with the setting that names it."""
    for setting, value in iter_nested_strings(config.task.params.get(key), f"task.params.{key}"):
        yield f"{setting}={value}", parse_user_path(value, setting).resolve()
