"""Finds the variants that others continue or learn from, and the steps at which they are needed (`config.trunks`)."""

from collections import defaultdict
from dataclasses import replace

from minrl.config import TrialConfig
from minrl.config.schema import find_trunk_references
from minrl.config.trunks import ForkPlan, embed_trunk_configs
from minrl.core.errors import ConfigError, did_you_mean
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.trainers.interface import GridCell


def resolve_forks(spec: SweepSpec, cells: list[GridCell]) -> list[GridCell]:
    """Resolves ``VARIANT@STEP`` to that variant at the same seed and the same values of the axes."""
    if not any(find_trunk_references(config) for cell in cells for config in cell.configs.values()):
        return cells
    cells_by_key = {(cell.variant, repr(cell.axes)): cell for cell in cells}
    fork_steps: dict[tuple[str, str], set[int]] = defaultdict(set)

    def find_trunk_key(label: str, cell: GridCell) -> tuple[str, str] | None:
        options = [other for other in cells if other.variant == label]
        matching = [other for other in options if other.axes.items() <= cell.axes.items()] or options
        return (label, repr(matching[0].axes)) if len(matching) == 1 else None

    def require_trunk_key(label: str, cell: GridCell) -> tuple[str, str]:
        if label not in spec.variants:
            raise ConfigError(f"there is no variant {label!r}{did_you_mean(label, list(spec.variants))} to start from")
        if (key := find_trunk_key(label, cell)) is None:
            axes = " and ".join(spec.get_variant_axes(label))
            raise ConfigError(f"it needs {label}, which has several values of {axes}: give both the same values")
        return key

    def resolve_config(cell: GridCell, seed: int, dependents: tuple[str, ...] = ()) -> TrialConfig:
        def resolve_trunk(label: str) -> TrialConfig:
            if label in (*dependents, cell.variant):
                raise ConfigError(f"{label} would need itself: name a variant that does not depend on it")
            return resolve_config(cells_by_key[require_trunk_key(label, cell)], seed, (*dependents, cell.variant))

        for label, step in find_trunk_references(cell.configs[seed]).values():
            fork_steps[require_trunk_key(label, cell)].add(step)
        return embed_trunk_configs(cell.configs[seed], resolve_trunk)

    def resolve_cell(cell: GridCell) -> GridCell:
        try:
            return replace(cell, configs={seed: resolve_config(cell, seed) for seed in cell.configs})
        except ConfigError as error:
            raise ConfigError(f"{spec.source}: variant {cell.variant}: {error}") from error

    def with_forks(cell: GridCell) -> GridCell:
        by_label = {
            key[0]: tuple(sorted(stops)) for key, stops in fork_steps.items() if key == find_trunk_key(key[0], cell)
        }
        cell_steps = tuple(sorted(fork_steps.get((cell.variant, repr(cell.axes)), ())))
        return replace(cell, forks=ForkPlan(cell_steps, tuple(by_label.items())))

    resolved = [resolve_cell(cell) for cell in cells]  # this fills in the steps that `with_forks` reads
    return [with_forks(cell) for cell in resolved]
