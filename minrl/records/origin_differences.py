"""Finds in what the origins of trials differ, apart from the edits that a sweep has accepted as harmless.

Plans and verdicts both ask this. A lost record never counts as equal. A recipe covers only the files that settings name
or import, and decides what is trained again. The origin covers all that a trial has read, and decides about verdicts.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from minrl.core.file_versions import CODE_SUFFIXES, remove_version_detail
from minrl.core.no_inputs import is_output_folder
from minrl.core.private_versions import is_keyed, is_same_version, key_version
from minrl.records.file_changes import MIN_RUNS
from minrl.records.origin import ABSENT, BY_COMMAND, ORIGIN_FORMAT, UNKNOWN_VERSION, History, Origin, Output
from minrl.records.plan import EMPTY_PLAN, Plan, StoredAcceptedEdit, StoredOpenEdit

GPU_TYPE = "the type of GPU"  # a name in `Origin.setup`
RECORD_FORMAT = "record-format"  # differs if only some records have variables, and what a command is told
MIN_VERSIONS_OF_OUTPUT = 3  # one edit gives a file two

WrittenVersions = Mapping[str, Collection[str]]  # the versions in which trials have left each of their outputs


class AcceptedEdit(NamedTuple):
    """Versions of a file, or of a part of the setup, that give the same results.

    trials: the ids of the only trials for which minrl has found this to hold. Empty if the user has said so.
    kept: the ids of the trials with these versions that the user kept by saying so.
    """

    name: str
    versions: tuple[str, ...]
    trials: tuple[str, ...] = ()
    kept: tuple[str, ...] = ()

    def to_stored(self) -> StoredAcceptedEdit:
        return {
            "name": self.name,
            "versions": list(self.versions),
            "trials": list(self.trials),
            "kept": list(self.kept),
        }


class OpenEdit(NamedTuple):
    """The version that a file had at the last submission, and the ids of the kept trials that have read another."""

    name: str
    version: str
    trials: tuple[str, ...]

    def to_stored(self) -> StoredOpenEdit:
        return {"name": self.name, "version": self.version, "trials": list(self.trials)}


class TrialOrigin(NamedTuple):
    trial_id: str
    origin: Origin


class OriginDifferences(NamedTuple):
    """Names of files and of parts of the setup.

    unequal: the trials used different versions. changed: they began with one version, which changed while some ran.
    outputs: they changed during every trial, so the trainer probably writes them. accepted: the user has accepted them.
    """

    unequal: list[str]
    changed: list[str]
    outputs: list[str]
    accepted: list[str]


def read_open_edits(plan: Plan | None) -> list[OpenEdit]:
    entries = (plan or EMPTY_PLAN).get("open_edits", ())
    return [OpenEdit(entry["name"], entry["version"], tuple(entry["trials"])) for entry in entries]


def list_outdated_files(trials: Collection[TrialOrigin], edits: Iterable[OpenEdit]) -> list[str]:
    """The files whose submitted version some of the trials have not used. A trial may have begun anew since then."""
    origins = {trial.trial_id: trial.origin for trial in trials}
    outdated = set()
    for edit in edits:
        histories = (
            origins[trial].histories.get(edit.name, ((0, ABSENT),)) for trial in edit.trials if trial in origins
        )
        if not all(is_same_version(version, edit.version) for history in histories for _, version in history):
            outdated.add(edit.name)
    return sorted(outdated)


def read_accepted_edits(plan: Plan | None) -> list[AcceptedEdit]:
    entries = (plan or EMPTY_PLAN).get("accepted_edits", ())
    return [
        AcceptedEdit(entry["name"], tuple(entry["versions"]), tuple(entry["trials"]), tuple(entry.get("kept", ())))
        for entry in entries
    ]


def collect_written_versions(origins: Collection[Origin], earlier: WrittenVersions | None = None) -> WrittenVersions:
    """earlier: those of trials that are no longer in the study."""
    versions = defaultdict(set, {name: set(left) for name, left in (earlier or {}).items()})
    for origin in origins:
        for name, version in origin.written.items():
            versions[name].add(version)
    for origin in origins:
        for name in versions.keys() & origin.outputs.keys() & origin.changed.keys():
            versions[name].add(origin.changed[name])
    return dict(versions)


def find_variant_outputs(variants: Iterable[Collection[Origin]]) -> frozenset[str]:
    """The data files that a variant writes: they changed during each of its runs, from several versions."""
    outputs = set()
    for records in variants:
        for name in {
            name for origin in records for name in origin.changed.keys() & {*origin.possible_outputs, *origin.outputs}
        }:
            holders = [origin for origin in records if name in origin.files]
            starts = {origin.files[name] for origin in holders}
            if len(starts) >= MIN_RUNS and all(name in origin.changed for origin in holders):
                outputs.add(name)
    return frozenset(outputs)


def find_origin_differences(
    trials: Collection[TrialOrigin], edits: Iterable[AcceptedEdit], written: WrittenVersions | None = None
) -> OriginDifferences:
    """Compares the trials. A file that all had and only some have loaded is no difference: it belongs to their variant.

    written: that of the whole study, if these are only some of its trials.
    """
    edits_by_name = defaultdict(list)
    for edit in edits:
        edits_by_name[edit.name].append(edit)
    found = OriginDifferences([], [], [], [])
    origins = list({trial.origin.digest: trial.origin for trial in trials}.values())
    written = collect_written_versions(origins) if written is None else written
    outputs = {*written, *(name for origin in origins for name in origin.outputs)}
    used_folders = {folder for name in outputs for folder in _list_folders(name)}
    for name in sorted(_list_varying_names(origins)):
        compared = [trial for trial in trials if _concerns(name, trial.origin, origins, outputs, used_folders)]
        histories = _select_histories(name, compared)
        if name in written:
            if not _is_explained_by_writers(name, compared, written[name], edits_by_name[name]):
                found.unequal.append(name)
            continue
        if histories is None:
            found.outputs.append(name)
            continue
        name_edits = edits_by_name[name]
        changed = [(trial, history) for trial, history in histories if name in trial.origin.changed]
        ends = [(trial, (*history, (-1, trial.origin.changed[name]))) for trial, history in changed]
        if not _agree(histories, name_edits):
            found.unequal.append(name)
        elif not _agree([*changed, *ends], name_edits):
            found.changed.append(name)
        elif not _agree([*histories, *ends], [edit for edit in name_edits if edit.trials]):
            found.accepted.append(name)
    if any(origin.has_told_inputs or origin.variables for origin in origins if origin.format):
        formats = [(trial, ((0, describe_format(trial.origin)),)) for trial in trials]
        if not _agree(formats, ()):
            (found.accepted if _agree(formats, edits_by_name[RECORD_FORMAT]) else found.unequal).append(RECORD_FORMAT)
    return found


def describe_format(origin: Origin) -> str:
    """The version of `RECORD_FORMAT`."""
    return str(origin.format or ORIGIN_FORMAT - 1)


def _list_folders(name: str) -> list[str]:
    return [name[: index + 1] for index, sign in enumerate(name) if sign == "/"]


def _concerns(
    name: str, origin: Origin, origins: Sequence[Origin], outputs: Collection[str], used_folders: Collection[str]
) -> bool:
    """Whether a trial's version of a name counts, or its lack of one. used_folders: those that have `outputs`."""
    if not origin.has_told_inputs:
        return True
    if name not in origin.told:  # a file that only some variants name belongs to these
        is_of_others = any(name in other.named for other in origins) and not _is_in_told_data(name, origin)
        return not is_of_others and origin.unread.isdisjoint([name, *_list_folders(name)])
    if any(source in outputs and not source.endswith("/") for source in origin.iter_sources(name)):
        return False  # only an output names it
    source = origin.told[name]
    folder = source.partition("*")[0].rpartition("/")[0] + "/"
    is_in_group = "*" in source or source.endswith("/")
    return not (is_in_group and folder in used_folders and any(map(is_output_folder, folder.split("/"))))


def _is_explained_by_writers(
    name: str, trials: Collection[TrialOrigin], left: Collection[str], edits: Sequence[AcceptedEdit]
) -> bool:
    """Whether the trials agree on a file that some trial writes. All versions that trials have `left` count as one."""
    if UNKNOWN_VERSION in left:
        return True
    histories = []
    for trial in trials:
        origin = trial.origin
        is_input = name not in origin.written or name not in origin.named  # a named file is recorded at the start
        if name in origin.files and name not in origin.changed and is_input:
            histories.append((trial, origin.files[name]))
        elif origin.written.get(name):
            histories.append((trial, ((0, origin.written[name]),)))
    return _agree(histories, [*edits, AcceptedEdit(name, tuple(left))])


def _list_varying_names(origins: Sequence[Origin]) -> set[str]:
    """The names that are not plainly the same in all records. In a large project, these are few."""
    counts = Counter(entry for origin in origins for entry in origin.histories.items())
    varying = {name for (name, _), count in counts.items() if count < len(origins)}
    return varying.union(*(origin.changed for origin in origins))


def _is_in_told_data(name: str, origin: Origin) -> bool:
    """A trial may read all data in its folders, but it chooses among the config files and the scripts there."""
    return not name.endswith(CODE_SUFFIXES) and origin.is_told_folder_of(name)


def _select_histories(name: str, trials: Collection[TrialOrigin]) -> list[tuple[TrialOrigin, History]] | None:
    """The histories that must agree. None for an output of the trainer."""
    present = [(trial, trial.origin.histories[name]) for trial in trials if name in trial.origin.histories]
    if any(trial.origin.has_told_inputs and name in trial.origin.files for trial, _ in present):
        return _select_project_histories(name, trials, present)
    if name.startswith("$"):  # it was not set for a trial that has had the same code
        sources = {trial.origin.told.get(name) for trial, _ in present} - {None, BY_COMMAND}
        unset = (trial for trial in trials if trial.origin.format and name not in trial.origin.variables)
        return present + [
            (trial, ((0, ABSENT),))
            for trial in unset
            if not sources.isdisjoint(trial.origin.told if trial.origin.is_whole_project else trial.origin.files)
        ]
    if any(any(trial.origin.packages.get(name, ())) for trial in trials):
        # A record that could not see the trainer's own environment has the version next to minrl.
        return [entry for entry in present if name in entry[0].origin.packages or not entry[0].origin.is_whole_project]
    is_named = any(name in trial.origin.named for trial in trials)
    if not is_named and any(name in trial.origin.files and not trial.origin.is_whole_project for trial in trials):
        present += [(trial, ((0, ABSENT),)) for trial in trials if trial.origin.lacks_file(name)]
    without = [trial for trial in trials if trial.origin.is_whole_project and name not in trial.origin.histories]
    # With and without git, a project's files are not listed quite alike. So a file is absent only among equal lists.
    without = [
        trial
        for trial in without
        if any(
            other.origin.is_whole_project and other.origin.lacks_git == trial.origin.lacks_git for other, _ in present
        )
    ]
    if any(name in trial.origin.possible_outputs for trial, _ in present):
        unchanged = [(trial, history) for trial, history in present if name not in trial.origin.changed]
        if not unchanged:
            return None
        return unchanged if without else present  # a new file may be the unfinished output of another trial
    is_project_file = any(trial.origin.is_whole_project and name in trial.origin.files for trial, _ in present)
    if is_project_file and not is_named:
        return [*present, *((trial, ((0, ABSENT),)) for trial in without)]
    return present


def _select_project_histories(
    name: str, trials: Collection[TrialOrigin], present: list[tuple[TrialOrigin, History]]
) -> list[tuple[TrialOrigin, History]] | None:
    """`_select_histories` for a file in records with `has_told_inputs`. present: the histories of those with it."""
    holders = [trial.origin for trial, _ in present]
    is_data = any(name in origin.possible_outputs for origin in holders)
    if all(origin.outputs.get(name) is Output.changed for origin in holders):
        versions = {version for origin in holders for version in (origin.files[name][0][1], origin.changed[name])}
        if (is_data and len(holders) == 1) or len(versions) >= MIN_VERSIONS_OF_OUTPUT:
            return None
    is_named = any(name in origin.named for origin in holders)
    sources = [set(origin.iter_sources(name)) for origin in holders if name in origin.told]

    def would_have_it(origin: Origin) -> bool:
        """Untracked data count only if the trial's own scripts or folders would have led to them."""
        if is_named:
            return _is_in_told_data(name, origin)
        return any(not names.isdisjoint(origin.told) for names in sources) if sources else not is_data

    lacking = (trial for trial in trials if trial.origin.has_told_inputs and name not in trial.origin.files)
    return [*present, *((trial, ((0, ABSENT),)) for trial in lacking if would_have_it(trial.origin))]


def _agree(histories: Sequence[tuple[TrialOrigin, History]], edits: Sequence[AcceptedEdit]) -> bool:
    """Whether all trials have the same history, or one version can stand for all of theirs."""
    if len({history for _, history in histories}) < 2:
        return True
    versions = {version for _, history in histories for _, version in history}
    versions.update(*(edit.versions for edit in edits))
    if len(set(map(is_keyed, versions))) > 1:
        keyed = [(trial, tuple((step, key_version(text)) for step, text in history)) for trial, history in histories]
        return _agree(keyed, [edit._replace(versions=tuple(map(key_version, edit.versions))) for edit in edits])
    plain = [
        (trial, tuple((step, remove_version_detail(text)) for step, text in history)) for trial, history in histories
    ]
    detailed = [entry for entry, without in zip(histories, plain, strict=True) if entry[1] != without[1]]
    if 0 < len(detailed) < len(histories):
        plain_edits = [edit._replace(versions=tuple(map(remove_version_detail, edit.versions))) for edit in edits]
        return _agree(plain, plain_edits) and _agree(detailed, edits)
    used = ((trial.trial_id, version) for trial, history in histories for _, version in history)
    return bool(set.intersection(*(list_equal_versions(version, trial_id, edits) for trial_id, version in used)))


def list_equal_versions(version: str, trial_id: str, edits: Sequence[AcceptedEdit]) -> set[str]:
    """The versions of one file that give this trial the same result as `version`, which is among them."""
    groups = [set(edit.versions) for edit in edits if not edit.trials or trial_id in edit.trials]
    equal = {version}
    while more := [group for group in groups if group & equal and not group <= equal]:
        equal.update(*more)
    return equal
