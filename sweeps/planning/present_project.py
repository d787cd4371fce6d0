"""Reads the project as it is now, in the form of an origin, so that a trial's origin can be compared with it."""

import os
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from minrl.core.code_copy import CodeCopy, read_from_copy
from minrl.core.file_versions import matches_version, read_file_version, remove_version_detail
from minrl.records.origin import ABSENT, ORIGIN_FORMAT, SWEEP_FOLDER, Origin, read_origin, start_histories
from minrl.sweeps.planning.code import get_files_key, use_kept_code
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.trainer.recording.origin_recorder import LIBRARIES, describe_variables
from minrl.trainer.recording.project_files import locate_project_file, name_project_file
from minrl.trainer.recording.project_record import ProjectReader


class Scope(NamedTuple):
    """What a submission compares besides files.

    trains: more trials are to run. has_libraries, has_variables: they get those of this process.
    """

    trains: bool
    has_libraries: bool = True
    has_variables: bool = True


class PresentProject:
    """Reads each file once. Its root is that of the first trial that is asked about."""

    def __init__(self) -> None:
        self._reader: ProjectReader | None = None
        self._setups: dict[str, dict[str, str]] = {}
        self._records: dict[tuple[str, int | None], Origin | None] = {}
        self._versions: dict[tuple[str, bytes | None], str | None] = {}

    @property
    def has_root(self) -> bool:
        return self._reader is not None

    @property
    def reader(self) -> ProjectReader:
        """Call `find_root` first."""
        assert self._reader is not None
        return self._reader

    def find_root(self, trial: PlannedTrial) -> Path:
        self._reader = self._reader or ProjectReader(trial.files.root, trial.files.folder)
        return self._reader.root

    def record_project(self, trial: PlannedTrial) -> Origin | None:
        """The origin with which a custom trainer's trial would start now. None for minrl's trainer."""
        if (key := get_files_key(trial)) not in self._records:
            self.find_root(trial)
            with read_from_copy(trial.code):
                commands = trial.files.describe_commands()
                self._records[key] = commands and self.reader.describe(*commands).origin
        return self._records[key]

    def describe_origin(self, trial: PlannedTrial, stored: Origin, further: Collection[str], scope: Scope) -> Origin:
        """The origin that the trial would get now. Unless it has the whole project, it would read the same files.

        further: files that it would also read, if they are new.
        """
        record = self.record_project(trial)
        if stored.has_told_inputs and record is not None:
            # A file outside the project may be on another machine, or temporary.
            missing = {name: stored.files[name] for name in stored.files.keys() - record.files if name[0] in "/~"}
            origin = replace(record, files={**record.files, **_select_gone(missing, self.reader.root)})
        else:
            origin = self._describe_same_files(trial, stored, further)
            if record is not None and scope.trains:  # the new trials get a record that covers more
                origin = replace(origin, format=ORIGIN_FORMAT, variables={SWEEP_FOLDER: record.variables[SWEEP_FOLDER]})
        setup = {name: history for name, history in origin.setup.items() if name not in {*LIBRARIES, *origin.packages}}
        if scope.trains and scope.has_libraries:
            setup = {**origin.setup, **start_histories(self.reader.environments.read_versions(stored.packages))}
        variables = dict(origin.variables)
        for name in {name for name in (*variables, *stored.variables) if name.startswith("$")}:
            is_unset = variables.get(name, ((0, ABSENT),))[0][1] == ABSENT
            if not scope.has_variables or (is_unset and not scope.trains):  # it then contradicts no result
                variables.pop(name, None)
                variables |= {name: stored.variables[name]} if name in stored.variables else {}
        return replace(origin, setup=setup, variables=variables, packages=stored.packages)

    def _describe_same_files(self, trial: PlannedTrial, stored: Origin, further: Collection[str]) -> Origin:
        root = self.find_root(trial)
        if trial.identity.point not in self._setups:
            with use_kept_code(trial):
                self._setups[trial.identity.point] = trial.files.describe_setup()
        paths = {
            name: locate_project_file(name, root) for name in {*stored.files, *further, *_list_shards(stored, root)}
        }
        versions = {name: self.read_version(paths[name], trial.code) for name in stored.files}
        files = {name: version or ABSENT for name, version in versions.items() if version or name[0] not in "/~"}
        new = {name: self.read_version(paths[name], {}) for name in paths.keys() - files if stored.lacks_file(name)}
        files |= {name: version for name, version in new.items() if version}
        setup = {
            name: version for name, version in self._setups[trial.identity.point].items() if name not in stored.packages
        }
        with read_from_copy(trial.code):
            is_known = stored.format and not stored.is_whole_project
            variables = describe_variables(trial.config, stored, root, self.reader.variables) if is_known else Origin()
        return Origin(
            start_histories(files),
            start_histories(setup),
            format=stored.format,
            variables=variables.variables,
            told=variables.told,
            untracked=frozenset(name for name in stored.untracked if versions.get(name)),
        )

    def read_version(self, path: str, code: CodeCopy) -> str | None:
        key = path, code.get(path)
        if key not in self._versions:
            with read_from_copy(code):
                self._versions[key] = read_file_version(path)
        return self._versions[key]


def _select_gone[Value](entries: Mapping[str, Value], root: Path) -> dict[str, Value]:
    """Those whose folder is not on this machine."""
    return {
        name: value
        for name, value in entries.items()
        if not os.path.isdir(os.path.dirname(locate_project_file(name, root)))
    }


def _list_shards(origin: Origin, root: Path) -> Iterator[str]:
    """The new files of each kind of which the trial has listed a folder, and read all. A suffix gives the kind.

    Python lists the project's root and all folders with code, so these do not count.
    """
    suffixes = defaultdict(set)
    for path in map(Path, origin.files if origin.listed else ()):
        suffixes[str(path.parent)].add(path.suffix)
    for folder in origin.listed & suffixes.keys():
        location = locate_project_file(folder, root)
        if folder == "." or ".py" in suffixes[folder] or not os.access(location, os.R_OK):
            continue
        entries = [Path(folder, entry) for entry in os.listdir(location) if not entry.startswith(".")]
        for suffix in suffixes[folder]:
            names = {str(entry) for entry in entries if entry.suffix == suffix}
            unread = names.difference(origin.files, origin.written)
            if all(map(origin.lacks_file, unread)):
                yield from unread


def list_changed_data(folder: Path, trial: PlannedTrial) -> list[str]:
    """The data, models and named files that have changed since the trial in `folder` began, by its origin."""
    origin = read_origin(folder)
    if origin is None:
        return []
    root = trial.files.root
    with use_kept_code(trial):
        versions: dict[str, str | None] = {**trial.files.describe_setup()}
        paths = trial.files.list_named_files()
        versions |= {name_project_file(path, root): read_file_version(str(path)) for path in paths}
    recorded = {name: history[0][1] for name, history in origin.histories.items() if name not in LIBRARIES}
    return [
        name for name, version in versions.items() if name in recorded and not matches_version(recorded[name], version)
    ]


def has_present_inputs(origin: Origin, trial: PlannedTrial) -> bool:
    """Whether the origin has the present version of all the trial's data, local models and code, under any name."""
    with use_kept_code(trial):
        versions = {read_file_version(str(path)) for path in trial.files.list_recipe_files()}
        versions.update(omit_libraries(trial.files.describe_setup()).values())
    recorded = {history[0][1] for history in origin.histories.values()}
    return all(version and not recorded.isdisjoint((version, remove_version_detail(version))) for version in versions)


def omit_libraries(versions: Mapping[str, str]) -> dict[str, str]:
    return {name: version for name, version in versions.items() if name not in LIBRARIES}
