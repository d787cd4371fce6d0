"""Finds finished trials that differ from planned ones only in how their data files were cleaned.

Releases have cleaned files in three ways. If these keep the same rows of a file, its trials have the same ids.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from minrl.core.errors import DamagedError
from minrl.core.values import pluralize
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.ledger import list_sweep_names
from minrl.sweeps.planning.trials import PlannedTrial, read_plan
from minrl.sweeps.storage.trial_reuse import find_reusable_trials
from minrl.trainer.config.compose import override_key
from minrl.trainer.config.schema import EXACT_CLEANING, LOOSE_CLEANING
from minrl.trainer.records.trial_ids import compute_trial_and_base_ids, reads_raw_data_file

CLEANINGS = {  # the override, and its values of `task.clean` and `task.clean_version`
    "task.clean=true task.clean_version=2": (True, EXACT_CLEANING),
    "task.clean=false": (False, LOOSE_CLEANING),
    "task.clean=true task.clean_version=1": (True, LOOSE_CLEANING),
}


def format_cleaning_overrides(clean: object, version: object) -> str:
    """The key of `CLEANINGS` for recorded settings, which may be missing."""
    if clean is not True:
        return "task.clean=false"
    return f"task.clean=true task.clean_version={EXACT_CLEANING if version == EXACT_CLEANING else LOOSE_CLEANING}"


def has_cleaning_override(spec: SweepSpec) -> bool:
    """Whether the sweep file itself chooses how data files are cleaned."""
    overrides = [*spec.overrides, *spec.axes, *(override for variant in spec.variants.values() for override in variant)]
    return any(override_key(override) in ("task.clean", "task.clean_version") for override in overrides)


def replan_for_each_cleaning(
    trials: Sequence[PlannedTrial], cleanings: Collection[str]
) -> Iterator[tuple[str, list[PlannedTrial]]]:
    """All trials with each of the `cleanings` that gives them other data."""
    for cleaning, values in CLEANINGS.items():
        if cleaning in cleanings:
            replanned = [_with_cleaning(trial, *values) for trial in trials]
            if any(original.identity != other.identity for original, other in zip(trials, replanned, strict=True)):
                yield cleaning, replanned


def _with_cleaning(trial: PlannedTrial, clean: bool, version: int) -> PlannedTrial:
    task = replace(trial.config.task, clean=clean, clean_version=version)
    if trial.config.program.command is not None or task == trial.config.task or not reads_raw_data_file(task):
        return trial
    config = replace(trial.config, task=task)
    ids = compute_trial_and_base_ids(config)
    return replace(trial, identity=replace(trial.identity, trial_id=ids.trial), config=config, base=ids.base)


def describe_cleaning_mismatches(trials: Sequence[PlannedTrial], sweep_dir: Path) -> Iterator[str]:
    """A line for each cleaning with which other sweeps of the runs folder have finished some of `trials`."""
    runs_dir = sweep_dir.parent
    cleanings = set()
    for name in set(list_sweep_names(runs_dir)) - {sweep_dir.name}:
        with suppress(DamagedError):  # `minrl doctor` reports this
            task = (read_plan(runs_dir / name) or {}).get("settings", {}).get("common", {}).get("task", {})
            cleanings.add(format_cleaning_overrides(task.get("clean"), task.get("clean_version")))
    planned = {trial.identity.trial_id for trial in trials}
    for cleaning, replanned in replan_for_each_cleaning(trials, cleanings):
        changed = [trial for trial in replanned if trial.identity.trial_id not in planned]
        if rows := find_reusable_trials(changed, runs_dir, but=sweep_dir.name):
            sweeps = ", ".join(sorted({row.path.parent.name for row in rows.values()}))
            yield f"{pluralize(len(rows), 'trial')} not reused from {sweeps}: {format_cleaning_advice(cleaning)}"


def format_cleaning_advice(cleaning: str) -> str:
    return f"cleaning kept other rows of the data files there. To use those rows, set {cleaning.replace(' ', ' and ')}"
