"""Lists and removes retired trials: those that a sweep has started, and that its plan no longer has."""

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from minrl.core.errors import DamagedError
from minrl.core.file_sizes import measure_size
from minrl.records.directory import SUPERSEDED_DIR, TrialRecord
from minrl.records.plan import EMPTY_PLAN, read_plan
from minrl.records.submissions import read_submissions
from minrl.records.temporary_files import remove_folder
from minrl.sweeps.planning.ledger import list_sweep_names, list_trial_folders, require_sweep
from minrl.sweeps.running.locks import lock_sweep


@dataclass(frozen=True)
class RetiredTrial:
    """The folder of a retired trial, the bytes of its files, and how far it has come."""

    path: Path
    size: int
    progress: str


def list_retired_trials(runs_dir: Path) -> dict[str, list[RetiredTrial]]:
    """The retired trials of each sweep that has any."""
    by_sweep = {name: list(_find_retired_trials(runs_dir / name)) for name in list_sweep_names(runs_dir)}
    return {name: trials for name, trials in by_sweep.items() if trials}


def remove_retired_trials(sweep: str, runs_dir: Path) -> list[RetiredTrial]:
    """Deletes the sweep's retired trials, and returns them. Raises `ConfigError` if it is unknown or running."""
    sweep_dir = runs_dir / require_sweep(sweep, runs_dir)
    with lock_sweep(sweep_dir):
        retired = list(_find_retired_trials(sweep_dir))
        for trial in retired:
            remove_folder(trial.path)
    return retired


def _find_retired_trials(sweep_dir: Path) -> Iterator[RetiredTrial]:
    try:
        entries = (read_plan(sweep_dir) or EMPTY_PLAN).get("trials")
        newest = read_submissions(sweep_dir, limit=1)
    except DamagedError, OSError:  # reported as a fault
        return
    if not entries:
        return
    needed = {entry["directory"] for entry in entries}
    for record in newest:
        for name, trial in record.trials.items():
            if trial.origin is not None and not (sweep_dir / name).exists():
                needed.add(Path(trial.origin).parts[0])
    for folder in (*list_trial_folders(sweep_dir), *list_trial_folders(sweep_dir / SUPERSEDED_DIR)):
        if folder.name not in needed and not folder.is_symlink():
            yield RetiredTrial(folder, measure_size([folder]), _describe_progress(folder))


def _describe_progress(folder: Path) -> str:
    try:
        status = TrialRecord(folder).status()
    except DamagedError:
        return "corrupted"
    return "no steps" if status is None else f"{status.state} at step {status.step}"
