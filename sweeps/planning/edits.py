"""Compares the origins of a sweep's trials with the project as it is now, and accepts edits as harmless."""

import os
import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import NamedTuple

from minrl.core.code_copy import CodeCopy
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.file_versions import MAX_READ_BYTES, read_file_versions
from minrl.records.copy_rules import find_guessable_files
from minrl.records.directory import ORIGIN_FILE
from minrl.records.origin import ABSENT, SWEEP_FOLDER, Origin, Output, read_origin, start_histories
from minrl.records.origin_differences import (
    GPU_TYPE,
    RECORD_FORMAT,
    AcceptedEdit,
    OpenEdit,
    OriginDifferences,
    TrialOrigin,
    WrittenVersions,
    collect_written_versions,
    describe_format,
    find_origin_differences,
    find_variant_outputs,
    read_accepted_edits,
    read_open_edits,
)
from minrl.records.plan import EMPTY_PLAN, Plan, StoredStaleCache
from minrl.records.possible_caches import CacheFinder, RetiredOutput, list_left_versions, select_stale_caches
from minrl.records.submissions import load_code
from minrl.sweeps.planning.code import get_files_key, use_kept_code
from minrl.sweeps.planning.history import SweepHistory
from minrl.sweeps.planning.ledger import list_trial_folders
from minrl.sweeps.planning.present_project import PresentProject, Scope, omit_libraries
from minrl.sweeps.planning.retired_outputs import describe_retired_outputs
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.trainer.recording.added_functions import has_only_gained_functions
from minrl.trainer.recording.origin_recorder import LIBRARIES
from minrl.trainer.recording.project_files import locate_project_file, name_project_file
from minrl.trainer.recording.variables import is_variable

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
    caches: the old files that kept or new trials may read as caches. stale: those that minrl 0.10 has found.
    losses: the names for which this submission would lose a verdict that the sweep still has.
    private: the versions in all these that must stay in the runs folder.
    """

    accepted: Sequence[AcceptedEdit]
    newly_accepted: Sequence[str]
    differing: Mapping[str, tuple[str, ...]]
    open: Sequence[OpenEdit]
    caches: Sequence[str]
    stale: Sequence[StoredStaleCache]
    retired_outputs: Mapping[str, RetiredOutput]
    losses: Sequence[str]
    private: Collection[str]

    def add_to_plan(self, plan: Plan) -> None:
        if self.accepted:
            plan["accepted_edits"] = [edit.to_stored() for edit in self.accepted]
        if self.open:
            plan["open_edits"] = [edit.to_stored() for edit in self.open]
        if self.stale:
            plan["stale_caches"] = list(self.stale)
        if self.retired_outputs:
            plan["retired_outputs"] = {name: output.to_stored() for name, output in self.retired_outputs.items()}
        if self.private:
            plan["private_versions"] = sorted({*plan.get("private_versions", ()), *self.private})


class ProjectEdits:
    """Reads the present project once for a submission. `accept` has the values of ``--accept-edit``.

    folder: that of the sweep file.
    """

    def __init__(
        self, history: SweepHistory, folder: Path, accept: Sequence[str], project: PresentProject | None = None
    ) -> None:
        self._sweep_dir, self._folder, self._accept = history.sweep_dir, folder, accept
        self._last = next(iter(history.submissions), None)
        self._planned = {entry["directory"] for entry in (history.plan or EMPTY_PLAN)["trials"]}
        self._earlier_edits = read_accepted_edits(history.plan)
        self._earlier_open = {(edit.name, edit.version) for edit in read_open_edits(history.plan)}
        self._earlier_private = set((history.plan or EMPTY_PLAN).get("private_versions", ()))
        self._stale_caches = (history.plan or EMPTY_PLAN).get("stale_caches", ())
        self._project = project or PresentProject()
        self._unread: Collection[str] = ()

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

    def review(self, trials: Sequence[PlannedTrial], kept: Sequence[KeptTrial], scope: Scope) -> EditReview:
        """Raises `ConfigError` if a value of ``--accept-edit`` is in no trial's origin."""
        named = self._list_named_files(trials).union(*(entry.origin.named for entry in kept)) if kept else frozenset()
        further = self._list_further_files(kept)
        compared = Scope(trains=True) if self._accept else scope
        present = [
            replace(self._project.describe_origin(entry.trial, entry.origin, further, compared), named=named)
            for entry in kept
        ]
        self._unread = _list_unread_files(kept, present)
        without_effect = [*self._list_edits_without_effect(kept), *self._list_added_functions(kept, present)]
        earlier = [*self._earlier_edits, *dict.fromkeys(edit for entry in kept for edit in entry.inherited)]
        known = [*earlier, *(edit for edit in without_effect if not self._is_accepted_now(edit.name))]
        retired = self._describe_retired_outputs(trials, kept, known, scope)
        origins = [entry.origin for entry in kept]
        written = collect_written_versions(origins, list_left_versions(retired))
        among_finished = find_origin_differences([entry.record for entry in kept if entry.is_finished], known, written)
        differing = self._find_differing(kept, present, known, written, among_finished)
        names = {name for names in differing.values() for name in names if self._is_accepted_now(name)}
        edits = [*earlier, *without_effect]
        edits += [edit for name in sorted(names) for edit in _accept_versions(name, kept, present)]
        remaining = {folder: tuple(name for name in found if name not in names) for folder, found in differing.items()}

        finder = CacheFinder([entry.record for entry in kept], retired, edits)
        had = {cache for entry in kept for cache in finder.list_caches(entry.record, entry.is_finished).items()}
        caches = had | (self._list_next_caches(trials, kept, finder) if scope.trains else set())
        stale = select_stale_caches(self._stale_caches, readers=origins, study=origins)
        self._check_accepted_names(trials, kept, {*dict(caches), *(entry["source"] for entry in stale)})
        accepted_caches = sorted(cache for cache in caches if self._is_accepted_now(cache[0]))
        edits += [AcceptedEdit(name, (ABSENT, version)) for name, version in accepted_caches]
        names |= {*dict(accepted_caches), *filter(self._is_accepted_now, (entry["source"] for entry in stale))}

        open_edits = _list_open_edits(kept, present, remaining)
        losses = {name for found in remaining.values() for name in found} if scope.trains else set()
        losses |= {edit.name for edit in open_edits} | dict(caches - had).keys()
        losses -= {*names, *among_finished.unequal, *among_finished.changed, GPU_TYPE}
        losses -= {edit.name for edit in open_edits if (edit.name, edit.version) in self._earlier_open}
        return EditReview(
            accepted=list(dict.fromkeys(edits)),
            newly_accepted=sorted(names),
            differing={key: found for key, found in remaining.items() if found},
            open=open_edits,
            caches=sorted({*dict(caches), *(entry["name"] for entry in stale if entry["source"] not in names)} - names),
            stale=[entry for entry in stale if entry["source"] not in names],
            retired_outputs=retired,
            losses=sorted(losses),
            private=self._list_private_versions(kept, [*edits, *open_edits], retired),
        )

    def _describe_retired_outputs(
        self, trials: Sequence[PlannedTrial], kept: Sequence[KeptTrial], edits: Sequence[AcceptedEdit], scope: Scope
    ) -> dict[str, RetiredOutput]:
        folders = {entry.trial.directory for entry in kept}
        others = [folder for folder in list_trial_folders(self._sweep_dir) if folder.name not in folders]
        files = sorted((file for folder in others for file in folder.glob(ORIGIN_FILE)), key=os.path.getmtime)
        origins = {file.parent.name: origin for file in files if (origin := read_origin(file.parent))}
        if not trials or not any(origin.outputs for origin in origins.values()):
            return {}
        root = self._project.find_root(trials[0])
        by_name = {trial.directory.rpartition("-")[0]: trial for trial in trials}

        def is_needed(name: str) -> bool:
            return os.path.exists(locate_project_file(name, root)) or any(name in own.origin.files for own in kept)

        def describe_present(retired: TrialOrigin) -> Origin:
            trial = by_name.get(retired.trial_id.rpartition("-")[0], trials[0])
            return self._project.describe_origin(trial, retired.origin, (), scope)

        retired = [TrialOrigin(folder, origin) for folder, origin in origins.items()]
        return describe_retired_outputs(retired, [entry.record for entry in kept], edits, is_needed, describe_present)

    def _list_next_caches(
        self, trials: Sequence[PlannedTrial], kept: Sequence[KeptTrial], finder: CacheFinder
    ) -> set[tuple[str, str]]:
        """Those that a new trial would find. While trials run, it is not known yet which files they have created."""
        if not finder.knows_outputs or not all(entry.is_finished for entry in kept):
            return set()
        first_trials = {trial.identity.variant: trial for trial in reversed(trials)}.values()
        origins = filter(None, map(self._project.record_project, first_trials))
        records = [TrialOrigin(kept[0].record.trial_id if kept else "", origin) for origin in origins]
        return {cache for record in records for cache in finder.list_caches(record, has_run=False).items()}

    def _list_private_versions(
        self, kept: Sequence[KeptTrial], edits: Iterable[AcceptedEdit | OpenEdit], retired: Mapping[str, RetiredOutput]
    ) -> set[str]:
        """If one version of a name is private, all are."""
        versions = defaultdict(set, {name: set(output.versions) for name, output in retired.items()})
        for edit in edits:
            versions[edit.name].update(edit.versions if isinstance(edit, AcceptedEdit) else [edit.version])
        if not versions:
            return set()
        known = self._earlier_private.union(*(entry.origin.private for entry in kept))
        guessable = set[str]()
        if self._project.has_root:
            paths = {locate_project_file(name, self._project.reader.root): name for name in versions}
            guessable = {paths[path] for path in find_guessable_files(paths, self._folder) if path in paths}
            known |= self._project.reader.variables.private
        private = (found for name, found in versions.items() if name in guessable or not known.isdisjoint(found))
        return {version for found in private for version in found if re.fullmatch("[0-9a-f]+", version)}

    def _select_earlier_edits(self, name: str) -> list[AcceptedEdit]:
        return [edit for edit in self._earlier_edits if edit.name == name]

    def _find_differing(
        self,
        kept: Sequence[KeptTrial],
        present: Sequence[Origin],
        edits: Sequence[AcceptedEdit],
        written: WrittenVersions,
        among_finished: OriginDifferences,
    ) -> dict[str, list[str]]:
        finished = defaultdict[str, list[Origin]](list)
        for entry in kept:
            finished[entry.trial.identity.variant] += [entry.origin] if entry.is_finished else []
        outputs = find_variant_outputs(finished.values()).union(among_finished.outputs)
        if trained := [origin for origins in finished.values() for origin in origins]:  # all of them write these
            rewritten = {name for origin in trained for name, kind in origin.outputs.items() if kind is Output.changed}
            outputs |= rewritten.intersection(written, *(origin.outputs for origin in trained))
        has_running = not all(entry.is_finished for entry in kept)
        differing = {}
        for entry, now in zip(kept, present, strict=True):
            skipped = outputs if entry.is_finished else outputs | entry.origin.outputs.keys()
            if has_running:  # a new file may be its output
                skipped |= now.possible_outputs - entry.origin.files.keys()
            names = self._list_differing(entry.record, now, edits, written)
            # Trials also differ in what the present state does not show, such as the type of GPU.
            others = (name for name in among_finished.unequal if name in entry.origin.histories)
            names += [name for name in others if name not in now.histories and name not in names]
            differing[entry.trial.directory] = [name for name in names if name not in skipped]
        return differing

    def _list_named_files(self, trials: Sequence[PlannedTrial]) -> frozenset[str]:
        """A new file that a variant names is a difference that the sweep file asks for."""
        paths: set[Path] = set()
        names: set[str] = set()
        for trial in {get_files_key(trial): trial for trial in trials}.values():
            if (record := self._project.record_project(trial)) is not None:
                names |= record.named
                continue
            with use_kept_code(trial):
                paths.update(trial.files.list_named_files())
        return frozenset(names.union(name_project_file(path, self._project.reader.root) for path in paths))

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
        """A file of which the user says that no trial reads it needs no option, unless a command names it."""
        return name in self._unread or any(self._matches(value, name) for value in self._accept)

    def _matches(self, value: str, name: str) -> bool:
        """Whether a value of the option is this name as minrl prints it, or the path of this file or of its folder."""
        path = Path(os.path.expanduser(value))
        if name in (value, f"${value}", f"{value}/"):
            return True
        is_file = not is_variable(name) and name not in (*LIBRARIES, RECORD_FORMAT, SWEEP_FOLDER)
        file = Path(locate_project_file(name, self._project.reader.root))
        return is_file and path.exists() and any(map(file.is_relative_to, (path.resolve(), path.absolute())))

    def _check_accepted_names(
        self, trials: Sequence[PlannedTrial], kept: Sequence[KeptTrial], caches: Collection[str]
    ) -> None:
        if not self._accept:
            return
        names = {name for entry in kept for name in entry.origin.histories}.union(caches)
        further = self._list_further_files(kept) - names
        names |= {name for name in further if any(entry.origin.lacks_file(name) for entry in kept)}
        if kept:
            records = filter(None, map(self._project.record_project, trials))
            names = names.union([RECORD_FORMAT], *(record.histories for record in records))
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
    """Only edits of what a trial has read or was told. A file that is gone contradicts no result."""
    ids_by_edit = defaultdict(list)
    for entry, now in zip(kept, present, strict=True):
        if entry.origin.is_whole_project and not entry.origin.has_told_inputs:
            continue
        for name in differing[entry.trial.directory]:
            is_used = name in now.told if now.has_told_inputs else name in now.files
            is_used |= name in now.variables and bool(entry.origin.format)
            if is_used and name in now.histories and (version := now.histories[name][0][1]) != ABSENT:
                ids_by_edit[name, version].append(entry.trial.identity.trial_id)
    return [OpenEdit(name, version, tuple(ids)) for (name, version), ids in sorted(ids_by_edit.items())]


def _list_unread_files(kept: Sequence[KeptTrial], present: Sequence[Origin]) -> set[str]:
    """The recorded files of which the user now says that no trial reads them."""
    unread = tuple({name for now in present for name in now.unread})
    folders, told = tuple(name for name in unread if name.endswith("/")), {name for now in present for name in now.told}
    recorded = {name for entry in kept if unread for name in entry.origin.files} - told
    return recorded.intersection(unread) | {name for name in recorded if name.startswith(folders)}


def _accept_versions(name: str, kept: Sequence[KeptTrial], present: Sequence[Origin]) -> list[AcceptedEdit]:
    """One edit from each version that trials have used, so that none says anything about other trials' versions."""
    is_present = any(name in origin.histories for origin in present) and name != RECORD_FORMAT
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
    if name == RECORD_FORMAT:
        return tuple(sorted(set(map(describe_format, origins))))
    versions = {version for origin in origins for _, version in origin.histories.get(name, ())}
    if any(
        name not in origin.histories and (origin.is_whole_project or origin.lacks_file(name) or is_variable(name))
        for origin in origins
    ):
        versions.add(ABSENT)
    versions.update(origin.changed[name] for origin in origins if name in origin.changed)
    return tuple(sorted(versions))
