"""Turns a sweep file into trials, and stores the plan of each submission.

Trials are ordered by seed, so that a sweep that stops halfway has all variants for its first seeds.
"""

import math
import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import Any

from minrl.config import TrialConfig, needs_base_training
from minrl.config.compose import flatten_config
from minrl.config.differing_settings import select_differing_settings
from minrl.config.run_names import RunDescription, format_run_descriptions
from minrl.config.schema import find_trunk_references
from minrl.config.trunks import NO_FORKS, ForkPlan
from minrl.core.code_copy import CodeCopy
from minrl.core.errors import ConfigError
from minrl.core.files import RUNS_FORMAT_VERSION
from minrl.core.masking import MASK, find_secrets, is_masked
from minrl.core.private_versions import mask_versions
from minrl.records.directory import TrialIdentity
from minrl.records.evaluation import Evaluation
from minrl.records.plan import EMPTY_PLAN, Plan, PlanEntry, read_plan
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.grid.overrides import format_override as format_override
from minrl.sweeps.grid.values import MAX_TRIALS
from minrl.sweeps.planning.forks import resolve_forks
from minrl.sweeps.planning.shared_evaluation import (
    check_shared_evaluation_limits,
    choose_evaluation_temperature,
    with_evaluation_temperature,
)
from minrl.sweeps.planning.work_sources import FinishedElsewhere
from minrl.sweeps.trainers.inputs import TrialInputs
from minrl.sweeps.trainers.interface import GridCell, Trainer
from minrl.sweeps.trainers.needs import Needs
from minrl.sweeps.trainers.registry import estimate_config_needs, get_trial_trainer
from minrl.trainer.evaluation.planned import PlannedEvaluation
from minrl.trainer.recording.recipes import Recipe, SettingRules
from minrl.trainer.recording.trial_ids import name_trial


@dataclass(frozen=True)
class Replacement:
    """Why a trial is trained again: the number of the retraining, and the ids that it replaces."""

    number: int
    former_ids: tuple[str, ...]


@dataclass(frozen=True)
class PlannedTrial:
    """A trial of a sweep: its identity, its complete configuration, and the id of the model that it starts from.

    inputs, rules: the other parts of its `Recipe`.
    forks: the steps at which trials of the sweep share their training with it.
    code: the copy of its custom code, or of its trainer's scripts.
    private_files: the code that has no copy, because it is private or ignored by git.
    kept_from: the number of the submission whose code it stays on, although the files have changed.
    origin: a folder in the sweep's folder that has this trial under another name. The trial starts as a copy of it.
    elsewhere: the finished trial of another sweep or of an archive that it becomes a copy of.
    evaluations: those that it gets after its training. has_weights: false if it can get no further one.
    unreachable_results: the names of those that it lacks in that case.
    submitted_directory: the folder that its submission has named. Later releases may name it differently.
    replacement: set in the submission that decides to train it again (`sweeps.planning.retraining`).
    """

    identity: TrialIdentity
    config: TrialConfig
    base: str
    forks: ForkPlan = NO_FORKS
    code: CodeCopy = field(default_factory=dict, repr=False)
    kept_from: int | None = None
    origin: str | None = None
    elsewhere: FinishedElsewhere | None = field(default=None, kw_only=True, compare=False, repr=False)
    private_files: tuple[str, ...] = field(default=(), kw_only=True)
    inputs: Mapping[str, str] = field(default_factory=dict, kw_only=True)
    rules: SettingRules = field(default=SettingRules(), kw_only=True, repr=False)
    evaluations: tuple[PlannedEvaluation, ...] = field(default=(), kw_only=True)
    has_weights: bool = field(default=True, kw_only=True)
    unreachable_results: tuple[str, ...] = field(default=(), kw_only=True, compare=False)
    submitted_directory: str = field(default="", kw_only=True, compare=False)
    replacement: Replacement | None = field(default=None, compare=False)

    @property
    def trainer(self) -> Trainer:
        return get_trial_trainer(self.config)

    @property
    def files(self) -> TrialInputs:
        return self.trainer.find_inputs(self.config, self.identity.variant)

    @cached_property
    def recipe(self) -> Recipe:
        return self.files.recipe_type(self.config, self.inputs, self.rules)

    @property
    def sampled_evaluations(self) -> list[tuple[PlannedEvaluation, Evaluation]]:
        """Those that minrl itself would sample and grade, each with its value."""
        return [(own, own.value) for own in self.evaluations if own.value is not None and self.has_weights]

    @property
    def directory(self) -> str:
        """The name of the trial's folder in the sweep's folder."""
        return self.submitted_directory or self.identity.folder


def with_id(trial: PlannedTrial, trial_id: str) -> PlannedTrial:
    return replace(trial, identity=replace(trial.identity, trial_id=trial_id), submitted_directory="")


def with_recipe(trial: PlannedTrial, recipe: Recipe) -> PlannedTrial:
    """The trial with other settings, and with the name and the base model that they give it."""
    config, files = recipe.config, trial.trainer.find_inputs(recipe.config, trial.identity.variant)
    private = files.list_private_versions() if recipe.inputs else ()
    named = with_id(
        trial, name_trial(replace(recipe, inputs=mask_versions(recipe.inputs, private)) if private else recipe)
    )
    return replace(named, config=config, base=files.name_base_model(), inputs=recipe.inputs, rules=recipe.rules)


def expand_to_trials(
    spec: SweepSpec, seeds: Iterable[int] | None = None, missing: list[str] | None = None, runs_dir: Path | None = None
) -> list[PlannedTrial]:
    """All trials of a sweep, for the seeds of its file or for `seeds`.

    missing: if given, missing models and datasets are added to this list instead of raising an error.
    runs_dir: the folder in which the trials are to run.

    Raises `ConfigError` with the variant's name for an invalid configuration, and if two variants are the same trial.
    """
    trial_seeds = spec.seeds if seeds is None else tuple(seeds)
    if spec.tuned is not None and (tuning_seeds := set(trial_seeds) & set(spec.tuned.seeds)):
        raise ConfigError(
            f"{spec.source}: seed {min(tuning_seeds)} has chosen the settings of this sweep: use other seeds"
        )
    grid_sizes = (math.prod(map(len, spec.get_variant_axes(variant).values())) for variant in spec.variants)
    num_trials = len(trial_seeds) * sum(grid_sizes)
    if num_trials > MAX_TRIALS:
        searches_beyond = spec.search is not None and spec.search["max_added"]
        further = " with the values that the search may add" if searches_beyond else ""
        advice = "lower search_beyond, or split it" if searches_beyond else "split it"
        raise ConfigError(
            f"{spec.source}: these are {num_trials:,} trials{further}, and a sweep has {MAX_TRIALS:,} at most: {advice}"
        )
    cells = _collect_distinct_cells(spec, spec.trainer.build_cells(spec, trial_seeds, missing, runs_dir))
    cells = resolve_forks(spec, _evaluate_alike(spec, cells))
    by_cell = [_build_trials(spec, cell) for cell in cells]
    trials = [by_seed[seed] for seed in trial_seeds for by_seed in by_cell]
    _reject_equal_trials(spec, trials)
    return trials


def _collect_distinct_cells(spec: SweepSpec, cells: Iterable[GridCell]) -> list[GridCell]:
    """Rejects repeated settings at once, because composing and hashing all other variants can take many seconds."""
    collected = []
    by_settings: dict[str, GridCell] = {}
    for cell in cells:
        seed, config = next(iter(cell.configs.items()))
        first = by_settings.setdefault(repr(config), cell)
        if first is not cell and not find_trunk_references(config):  # with a trunk or teacher, it has no id yet
            _reject_equal_trials(spec, [_build_trials(spec, first)[seed], _build_trials(spec, cell)[seed]])
        collected.append(cell)
    return collected


def _evaluate_alike(spec: SweepSpec, cells: list[GridCell]) -> list[GridCell]:
    configs = [next(iter(cell.configs.values())) for cell in cells]
    first_configs: dict[str, TrialConfig] = {}
    for cell, config in zip(cells, configs, strict=True):
        first_configs.setdefault(cell.variant, config)
    check_shared_evaluation_limits(spec, first_configs)
    temperature = choose_evaluation_temperature(spec, configs)
    return [
        replace(
            cell,
            configs={
                seed: with_evaluation_temperature(spec, cell.variant, config, temperature)
                for seed, config in cell.configs.items()
            },
        )
        for cell in cells
    ]


def _reject_equal_trials(spec: SweepSpec, trials: Iterable[PlannedTrial]) -> None:
    seen: dict[str, PlannedTrial] = {}
    for trial in trials:
        first = seen.setdefault(trial.identity.trial_id, trial)
        if first is not trial:
            advice = "change what it overrides"
            if find_secrets(flatten_config(first.config)) != find_secrets(flatten_config(trial.config)):
                advice = "change more than a secret such as api_key"
            elif (
                spec.trainer.list_settings(first.config) != spec.trainer.list_settings(trial.config)
                and first.rules.numbers
            ):
                advice = "write their numbers in quotes"
            raise ConfigError(
                f"{spec.source}: {first.identity.run_name} and {trial.identity.run_name} are the same trial "
                f"(equal configurations): remove one, or {advice}"
            )


def list_first_settings(spec: SweepSpec) -> dict[str, str]:
    """The settings that the trainer reads for the first variant. This needs neither the data nor the model."""
    return spec.trainer.list_settings(next(spec.trainer.iter_unchecked_configs(spec)))


def sort_by_priority(spec: SweepSpec, trials: Iterable[PlannedTrial]) -> list[PlannedTrial]:
    """Sorts trials of the variants in `priority` first, in this order. The order of the others does not change."""
    priorities = {variant: index for index, variant in enumerate(spec.priority)}
    return sorted(trials, key=lambda trial: priorities.get(trial.identity.variant, len(priorities)))


def _build_trials(spec: SweepSpec, cell: GridCell) -> dict[int, PlannedTrial]:
    """The trial of each seed. The axes' values come from its configuration, where they have the schema's types."""
    settings = flatten_config(next(iter(cell.configs.values())))
    _reject_masked_settings(spec, settings)
    axes = {key: settings.get(key, value) for key, value in cell.axes.items()}
    trials = {}
    for seed, recipe in spec.trainer.build_recipes(cell).items():
        identity = TrialIdentity(spec.name, cell.variant, recipe.config.seed, "", axes)
        trials[seed] = with_recipe(PlannedTrial(identity, recipe.config, "", cell.forks), recipe)
    return trials


def _reject_masked_settings(spec: SweepSpec, settings: Mapping[str, Any]) -> None:
    for name, value in settings.items():
        if isinstance(value, str) and MASK in value and is_masked(value, name):
            raise ConfigError(
                f"{spec.source}: the secret in {spec.trainer.name_setting(name)} was masked for sharing: replace "
                f"{MASK} with your own value"
            )


def estimate_needs(trials: Iterable[PlannedTrial]) -> Needs:
    """What trials of one sweep need."""
    return estimate_config_needs([trial.config for trial in trials])


def collect_base_model_configs(trials: Iterable[PlannedTrial]) -> dict[str, TrialConfig]:
    """The base models that must be trained for these trials, by id, each with a configuration that describes it."""
    return {trial.base: trial.config for trial in trials if needs_base_training(trial.config.model)}


def find_differing_settings(trials: Sequence[PlannedTrial]) -> dict[str, dict[str, str]]:
    """The settings that differ between trials, for each variant and combination of axis values. Seeds are ignored."""
    first_seed = trials[0].identity.seed
    rows = {
        trial.identity.run_name.removesuffix(f"-seed{first_seed}"): trial.trainer.list_settings(trial.config)
        for trial in trials
        if trial.identity.seed == first_seed
    }
    return select_differing_settings(rows)


def describe_setup(trials: Sequence[PlannedTrial]) -> str:
    """Describes the models, tasks and held-out problems of the trials. Slow: it creates or reads the problems."""
    first_seed = trials[0].identity.seed
    names_by_setup: dict[str, RunDescription] = {}
    for config in (trial.config for trial in trials if trial.identity.seed == first_seed):
        setup = repr((config.model, config.task, config.evaluation))
        if setup not in names_by_setup:
            names_by_setup[setup] = trials[0].trainer.describe_run(config)
    return format_run_descriptions(names_by_setup.values())


# --- plan.json ------------------------------------------------------------------------------------------------------


def build_plan(spec: SweepSpec, trials: Sequence[PlannedTrial], code_hash: str) -> Plan:
    """The part of a plan that only needs the sweep and its trials. `running.plan_writer` adds all other fields."""
    plan: Plan = {
        "name": spec.name,
        "file": Path(get_sweep_cli_argument(spec)).name,  # without folders, as plans are copied to other machines
        "about": spec.about,
        "scale": spec.scale,
        "overrides": list(spec.overrides),
        "variants": {
            label: [spec.trainer.setting_prefix + override for override in overrides]
            for label, overrides in spec.variants.items()
        },
        "axes": spec.axes_to_dict(),
        "seeds": list(dict.fromkeys(trial.identity.seed for trial in trials)),
        "added_seeds": sorted({trial.identity.seed for trial in trials} - set(spec.seeds)),
        "submitted_at": time.time(),
        "code_hash": code_hash,
        "format": RUNS_FORMAT_VERSION,
        "trials": build_plan_entries(trials),
    }
    if names := spec.display_names.to_dict():
        plan["display_names"] = names
    if spec.search:
        plan["search"] = spec.search
    if spec.tuned:
        plan["tuned"] = spec.tuned.for_variants(spec.variants).to_dict()
    return plan


def get_sweep_cli_argument(spec: SweepSpec) -> str:
    """The argument with which `minrl sweep` runs this sweep: its file, or the name of a built-in one."""
    file = Path(spec.source)
    return file.stem if spec.is_built_in else str(file)


def build_plan_entries(trials: Iterable[PlannedTrial]) -> list[PlanEntry]:
    """The plan's entries for these trials."""
    return [_build_plan_entry(trial) for trial in trials]


def _build_plan_entry(trial: PlannedTrial) -> PlanEntry:
    identity = trial.identity
    entry: PlanEntry = {
        "variant": identity.variant,
        "seed": identity.seed,
        "axes": dict(identity.axes),
        "trial_id": identity.trial_id,
        "directory": trial.directory,
        "steps": trial.config.trainer.steps,
        "results": {evaluation.name: evaluation.key for evaluation in trial.evaluations},
    }
    if not trial.has_weights:
        entry["has_weights"] = False
    return entry


def list_all_seeds(spec: SweepSpec, sweep_dir: Path, added: Sequence[int]) -> tuple[int, ...]:
    """The seeds of the file, those added by earlier submissions, and those added now, each once."""
    earlier = (read_plan(sweep_dir) or EMPTY_PLAN).get("added_seeds", [])
    return tuple(dict.fromkeys([*spec.seeds, *earlier, *added]))
