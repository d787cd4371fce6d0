"""The order of a search: a trunk or teacher is tuned before the variants that use it, and then held fixed."""

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from minrl.analysis.compare.best_values import Cell, find_best_cell
from minrl.config.schema import find_trunk_references
from minrl.extras.tuning.grid import ChosenValues, TuningGrid
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.trials import expand_to_trials, list_inherited_axes

Parents = Mapping[str, list[str]]  # the variants that one names, each with the tuned settings that both must share


def find_parent_variants(search: SweepSpec, runs_dir: Path) -> dict[str, Parents]:
    """Finds the trunks and teachers of each variant of a tuning sweep. Raises `ConfigError` for invalid trials."""
    parents: dict[str, Parents] = {}
    for trial in expand_to_trials(search, search.seeds[:1], missing=[], runs_dir=runs_dir):
        labels = [label for label, _ in find_trunk_references(trial.config).values()]
        parents[trial.identity.variant] = {
            label: list_inherited_axes(trial.config, label, search.axes) for label in labels
        }
    return parents


def build_next_tuning_stage(
    search: SweepSpec, parents: Mapping[str, Parents], chosen: Mapping[str, ChosenValues]
) -> SweepSpec:
    """The tuning sweep with only those variants whose parents have `chosen` values."""
    labels = [label for label in search.variants if parents[label].keys() <= chosen.keys()]
    return replace(search.keep_variants(labels), held=chosen)


def find_best_cell_given_parents(
    parents: Parents, chosen: Mapping[str, ChosenValues], gains: Mapping[Cell, float], grid: TuningGrid
) -> ChosenValues:
    """A variant's best values among those that agree with the `chosen` values of its parents."""
    required = {(key, chosen[label][key]) for label, keys in parents.items() for key in keys if key in chosen[label]}
    possible = {cell: gain for cell, gain in gains.items() if required <= set(cell)}
    return dict(find_best_cell(possible, {key: axis.tried for key, axis in grid.items()}))
