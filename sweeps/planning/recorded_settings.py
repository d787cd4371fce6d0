"""Gives a sweep's trials the defaults with which it began, also new seeds and variants.

A release may change a default or a preset. The plan has the complete settings of the last submission. Composing that
submission's file again shows which of them today's release would choose differently.
"""

import json
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import NamedTuple

from minrl.config import TrialConfig
from minrl.config.choices import Reward
from minrl.config.compose import check_override_key, compose, override_key
from minrl.config.reward_choice import can_train_on_scores
from minrl.config.schema import default_settings
from minrl.core.errors import ConfigError
from minrl.records.plan import Plan, make_cell_key
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.history import SweepHistory, read_stored_trial
from minrl.sweeps.planning.plan_settings import read_planned_configs, with_seeds
from minrl.sweeps.planning.trials import PlannedTrial, expand_to_trials, with_recipe
from minrl.sweeps.trainers.registry import get_trial_trainer
from minrl.trainer.recording.recipes import build_recipe
from minrl.trainer.recording.recorded_defaults import ChangedDefault, find_changed_defaults, keep_recorded_defaults


class RecordedCell(NamedTuple):
    """A grid cell of the last submission. overrides: those of its variant. changes: the defaults that have changed."""

    overrides: Sequence[str]
    changes: Sequence[ChangedDefault]
    has_replaced_rewards: bool


def apply_recorded_settings(
    spec: SweepSpec, trials: Sequence[PlannedTrial], history: SweepHistory, retrained: Collection[str] = ()
) -> list[PlannedTrial]:
    """retrained: the variants that are trained again with all seeds."""
    if history.plan is None or "scale" not in spec.trainer.list_settings(trials[0].config):  # it has the presets
        return list(trials)
    first_trials = {_get_cell_key(trial): trial for trial in reversed(trials)}  # seeds differ in nothing else
    recorded = _read_recorded_cells(spec, history, {cell: trial.config for cell, trial in first_trials.items()})
    recipes = {}
    for cell, trial in first_trials.items():
        variant = trial.identity.variant
        overrides = spec.variants[variant]
        written_before = {*history.plan["overrides"], *history.plan["variants"].get(variant, ())}
        named = {override_key(override) for override in (*spec.overrides, *overrides) if override not in written_before}
        if cell in recorded:
            changes = _select_changes(recorded[cell], keeps_rewards=variant not in retrained)
        else:
            changes = list(_iter_shared_changes(overrides, recorded.values()))
            named = (named - {"algorithm"}) | set(trial.identity.axes)
        if (config := keep_recorded_defaults(trial.config, changes, named)) is not trial.config:
            recipes[cell] = build_recipe(config)
    return [
        with_recipe(trial, replace(recipe, config=_copy_seeds(recipe.config, trial.config)))
        if (recipe := recipes.get(_get_cell_key(trial)))
        else trial
        for trial in trials
    ]


def has_replaced_rewards(spec: SweepSpec, trial: PlannedTrial) -> bool:
    """Whether scores replace the method's own rewards, as up to minrl 0.7, although the user has not asked for that."""
    if not _needs_choice_of_scores(trial.config):
        return False
    overrides = spec.list_trial_overrides(trial.identity.variant, trial.identity.axes)
    return compose(list(filter(_is_valid, overrides))).algorithm.reward is not Reward.score


def _needs_choice_of_scores(config: TrialConfig) -> bool:
    """Whether the trial trains on scores, which its method does today only if the user asks for them."""
    has_scores = config.task.reward is not None and config.algorithm.reward is Reward.score
    return has_scores and not can_train_on_scores(config.algorithm)


def _select_changes(cell: RecordedCell, keeps_rewards: bool) -> list[ChangedDefault]:
    """Replaced rewards were a bug. They are kept only so that their finished trials stay in the study."""
    drops_rewards = cell.has_replaced_rewards and not keeps_rewards
    return [change for change in cell.changes if not (drops_rewards and change.path == ("algorithm", "reward"))]


def _iter_shared_changes(overrides: Sequence[str], recorded: Collection[RecordedCell]) -> Iterator[ChangedDefault]:
    """The changes that concern a new grid cell. Those of an algorithm's preset concern only the cells that use it."""
    defaults = default_settings()
    for cell in recorded:
        has_same_preset = _list_presets(cell.overrides) == _list_presets(overrides)
        for change in _select_changes(cell, keeps_rewards=False):
            is_default = defaults.get(".".join(change.path), ...) == change.today
            if change.path[0] != "algorithm" or has_same_preset or is_default:
                yield change


def _list_presets(overrides: Sequence[str]) -> list[str]:
    return [override for override in overrides if override_key(override) == "algorithm"]


def _read_recorded_cells(
    spec: SweepSpec, history: SweepHistory, present: Mapping[str, TrialConfig]
) -> dict[str, RecordedCell]:
    """present: the configurations that `spec` gives today, by grid cell."""
    plan = history.plan
    assert plan is not None
    today = _compose_planned_file(plan, spec) if _was_sweep_file_edited(plan, spec) else present
    planned = read_planned_configs(plan)
    cells = {}
    for entry in plan["trials"]:
        cell = make_cell_key(entry["variant"], entry["axes"])
        if cell in cells or cell not in today:
            continue
        config = planned.get(entry["directory"])
        if config is None and (stored := read_stored_trial(history.sweep_dir / entry["directory"])):
            config = stored.config
        if config is not None and get_trial_trainer(config) == spec.trainer:
            changes = find_changed_defaults(_copy_seeds(config, today[cell]), today[cell])
            is_replaced = _needs_choice_of_scores(config) and today[cell].algorithm.reward is not Reward.score
            cells[cell] = RecordedCell(plan["variants"][entry["variant"]], changes, is_replaced)
    return cells


def _was_sweep_file_edited(plan: Plan, spec: SweepSpec) -> bool:
    """Whether the sweep file's settings differ from those of the last submission."""
    current = {"scale": spec.scale, "overrides": spec.overrides, "variants": spec.variants, "axes": spec.axes_to_dict()}
    return any(json.dumps(plan.get(key)) != json.dumps(value) for key, value in current.items())


def _compose_planned_file(plan: Plan, spec: SweepSpec) -> dict[str, TrialConfig]:
    """The configurations that the file of the last submission would give today, by grid cell."""
    planned_file = replace(
        spec,
        scale=plan["scale"],
        overrides=tuple(plan["overrides"]),
        variants={label: tuple(overrides) for label, overrides in plan["variants"].items()},
    ).with_axes(plan["axes"])
    with suppress(ConfigError):
        return {_get_cell_key(trial): trial.config for trial in expand_to_trials(planned_file, plan["seeds"][:1], [])}
    # Its code may be gone, or today's checks reject it. Its settings still show which defaults have changed.
    configs = {}
    for entry in plan["trials"]:
        if entry["seed"] == plan["seeds"][0]:
            overrides = planned_file.list_trial_overrides(entry["variant"], entry["axes"])
            with suppress(ConfigError):
                configs[make_cell_key(entry["variant"], entry["axes"])] = compose(list(filter(_is_valid, overrides)))
    return configs


def _is_valid(override: str) -> bool:
    """Whether today's release still has this setting or preset."""
    try:
        check_override_key(override)
    except ConfigError:
        return False
    return True


def _copy_seeds(recorded: TrialConfig, config: TrialConfig) -> TrialConfig:
    """`recorded` with the seeds of `config`."""
    return with_seeds(recorded, config.seed, config.model.base_seed)


def _get_cell_key(trial: PlannedTrial) -> str:
    return make_cell_key(trial.identity.variant, trial.identity.axes)
