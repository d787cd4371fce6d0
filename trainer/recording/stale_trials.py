"""Checks the origin of a trial of `minrl train`, which has no plan: a trial whose files have changed is not reused."""

from dataclasses import replace
from pathlib import Path

from minrl.config import TrialConfig
from minrl.core.file_hashes import hash_json
from minrl.core.file_versions import matches_version, read_file_version
from minrl.records.directory import TrialIdentity, TrialRecord
from minrl.records.origin import ABSENT, read_origin
from minrl.trainer.custom_code.dependencies import list_custom_source_files
from minrl.trainer.custom_code.trial_hashes import has_custom_code
from minrl.trainer.recording.added_functions import has_only_gained_functions
from minrl.trainer.recording.origin_recorder import get_code_folder
from minrl.trainer.recording.project_files import find_project_root, locate_project_file, name_project_file


def find_current_trial(folder: Path, identity: TrialIdentity, config: TrialConfig) -> tuple[TrialIdentity, list[str]]:
    """The trial in `folder` for the files as they are now, and those that have changed since `identity` read them.

    The same files always lead to the same trial, so undoing an edit brings the earlier one back.
    """
    names: set[str] = set()
    while changed := list_changed_files(TrialRecord(folder / identity.folder), config):
        identity = replace(identity, trial_id=hash_json([identity.trial_id, changed]))
        names.update(changed)
    return identity, sorted(names)


def list_changed_files(record: TrialRecord, config: TrialConfig) -> dict[str, str]:
    """The present version of each file that the trial has loaded in another one, by its name.

    Left out are the trial's outputs, and the modules that settings name: these decide which trial it is.
    """
    origin = read_origin(record.path)
    if origin is None or not has_custom_code(config):
        return {}
    root = find_project_root(get_code_folder())
    skipped = {name_project_file(path, root) for path in list_custom_source_files(config)} | origin.possible_outputs
    changed = {}
    for name in sorted(origin.files.keys() - skipped):
        path = locate_project_file(name, root)
        present = read_file_version(path)
        if present is None and name[0] in "/~":  # it may be on another machine, or temporary
            continue
        others = {version for _, version in origin.files[name] if not matches_version(version, present)}
        if not all(has_only_gained_functions(path, version) for version in others):
            changed[name] = present or ABSENT
    return changed
