"""The record of what a trial's score came from, in origin.json.

`trainer.recording.origin_recorder` writes it. A sweep's plan and each comparison read it.
"""

import hashlib
import json
import logging
import os
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, fields, replace
from enum import StrEnum
from fnmatch import fnmatchcase
from functools import cached_property
from graphlib import TopologicalSorter
from pathlib import Path
from typing import Any

from minrl.core.errors import DamagedError
from minrl.core.files import read_checksummed_json
from minrl.core.private_hash import hash_privately
from minrl.core.private_versions import mask_versions
from minrl.records.directory import ORIGIN_FILE, TrialRecord

History = tuple[tuple[int, str], ...]  # each version, after the number of steps that were done before it

ABSENT = "absent"  # the version of a file that a project does not have
UNKNOWN_VERSION = "unknown"
ORIGIN_FORMAT = 2
BY_COMMAND = ""  # in `Origin.told`
SWEEP_FOLDER = "sweep-folder"  # in `Origin.variables`: the folder of the sweep file, from the project's root
_ENTRY_DIGITS = 8
# These are stored only if they are set, so that a record keeps its digest.
_LATER_FIELDS = (
    "lacks_git",
    "written",
    "folders",
    "packages",
    "listed",
    "unopened",
    "format",
    "variables",
    "told",
    "outputs",
    "untracked",
    "unread",
    "private",
    "salt",
)

log = logging.getLogger(__name__)


class Output(StrEnum):
    """What a trial has done with a file."""

    created = "created"
    changed = "changed"
    left_over = "left over"  # an earlier attempt has created it, with other inputs


@dataclass(frozen=True)
class Origin:
    """The versions with which a trial was trained and evaluated.

    Attributes:
        files: Those that it has read, by their path from the project's root. A name with a final slash stands for all
            files in a large folder.
        setup: Data, models, libraries and the type of GPU.
        commits: Of the project's repository, only for readers.
        is_whole_project: `files` has all of the project, because minrl does not see what a custom trainer reads.
        named: The files that its settings or its commands name, and those that only `evaluate` names.
        possible_outputs: The files that the trial may have written, although minrl could not see it.
        changed: The files that were written while the trial ran, by anyone, with their version at its end.
        lacks_git: The whole project was listed without git. With git, a record lacks the files that git ignores.
        written: The trial's outputs, with their versions at its end, and empty texts until then. `UNKNOWN_VERSION` if
            it has changed an existing content, as of a cache.
        folders: `hash_entry_names` of each folder that it has listed or read from. It shows which files did not exist.
        packages: For each installed package in `setup`, its folders site-packages. That of minrl has an empty name.
        listed: Those of `folders` that it has listed.
        unopened: Only minrl 0.10 wrote it, and nothing uses it.
        format: `ORIGIN_FORMAT` of the release that began the trial; 0 for the first format, which ends here.
        variables: The environment variables as ``$NAME``, the settings of ``.env``, and `SWEEP_FOLDER`.
        told: The variables that code names, and the paths that a custom trainer's command names, directly or not. Each
            has the script, folder or pattern that names it, or `BY_COMMAND`.
        outputs: The data files that were written while it ran.
        untracked: The data files that minrl's trainer has read, and that git does not track.
        unread: The files and folders of which the user has said that no trial reads them.
        private: The versions that leave the runs folder only as keyed hashes (`core.private_versions`).
        salt: Stays in the runs folder, too, so that nobody can try guesses on `digest`.
    """

    files: Mapping[str, History] = field(default_factory=dict)
    setup: Mapping[str, History] = field(default_factory=dict)
    commits: tuple[str, ...] = ()
    is_whole_project: bool = False
    named: frozenset[str] = frozenset()
    possible_outputs: frozenset[str] = frozenset()
    changed: Mapping[str, str] = field(default_factory=dict)
    lacks_git: bool = False
    written: Mapping[str, str] = field(default_factory=dict)
    folders: Mapping[str, str] = field(default_factory=dict)
    packages: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    listed: frozenset[str] = frozenset()
    unopened: frozenset[str] = frozenset()
    format: int = 0
    variables: Mapping[str, History] = field(default_factory=dict)
    told: Mapping[str, str] = field(default_factory=dict)
    outputs: Mapping[str, Output] = field(default_factory=dict)
    untracked: frozenset[str] = frozenset()
    unread: frozenset[str] = frozenset()
    private: frozenset[str] = frozenset()
    salt: str = ""

    @cached_property
    def histories(self) -> dict[str, History]:
        return {**self.files, **self.setup, **self.variables}

    @property
    def has_told_inputs(self) -> bool:
        """Whether it has the whole project, and what the command is told."""
        return self.is_whole_project and self.format >= ORIGIN_FORMAT

    def is_told_folder_of(self, name: str) -> bool:
        """Whether it names a folder or a pattern that would have this file."""
        return any(name.startswith(group) or fnmatchcase(name, group) for group in self._told_groups)

    @cached_property
    def _told_groups(self) -> list[str]:
        return [name for name in self.told if "*" in name or (name.endswith("/") and name not in self.files)]

    def iter_sources(self, name: str) -> Iterator[str]:
        """What has named this file, what has named that, and so on up to the command."""
        while name := self.told.get(name, BY_COMMAND):
            yield name

    def lacks_file(self, name: str) -> bool:
        """Whether `folders` shows that this file did not exist."""
        path = Path(name)
        for folder, entry in zip(path.parents, reversed(path.parts), strict=False):
            if entry == "~":  # the home folder is not in the project
                break
            if (entries := self.folders.get(str(folder))) is not None:
                return hash_entry_names([entry]) not in entries and name not in self.files
        return False

    def rewind(self, step: int) -> Origin:
        """The record of the first steps, for a trial that repeats those after `step`."""
        if not step:
            return Origin()
        files, setup, variables = (_cut_histories(part, step) for part in (self.files, self.setup, self.variables))
        return replace(self, files=files, setup=setup, variables=variables)

    def extend(self, step: int, later: Origin) -> Origin:
        """Adds the versions in `later`, with which the trial continued after `step`."""
        return Origin(
            _extend_histories(self.files, step, later.files),
            _extend_histories(self.setup, step, later.setup),
            tuple(dict.fromkeys((*self.commits, *later.commits))),
            self.is_whole_project or later.is_whole_project,
            self.named | later.named,
            self.possible_outputs | later.possible_outputs,
            {**self.changed, **later.changed},
            self.lacks_git or later.lacks_git,
            {**self.written, **later.written},
            {**later.folders, **self.folders},
            {**self.packages, **later.packages},
            self.listed | later.listed,
            self.unopened,
            self.format if self.histories else max(self.format, later.format),
            _extend_histories(self.variables, step, later.variables),
            {**later.told, **self.told},
            {**later.outputs, **self.outputs},
            self.untracked | later.untracked,
            self.unread | later.unread,
            self.private | later.private,
            self.salt or later.salt,
        )

    def with_private(self, versions: Iterable[str]) -> Origin:
        private = self.private.union(versions) - {ABSENT, UNKNOWN_VERSION}
        return replace(self, private=private, salt=self.salt or hash_privately("origin", 32)) if private else self

    def to_masked_dict(self) -> dict[str, Any]:
        """`to_dict` as it may leave the runs folder."""
        return mask_versions(replace(self, private=frozenset(), salt="").to_dict(), self.private)

    def to_dict(self) -> dict[str, Any]:
        values = {entry.name: getattr(self, entry.name) for entry in fields(self)}
        values = {key: value for key, value in values.items() if value or key not in _LATER_FIELDS}
        return {key: sorted(value) if isinstance(value, frozenset) else value for key, value in values.items()}

    @classmethod
    def from_dict(cls, content: Mapping[str, Any]) -> Origin:
        """Raises `DamagedError` for other content than that of `to_dict`."""
        try:
            files, setup, variables = (
                {
                    name: tuple((int(step), str(version)) for step, version in history)
                    for name, history in section.items()
                }
                for section in (content["files"], content["setup"], content.get("variables", {}))
            )
            changed, written, folders, told = (
                {name: str(text) for name, text in section.items()}
                for section in (content["changed"], *(content.get(key, {}) for key in ("written", "folders", "told")))
            )
            origin = cls(
                files,
                setup,
                tuple(content["commits"]),
                bool(content["is_whole_project"]),
                frozenset(content["named"]),
                frozenset(content["possible_outputs"]),
                changed,
                bool(content.get("lacks_git")),
                written,
                folders,
                {name: tuple(map(str, sites)) for name, sites in content.get("packages", {}).items()},
                frozenset(content.get("listed", ())),
                frozenset(content.get("unopened", ())),
                int(content.get("format", 0)),
                variables,
                told,
                {name: Output(kind) for name, kind in content.get("outputs", {}).items()},
                frozenset(content.get("untracked", ())),
                frozenset(content.get("unread", ())),
                frozenset(content.get("private", ())),
                str(content.get("salt", "")),
            )
            TopologicalSorter({name: [source] for name, source in told.items()}).prepare()  # rejects a circle
        except (AttributeError, KeyError, TypeError, ValueError) as error:
            raise DamagedError(f"{ORIGIN_FILE} has an entry that is missing or invalid") from error
        return origin

    @cached_property
    def digest(self) -> str:
        """Equal records have the same, so a reader needs only one of them."""
        return hashlib.sha256(json.dumps(self.to_dict(), sort_keys=True).encode()).hexdigest()[:16]


def hash_entry_names(names: Iterable[str]) -> str:
    """A short hash of each name. The names themselves may be private, and a record leaves the machine."""
    return " ".join(sorted(hashlib.sha256(os.fsencode(name)).hexdigest()[:_ENTRY_DIGITS] for name in names))


def start_histories(versions: Mapping[str, str]) -> dict[str, History]:
    return {name: ((0, version),) for name, version in versions.items()}


def _cut_histories(histories: Mapping[str, History], step: int) -> dict[str, History]:
    return {name: tuple(entry for entry in history if entry[0] < step) for name, history in histories.items()}


def _extend_histories(histories: Mapping[str, History], step: int, later: Mapping[str, History]) -> dict[str, History]:
    extended = {**later, **histories}
    for name, history in later.items():
        if extended[name][-1][1] != history[-1][1]:
            extended[name] = (*extended[name], (step, history[-1][1]))
    return extended


def read_origin(trial: Path) -> Origin | None:
    """None for a trial of an earlier release, and with a warning if the file is corrupted."""
    try:
        return Origin.from_dict(read_checksummed_json(trial / ORIGIN_FILE))
    except FileNotFoundError:
        return None
    except DamagedError:
        log.warning("%s is corrupted, so minrl does not know with which files the trial ran", trial / ORIGIN_FILE)
        return None


def write_origin(record: TrialRecord, origin: Origin) -> None:
    record.write_json(ORIGIN_FILE, origin.to_dict())
    if (record.path / "environment.json").exists():  # a trunk gets its steps before its other files
        record.update_environment({"origin": origin.digest})
