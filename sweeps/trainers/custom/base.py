"""What all trainers besides minrl's have in common: their settings are texts that mean nothing to minrl."""

import itertools
from abc import abstractmethod
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Self

from minrl.config import TrialConfig
from minrl.config.compose import compose, flatten_config
from minrl.config.run_names import RunDescription, build_run_description
from minrl.config.schema import ProgramConfig
from minrl.core.code_copy import CodeCopy, read_from_copy
from minrl.core.errors import ConfigError
from minrl.core.masking import mask_secrets
from minrl.core.values import read_yaml
from minrl.sweeps.grid.sweep_grid import Scalar, SweepGrid
from minrl.sweeps.trainers.custom.inputs import CustomInputs, CustomRecipe
from minrl.sweeps.trainers.custom.settings import (
    NumberSetting,
    format_command_setting,
    label_axis_values,
    parse_command_settings,
)
from minrl.sweeps.trainers.interface import Attempt, GridCell, Progress, Trainer
from minrl.sweeps.trainers.needs import Needs
from minrl.trainer.evaluation.planned import PlannedEvaluation
from minrl.trainer.recording.recipes import Recipe, SettingRules

PLACEHOLDER_MODEL = "external"  # for a model that minrl neither creates nor reads


@dataclass(frozen=True)
class CustomTrainer(Trainer):
    """A subclass adds `keys`, `from_file`, `find_inputs` and `train`.

    Its trials record it in the section `program`. Their other settings keep their defaults, and plan no steps.

    program: the values of its `keys`. A trial adds those of its variant.
    """

    program: ProgramConfig

    setting_prefix = "program.values."
    keeps_spelling = True

    @classmethod
    def from_trial(cls, config: TrialConfig) -> Self:
        return cls(replace(config.program, values={}))

    @classmethod
    def read_settings(cls, content: Any, file: Path) -> Any:
        if "variants" not in content:  # the schema reports it
            return content
        return {**content, **parse_command_settings(read_yaml(file, as_text=True))}

    def format_setting(self, name: str, value: Scalar) -> str:
        return format_command_setting(name, value)

    def build_cells(
        self, grid: SweepGrid, seeds: Sequence[int], missing: list[str] | None, runs_dir: Path | None
    ) -> Iterator[GridCell]:
        shared = self._build_shared_config(grid)
        for variant, overrides in grid.variants.items():
            axes = grid.get_variant_axes(variant)
            for values in itertools.product(*map(label_axis_values, axes.values())):
                by_axis = dict(zip(axes, values, strict=True))
                settings = [*grid.overrides, *overrides]
                settings += [self.format_setting(axis, value) for axis, (value, _) in by_axis.items()]
                try:
                    for override in overrides:
                        if (name := override.partition("=")[0]) in axes:
                            grid.reject_replaced_setting(override, name)
                    passed = {name: value for name, _, value in (setting.partition("=") for setting in settings)}
                    config = replace(shared, program=replace(self.program, values=passed))
                    self.check_trial(replace(config, seed=seeds[0]), variant, runs_dir or Path("runs"))
                except ConfigError as error:
                    raise ConfigError(f"{grid.source}: variant {variant}: {error}") from error
                labels = {axis: label for axis, (_, label) in by_axis.items()}
                yield GridCell(variant, labels, {seed: replace(config, seed=seed) for seed in seeds}, settings)

    def _build_shared_config(self, grid: SweepGrid) -> TrialConfig:
        try:
            config = compose([f"model.path={PLACEHOLDER_MODEL}", *grid.resource_overrides])
        except ConfigError as error:
            raise ConfigError(f"{grid.source}: {error}") from error
        trainer = replace(config.trainer, steps=0, stop_at=dict(grid.stop.at_least), stop_below=dict(grid.stop.below))
        return replace(config, trainer=trainer)

    def check_trial(self, config: TrialConfig, variant: str, runs_dir: Path) -> None:
        """Raises `ConfigError` if it cannot train with these values."""

    def iter_unchecked_configs(self, grid: SweepGrid, overrides: Sequence[str] = ()) -> Iterator[TrialConfig]:
        return (config for cell in self.build_cells(grid, grid.seeds, None, None) for config in cell.configs.values())

    def list_settings(self, config: TrialConfig) -> dict[str, str]:
        return {name: str(value) for name, value in mask_secrets(config.program.values).items()}

    def name_setting(self, key: str) -> str:
        return key.removeprefix("program.").removeprefix("values.")

    def move_to_folder(self, config: TrialConfig, folder: Path) -> TrialConfig:
        return replace(config, program=replace(config.program, folder=str(folder)))

    def require_settings(self, source: str, feature: str, advice: str) -> None:
        raise ConfigError(f"{source} runs a custom trainer, but {feature} needs minrl's own settings: {advice}")

    @abstractmethod
    def find_inputs(self, config: TrialConfig, variant: str) -> CustomInputs: ...

    def build_recipes(self, cell: GridCell) -> dict[int, Recipe]:
        last = {setting.partition("=")[0]: setting for setting in cell.settings}
        numbers = (self.setting_prefix + name for name, setting in last.items() if isinstance(setting, NumberSetting))
        rules = SettingRules(numbers=frozenset(numbers))
        return {
            seed: CustomRecipe(config, self.find_inputs(config, cell.variant).hash_files(), rules)
            for seed, config in cell.configs.items()
        }

    def describe_run(self, config: TrialConfig) -> RunDescription:
        return build_run_description(mask_secrets(flatten_config(config)))

    def estimate_needs(self, configs: Sequence[TrialConfig]) -> Needs:
        return Needs(configs, "the memory and time of a custom trainer are not known")

    def use_code(self, code: CodeCopy) -> AbstractContextManager[None]:
        return read_from_copy(code)

    def evaluate(self, attempt: Attempt, evaluation: PlannedEvaluation) -> Progress:
        raise NotImplementedError("a trainer that plans an evaluation must run it")
