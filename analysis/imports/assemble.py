"""Combines logged runs into a study with one run for each variant and seed, and checks it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from analysis.imports import LoggedRun
from analysis.imports.cells import Asked, axis_values, cells, name_warnings
from analysis.imports.checks import named, warnings_of
from analysis.imports.endings import state_of, with_divergence
from analysis.imports.study import Cell, Imported, as_study
from trainer.errors import ConfigError
from trainer.values import few

# Runs with the same number of points count steps in different units if their last steps differ by this factor.
_UNITS = 2.0
_OWN = ("run_id", "output_dir", "run_name")  # different in every run
_POINTS = 5  # minimum number of points for this check


@dataclass(frozen=True)
class Wanted:
    """The user's options for selecting runs.

    asked: how to find the variant and the seed of a run.
    axes: settings that vary within each variant.
    until: the last step to use.
    newest: if several runs have the same variant and seed, use the newest.
    one_seed: accepts runs that all have the same seed.
    """

    asked: Asked = field(default_factory=Asked)
    axes: tuple[str, ...] = ()
    until: int | None = None
    newest: bool = False
    one_seed: bool = False


def assemble(name: str, runs: Sequence[LoggedRun], wanted: Wanted) -> tuple[Imported, list[str]]:
    """The study, and warnings about it. Raises `ConfigError` if the runs do not form a study."""
    empty = [run for run in runs if not run.metrics]
    runs = [run for run in runs if run.metrics]
    if not runs:
        where = f"{empty[0].source}: the run {empty[0].name!r} has" if len(empty) == 1 else "all runs have"
        raise ConfigError(f"{where} no metric: there is nothing to compare")
    runs = with_divergence(runs if wanted.until is None else [_cut(run, wanted.until) for run in runs])
    placed = _placed(runs, wanted)
    chosen, left_out = _one_each(placed, wanted.newest)
    _check_steps(chosen)
    if not wanted.one_seed:
        _check_seeds(chosen)
    lasting, once, settings = warnings_of(chosen)
    lasting = [*name_warnings(runs, wanted.asked), *lasting]
    failed, unknown = _without_metrics(empty, placed, wanted)
    lasting += [f"left out {run.name!r} ({Path(run.source).name}): it has no metric" for run in unknown]
    longest = max(cell.run.last_step for cell in chosen)
    ended = [replace(cell, state=state_of(cell.run, longest)) for cell in (*chosen, *failed)]
    return as_study(name, ended, settings, lasting), [*left_out, *_ended_badly(ended), *once, *lasting]


def _placed(runs: Sequence[LoggedRun], wanted: Wanted) -> list[Cell]:
    axes = {axis: axis_values(runs, axis) for axis in wanted.axes}
    return [
        Cell(run, variant, seed, {axis: values[place] for axis, values in axes.items()})
        for place, (run, (variant, seed)) in enumerate(zip(runs, cells(runs, wanted.asked), strict=True))
    ]


def _without_metrics(
    empty: Sequence[LoggedRun], placed: Sequence[Cell], wanted: Wanted
) -> tuple[list[Cell], list[LoggedRun]]:
    """The runs without a number that belong to the study as failed ones, and the others.

    The others have no variant or seed, or those of a run that has numbers.
    """
    labels = [cell.label for cell in placed]

    def place(runs: Sequence[LoggedRun]) -> list[Cell]:
        """Their cells; none if they have no place, or would change how the other runs are named."""
        try:
            every = _placed([*(cell.run for cell in placed), *runs], wanted)
        except ConfigError:
            return []
        return every[len(labels) :] if [cell.label for cell in every[: len(labels)]] == labels else []

    tried = (place(empty) or [cell for run in empty for cell in place([run])]) if empty else []
    found = [*{cell.label: cell for cell in tried if cell.label not in labels}.values()]
    return found, [run for run in empty if not any(cell.run is run for cell in found)]


def _ended_badly(ended: Sequence[Cell]) -> list[str]:
    groups = {
        "diverged": [cell for cell in ended if cell.state == "diverged"],
        "without any value, counted as failed": [cell for cell in ended if not cell.run.metrics],
    }
    return [f"{what}: {named(group)}" for what, group in groups.items() if group]


def _cut(run: LoggedRun, until: int) -> LoggedRun:
    """The run up to this step."""
    metrics = {
        key: (steps[steps <= until], values[steps <= until])
        for key, (steps, values) in run.metrics.items()
        if steps[0] <= until
    }
    if not metrics:
        first = min(int(steps[0]) for steps, _ in run.metrics.values())
        raise ConfigError(f"--until {until}: the run {run.name!r} begins later, at step {first}")
    return replace(run, metrics=metrics)


def _one_each(placed: Sequence[Cell], newest: bool) -> tuple[list[Cell], list[str]]:
    """Keeps one run for each variant, seed and value of the axes: the longest, or the newest on request."""
    by_cell: dict[str, list[Cell]] = defaultdict(list)
    for cell in placed:
        by_cell[cell.label].append(cell)
    chosen, notes = [], []
    for label, same in by_cell.items():
        longest = max(cell.run.last_step for cell in same)
        best = [cell for cell in same if cell.run.last_step == longest]
        if newest:
            best = [max(same, key=lambda cell: cell.run.started_ms)]
        if len(best) > 1:
            two = " and ".join(f"{cell.run.name!r} ({cell.run.source})" for cell in best[:2])
            raise ConfigError(f"{len(best)} runs are {label}: {two}. {_apart(best[0].run, best[1].run)}")
        chosen.append(best[0])
        notes += [
            f"left out a run of {label} that ended at step {cell.run.last_step}: another one reached step "
            f"{best[0].run.last_step}"
            for cell in same
            if cell is not best[0]
        ]
    return chosen, notes


def _apart(first: LoggedRun, second: LoggedRun, most: int = 5) -> str:
    """A hint for two runs with the same variant and seed."""
    one, other = ({**run.tags, **run.settings} for run in (first, second))
    differing = [key for key in one if one[key] != other.get(key) and key not in _OWN]
    if not differing:
        return "Take the newest with --newest, or remove the others"
    return f"They differ in {few(differing, most)}: name one with --variant or --axis, or take the newest with --newest"


def _check_seeds(chosen: Sequence[Cell]) -> None:
    """Raises `ConfigError` if all runs have the same seed, because the spread over seeds is then unknown."""
    variants, seeds = {cell.variant for cell in chosen}, {cell.seed for cell in chosen}
    if len(variants) > 1 and len(seeds) == 1:
        raise ConfigError(
            f"all runs have seed {min(seeds)}: a comparison needs at least 3 seeds for each variant. Check --seed or "
            "--pattern, or give --one-seed to import the curves alone"
        )


def _check_steps(chosen: Sequence[Cell]) -> None:
    """Raises `ConfigError` if runs count steps in different units (updates, samples or tokens).

    Such runs have equally many points, but very different last steps.
    """
    by_points: dict[int, list[Cell]] = defaultdict(list)
    for cell in chosen:
        by_points[max(len(steps) for steps, _ in cell.run.metrics.values())].append(cell)
    for points, same in by_points.items():
        low, high = (pick(same, key=lambda cell: cell.run.last_step) for pick in (min, max))
        if points >= _POINTS and high.run.last_step >= _UNITS * max(low.run.last_step, 1):
            raise ConfigError(
                f"the runs count steps in different units: {low.label} has {points} points up to step "
                f"{low.run.last_step}, {high.label} as many up to step {high.run.last_step}. Log both by the same "
                "counter, or name the column of steps with --step"
            )


def place_of(cells: Sequence[Cell]) -> Mapping[str, Mapping[int, Cell]]:
    """The cells by seed, for each variant with its axes."""
    found: dict[str, dict[int, Cell]] = {}
    for cell in sorted(cells, key=lambda cell: cell.label):
        found.setdefault(cell.label.rpartition(", seed ")[0], {})[cell.seed] = cell
    return found
