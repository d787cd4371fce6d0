"""Reads the project as it is now, in the form of an origin, so that a trial's origin can be compared with it."""

from collections.abc import Collection, Mapping
from dataclasses import replace
from functools import cache, cached_property
from pathlib import Path

from minrl.core.code_copy import CodeCopy, read_from_copy
from minrl.core.file_versions import matches_version, read_file_version, remove_version_detail
from minrl.records.origin import ABSENT, Origin, read_origin, start_histories
from minrl.sweeps.planning.code import use_kept_code
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.sweeps.planning.unseen_edits import list_new_shards
from minrl.trainer.recording.origin_recorder import LIBRARIES, describe_project
from minrl.trainer.recording.packages import SiteFolder, read_package_versions
from minrl.trainer.recording.project_files import (
    ProjectFile,
    locate_project_file,
    name_project_file,
    read_project_files,
)


class PresentProject:
    """Reads each file once. Its root is that of the first trial that is asked about."""

    def __init__(self) -> None:
        self._root: Path | None = None
        self._get_site = cache(SiteFolder)
        self._setups: dict[str, dict[str, str]] = {}
        self._versions: dict[tuple[str, bytes | None], str | None] = {}

    @property
    def root(self) -> Path:
        """Call `find_root` first."""
        assert self._root is not None
        return self._root

    @cached_property
    def files(self) -> Mapping[str, ProjectFile]:
        with read_from_copy({}):
            return read_project_files(self.root)

    def find_root(self, trial: PlannedTrial) -> Path:
        self._root = self._root or trial.files.root
        return self._root

    def describe_origin(
        self, trial: PlannedTrial, stored: Origin, further: Collection[str], compares_libraries: bool
    ) -> Origin:
        """The origin that the trial would get now, if it read the same files, and those of `further` that are new."""
        inputs, root = trial.files, self.find_root(trial)
        if stored.is_whole_project:
            with read_from_copy(trial.code):
                named = [*inputs.list_named_files(), *inputs.list_named_folders()]
                origin, _ = describe_project(root, named, self.files)
        else:
            if trial.identity.point not in self._setups:
                with use_kept_code(trial):
                    self._setups[trial.identity.point] = inputs.describe_setup()
            shards = list_new_shards(stored, root)
            paths = {name: locate_project_file(name, root) for name in {*stored.files, *further, *shards}}
            versions = {name: self.read_version(paths[name], trial.code) for name in stored.files}
            # A file outside the project may be on another machine, or temporary.
            files = {name: version or ABSENT for name, version in versions.items() if version or name[0] not in "/~"}
            new = {name: self.read_version(paths[name], {}) for name in paths.keys() - files if stored.lacks_file(name)}
            files |= {name: version for name, version in new.items() if version}
            origin = Origin(start_histories(files), start_histories(self._setups[trial.identity.point]))
        setup = {name: history for name, history in origin.setup.items() if compares_libraries or name not in LIBRARIES}
        packages = read_package_versions(stored.packages, root, self._get_site) if compares_libraries else {}
        setup = {name: history for name, history in setup.items() if name not in stored.packages}
        return replace(origin, setup=setup | start_histories(packages), packages=stored.packages)

    def read_version(self, path: str, code: CodeCopy) -> str | None:
        key = path, code.get(path)
        if key not in self._versions:
            with read_from_copy(code):
                self._versions[key] = read_file_version(path)
        return self._versions[key]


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
