"""Copies the trials that another sweep has finished. `other_sweeps` has found them, and given planned ones their ids.

The sweep copies such a trial instead of running it again, so the copy remains if the other sweep is deleted.
"""

import shutil
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from minrl.core.errors import DamagedError
from minrl.core.files import link_or_copy
from minrl.records.directory import MIRROR_FILE, TrialRecord
from minrl.records.log import LOG_FILE
from minrl.records.owner import HEARTBEAT_FILE
from minrl.records.plan import EMPTY_PLAN, read_plan
from minrl.records.system_metrics import SYSTEM_FILE
from minrl.sweeps.planning.ledger import (
    TrialRow,
    list_sweep_names,
    list_trial_folders,
    read_trial_rows,
)
from minrl.sweeps.planning.sameness import has_run_in_other_folder
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.trainer.recording.base_model import find_recorded_base_id
from minrl.trainer.recording.recipes import list_hidden_edits

STAGING_PREFIX = ".taking"


def find_reusable_trials(trials: Sequence[PlannedTrial], runs_dir: Path, but: str | None = None) -> dict[str, TrialRow]:
    """Which of `trials` another sweep in `runs_dir` has finished, by trial id. Matching has given them its ids.

    but: the name of a sweep to skip.
    """
    trials_by_id = {trial.identity.trial_id: trial for trial in trials}
    reusable: dict[str, TrialRow] = {}
    for name in list_sweep_names(runs_dir):
        try:
            plan = read_plan(runs_dir / name) if name != but else None
        except DamagedError:  # `minrl doctor` reports this
            continue
        if plan is None:
            continue
        rows = read_trial_rows(
            runs_dir / name, [entry for entry in plan["trials"] if entry["trial_id"] in trials_by_id]
        )
        reusable |= {row.trial_id: row for row in rows if _is_reusable_for(row, trials_by_id[row.trial_id])}
    return reusable


def _is_reusable_for(row: TrialRow, trial: PlannedTrial) -> bool:
    """Whether `row` has the results of `trial`. With equal ids, it may still have another base model."""
    if row.is_damaged:
        return False
    if not row.is_trained or row.is_outdated or 0 < trial.config.trainer.steps < row.step:
        return False
    if has_run_in_other_folder(row.path, trial):
        return False
    record = TrialRecord(row.path)
    recipe = trial.trainer.find_inputs(record.config(), row.variant).read_recipe(record.environment())
    is_measured = any(key.startswith("evaluation.") for key in trial.recipe.settings)
    if (is_measured and recipe.config.evaluation != trial.config.evaluation) or list_hidden_edits(recipe, trial.recipe):
        return False
    return find_recorded_base_id(record, row.path.parents[1] / ".bases") in (
        None,
        trial.base,
    )


def copy_reusable_trials(trials: Sequence[PlannedTrial], sweep_dir: Path) -> dict[str, str]:
    """Copies finished trials of other sweeps into this one. Returns the name of the other sweep for each trial id.

    Trials that this sweep has already started are not replaced. They resume.
    """
    unstarted = {trial.identity.trial_id: trial for trial in trials if not (sweep_dir / trial.directory).exists()}
    reusable = find_reusable_trials(list(unstarted.values()), sweep_dir.parent, but=sweep_dir.name)
    for trial_id, row in reusable.items():
        _copy_trial_folder(row.path, sweep_dir / unstarted[trial_id].directory, unstarted[trial_id])
    return {trial_id: row.path.parent.name for trial_id, row in reusable.items()}


def copy_from_origin(trial: PlannedTrial, shared: SharedFolder) -> None:
    """Creates the folder of a trial that the sweep has under another name, or as the earlier end of a longer one."""
    target = shared.path / trial.directory
    if trial.origin is None or target.exists():
        return
    with (
        shared.edit_trial_folder(shared.path / Path(trial.origin).parts[0], with_models=True),
        shared.edit_trial_folder(target),
    ):
        if TrialRecord(shared.path / trial.origin).exists:
            _copy_trial_folder(shared.path / trial.origin, target, trial)


def unlink_replaced_mirrors(trials: Sequence[PlannedTrial], sweep_dir: Path) -> None:
    """Lets MLflow get trials again that return to a former name. It shows only the newest run of each id."""
    planned = {entry["directory"] for entry in (read_plan(sweep_dir) or EMPTY_PLAN)["trials"]}
    num_folders = Counter(folder.name.rpartition("-")[2] for folder in list_trial_folders(sweep_dir))
    for trial in trials:
        if trial.directory not in planned and num_folders[trial.directory.rpartition("-")[2]] > 1:
            (sweep_dir / trial.directory / MIRROR_FILE).unlink(missing_ok=True)


def _copy_trial_folder(source: Path, target: Path, trial: PlannedTrial) -> None:
    """Copies a trial's folder so that it appears only when it is complete."""
    staging_dir = target.parent / f"{STAGING_PREFIX}.{target.name}"  # workers copy several at the same time
    shutil.rmtree(staging_dir, ignore_errors=True)
    status = TrialRecord(source).status()
    copy = link_or_copy if status is not None and status.state.final else shutil.copy2  # training changes files
    shutil.copytree(source, staging_dir, copy_function=copy, ignore=shutil.ignore_patterns(MIRROR_FILE, HEARTBEAT_FILE))
    for name in (LOG_FILE, SYSTEM_FILE):  # these grow if the trial takes more steps, so they must be no links
        if (source / name).exists():
            (staging_dir / name).unlink(missing_ok=True)
            shutil.copy2(source / name, staging_dir / name)
    record = TrialRecord(staging_dir)
    record.write_identity(trial.identity)
    record.update_environment({"taken_from": source.relative_to(target.parents[1]).parts[0]})
    staging_dir.rename(target)
