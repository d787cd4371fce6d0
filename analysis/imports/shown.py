"""Shows the result of an import in the terminal: variants and seeds, and the names of metrics."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from minrl.analysis.imports.groups import lists_by_key
from minrl.analysis.imports.study import Imported, StudyCell
from minrl.analysis.runs.replicates import seed_range
from minrl.core.terminal import escape_all
from minrl.core.text_table import TextTable
from minrl.core.values import few, plural

MOST_SEEDS = 12  # columns; further seeds are only counted
MOST_NAMES = 12


def cells_table(cells: Sequence[StudyCell]) -> TextTable:
    """One row per variant, one column per seed, with the last step of each run."""
    seeds = sorted({cell.seed for cell in cells})
    if all(cell.is_alone for cell in cells):
        return TextTable(["variant", "last step"], [(cell.point, cell.run.last_step) for cell in cells], "lr")
    shown_seeds = seeds[:MOST_SEEDS]
    extra_seeds = set(seeds[MOST_SEEDS:])
    rows = []
    for grid_cell, runs in lists_by_key(
        (cell.point, cell) for cell in sorted(cells, key=lambda cell: cell.label)
    ).items():
        last_steps = {cell.seed: cell.run.last_step for cell in runs}
        row = [grid_cell, *(str(last_steps.get(seed, "-")) for seed in shown_seeds)]
        if extra_seeds:
            row.append(str(len(last_steps.keys() & extra_seeds)))
        rows.append(row)
    header = ["last step", *(f"seed {seed}" for seed in shown_seeds)]
    if extra_seeds:
        header.append("further seeds")
    return TextTable(header, rows, "lr")


def metric_lines(study: Imported) -> Iterator[str]:
    """The metrics that got minrl's names, and those that kept their own."""
    for logged_name, minrl_name in study.names.items():
        if logged_name != minrl_name:
            yield f"{logged_name} is {minrl_name}"
    others = sorted({key for cell in study.cells for key in cell.run.metrics} - study.names.keys())
    if others:
        yield f"other metrics keep their names: {few(others, MOST_NAMES)}"


def reading_lines(study: Imported, details: Iterable[str]) -> list[str]:
    """The lines on how a study was read: a summary, and indented below it the variants and these details."""
    variants = f"variants: {few(list(dict.fromkeys(cell.variant for cell in study.cells)), MOST_NAMES)}"
    return [escape_all(_summary(study)), *(f"  {escape_all(line)}" for line in (variants, *details))]


def _summary(study: Imported) -> str:
    cells = [cell for cell in study.cells if not cell.is_reference]
    count = len(cells) + len({cell.point for cell in study.cells if cell.is_reference})
    variants = plural(len({cell.variant for cell in study.cells}), "variant")
    axes = [f"{plural(len({cell.axes.get(axis) for cell in cells}), 'value')} of {axis}" for axis in study.axes]
    return f"Read {plural(count, 'run')}: {', '.join([variants, *axes, *_seeds(cells), _last_steps(cells)])}."


def _seeds(cells: Sequence[StudyCell]) -> list[str]:
    if cells and cells[0].is_alone:
        return ["one run each"]
    seeds = sorted({cell.seed for cell in cells if cell.has_seed})
    parts = []
    if seeds:
        noun = "seeds" if len(seeds) > 1 else "seed"
        parts.append(f"{noun} {seed_range(seeds)}")
    if num_seedless := sum(not cell.has_seed for cell in cells):
        parts.append(f"{plural(num_seedless, 'run')} without a seed" if seeds else "no seeds")
    return parts


def _last_steps(cells: Sequence[StudyCell]) -> str:
    ends = sorted({cell.run.last_step for cell in cells if cell.run.metrics})
    if ends in ([], [1]):
        return "final results"
    return f"last step {ends[0]}" if len(ends) == 1 else f"last steps {ends[0]} to {ends[-1]}"
