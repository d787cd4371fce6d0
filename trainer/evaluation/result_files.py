"""The files and variables that an evaluation's custom code has read, besides those in its key.

They are known only after it has run, so each result stores their versions. It counts as long as these are the same.
"""

import os
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Self

from minrl.config import TrialConfig
from minrl.config.compose import flatten_config
from minrl.core.code_copy import read_from_copy
from minrl.core.file_versions import read_file_stamp, read_file_versions
from minrl.core.private_versions import is_same_version
from minrl.records.copy_rules import find_guessable_files
from minrl.records.origin import ABSENT, Origin, read_origin
from minrl.trainer.custom_code.dependencies import list_custom_source_files, list_parameter_files
from minrl.trainer.custom_code.file_reads import list_loaded_files, list_outputs
from minrl.trainer.custom_code.trial_hashes import has_custom_code
from minrl.trainer.recording.origin_recorder import get_code_folder
from minrl.trainer.recording.project_files import find_project_root, locate_project_file, name_project_file
from minrl.trainer.recording.variables import Variables, is_variable

_evaluated_modules: set[str] = set()  # the files of those that evaluations in this process have named


@dataclass(frozen=True)
class ResultFiles:
    """By their names in the project. read: with their versions. written: the code's outputs, such as a cache.

    is_archived: the result comes from an archive, so this project may never have had the files.
    private: the versions that must stay in the runs folder.
    """

    read: Mapping[str, str] = field(default_factory=dict)
    written: tuple[str, ...] = ()
    is_archived: bool = False
    private: tuple[str, ...] = ()

    def to_request(self) -> dict[str, Any]:
        """The entries that are stored with the result."""
        entries = {"files": dict(self.read), "written": list(self.written), "archived": self.is_archived}
        entries["private"] = sorted(set(self.private).intersection(self.read.values()))
        return {name: entry for name, entry in entries.items() if entry}

    @classmethod
    def from_request(cls, request: Mapping[str, Any]) -> Self:
        written, private = (tuple(request.get(key, ())) for key in ("written", "private"))
        return cls(request.get("files", {}), written, request.get("archived", False), private)


class PresentFiles:
    """The files and variables of the project with the sweep file's `folder`, as they are now.

    outputs: the files that any evaluation of the sweep has written.
    """

    def __init__(self, folder: Path, outputs: Collection[str]) -> None:
        self._root, self._outputs = find_project_root(folder), outputs
        self._variables = Variables(self._root, folder)
        self._versions: dict[str, str | None] = {}

    def find_edits(self, files: ResultFiles) -> dict[str, str]:
        """The present versions of those that differ. A variable, or a file outside, may be only on other machines."""
        names = [name for name in files.read if name not in self._outputs]
        new = set(names).difference(self._versions)
        paths = {name: locate_project_file(name, self._root) for name in new if not is_variable(name)}
        with read_from_copy({}):
            versions = read_file_versions(paths.values())
        for name, path in paths.items():
            self._versions[name] = versions[path] or (None if name.startswith(("/", "~/")) else ABSENT)
        for name in new.difference(paths):
            self._versions[name] = None if (version := self._variables.read_version(name)) == ABSENT else version
        present = {name: now for name in names if (now := self._versions[name])}
        edits = {name: now for name, now in present.items() if not is_same_version(now, files.read[name])}
        return {name: now for name, now in edits.items() if now != ABSENT or not files.is_archived}


def describe_loaded_files(config: TrialConfig, trial: Path) -> ResultFiles:
    """Those of the evaluation that has just run in this process, with these settings, for the trial in this folder."""
    if not has_custom_code(config):
        return ResultFiles()
    root = find_project_root(get_code_folder())
    sources = set(map(os.path.realpath, list_custom_source_files(config)))
    loaded = list_loaded_files(skipped_modules=_evaluated_modules - sources)
    _evaluated_modules.update(sources)
    in_key = sources.union(map(os.path.realpath, list_parameter_files(config)))
    origin = read_origin(trial) or Origin()
    read, written = {}, {name_project_file(path, root) for path in list_outputs() if os.path.exists(path)}
    for path, file in loaded.items():
        name, stamp = name_project_file(path, root), read_file_stamp(path)
        is_in_origin = name in origin.files and origin.files[name][-1][1] == file.version
        if stamp is None or os.path.realpath(path) in in_key or is_in_origin:
            continue  # without a stamp, it was a temporary file
        if file.is_database and stamp != file.stamp:
            written.add(name)
        else:
            read[path] = file.version
    variables = Variables(root, get_code_folder())
    versions, _ = variables.describe_code(
        (name_project_file(path, root) for path in loaded), flatten_config(config).values()
    )
    versions |= {name_project_file(path, root): version for path, version in read.items()}
    private = variables.private | {read[path] for path in find_guessable_files(read, root)}
    return ResultFiles(versions, tuple(sorted(written)), private=tuple(private))
