"""The files that a trial depends on, and how it records them. `Trainer.find_inputs` returns them.

The recipe has their hashes, and decides what is trained again. The origin has all that a trial has read, and decides
about verdicts.
"""

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import ClassVar

from minrl.config import TrialConfig
from minrl.core.code_copy import CodeCopy
from minrl.records.environment import TrialEnvironment
from minrl.records.file_changes import FileChanges
from minrl.trainer.recording.project_files import find_project_root
from minrl.trainer.recording.recipes import Recipe
from minrl.trainer.recording.told_inputs import Command

LABEL_INPUT = "the label of the variant"  # among the hashes of a trial that reads it


@dataclass(frozen=True)
class TrialInputs(ABC):
    """The inputs of one trial. Each method reads the files as they are now, or their active copy."""

    config: TrialConfig
    variant: str

    recipe_type: ClassVar[type[Recipe]]
    hashes_comments: ClassVar[bool]  # a hash changes with each byte, so only the origin shows whether an edit matters

    # --- the files ----------------------------------------------------------------------------------------------------

    @property
    @abstractmethod
    def folder(self) -> Path:
        """Where relative names start."""

    @property
    def root(self) -> Path:
        """The root of its project."""
        return find_project_root(self.folder)

    @property
    def seed(self) -> int | None:
        """None if all seeds of a grid cell have the same files."""
        return self.config.seed

    @abstractmethod
    def list_recipe_files(self) -> list[Path]:
        """Those whose edit makes it another trial."""

    @abstractmethod
    def list_named_files(self) -> list[Path]:
        """Those that the sweep file names, also for its later work, apart from modules and `describe_setup`."""

    def describe_commands(self) -> tuple[Command, Command] | None:
        """Those that train and evaluate, if its origin has the whole project."""
        return None

    @abstractmethod
    def list_copied_files(self) -> list[Path]:
        """The code, of which a submission keeps a copy. A link has both paths."""

    def find_project_data(self) -> dict[Path, bool]:
        """The data that a cluster gets with the project, and whether it gets each even if it is large."""
        return {}

    def describe_setup(self) -> dict[str, str]:
        """The versions of the libraries, data and models that are known before it starts."""
        return {}

    # --- their hashes -------------------------------------------------------------------------------------------------

    def describe_label(self) -> dict[str, str]:
        """`LABEL_INPUT`, if the trial reads it."""
        return {}

    def name_base_model(self) -> str:
        """The id of the model that minrl prepares for the trial; empty for none."""
        return ""

    @abstractmethod
    def list_private_versions(self) -> list[str]:
        """Those of the hashes of its named files that must stay in the runs folder."""

    @abstractmethod
    def hash_uncopied(self, code: CodeCopy, has_private_code: bool) -> dict[str, str]:
        """The hashes of the data and the private code, which are not in the copy `code`."""

    def check_unchanged(self, submitted: Mapping[str, str]) -> None:
        """Raises `ConfigError` if the trial must not start, because `hash_uncopied` has changed since."""
        return

    @abstractmethod
    def to_environment(self, hashes: Mapping[str, str]) -> TrialEnvironment:
        """The entries of environment.json for a trial with the recipe's `hashes`."""

    @abstractmethod
    def read_recipe(self, environment: TrialEnvironment) -> Recipe:
        """The recipe of a stored trial. Runs none of its code."""

    @abstractmethod
    def list_changed(
        self, stored: Recipe, planned: Recipe, environment: TrialEnvironment, history: FileChanges
    ) -> list[str]:
        """The labels whose content is not the one that the stored trial began with, except for its outputs."""

    def may_have_read_later_edit(self, label: str, folder: Path, environment: TrialEnvironment) -> bool:
        """Whether only the origin in `folder` shows the content that the trial has used, and not its submission."""
        return False

    # --- trust --------------------------------------------------------------------------------------------------------

    @abstractmethod
    def name_executed_code(self) -> frozenset[str]:
        """All settings that choose which code runs. It imports nothing."""

    def check_allowed(self, allowed: Sequence[str]) -> None:
        """Raises `ConfigError` for a module of someone else's submission that is not among the `allowed` ones."""
        return
