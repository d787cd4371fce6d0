"""Finds the planned trials that another sweep in the runs folder has finished."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from minrl.config.compose import config_to_dict
from minrl.config.stored_settings import upgrade_settings
from minrl.records.origin import Origin, read_origin
from minrl.records.plan import Plan, PlanEntry, list_sweep_folders, make_cell_key, read_cell_settings, read_intact_plan
from minrl.sweeps.planning.evaluations import list_known_results
from minrl.sweeps.planning.history import StoredTrial, SweepHistory, read_stored_trial
from minrl.sweeps.planning.ledger import read_trial_rows
from minrl.sweeps.planning.sameness import has_run_in_other_folder, list_reuse_obstacles, read_stored_recipe
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.sweeps.planning.work_sources import WorkSource
from minrl.trainer.evaluation.planned import KnownResult
from minrl.trainer.recording.recipes import Recipe


@dataclass(frozen=True)
class OtherSweepTrial:
    """A `FinishedElsewhere` in the runs folder."""

    folder: Path
    source = WorkSource.other_sweep
    packs_models = False

    @property
    def name(self) -> str:
        return self.folder.parent.name

    @property
    def plan(self) -> Plan | None:
        return read_intact_plan(self.folder.parent)

    @property
    def origin(self) -> Origin | None:
        return read_origin(self.folder)

    def list_results(self) -> list[KnownResult]:
        return list_known_results(self.folder)


def find_finished_elsewhere(
    trials: Sequence[PlannedTrial], sweep_dir: Path, replaced_ids: Collection[str]
) -> dict[str, StoredTrial]:
    """For the folders of `trials`, the trial of another sweep that has their results.

    replaced_ids: those of trials that the user no longer trusts.
    """
    if not trials:
        return {}
    wanted, sketch_settings = defaultdict(list), trials[0].recipe.sketch
    for trial in trials:
        wanted[trial.config.seed, sketch_settings(config_to_dict(trial.config))].append(trial)
    found: dict[str, StoredTrial] = {}
    for folder in list_sweep_folders(sweep_dir.parent):
        if folder == sweep_dir or (plan := read_intact_plan(folder)) is None:
            continue
        unusable = {*replaced_ids, *SweepHistory(folder, plan).retrained_ids}
        for entry, sketch in _iter_sketched_entries(plan, trials[0].recipe):
            similar = [trial for trial in wanted[entry["seed"], sketch] if trial.directory not in found]
            if not similar or entry["trial_id"] in unusable:
                continue
            if (stored := read_stored_trial(folder / entry["directory"])) is None:
                continue
            recipe = read_stored_recipe(stored)
            same = [trial for trial in similar if not list_reuse_obstacles(recipe, trial)]
            if same and not has_run_in_other_folder(stored.folder, same[0]):
                [row] = read_trial_rows(folder, [entry])
                if row.is_trained and not row.is_outdated and not row.is_damaged:
                    found[same[0].directory] = stored
                    unusable.add(entry["trial_id"])
    return found


def _iter_sketched_entries(plan: Plan, recipe: Recipe) -> Iterator[tuple[PlanEntry, frozenset[tuple[str, Any]]]]:
    sketches = {cell: recipe.sketch(upgrade_settings(content)) for cell, content in read_cell_settings(plan).items()}
    for entry in plan["trials"]:
        if (cell := make_cell_key(entry["variant"], entry["axes"])) in sketches:
            yield entry, sketches[cell]
