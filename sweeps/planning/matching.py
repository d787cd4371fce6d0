"""Finds planned trials among all that a sweep ever had, and names the new ones.

So running a sweep again, undoing an edit or renaming a variant trains nothing again.

A trial is looked for among all that the sweep ever had. A trial outside the newest plan is *retired*, and only `minrl
doctor` removes it.
"""

import itertools
from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from minrl.config import needs_base_training
from minrl.config.compose import config_to_dict
from minrl.core.errors import ConfigError
from minrl.core.file_hashes import hash_json
from minrl.core.seeds import format_seed_ranges
from minrl.records.directory import TrialRecord, TrialStatus
from minrl.records.earlier_ends import find_earlier_end
from minrl.records.repair import read_status_despite_loss
from minrl.records.stop_request import read_stop_request
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.code import use_kept_code
from minrl.sweeps.planning.final_settings import FinalSettingsComparer
from minrl.sweeps.planning.history import StoredTrial
from minrl.sweeps.planning.recorded_settings import has_replaced_rewards
from minrl.sweeps.planning.sameness import TrialComparer, read_stored_recipe
from minrl.sweeps.planning.trials import PlannedTrial, with_id
from minrl.trainer.recording.base_model import find_recorded_base_id
from minrl.trainer.recording.data_versions import has_trained_on_lookalikes
from minrl.trainer.recording.recipes import Recipe, hash_recipe, list_hidden_edits
from minrl.trainer.recording.resuming import has_more_steps, why_results_outdated


def find_same_trials(
    trials: Sequence[PlannedTrial], stored: Sequence[StoredTrial], comparer: TrialComparer
) -> list[list[StoredTrial]]:
    """For each trial, the stored ones that are the same. One that the last plan had under its name comes first."""
    planned = {candidate.identity.run_name: candidate for candidate in stored if candidate.is_planned}
    same: list[list[StoredTrial]] = []
    for trial in trials:
        own = planned.get(trial.identity.run_name)
        same.append([own] if own is not None and not comparer.find_differences(own, trial) else [])
    taken = {found[0].folder for found in same if found}
    others = defaultdict(list)
    sketch_settings = trials[0].recipe.sketch if trials else Recipe.sketch
    for candidate in stored:
        if candidate.folder not in taken:
            others[candidate.config.seed, sketch_settings(config_to_dict(candidate.config))].append(candidate)
    if not others:
        return same
    num_equal = Counter(hash_recipe(trial.recipe) for trial in trials)
    for trial, found in zip(trials, same, strict=True):
        for candidate in others[trial.config.seed, sketch_settings(config_to_dict(trial.config))]:
            # Variants that differ only in harmless settings study just these, so none can stand for another.
            is_unambiguous = (
                num_equal[hash_recipe(trial.recipe)] == 1
                or candidate.identity.point == trial.identity.point
                or read_stored_recipe(candidate).settings == trial.recipe.settings
            )
            if is_unambiguous and not comparer.find_differences(candidate, trial):
                found.append(candidate)
    return same


def adopt_stored_trials(
    trials: Sequence[PlannedTrial],
    same: Sequence[Sequence[StoredTrial]],
    sweep_dir: Path,
    used_ids: Collection[str],
    finals: FinalSettingsComparer,
) -> list[PlannedTrial]:
    """Gives each trial the id of the furthest one among `same`. If that has another name, it becomes the `origin`.

    A trial without one gets an id that is not among `used_ids`. So does one that has passed the planned steps, or
    that can no longer get the planned final evaluation.
    """
    adopted = []
    taken = {found[0].identity.trial_id for trial, found in zip(trials, same, strict=True) if _is_own(found, trial)}
    for trial, found in zip(trials, same, strict=True):
        source = _choose_furthest(trial, found, finals)
        source_id = next((candidate.identity.trial_id for candidate in found if candidate.folder == source), "")
        named = with_id(trial, source_id)
        if source == sweep_dir / named.directory:
            trial = named
        else:
            can_share_id = source_id and source_id not in taken and not (sweep_dir / named.directory).exists()
            trial = named if can_share_id else _with_unused_id(trial, {*used_ids, *taken})
            trial = replace(trial, origin=None if source is None else str(source.relative_to(sweep_dir)))
        taken.add(trial.identity.trial_id)
        adopted.append(trial)
    return adopted


def pin_recorded_base_models(
    trials: Sequence[PlannedTrial], sources: Sequence[Mapping[str, Path]], bases_dir: Path
) -> list[PlannedTrial]:
    """Gives the trials the base models that the sweep began with: new trials too, which are compared with old ones.

    sources: where trials are stored, by the names of their folders. The first one that shows a base model decides.
    """
    pinned: dict[str, str] = {}
    for folders, trial in itertools.product(sources, trials):
        if trial.base in pinned or trial.directory not in folders or not needs_base_training(trial.config.model):
            continue
        if (base := find_recorded_base_id(TrialRecord(folders[trial.directory]), bases_dir)) is not None:
            pinned[trial.base] = base
    return [replace(trial, base=pinned.get(trial.base, trial.base)) for trial in trials]


def reject_old_training(
    spec: SweepSpec, trials: Sequence[PlannedTrial], sweep_dir: Path, has_file: bool = True
) -> None:
    """Raises `ConfigError` if one of these trials has steps left that minrl can no longer take as it began."""
    stuck: dict[tuple[str, str], list[int]] = defaultdict(list)
    for trial in trials:
        folder = sweep_dir / (trial.origin or trial.directory)
        if not _is_over(folder, trial.config.trainer.steps) and (reason := _why_not_trainable(spec, trial, folder)):
            stuck[reason, trial.identity.variant].append(trial.identity.seed)
    if not stuck:
        return
    (reason, variant), seeds = next(iter(stuck.items()))
    # Other variants share the command only if it replaces no further trial of theirs.
    options = f"--variants {','.join(dict.fromkeys(name for (_, name), found in stuck.items() if found == seeds))}"
    if not any(has_replaced_rewards(spec, trial) for trial in trials if trial.identity.variant == variant):
        options += f" --seeds {format_seed_ranges(sorted(set(seeds))).replace(' ', '')}"
    advice = f"run the sweep's file with --retrain {options}" if has_file else "add --name"
    raise ConfigError(
        f"{variant}, seed {seeds[0]} cannot continue, because {reason}. Its results stay readable. "
        f"To train it from the start, {advice}"
    )


def reject_hidden_edits(trials: Sequence[PlannedTrial], stored: Sequence[StoredTrial]) -> None:
    """Raises `ConfigError` if a resumed submission has kept a trial for a value that it was not trained with."""
    begun = {candidate.folder.name: candidate for candidate in stored if candidate.environment}
    for trial in trials:
        own = begun.get(trial.directory)
        if own is not None and (edits := list_hidden_edits(read_stored_recipe(own), trial.recipe)):
            raise ConfigError(
                f"{trial.identity.run_name} was trained with another {trial.trainer.name_setting(edits[0])} than "
                "its submission has: run `minrl sweep` with the sweep's file to train it again"
            )


def _why_not_trainable(spec: SweepSpec, trial: PlannedTrial, folder: Path) -> str | None:
    if has_replaced_rewards(spec, trial):
        return "minrl 0.7 trained it on the scores of task.reward instead of its own rewards"
    with use_kept_code(trial):
        if has_trained_on_lookalikes(folder, trial.config):
            return "it has trained on copies of held-out questions, which are now left out"
    return why_results_outdated(TrialRecord(folder))


def _is_own(found: Sequence[StoredTrial], trial: PlannedTrial) -> bool:
    """Whether the first one is in the last plan, under the trial's name."""
    return bool(found) and found[0].is_planned and found[0].identity.run_name == trial.identity.run_name


def _choose_furthest(trial: PlannedTrial, same: Sequence[StoredTrial], finals: FinalSettingsComparer) -> Path | None:
    """The folder that has most of the trial's steps, and no further ones. It may be the earlier end of a longer trial.

    The trial's own folder stays unless another has more steps. Only a finished one replaces a folder that has begun.
    """
    steps = trial.config.trainer.steps  # 0 for a custom trainer
    own = same[0].folder if _is_own(same, trial) else None
    folders = {candidate.folder: candidate for candidate in same}
    folders |= {end: candidate for candidate in same if (end := find_earlier_end(candidate.folder, steps))}
    statuses = {folder: read_status_despite_loss(TrialRecord(folder)) for folder in folders}
    fitting = {
        folder: status
        for folder, status in statuses.items()
        if not _has_passed(folder, status, steps) and finals.fits(folders[folder], folder, status, trial.config)
    }
    if own in fitting and (_is_over(own, steps) or (own.exists() and not same[0].environment)):
        return own
    has_begun = own is not None and fitting.get(own) is not None
    ranks = {}
    for folder, status in fitting.items():
        is_finished = _is_finished(status, steps)
        has_same_name = folder.name.rpartition("-")[0] == trial.directory.rpartition("-")[0]
        can_continue = not has_begun and (status or has_same_name) and not why_results_outdated(TrialRecord(folder))
        if folder == own or is_finished or can_continue:
            ranks[folder] = is_finished, status.step if status else -1, has_same_name, folder == own
    return max(ranks, key=ranks.__getitem__, default=None)


def _has_passed(folder: Path, status: TrialStatus | None, steps: int) -> bool:
    """Whether the trial has taken more steps, or has begun to."""
    return status is not None and (0 < steps < status.step or find_earlier_end(folder, steps) is not None)


def _is_finished(status: TrialStatus | None, steps: int) -> bool:
    return status is not None and status.state.final and not has_more_steps(status, steps)


def _is_over(folder: Path, steps: int) -> bool:
    """Whether the trial has finished, or the user has stopped it for good."""
    return _is_finished(read_status_despite_loss(TrialRecord(folder)), steps) or read_stop_request(folder) is not None


def _with_unused_id(trial: PlannedTrial, used_ids: Collection[str]) -> PlannedTrial:
    while trial.identity.trial_id in used_ids:
        trial = with_id(trial, hash_json([trial.identity.trial_id]))
    return trial
