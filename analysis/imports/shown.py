"""Shows the result of an import in the terminal: variants and seeds, and the names of metrics."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from rich.table import Table
from rich.text import Text

from minrl.analysis.imports.assemble import place_of
from minrl.analysis.imports.study import Cell, Imported
from minrl.core.values import few

MOST_SEEDS = 12  # columns; further seeds are only counted
MOST_NAMES = 12


def cells_table(cells: Sequence[Cell]) -> Table:
    """One row per variant, one column per seed, with the last step of each run."""
    seeds = sorted({cell.seed for cell in cells})
    table = Table(box=None, pad_edge=False, header_style="bold")
    if all(cell.is_alone for cell in cells):
        table.add_column("variant")
        table.add_column("last step", justify="right")
        for cell in cells:
            table.add_row(Text(cell.point), str(cell.run.last_step))
        return table
    table.add_column("last step")
    for seed in seeds[:MOST_SEEDS]:
        table.add_column(f"seed {seed}", justify="right")
    if len(seeds) > MOST_SEEDS:
        table.add_column("further seeds", justify="right")
    for variant, found in place_of(cells).items():
        steps = [str(found[seed].run.last_step) if seed in found else "-" for seed in seeds[:MOST_SEEDS]]
        more = [str(len(set(found) & set(seeds[MOST_SEEDS:])))] if len(seeds) > MOST_SEEDS else []
        table.add_row(Text(variant), *steps, *more)
    return table


def metric_lines(study: Imported) -> Iterator[str]:
    """The metrics that got minrl's names, and those that kept their own."""
    for theirs, ours in study.names.items():
        if theirs != ours:
            yield f"{theirs} is {ours}"
    others = sorted({key for cell in study.cells for key in cell.run.metrics} - study.names.keys())
    if others:
        yield f"other metrics keep their names: {few(others, MOST_NAMES)}"
