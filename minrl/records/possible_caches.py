"""Finds the old files that may be caches: they are where trials create files, and no trial with equal inputs made them.

A cache from a try by hand, or from before an edit, can give one variant other data. Plans and verdicts both ask this.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import cache
from pathlib import PurePosixPath
from posixpath import basename, dirname
from typing import NamedTuple

from minrl.core.no_inputs import is_output_folder
from minrl.core.private_versions import is_same_version
from minrl.records.file_changes import MIN_RUNS
from minrl.records.origin import ABSENT, SWEEP_FOLDER, Origin, Output
from minrl.records.origin_differences import (
    GPU_TYPE,
    AcceptedEdit,
    TrialOrigin,
    WrittenVersions,
    find_origin_differences,
)
from minrl.records.plan import EMPTY_PLAN, Plan, StoredRetiredOutput, StoredStaleCache


class RetiredOutput(NamedTuple):
    """A file that retired trials have created, with the versions that they left.

    is_current: one of them had the inputs of the last submission. is_rewritten: it is no cache (`list_plain_outputs`).
    """

    versions: tuple[str, ...]
    is_current: bool
    is_rewritten: bool

    def to_stored(self) -> StoredRetiredOutput:
        return {"versions": list(self.versions), "is_current": self.is_current, "is_rewritten": self.is_rewritten}


def read_retired_outputs(plan: Plan | None) -> dict[str, RetiredOutput]:
    return {
        name: RetiredOutput(tuple(entry["versions"]), entry["is_current"], entry["is_rewritten"])
        for name, entry in (plan or EMPTY_PLAN).get("retired_outputs", {}).items()
    }


def list_left_versions(retired: Mapping[str, RetiredOutput]) -> WrittenVersions:
    return {name: output.versions for name, output in retired.items() if output.versions}


def list_plain_outputs(origins: Collection[Origin]) -> set[str]:
    """The outputs that are no caches, because a cache is written only if it is missing.

    Several trials have changed the same file, or each trial has written its own file of that kind.
    """
    changes = Counter(name for origin in origins for name, kind in origin.outputs.items() if kind is Output.changed)
    by_kind = defaultdict(set)
    for name in {name for origin in origins for name in origin.outputs}:
        by_kind[_name_kind(name)].add(name)
    common = set(by_kind).intersection(*(map(_name_kind, origin.outputs) for origin in origins))
    own = (by_kind[kind] for kind in common if len(origins) >= MIN_RUNS)
    plain = {
        name for names in own if len(names) + sum(map(changes.__getitem__, names)) >= len(origins) for name in names
    }
    return {name for name in plain.union(name for name in changes if changes[name] >= MIN_RUNS) if name[-1] != "/"}


def _name_kind(name: str) -> tuple[str, str, str]:
    """Its folder, the first word of its name, and its suffix."""
    return dirname(name), re.split(r"[\W\d_]", basename(name))[0], PurePosixPath(name).suffix


def _find_output_folder(name: str) -> str | None:
    """The outermost folder above it that has a usual name for outputs."""
    parts = name.split("/")[:-1]
    return next(("/".join(parts[: index + 1]) for index, part in enumerate(parts) if is_output_folder(part)), None)


class CacheFinder:
    """Knows where the trials of a study create files, and who has created each."""

    def __init__(
        self, study: Collection[TrialOrigin], retired: Mapping[str, RetiredOutput], edits: Sequence[AcceptedEdit]
    ) -> None:
        self._retired, self._edits = retired, edits
        self._creators = defaultdict[str, list[TrialOrigin]](list)
        self._changed: set[str] = set()
        created = set(retired)
        for trial in study:
            for name, kind in trial.origin.outputs.items():
                is_created = kind is not Output.changed or name.endswith("/")  # a large folder has got new files
                (created if is_created else self._changed).add(name)
                self._creators[name] += [trial] if kind is Output.created else []
        self._outputs = created | self._changed
        self._changed |= {name for name, output in retired.items() if output.is_rewritten}
        self._output_folders = set(filter(None, map(_find_output_folder, created)))
        created -= list_plain_outputs([trial.origin for trial in study])
        created -= {name for name, output in retired.items() if output.is_rewritten}
        created = {name for name in created if _find_output_folder(name) is None}
        tops = {"", *(history[0][1] for trial in study if (history := trial.origin.variables.get(SWEEP_FOLDER)))}
        self._folders = set(map(dirname, created)) - tops
        self._names = set(map(basename, created)) - {""}
        self._kinds = {(dirname(name), kind) for name in created for kind in _split_name(name)}
        self._groups: dict[frozenset[object], TrialOrigin] = {}
        self._group_by_digest: dict[str, TrialOrigin] = {}
        self._agreements: dict[tuple[str, str], bool] = {}
        self.is_like_output = cache(self._is_like_output)

    @property
    def knows_outputs(self) -> bool:
        return bool(self._kinds)

    def _is_like_output(self, name: str) -> bool:
        """At the top of the project or of the sweep, which has files of all kinds, it must resemble an output."""
        if dirname(name) in self._folders or basename(name) in self._names:
            return True
        return any((dirname(name), kind) in self._kinds for kind in _split_name(name))

    def list_caches(self, trial: TrialOrigin, has_run: bool = True) -> dict[str, str]:
        """The versions of the old files that this trial has had.

        Those in a folder for outputs count only if it has written nothing there, unlike other trials.
        """
        origin = trial.origin
        unused = self._output_folders.difference(map(_find_output_folder, origin.outputs)) if has_run else set()
        if not origin.format or not (self.knows_outputs or unused):
            return {}
        data = origin.possible_outputs if origin.is_whole_project else origin.untracked
        found = {
            name: origin.files[name][0][1]
            for name in origin.files.keys() & data - self._changed
            if (self.is_like_output(name) or (unused and _find_output_folder(name) in unused))
            and not (name in self._retired and self._retired[name].is_current)
        }
        return {
            name: version
            for name, version in sorted(found.items())
            if not self._is_accepted(name, version)
            and not any(self._has_equal_inputs(creator, trial) for creator in self._creators.get(name, ()))
        }

    def _is_accepted(self, name: str, version: str) -> bool:
        """Whether the user has said that having this version is as good as having none."""
        groups = (edit.versions for edit in self._edits if edit.name == name and ABSENT in edit.versions)
        return any(is_same_version(version, other) for group in groups for other in group)

    def _has_equal_inputs(self, first: TrialOrigin, second: TrialOrigin) -> bool:
        first, second = self._find_group(first), self._find_group(second)
        if (key := (first.origin.digest, second.origin.digest)) not in self._agreements:
            self._agreements[key] = not self.list_other_inputs(first, second)
        return self._agreements[key]

    def list_other_inputs(self, first: TrialOrigin, second: TrialOrigin) -> list[str]:
        """The names in which two trials differ, apart from outputs, and from old files that the user has deleted."""
        both = first.origin.histories.keys() & second.origin.histories.keys()
        return [
            name
            for name in find_origin_differences([first, second], self._edits).unequal
            if name != GPU_TYPE and name not in self._outputs and (name in both or not self.is_like_output(name))
        ]

    def _find_group(self, trial: TrialOrigin) -> TrialOrigin:
        """The first trial with the same record, apart from outputs. A study has few such groups."""
        if (digest := trial.origin.digest) not in self._group_by_digest:
            inputs = frozenset[object](item for item in trial.origin.histories.items() if item[0] not in self._outputs)
            self._group_by_digest[digest] = self._groups.setdefault(inputs, trial)
        return self._group_by_digest[digest]


def _split_name(name: str) -> tuple[str, str]:
    path = PurePosixPath(name)
    return f"{path.stem}.*", f"*{path.suffix}"


def select_stale_caches(
    caches: Iterable[StoredStaleCache], readers: Collection[Origin], study: Collection[Origin]
) -> list[StoredStaleCache]:
    """Of those that minrl 0.10 has found, the ones that `readers` have read, unless a trial has written them anew."""

    def has_read(origin: Origin, name: str, version: str) -> bool:
        return any(read == version for _, read in origin.files.get(name, ()))

    return [
        stale
        for stale in caches
        if any(has_read(origin, stale["name"], stale["version"]) for origin in readers)
        and not any(
            origin.written.get(stale["name"]) == stale["version"]
            and has_read(origin, stale["source"], stale["submitted"])
            for origin in study
        )
    ]
