"""The inputs of minrl's trainer: data, models and custom modules."""

from collections.abc import Mapping, Sequence
from pathlib import Path

from minrl.config.trainings import list_trainings
from minrl.core.code_copy import CodeCopy
from minrl.records.environment import TrialEnvironment
from minrl.records.file_changes import FileChanges
from minrl.sweeps.trainers.inputs import TrialInputs
from minrl.trainer.custom_code.dependencies import hash_private_parameter_files, list_parameter_files
from minrl.trainer.custom_code.frozen_code import list_module_files, list_modules_and_scripts
from minrl.trainer.custom_code.permission import check_algorithm_code_allowed, check_task_code_allowed
from minrl.trainer.custom_code.trial_hashes import has_custom_code, list_custom_code_settings
from minrl.trainer.recording.input_hashes import check_inputs_unchanged, hash_trial_data, hash_trial_modules, is_output
from minrl.trainer.recording.origin_recorder import describe_setup_versions, get_code_folder
from minrl.trainer.recording.recipes import Recipe, diff_inputs, read_recipe
from minrl.trainer.recording.trial_ids import base_model_hash


class BuiltInInputs(TrialInputs):
    recipe_type = Recipe
    hashes_comments = False

    @property
    def folder(self) -> Path:
        return get_code_folder()

    @property
    def seed(self) -> int | None:
        return None

    def list_recipe_files(self) -> list[Path]:
        return [*list_module_files(self.config), *self.list_named_files()]

    def list_named_files(self) -> list[Path]:
        return list(list_parameter_files(self.config)) if has_custom_code(self.config) else []

    def list_copied_files(self) -> list[Path]:
        """Also the scripts that custom modules may start, which are not part of the recipe."""
        return list_modules_and_scripts(self.config)

    def describe_setup(self) -> dict[str, str]:
        return describe_setup_versions(self.config, self.root)

    def name_base_model(self) -> str:
        return base_model_hash(self.config)

    def list_private_versions(self) -> list[str]:
        return hash_private_parameter_files(self.config)

    def hash_uncopied(self, code: CodeCopy, has_private_code: bool) -> dict[str, str]:
        return hash_trial_data(self.config) | (hash_trial_modules(self.config) if has_private_code else {})

    def check_unchanged(self, submitted: Mapping[str, str]) -> None:
        check_inputs_unchanged(self.config, submitted)

    def to_environment(self, hashes: Mapping[str, str]) -> TrialEnvironment:
        return {"inputs": {"hashes": dict(hashes)}} if hashes else {}

    def read_recipe(self, environment: TrialEnvironment) -> Recipe:
        return read_recipe(self.config, environment)

    def list_changed(
        self, stored: Recipe, planned: Recipe, environment: TrialEnvironment, history: FileChanges
    ) -> list[str]:
        return [label for label in diff_inputs(stored, planned) if not is_output(label, environment, history)]

    def name_executed_code(self) -> frozenset[str]:
        """A task's parameters count as a whole."""
        return frozenset(
            repr((config.task.name, config.task.params, list_custom_code_settings(config)))
            for config in list_trainings(self.config)
        )

    def check_allowed(self, allowed: Sequence[str]) -> None:
        for config in list_trainings(self.config):
            check_task_code_allowed(config.task, allowed)
            check_algorithm_code_allowed(config, allowed)
