"""The plan of a sweep's newest submission, which lists its trials. `sweeps.planning.trials` creates its content.

Each submission contains its plan, and plan.json repeats the newest. Either is enough, so no decision is lost with one
file. Sweeps from before minrl 0.8 have only plan.json.
"""

import hashlib
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from minrl.core.errors import DamagedError, make_damaged_error
from minrl.core.files import read_checksummed_json, write_checksummed_json

PLAN_FILE = "plan.json"
SUBMISSIONS_DIR = "submissions"
SUBMISSION_KEY = "submission"  # in a plan: the name of its submission
MASK_KEY_ENTRY = "private_key"  # in a plan with secrets: with it, trials on all machines mask a value alike
_SUBMISSION_FILES = f"{SUBMISSIONS_DIR}/[0-9][0-9][0-9][0-9]*-{'[0-9a-f]' * 8}.json"


def write_plan(sweep_dir: Path, plan: Mapping[str, Any]) -> None:
    write_checksummed_json(sweep_dir / PLAN_FILE, plan)


def read_plan(sweep_dir: Path) -> dict[str, Any] | None:
    """The plan of the newest submission, or None if there was none. Raises `DamagedError` if no file has it intact."""
    submissions = list_submission_files(sweep_dir)
    try:
        plan = read_checksummed_json(sweep_dir / PLAN_FILE)
    except FileNotFoundError:
        return _read_submitted_plan(submissions[-1]) if submissions else None
    except DamagedError:
        if not submissions:
            raise
        return _read_submitted_plan(submissions[-1])
    if submissions and parse_submission_number(submissions[-1].name) > parse_submission_number(
        plan.get(SUBMISSION_KEY)
    ):
        return _read_submitted_plan(submissions[-1])
    return plan


def _read_submitted_plan(submission_file: Path) -> dict[str, Any]:
    plan = read_checksummed_json(submission_file).get("plan")
    if not isinstance(plan, dict):
        raise make_damaged_error(submission_file, "it has no plan")
    return plan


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


def get_sweep_id(plan: Mapping[str, Any]) -> str:
    """The sweep's lasting id. The plan of an earlier release has none, so it is derived from its name and time."""
    if plan.get("id"):
        return str(plan["id"])
    return hashlib.sha256(f"{plan.get('name')} {plan.get('submitted_at')}".encode()).hexdigest()[:32]


def read_sweep_id(sweep_dir: Path) -> str | None:
    """None if the folder has no intact plan."""
    plan = read_intact_plan(sweep_dir)
    return None if plan is None else get_sweep_id(plan)


def is_trial_retired(sweep_dir: Path, trial_id: str) -> bool:
    """Whether the folder has an intact plan, and that plan does not list the trial."""
    plan = read_intact_plan(sweep_dir) or {}
    return "trials" in plan and all(entry["trial_id"] != trial_id for entry in plan["trials"])


def read_intact_plan(sweep_dir: Path) -> dict[str, Any] | None:
    """Like `read_plan`, but None for a damaged plan, too."""
    try:
        return read_plan(sweep_dir) if sweep_dir.is_dir() else None
    except DamagedError:
        return None
