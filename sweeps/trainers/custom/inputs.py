"""The inputs of a custom trainer: the files that its keys and its values name."""

from abc import abstractmethod
from collections.abc import Mapping, Sequence
from functools import cached_property
from pathlib import Path
from typing import Any

from minrl.config.schema import ProgramConfig
from minrl.core.code_copy import CodeCopy, normalize_code_path
from minrl.core.file_hashes import hash_files
from minrl.core.masking import mask_certain_secrets
from minrl.records.environment import TrialEnvironment
from minrl.records.file_changes import FileChanges, read_watched_files
from minrl.records.hidden_edits import read_hidden_edits
from minrl.records.origin import read_origin
from minrl.sweeps.trainers.custom.command_files import (
    fill_known_values,
    find_files_of_all_commands,
    find_named_files,
    hash_private_files,
    list_changed_inputs,
    list_command_files,
    read_command_inputs,
)
from minrl.sweeps.trainers.custom.placeholders import list_command_placeholders, list_placeholder_names
from minrl.sweeps.trainers.inputs import LABEL_INPUT, TrialInputs
from minrl.trainer.custom_code.frozen_code import list_both_paths
from minrl.trainer.recording.project_files import is_code
from minrl.trainer.recording.recipes import Recipe, diff_inputs, flatten_masked
from minrl.trainer.recording.told_inputs import Command


class CustomRecipe(Recipe):
    """Of minrl's settings, only the seed and the rules of `stop` count."""

    @cached_property
    def settings(self) -> dict[str, Any]:
        config = self.config
        program = {"command": config.program.command, "values": select_training_values(config.program)}
        stop_rules = {"stop_at": config.trainer.stop_at, "stop_below": config.trainer.stop_below}
        return flatten_masked({"seed": config.seed, "program": program, "trainer": stop_rules})

    @staticmethod
    def sketch(content: Mapping[str, Any]) -> frozenset[tuple[str, Any]]:
        return frozenset({("command", mask_certain_secrets(content.get("program", {}).get("command")))})


def select_training_values(program: ProgramConfig) -> dict[str, str]:
    """The values without those that only `evaluate` uses."""
    used = {*list_placeholder_names(program.command or ""), *list_placeholder_names(program.resume or "")}
    unused = set(list_placeholder_names(program.evaluate or "")) - used
    return {name: value for name, value in program.values.items() if name not in unused}


class CustomInputs(TrialInputs):
    """A subclass adds `find_files`."""

    recipe_type = CustomRecipe
    hashes_comments = True

    @abstractmethod
    def find_files(self) -> dict[str, Path]:
        """The files that its training reads, by their names in the sweep file."""

    def find_all_files(self) -> dict[str, Path]:
        """Also those for resuming and evaluating."""
        return self.find_files()

    def hash_files(self) -> dict[str, str]:
        """The hashes for its recipe."""
        return hash_files(self.find_files()) | self.describe_label()

    @property
    def folder(self) -> Path:
        return Path(self.config.program.folder)

    def list_recipe_files(self) -> list[Path]:
        return list(self.find_files().values())

    def list_named_files(self) -> list[Path]:
        return list(self.find_all_files().values())

    def list_copied_files(self) -> list[Path]:
        return list_both_paths(filter(is_code, self.list_named_files()))

    def find_project_data(self) -> dict[Path, bool]:
        words = str(self.config.program.command).split()
        return {path: name in words for name, path in self.find_all_files().items() if not Path(name).is_absolute()}

    def list_private_versions(self) -> list[str]:
        return hash_private_files(self.list_named_files(), self.folder)

    def hash_uncopied(self, code: CodeCopy, has_private_code: bool) -> dict[str, str]:
        files = self.find_all_files()
        return hash_files({name: file for name, file in files.items() if normalize_code_path(file) not in code})

    def to_environment(self, hashes: Mapping[str, str]) -> TrialEnvironment:
        files = {name: digest for name, digest in hashes.items() if name != LABEL_INPUT}
        return {"program": {"command": self.config.program.command, "files": files}}

    def read_recipe(self, environment: TrialEnvironment) -> Recipe:
        return CustomRecipe(self.config, read_command_inputs(environment), former=read_hidden_edits(environment))

    def list_changed(
        self, stored: Recipe, planned: Recipe, environment: TrialEnvironment, history: FileChanges
    ) -> list[str]:
        return diff_inputs(stored, planned)

    def name_executed_code(self) -> frozenset[str]:
        return frozenset({repr(self.config.program.command)})


class CommandInputs(CustomInputs):
    """A command may also write the files that it names. So `named_files` checks them while it runs, and not before."""

    def find_files(self) -> dict[str, Path]:
        return find_named_files(self.config, self.variant)

    def find_all_files(self) -> dict[str, Path]:
        return find_files_of_all_commands(self.config, self.variant)

    def describe_commands(self) -> tuple[Command, Command]:
        program = self.config.program
        return self._describe([program.command, program.resume]), self._describe([program.evaluate])

    def _describe(self, commands: Sequence[str | None]) -> Command:
        config, variant, texts = self.config, self.variant, list(filter(None, commands))
        values = {**config.program.values, "variant": variant}
        return Command(
            "\n".join(fill_known_values(config, variant, text) for text in texts),
            [path for text in texts for path in list_command_files(config, variant, text)],
            [values[name] for text in texts for name in list_placeholder_names(text) if name in values],
        )

    def describe_label(self) -> dict[str, str]:
        is_read = "variant" in list_placeholder_names(self.config.program.command or "")
        return {LABEL_INPUT: self.variant} if is_read else {}

    def list_changed(
        self, stored: Recipe, planned: Recipe, environment: TrialEnvironment, history: FileChanges
    ) -> list[str]:
        if not environment or stored.inputs == planned.inputs:
            return diff_inputs(stored, planned)
        return list_changed_inputs(environment, self.config, self.variant, history)

    def may_have_read_later_edit(self, label: str, folder: Path, environment: TrialEnvironment) -> bool:
        """The submission counts only if the origin is lost, or if the file changed while the command ran."""
        watched = read_watched_files(environment).files.get(label)
        return not (watched is not None and watched.has_changed) and read_origin(folder) is not None

    def name_executed_code(self) -> frozenset[str]:
        program = self.config.program
        commands = [program.command or "", program.resume or "", program.evaluate or ""]
        values = {**program.values, "variant": self.variant}
        fields = (field for command in commands for field in list_command_placeholders(command) if field.place.runs)
        return frozenset({repr((commands, [values.get(field.name) for field in fields]))})
