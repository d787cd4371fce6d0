"""Checks all files of a runs folder, and repairs those that are corrupted or do not fit together.

Files of running trials are never changed. Only temporary files are deleted.
"""

from collections.abc import Iterator
from functools import partial
from pathlib import Path

from minrl.core.errors import DamagedError
from minrl.core.files import read_checksummed_json
from minrl.core.terminal import with_progress_bar
from minrl.records.abandoned import move_aside
from minrl.records.backup import BACKUP_FILE
from minrl.records.cached_folders import BASE_RESPONSES_DIR
from minrl.records.checksums import find_checksum_mismatches
from minrl.records.plan import EMPTY_PLAN, PLAN_FILE, list_submission_files, read_intact_plan, write_plan
from minrl.records.submissions import find_corrupted_code, get_submission_file
from minrl.records.temporary_files import find_leftover_files, remove_temporary_path
from minrl.sweeps.running.locks import is_sweep_running
from minrl.sweeps.running.repair.faults import MOVED, FileFault, collect_faults, describe_loss
from minrl.sweeps.running.repair.trial_faults import find_trial_faults
from minrl.sweeps.storage.shared_folder import WORKERS_DIR, SharedFolder
from minrl.sweeps.storage.trial import BASES_DIR
from minrl.sweeps.storage.trial_reuse import STAGING_PREFIX
from minrl.trainer.custom_code.approved_hashes import ALLOWED_CODE_FILE

_RUNNER_DIRS = (".leases", ".slurm", ".starts", WORKERS_DIR)


def find_file_faults(runs_dir: Path) -> Iterator[FileFault]:
    """Finds the faults of all files in `runs_dir`, sweep by sweep. Changes nothing."""
    for sweep_dir in sorted(path for path in runs_dir.iterdir() if path.is_dir() and not path.name.startswith(".")):
        for find_faults in (_find_plan_faults, _find_submission_faults, _find_runner_faults):
            yield from collect_faults(sweep_dir, find_faults(sweep_dir))
        yield from collect_faults(sweep_dir, _find_faults_of_trials(sweep_dir))
    yield from collect_faults(runs_dir / BASES_DIR, _find_base_model_faults(runs_dir / BASES_DIR))
    yield from collect_faults(runs_dir, _find_approval_fault(runs_dir))
    yield from map(_make_leftover_fault, find_leftover_files(runs_dir))


def _find_faults_of_trials(sweep_dir: Path) -> Iterator[FileFault]:
    for path in with_progress_bar(sorted(sweep_dir.glob("[!.]*/")), f"reading {sweep_dir.name}"):
        if any((path / name).exists() for name in ("environment.json", "status.json", BACKUP_FILE)):
            yield from collect_faults(path, find_trial_faults(path))


def _make_leftover_fault(path: Path) -> FileFault:
    return FileFault(path, "was never finished", "it is removed", partial(remove_temporary_path, path))


def _make_corruption_fault(folder: Path, file: Path, consequence: str) -> FileFault:
    repair = partial(move_aside, folder, [file], f"{file.name} was corrupted")
    return FileFault(file, "is damaged", f"{MOVED}; {consequence}", repair)


def _find_plan_faults(sweep_dir: Path) -> Iterator[FileFault]:
    """Checks that plan.json has the plan of the newest submission."""
    file, plan = sweep_dir / PLAN_FILE, read_intact_plan(sweep_dir)
    is_intact = file.exists() and _is_intact(file)
    if plan is not None and not (is_intact and read_checksummed_json(file) == plan):
        what = "is outdated" if is_intact else describe_loss(file)
        yield FileFault(file, what, "it is restored from the newest submission", partial(write_plan, sweep_dir, plan))
    elif file.exists() and not is_intact:
        advice = "repeat the last submission, with its --add-seeds, --retrain or --accept-edit"
        yield _make_corruption_fault(sweep_dir, file, advice)


def _find_submission_faults(sweep_dir: Path) -> Iterator[FileFault]:
    """Checks the history and the copies of code. No result depends on them."""
    corrupted = [file for file in list_submission_files(sweep_dir) if not _is_intact(file)]
    for file in (*corrupted, *find_corrupted_code(sweep_dir)):
        yield _make_corruption_fault(sweep_dir, file, "the trials keep their results")
    newest = (read_intact_plan(sweep_dir) or EMPTY_PLAN).get("submission")
    if newest is not None and not (file := get_submission_file(sweep_dir, newest)).exists():
        yield FileFault(file, "is gone", f"{PLAN_FILE} has its decisions: submit the sweep's file again", None)


def _find_runner_faults(sweep_dir: Path) -> Iterator[FileFault]:
    """Checks what workers and jobs have written, unless one of them is running."""
    if is_sweep_running(SharedFolder(sweep_dir)):
        return
    for file in sorted(file for name in _RUNNER_DIRS for file in (sweep_dir / name).rglob("[!.]*.json")):
        if not _is_intact(file):
            yield _make_corruption_fault(sweep_dir, file, "no trial needs it")
    yield from map(_make_leftover_fault, sorted(sweep_dir.glob(f"{STAGING_PREFIX}*")))


def _find_approval_fault(runs_dir: Path) -> Iterator[FileFault]:
    if (file := runs_dir / ALLOWED_CODE_FILE).exists() and not _is_intact(file):
        yield _make_corruption_fault(runs_dir, file, "minrl asks again before it runs custom code")


def _is_intact(file: Path) -> bool:
    try:
        read_checksummed_json(file)
    except DamagedError:
        return False
    return True


def _find_base_model_faults(folder: Path) -> Iterator[FileFault]:
    consequences = {
        folder: "the next trial that needs the base model trains it again",
        folder / BASE_RESPONSES_DIR: "the next trial that needs these responses samples them again",
    }
    for parent, consequence in consequences.items():
        for cached_dir in sorted(parent.glob("[!.]*/")):
            try:
                corrupted = find_checksum_mismatches(cached_dir)
            except DamagedError as error:
                corrupted = [error.path]
            if corrupted:
                repair = partial(move_aside, parent, [cached_dir], f"{corrupted[0].name} was corrupted")
                remedy = f"its folder is moved to abandoned/; {consequence}"
                yield FileFault(corrupted[0], describe_loss(corrupted[0]), remedy, repair)
