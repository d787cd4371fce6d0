"""Prepares the folders of a submission's trials, so that no finished work is done again."""

from collections import Counter

from rich.console import Console

from minrl.core.nonfatal import warn_on_error
from minrl.sweeps.planning.ledger import TrialState
from minrl.sweeps.running.planned_sweep import PlannedSweep
from minrl.sweeps.running.repair.leftovers import (
    describe_resumed_trials,
    repair_finished_trials,
)
from minrl.sweeps.storage.other_sweeps import OtherSweepTrial
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.sweeps.storage.trial_reuse import copy_from_origin, copy_reusable_trials


def prepare_trial_folders(sweep: PlannedSweep, console: Console) -> None:
    """Copies the trials that are finished under another name or elsewhere, if a search may still need them."""
    earlier_rows = sweep.read_rows()
    repair_finished_trials(sweep.trials, earlier_rows, console)
    for trial, row in zip(sweep.trials, earlier_rows, strict=True):
        if row.state is not TrialState.running:
            copy_from_origin(trial, SharedFolder(sweep.sweep_dir))
    pairs = zip(sweep.trials, sweep.read_rows(), strict=True)
    due = [(trial, row) for trial, row in pairs if sweep.is_due(row) and row.state is not TrialState.running]
    _, to_run = sweep.bound_search([trial for trial, _ in due])
    rows = [row for _, row in due if sweep.has_to_run(row)]
    with warn_on_error("the list of resumed trials"):
        for line in describe_resumed_trials(rows):
            console.print(line, soft_wrap=True)
    in_other_sweeps = [trial for trial in to_run if isinstance(trial.elsewhere, OtherSweepTrial)]
    reused = copy_reusable_trials(in_other_sweeps, sweep.sweep_dir)
    if archived := sweep.list_archived():
        # Imported here, because pandas takes a second to import.
        from minrl.sweeps.storage.archives import restore_archived_trials

        reused |= restore_archived_trials(archived, to_run, sweep.sweep_dir)
    for source, number in Counter(reused.values()).items():
        console.print(f"{number} of them are done in {source}, and are taken over from there", soft_wrap=True)
