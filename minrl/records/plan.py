"""The plan of a sweep's newest submission, which lists its trials.

Each submission contains its plan, and plan.json repeats the newest. Either is enough, so no decision is lost with one
file. Sweeps from before minrl 0.8 have only plan.json.

To add a field, add it to `Plan` as `NotRequired`, say what its absence means, and write it in
`sweeps.running.plan_writer`.
"""

import hashlib
import json
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final, NotRequired, TypedDict, cast

from minrl.core.errors import DamagedError, make_damaged_error
from minrl.core.files import read_checksummed_json, write_checksummed_json
from minrl.records.tried import TriedCell

PLAN_FILE = "plan.json"
SUBMISSIONS_DIR = "submissions"
_SUBMISSION_FILES = f"{SUBMISSIONS_DIR}/[0-9][0-9][0-9][0-9]*-{'[0-9a-f]' * 8}.json"


class PlanEntry(TypedDict):
    """One trial of a plan."""

    variant: str
    seed: int
    axes: dict[str, Any]  # its values of the sweep's axes, by dotted name
    trial_id: str
    directory: str  # the name of its folder
    steps: int  # its planned length; 0 for a custom trainer
    # The key of the result of each evaluation, by name (`records.planned_results`). Absent: see the next two
    results: NotRequired[dict[str, str]]
    evaluations: NotRequired[dict[str, str]]  # up to 0.9: the fingerprint of each named evaluation that can run
    evaluate: NotRequired[str]  # up to 0.9: the hash of a custom trainer's evaluation command
    has_weights: NotRequired[bool]  # whether it can get the results that it lacks. Absent: it can
    stop_reason: NotRequired[str]  # the user has stopped it. Readers add this, so only archives store it


class PlanSettings(TypedDict):
    """The complete settings and the inputs with which the trials were submitted."""

    common: dict[str, Any]  # the configuration of the first trial
    points: dict[str, dict[str, Any]]  # by grid cell, the sections that differ from `common`
    inputs: NotRequired[dict[str, dict[str, str]]]  # by folder, hashes of data and code. Absent: see the submission
    ids: NotRequired[dict[str, str]]  # only earlier releases wrote and read this


class Scheduling(TypedDict):
    """The keys of the sweep file that only say how its trials run."""

    budget_s: float | None
    grace_s: float | None
    retries: int
    priority: list[str]
    resources: dict[str, float]


class StoredDisplayNames(TypedDict):
    """A `display_names.DisplayNames`."""

    variants: NotRequired[dict[str, str]]
    benchmarks: NotRequired[dict[str, str]]


class StoredTuning(TypedDict):
    """How tuning chose the settings of the sweep."""

    over: dict[str, list[Any]]  # the values that it tried for each setting
    seeds: list[int]  # of the tuning trials
    cost: dict[str, float]  # their number, generated tokens and seconds
    variants: NotRequired[dict[str, list[str]]]  # the settings of each tuned variant. Absent: all count as tuned


class StoredAcceptedEdit(TypedDict):
    """An `origin_differences.AcceptedEdit`."""

    name: str
    versions: list[str]
    trials: list[str]
    kept: NotRequired[list[str]]  # absent: none


class StoredOpenEdit(TypedDict):
    """An `origin_differences.OpenEdit`."""

    name: str
    version: str
    trials: list[str]


class StoredRetiredOutput(TypedDict):
    """A `possible_caches.RetiredOutput`."""

    versions: list[str]
    is_current: bool
    is_rewritten: bool


class StoredStaleCache(TypedDict):
    """A version of a file that a trial wrote from the version `used` of `source`, and not from the `submitted` one."""

    name: str
    version: str
    source: str
    used: str
    submitted: str


class DroppedValue(TypedDict):
    """A value of a search that gets no more seeds."""

    variant: str
    values: dict[str, Any]  # of the searched settings
    num_seeds: int  # that it has had: the first ones of the plan
    reason: str  # such as "diverged with seed 1"


class SearchOutcome(TypedDict):
    """What the race of a search has decided so far (`records.search`)."""

    dropped: list[DroppedValue]
    unneeded: list[str]  # the ids of the trials that it does not need. Some may have run ahead of it


class PlannedSearch(TypedDict):
    """The axes whose losing values get no more seeds. `axes` has the listed values, and `trials` also further ones."""

    settings: list[str]
    by: str | None  # the metric that decides; None for the main result
    max_added: int  # values beyond each end of the listed ones
    outcome: NotRequired[SearchOutcome]  # readers add this, and remove the unneeded trials


class Plan(TypedDict):
    """The content of plan.json. An absent list, mapping or text is empty, unless its comment says otherwise."""

    # The sweep file, with the changes of the command line
    name: str
    file: NotRequired[str]  # its name without folders, or that of a built-in sweep. Absent: unknown
    about: NotRequired[str]
    scale: str
    overrides: list[str]
    variants: dict[str, list[str]]  # the overrides of each variant
    axes: dict[str, Any]  # the values of each shared axis; under a variant's name, a mapping with its own axes
    search: NotRequired[PlannedSearch]  # absent: all cells get all seeds
    seeds: list[int]  # of all trials
    added_seeds: list[int]  # those that the file does not have
    tuned: NotRequired[StoredTuning]  # absent: it was not tuned
    scheduling: NotRequired[Scheduling]  # absent: the present sweep file decides
    display_names: NotRequired[StoredDisplayNames]  # absent: views show the ids
    function_defaults: NotRequired[dict[str, dict[str, float]]]  # of the algorithm's functions, by trial id and setting
    tags: NotRequired[dict[str, str]]  # for MLflow
    upload: NotRequired[list[str]]  # the private files of trials that MLflow gets, too

    # The submission
    id: NotRequired[str]  # of the sweep. Absent: `get_sweep_id` derives it
    submission: NotRequired[str]  # its name. Absent: the release recorded no submissions
    submitted_at: float  # in seconds since the epoch
    code_hash: str  # the `RESULTS_VERSION` of its release
    format: NotRequired[int]  # the `RUNS_FORMAT_VERSION` of its release. Absent: the first
    private_key: NotRequired[str]  # only with secrets or custom code: with it, all machines mask a value alike
    private_versions: NotRequired[list[str]]  # the hashes in it that must stay in the runs folder

    # The trials
    trials: list[PlanEntry]
    of: NotRequired[str]  # one line on their models, tasks and held-out problems
    settings: NotRequired[PlanSettings]  # absent: only the trials' folders have them
    evaluations: NotRequired[dict[str, dict[str, Any]]]  # the named evaluations
    retrainings: NotRequired[list[dict[str, str]]]  # for each, oldest first, the new id of each former trial

    # What verdicts must take into account
    accepted_edits: NotRequired[list[StoredAcceptedEdit]]  # versions of files that give the same results
    open_edits: NotRequired[list[StoredOpenEdit]]  # edits that kept trials have not seen
    stale_caches: NotRequired[list[StoredStaleCache]]  # only minrl 0.10 found these. Later plans keep them
    retired_outputs: NotRequired[dict[str, StoredRetiredOutput]]  # the files that retired trials have created
    confirms: NotRequired[dict[str, str]]  # the statement of each claim that the sweep is to confirm, by its id
    looks: NotRequired[list[int]]  # the numbers of seeds at which `--until-decided` tests
    # For each time that trials were added, the ids of those that had finished since the time before.
    # Absent: readers find them out from the submissions.
    earlier_looks: NotRequired[list[list[str]]]
    tried: NotRequired[list[TriedCell]]  # what had finished whenever an edit removed a trial or changed its length


# Stands in where there is no plan, as in `(plan or EMPTY_PLAN)["trials"]`. Never change it.
EMPTY_PLAN: Final[Plan] = {
    "name": "",
    "scale": "",
    "overrides": [],
    "variants": {},
    "axes": {},
    "seeds": [],
    "added_seeds": [],
    "submitted_at": 0.0,
    "code_hash": "",
    "trials": [],
}


def read_cell_settings(plan: Plan) -> dict[str, dict[str, Any]]:
    """The settings of each grid cell's first trial, as they were stored. Empty for a plan without settings."""
    settings = plan.get("settings", {})
    return {cell: {**settings["common"], **sections} for cell, sections in settings.get("points", {}).items()}


def make_cell_key(variant: str, axes: Mapping[str, Any]) -> str:
    return json.dumps([variant, dict(axes)], sort_keys=True)


def write_plan(sweep_dir: Path, plan: Plan) -> None:
    write_checksummed_json(sweep_dir / PLAN_FILE, plan)


def read_plan(sweep_dir: Path) -> Plan | None:
    """The plan of the newest submission, or None if there was none. Raises `DamagedError` if no file has it intact."""
    submissions = list_submission_files(sweep_dir)
    try:
        plan = cast(Plan, read_checksummed_json(sweep_dir / PLAN_FILE))
    except FileNotFoundError:
        return _read_submitted_plan(submissions[-1]) if submissions else None
    except DamagedError:
        if not submissions:
            raise
        return _read_submitted_plan(submissions[-1])
    if submissions and parse_submission_number(submissions[-1].name) > parse_submission_number(plan.get("submission")):
        return _read_submitted_plan(submissions[-1])
    return plan


def _read_submitted_plan(submission_file: Path) -> Plan:
    plan = read_checksummed_json(submission_file).get("plan")
    if not isinstance(plan, dict):
        raise make_damaged_error(submission_file, "it has no plan")
    return cast(Plan, plan)


def list_submission_files(sweep_dir: Path) -> list[Path]:
    """The files of all submissions, oldest first."""
    return sorted(sweep_dir.glob(_SUBMISSION_FILES), key=lambda file: (len(file.name), file.name))


def parse_submission_number(name: str | None) -> int:
    """The number in a submission's name; 0 for a plan without one."""
    return int(name.partition("-")[0]) if name else 0


def find_plan_file(sweep_dir: Path) -> Path | None:
    """A file that was written at the newest submission; None if the folder is no sweep's."""
    if os.path.isfile(sweep_dir / PLAN_FILE):  # unlike `Path.is_file`, this accepts a colleague's private folder
        return sweep_dir / PLAN_FILE
    return next(reversed(list_submission_files(sweep_dir)), None)


def list_sweep_folders(runs_dir: Path) -> list[Path]:
    """The folders of all sweeps that were submitted to a runs folder, sorted."""
    return sorted(folder for folder in runs_dir.glob("*/") if find_plan_file(folder) is not None)


def get_sweep_id(plan: Plan) -> str:
    """The sweep's lasting id. The plan of an earlier release has none, so it is derived from its name and time."""
    if plan.get("id"):
        return plan["id"]
    return hashlib.sha256(f"{plan.get('name')} {plan.get('submitted_at')}".encode()).hexdigest()[:32]


def read_sweep_id(sweep_dir: Path) -> str | None:
    """None if the folder has no intact plan."""
    plan = read_intact_plan(sweep_dir)
    return None if plan is None else get_sweep_id(plan)


def is_trial_retired(sweep_dir: Path, trial_id: str) -> bool:
    """Whether the folder has an intact plan, and that plan does not list the trial."""
    plan = read_intact_plan(sweep_dir)
    return plan is not None and all(entry["trial_id"] != trial_id for entry in plan["trials"])


def read_intact_plan(sweep_dir: Path) -> Plan | None:
    """Like `read_plan`, but None for a damaged plan, too."""
    try:
        return read_plan(sweep_dir) if sweep_dir.is_dir() else None
    except DamagedError:
        return None
