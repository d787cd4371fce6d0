"""Compares the origins of a sweep's trials with the project as it is now, and accepts edits as harmless."""

import os
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import NamedTuple

from minrl.core.code_copy import CodeCopy
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.file_versions import MAX_READ_BYTES, read_file_versions
from minrl.records.origin import ABSENT, Origin, read_origin, start_histories
from minrl.records.origin_differences import (
    AcceptedEdit,
    OpenEdit,
    StaleCache,
    TrialOrigin,
    WrittenVersions,
    collect_written_versions,
    find_origin_differences,
    list_equal_versions,
    read_accepted_edits,
    select_used_caches,
)
from minrl.records.plan import EMPTY_PLAN, Plan
from minrl.records.submissions import load_code
from minrl.sweeps.planning.code import get_files_key, use_kept_code
from minrl.sweeps.planning.history import SweepHistory
from minrl.sweeps.planning.ledger import list_trial_folders
from minrl.sweeps.planning.present_project import PresentProject, omit_libraries
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.sweeps.planning.unseen_edits import list_stale_caches
from minrl.trainer.recording.added_functions import has_only_gained_functions
from minrl.trainer.recording.origin_recorder import LIBRARIES
from minrl.trainer.recording.project_files import locate_project_file, name_project_file

ACCEPT_EDIT = "--accept-edit"


class KeptTrial(NamedTuple):
    """A planned trial whose steps so far stay in the study, and their origin.

    inherited: the accepted edits of the sweep or archive from which it is reused.
    """

    trial: PlannedTrial
    origin: Origin
    is_finished: bool
    inherited: Sequence[AcceptedEdit] = ()

    @property
    def record(self) -> TrialOrigin:
        return TrialOrigin(self.trial.identity.trial_id, self.origin)


@dataclass(frozen=True)
class EditReview:
    """What the origins show about a submission.

    accepted: all that the sweep has accepted, with this submission. newly_accepted: names that the user accepts now.
    differing: for each trial's folder, the names in which its origin is not the present state or that of the others.
    open: the edits among these that prevent a verdict on the trials, although they may agree with each other.
    caches: the outputs of trials that were written before an edit of their source.
    """

    accepted: Sequence[AcceptedEdit]
    newly_accepted: Sequence[str]
    differing: Mapping[str, tuple[str, ...]]
    open: Sequence[OpenEdit]
    caches: Sequence[StaleCache]

    def add_to_plan(self, plan: Plan) -> None:
        if self.accepted:
            plan["accepted_edits"] = [edit.to_stored() for edit in self.accepted]
        if self.open:
            plan["open_edits"] = [edit.to_stored() for edit in self.open]
        if self.caches:
            plan["stale_caches"] = [cache.to_stored() for cache in self.caches]


class ProjectEdits:
    """Reads the present project once for a submission. `accept` has the values of ``--accept-edit``.

    folder: that of the sweep file.
    """

    def __init__(self, history: SweepHistory, folder: Path, accept: Sequence[str]) -> None:
        self._sweep_dir, self._folder, self._accept = history.sweep_dir, folder, accept
        self._last = next(iter(history.submissions), None)
        self._planned = {entry["directory"] for entry in (history.plan or EMPTY_PLAN)["trials"]}
        self._earlier_edits = read_accepted_edits(history.plan)
        self._project = PresentProject()

    def accepts_edits(self, folder: Path, trial: PlannedTrial, relatives: Collection[str] | None) -> bool:
        """Whether the trial in this folder stands for `trial`, although its inputs have other bytes now.

        This holds if its origin shows the edits, and the user accepts them or has done so before. It also holds if
        only comments were edited, for inputs whose hashes cover these.

        relatives: an earlier acceptance counts only if it has kept a trial with one of these ids. None for all.
        """
        files = trial.files
        may_accept = bool(self._accept) and folder.name in self._planned
        if not (files.hashes_comments or may_accept or self._earlier_edits) or (origin := read_origin(folder)) is None:
            return False
        root = self._project.find_root(trial)
        with use_kept_code(trial):
            paths = files.list_recipe_files()
            names = {name_project_file(path, root) for path in paths}
            by_path = read_file_versions([locate_project_file(name, root) for name in names])
            versions = {name: by_path[locate_project_file(name, root)] or ABSENT for name in names}
            setup = files.describe_setup()
        # A stored version may cover only the ends of a huge file.
        is_sampled = any(os.path.isfile(path) and os.path.getsize(path) > MAX_READ_BYTES for path in paths)
        if files.hashes_comments and not names <= origin.named:
            return False
        present = Origin(start_histories(versions), start_histories(omit_libraries(setup)))
        started = TrialOrigin("", Origin(origin.files, origin.setup))
        if not self._list_differing(started, present, ()):
            return files.hashes_comments and not is_sampled
        earlier = [edit for edit in self._earlier_edits if relatives is None or set(edit.kept) & set(relatives)]
        unequal = self._list_differing(started, present, earlier)
        return all(may_accept and self._is_accepted_now(name) for name in unequal)

    def review(self, trials: Sequence[PlannedTrial], kept: Sequence[KeptTrial], compares_libraries: bool) -> EditReview:
        """Raises `ConfigError` if a value of ``--accept-edit`` is in no trial's origin.

        compares_libraries: whether more trials are to run with those of this machine.
        """
        named = self._list_named_files(trials).union(*(entry.origin.named for entry in kept)) if kept else frozenset()
        further = self._list_further_files(kept)
        present = [
            replace(self._project.describe_origin(entry.trial, entry.origin, further, compares_libraries), named=named)
            for entry in kept
        ]
        caches = self._list_stale_caches(trials, kept)
        self._check_accepted_names(kept, [cache.source for cache in caches])
        without_effect = [*self._list_edits_without_effect(kept), *self._list_added_functions(kept, present)]
        earlier = [*self._earlier_edits, *dict.fromkeys(edit for entry in kept for edit in entry.inherited)]
        known = [*earlier, *(edit for edit in without_effect if not self._is_accepted_now(edit.name))]
        differing = self._find_differing(kept, present, known)
        names = sorted({name for names in differing.values() for name in names if self._is_accepted_now(name)})
        edits = [*earlier, *without_effect]
        edits += [edit for name in names for edit in _accept_versions(name, kept, present)]
        accepted_caches = [cache for cache in caches if self._is_accepted_now(cache.source)]
        edits += [AcceptedEdit(cache.source, (cache.used, cache.submitted)) for cache in accepted_caches]
        remaining = {folder: tuple(name for name in found if name not in names) for folder, found in differing.items()}
        return EditReview(
            accepted=list(dict.fromkeys(edits)),
            newly_accepted=sorted({*names, *(cache.source for cache in accepted_caches)}),
            differing={key: found for key, found in remaining.items() if found},
            open=_list_open_edits(kept, present, remaining),
            caches=[cache for cache in caches if cache not in accepted_caches],
        )

    def _list_stale_caches(self, trials: Sequence[PlannedTrial], kept: Sequence[KeptTrial]) -> list[StaleCache]:
        """A retired trial may have written them."""
        if not trials:
            return []
        root, folders = self._project.find_root(trials[0]), {entry.trial.directory for entry in kept}
        retired = (read_origin(folder) for folder in list_trial_folders(self._sweep_dir) if folder.name not in folders)
        origins = [*(entry.origin for entry in kept), *filter(None, retired)]

        def read_version(name: str) -> str:
            return self._project.read_version(locate_project_file(name, root), {}) or ABSENT

        caches = list_stale_caches(origins, read_version)
        next_trial = Origin(start_histories({cache.name: read_version(cache.name) for cache in caches}))
        return [
            cache
            for cache in select_used_caches(caches, [next_trial, *(entry.origin for entry in kept)], origins)
            if cache.submitted not in list_equal_versions(cache.used, "", self._select_earlier_edits(cache.source))
        ]

    def _select_earlier_edits(self, name: str) -> list[AcceptedEdit]:
        return [edit for edit in self._earlier_edits if edit.name == name]

    def _find_differing(
        self, kept: Sequence[KeptTrial], present: Sequence[Origin], edits: Sequence[AcceptedEdit]
    ) -> dict[str, list[str]]:
        written = collect_written_versions(entry.origin for entry in kept)
        among_finished = find_origin_differences([entry.record for entry in kept if entry.is_finished], edits, written)
        differing = {}
        for entry, now in zip(kept, present, strict=True):
            outputs = among_finished.outputs if entry.is_finished else entry.origin.possible_outputs
            names = self._list_differing(entry.record, now, edits, written)
            # Trials also differ in what the present state does not show, such as the type of GPU.
            others = (name for name in among_finished.unequal if name in entry.origin.histories)
            names += [name for name in others if name not in now.histories and name not in names]
            differing[entry.trial.directory] = [name for name in names if name not in outputs]
        return differing

    def _list_named_files(self, trials: Sequence[PlannedTrial]) -> frozenset[str]:
        """A new file that a variant names is a difference that the sweep file asks for."""
        paths: set[Path] = set()
        for trial in {get_files_key(trial): trial for trial in trials}.values():
            with use_kept_code(trial):
                paths.update(trial.files.list_named_files())
        return frozenset(name_project_file(path, self._project.find_root(trials[0])) for path in paths)

    @staticmethod
    def _list_differing(
        record: TrialOrigin, present: Origin, edits: Sequence[AcceptedEdit], written: WrittenVersions | None = None
    ) -> list[str]:
        found = find_origin_differences([record, TrialOrigin(record.trial_id, present)], edits, written)
        return sorted([*found.unequal, *found.changed])

    def _list_further_files(self, kept: Sequence[KeptTrial]) -> set[str]:
        """The files that may be new to a trial: those that others have read, and those that the user accepts."""
        if not kept:
            return set()
        root = self._project.find_root(kept[0].trial)
        paths = [path for value in self._accept for path in (Path(value).expanduser(), root / value)]
        accepted = (file for path in paths for file in (path, *path.rglob("*")) if file.is_file())
        read = {name for entry in kept if not entry.origin.is_whole_project for name in entry.origin.files}
        return read | {name_project_file(file, root) for file in accepted}

    def _list_edits_without_effect(self, kept: Sequence[KeptTrial]) -> Iterator[AcceptedEdit]:
        """The edits of copied modules after which trials are kept: comments, layout and unused functions."""
        ids_by_edit = defaultdict(list)
        for entry in kept:
            trial = entry.trial
            if trial.files.hashes_comments:
                continue
            earlier_code = self._load_last_code(trial)
            for path in trial.code:
                name = name_project_file(path, self._project.find_root(trial))
                versions = {version for _, version in entry.origin.files.get(name, ())}
                versions |= {
                    self._project.read_version(path, code) or ABSENT
                    for code in (trial.code, earlier_code)
                    if path in code
                }
                if len(versions) > 1:
                    ids_by_edit[name, tuple(sorted(versions))].append(trial.identity.trial_id)
        return (AcceptedEdit(name, versions, tuple(ids)) for (name, versions), ids in ids_by_edit.items())

    def _list_added_functions(self, kept: Sequence[KeptTrial], present: Sequence[Origin]) -> Iterator[AcceptedEdit]:
        """The edits of other modules that only add functions, since a trial's version or since an accepted one."""
        ids_by_edit = defaultdict(list)
        for entry, now in zip(kept, present, strict=True):
            for name, history in entry.origin.files.items():
                if name in now.files and (history != now.files[name] or name in entry.origin.changed):
                    versions = {version for _, version in history}
                    versions.update(*(edit.versions for edit in self._select_earlier_edits(name)))
                    for version in sorted(versions - {now.files[name][0][1]}):
                        ids_by_edit[name, version, now.files[name][0][1]].append(entry.trial.identity.trial_id)
        for (name, earlier, version), ids in ids_by_edit.items():
            path = locate_project_file(name, self._project.find_root(kept[0].trial))
            if self._project.read_version(path, {}) == version and has_only_gained_functions(path, earlier):
                yield AcceptedEdit(name, (earlier, version), tuple(ids))

    def _load_last_code(self, trial: PlannedTrial) -> CodeCopy:
        """The code of the last submission. A trial that has just started with it has not recorded that yet."""
        if self._last is not None and trial.directory in self._last.trials:
            with suppress(ConfigError):
                return load_code(self._sweep_dir, self._last.trials[trial.directory].code, self._folder)
        return {}

    def _is_accepted_now(self, name: str) -> bool:
        return any(self._matches(value, name) for value in self._accept)

    def _matches(self, value: str, name: str) -> bool:
        """Whether a value of the option is this name as minrl prints it, or the path of this file or of its folder."""
        path = Path(os.path.expanduser(value))
        return value == name or (
            path.exists()
            and Path(locate_project_file(name, self._project.root)).is_relative_to(path.resolve())
            and name not in LIBRARIES
        )

    def _check_accepted_names(self, kept: Sequence[KeptTrial], sources: Collection[str]) -> None:
        if not self._accept:
            return
        names = {name for entry in kept for name in entry.origin.histories}.union(sources)
        further = self._list_further_files(kept) - names
        names |= {name for name in further if any(entry.origin.lacks_file(name) for entry in kept)}
        if any(entry.origin.is_whole_project for entry in kept):
            names |= self._project.files.keys()
        for value in self._accept:
            if not names:
                raise ConfigError(
                    f"{ACCEPT_EDIT} {value}: this keeps no trial. Also accept the other edits that --dry-run names. "
                    "For trials without origin.json, use --keep-code"
                )
            if not any(self._matches(value, name) for name in names):
                raise ConfigError(
                    f"{ACCEPT_EDIT} {value}: no trial that stays in the sweep has used this"
                    f"{did_you_mean(value, sorted(names))}. --dry-run names the edits"
                )


def _list_open_edits(
    kept: Sequence[KeptTrial], present: Sequence[Origin], differing: Mapping[str, Sequence[str]]
) -> list[OpenEdit]:
    """Only edits of files that a trial is known to have read. A file that is gone contradicts no result."""
    ids_by_edit = defaultdict(list)
    for entry, now in zip(kept, present, strict=True):
        if entry.origin.is_whole_project:
            continue
        for name in differing[entry.trial.directory]:
            if name in now.files and (version := now.files[name][0][1]) != ABSENT:
                ids_by_edit[name, version].append(entry.trial.identity.trial_id)
    return [OpenEdit(name, version, tuple(ids)) for (name, version), ids in sorted(ids_by_edit.items())]


def _accept_versions(name: str, kept: Sequence[KeptTrial], present: Sequence[Origin]) -> list[AcceptedEdit]:
    """One edit from each version that trials have used, so that none says anything about other trials' versions."""
    is_present = any(name in origin.histories for origin in present)
    targets = present if is_present else [*present, *(entry.origin for entry in kept)]
    ids_by_versions = defaultdict(list)
    target_versions = _list_versions(name, targets)
    for entry in kept:
        versions = tuple(sorted({*target_versions, *_list_versions(name, [entry.origin])}))
        ids_by_versions[versions].append(entry.trial.identity.trial_id)
    return [
        AcceptedEdit(name, versions, kept=tuple(ids)) for versions, ids in ids_by_versions.items() if len(versions) > 1
    ]


def _list_versions(name: str, origins: Sequence[Origin]) -> tuple[str, ...]:
    """All versions that the origins have."""
    versions = {version for origin in origins for _, version in origin.histories.get(name, ())}
    if any(name not in origin.histories and (origin.is_whole_project or origin.lacks_file(name)) for origin in origins):
        versions.add(ABSENT)
    versions.update(origin.changed[name] for origin in origins if name in origin.changed)
    return tuple(sorted(versions))
