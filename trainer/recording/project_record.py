"""Describes a custom trainer's origin: the whole project, and what its command is told.

minrl does not look into a running command. So a plan and a trial get their record in the same way, from the files.
"""

import os
from collections.abc import Collection, Mapping
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

from minrl.core.file_versions import read_file_stamp, read_file_version
from minrl.records.copy_rules import find_guessable_files
from minrl.records.origin import ORIGIN_FORMAT, SWEEP_FOLDER, Origin, start_histories
from minrl.trainer.recording.origin_recorder import LIBRARIES, list_commits, name_sweep_folder
from minrl.trainer.recording.packages import Environments
from minrl.trainer.recording.project_files import name_project_file
from minrl.trainer.recording.project_listing import ListedFile, ProjectListing
from minrl.trainer.recording.told_inputs import Command, ToldInputs
from minrl.trainer.recording.variables import DOTENV, Variables


class ProjectRecord(NamedTuple):
    """origin: without the type of GPU and the private versions. files: those in it. evaluation: what that is told."""

    origin: Origin
    files: Mapping[str, ListedFile]
    evaluation: ToldInputs


class ProjectReader:
    """Reads each file once. folder: where commands run. earlier: a reader from before a command has run."""

    def __init__(self, root: Path, folder: Path, earlier: ProjectReader | None = None) -> None:
        self.root, self._folder = root, folder
        self.listing: ProjectListing = ProjectListing(root, earlier.listing if earlier else None)
        self.variables = Variables(root, folder)
        self.environments: Environments = earlier.environments if earlier else Environments(root)

    @cached_property
    def _commits(self) -> tuple[str, ...]:
        return list_commits(self.root)

    def describe(self, training: Command, evaluation: Command) -> ProjectRecord:
        """The files that a command names itself have the versions of the active copy."""
        trains, evaluates = (
            ToldInputs(command, self._folder, self.listing, self.variables, self.environments)
            for command in (training, evaluation)
        )
        files = self.listing.read_project(trains.caches + evaluates.caches) | trains.files
        for path in training.files:
            if (version := read_file_version(str(path))) is not None:
                listed = ListedFile(str(path), version, read_file_stamp(path), self.listing.is_users(str(path)))
                files[name_project_file(path, self.root)] = listed
        named = {name_project_file(path, self.root) for path in (*training.files, *evaluation.files)}
        graders = evaluates.files.keys() - evaluates.members - trains.told.keys()
        packages = self.environments.find_packages({*LIBRARIES, *trains.imports}, trains.environments)
        variables = {
            DOTENV: self.variables.read_version(DOTENV),
            SWEEP_FOLDER: name_sweep_folder(self._folder, self.root),
        }
        origin = Origin(
            start_histories({name: file.version for name, file in files.items()}),
            start_histories(self.environments.read_versions(packages) | trains.models),
            self._commits,
            is_whole_project=True,
            named=frozenset(named | trains.chosen | graders),
            possible_outputs=frozenset(name for name, file in files.items() if not file.is_users),
            lacks_git=True,
            packages=packages,
            format=ORIGIN_FORMAT,
            variables=start_histories(trains.variables | variables),
            told=trains.told,
            unread=frozenset(self.listing.unread),
        )
        return ProjectRecord(origin, files, evaluates)

    def list_private_versions(self, files: Collection[ListedFile]) -> set[str]:
        """Those of these files, and of the variables that were read."""
        versions = {os.path.abspath(file.path): file.version for file in files if file.stamp is not None}
        return self.variables.private | {versions[path] for path in find_guessable_files(versions, self.root)}
