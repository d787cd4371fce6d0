"""The part of a sweep file that says which trials there are: its variants, axes and seeds."""

import itertools
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

from minrl.config.compose import (
    REWARD_KEY,
    has_reward_function,
    list_checker_task_overrides,
)
from minrl.core.errors import ConfigError
from minrl.core.masking import mask_secrets
from minrl.sweeps.grid.overrides import format_override
from minrl.sweeps.grid.values import (
    StopRules,
)

SPECS_DIR = Path(__file__).parents[1] / "specs"
SIDE_STUDIES_DIR = SPECS_DIR / "side_studies"

Scalar = str | int | float | bool | None
Axes = Mapping[str, tuple[Scalar, ...]]


@dataclass(frozen=True)
class SweepGrid:
    """What a trainer gets to see of a sweep file. `sweeps.file.spec.SweepSpec` has the rest.

    variants: the overrides of each label. Their trainer gives them a meaning.
    axes: the values of each dotted key. own_axes: those of single variants, which replace the shared values.
    resources: the cpus and gpus that the file sets.
    allowed_code: modules that the command line allows the file to use, wherever they are. Not part of the file.
    """

    source: str
    name: str
    variants: Mapping[str, tuple[str, ...]]
    seeds: tuple[int, ...]
    scale: str = "tiny"
    overrides: tuple[str, ...] = ()
    axes: Axes = field(default_factory=dict)
    own_axes: Mapping[str, Axes] = field(default_factory=dict, kw_only=True)
    resources: Mapping[str, float] = field(default_factory=dict)
    stop: StopRules = field(default_factory=StopRules, kw_only=True)
    allowed_code: tuple[str, ...] = field(default=(), kw_only=True)

    @property
    def folder(self) -> Path:
        """The folder with the modules and scripts that it names: that of its file, unless it is built in."""
        return find_code_folder(Path(self.source))

    @property
    def is_built_in(self) -> bool:
        return self.folder == SPECS_DIR

    @property
    def resource_overrides(self) -> list[str]:
        return [f"resources.{name}={number}" for name, number in self.resources.items()]

    @property
    def all_axes(self) -> Axes:
        """Each axis of any variant, with all of its values."""
        merged = dict(self.axes)
        for key, values in (axis for variant in self.variants for axis in self.own_axes.get(variant, {}).items()):
            merged[key] = tuple(dict.fromkeys([*merged.get(key, ()), *values]))
        return merged

    def get_variant_axes(self, variant: str) -> Axes:
        """The shared axes and the variant's own. Its trainer may leave out those that it does not use."""
        return {**self.axes, **self.own_axes.get(variant, {})}

    def reject_replaced_setting(self, override: str, axis: str) -> None:
        """Raises `ConfigError`, because this axis would replace a variant's setting."""
        raise ConfigError(
            f"the axis {axis} would replace its {mask_secrets(override)}. Remove it from the variant. To keep "
            f"it, give the axis only to other variants: axes: {{VARIANT: {{{axis}: [...]}}}}"
        )

    def list_trial_overrides(self, variant: str, axes: Mapping[str, Scalar]) -> list[str]:
        """The overrides of a variant at these values of the axes, for minrl's trainer. Later ones win."""
        shared = [f"scale={self.scale}", *self.overrides, *self.resource_overrides, *self.stop.settings]
        overrides = [*shared, *self.variants[variant], *itertools.starmap(format_override, axes.items())]
        return [*overrides, *list_checker_task_overrides(overrides)] if self._uses_answer_checker else overrides

    @cached_property
    def _uses_answer_checker(self) -> bool:
        """Whether a trial has no reward function. Its task is then that of all, so that all get the same prompts."""
        trials = []
        for variant, overrides in self.variants.items():
            axis = [
                [format_override(REWARD_KEY, value)] for value in self.get_variant_axes(variant).get(REWARD_KEY, ())
            ]
            trials += [[*self.overrides, *overrides, *value] for value in axis or [[]]]
        return not all(map(has_reward_function, trials))


def find_code_folder(sweep_file: Path) -> Path:
    """Built-in sweeps share one folder of code. Their trials record its paths, so moving a script counts as an edit."""
    return SPECS_DIR if sweep_file.parent == SIDE_STUDIES_DIR else sweep_file.parent
