"""The fields of an archive's manifest.json. `analysis.runs.archive` describes the other files of an archive."""

from typing import Any, NotRequired, TypedDict, cast

from minrl.records.environment import TrialEnvironment
from minrl.records.imported import ImportMetadata
from minrl.records.plan import Plan

ARCHIVE_FORMAT = 1
MANIFEST_FILE = "manifest.json"


class ImportedPlan(TypedDict):
    """Stands in place of the plan of a study that no sweep has trained."""

    imported: ImportMetadata


class ArchivedModels(TypedDict):
    """The folders of an archive that have the models of one run."""

    folder: str  # stands for the trial's folder
    base: NotRequired[str]  # its base model. Absent: minrl has not trained that, or it was gone


class ArchivedSweep(TypedDict):
    """One sweep or imported study of an archive."""

    name: str
    runs: str  # the file with its run table
    metrics: str  # the file with its logged values
    beside: NotRequired[dict[str, str]]  # the file of each further table, by its kind. Absent: it has none
    axes: list[str]
    trials: int  # the number of runs
    points: int  # the number of logged values
    source: str  # the name of what it was read from, without a path or a login
    git_commits: list[str]  # of minrl, in its runs
    git_dirty: bool  # whether any of them had uncommitted changes
    code_hashes: list[str]  # the versions of its runs' results
    environments: list[TrialEnvironment]  # one for each combination of commit, code and hardware
    plan: Plan | ImportedPlan | None  # None if its store had none
    origins: NotRequired[dict[str, dict[str, Any]]]  # each origin.json, by its digest. Absent: its runs have none
    ends: NotRequired[dict[str, list[int]]]  # by run_id, the steps of its earlier ends. Absent: it has none of them
    weights: NotRequired[dict[str, ArchivedModels]]  # by run_id. Absent: it has no models


class ArchiveManifest(TypedDict):
    format: int  # the `ARCHIVE_FORMAT` of its release
    created: str  # in ISO 8601
    packages: dict[str, str]  # the versions that wrote it
    members: dict[str, str]  # the SHA-256 of each other file
    sweeps: list[ArchivedSweep]


def split_archived_plan(sweep: ArchivedSweep) -> tuple[Plan | None, ImportMetadata | None]:
    """The plan of a sweep, and the metadata of an imported study. It has at most one of them."""
    stored = sweep["plan"]
    if stored is not None and "imported" in stored:
        return None, cast(ImportedPlan, stored)["imported"] or {}
    return stored, None
