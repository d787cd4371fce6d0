"""Names and orders the grid cells for all views: with display names, and with the best and dropped values marked."""

from collections.abc import Iterable

from minrl.core.values import parse_scalar
from minrl.dashboards.documents.session import RunsSnapshot
from minrl.records.search import DROPPED_MARK, list_dropped_cells

BEST = " (best)"


def mark_cells(snapshot: RunsSnapshot) -> dict[str, str]:
    """What follows the name of each cell that has its variant's best value, or one that the search has dropped."""
    runs = snapshot.displayed_runs
    if snapshot.best_runs is runs:
        return {}
    best_ids = set(snapshot.best_runs.read_column("run_id"))
    rows = list(zip(*map(runs.read_column, ("run_id", "variant", "point")), strict=True))
    with_choice = {variant for run_id, variant, _ in rows if run_id not in best_ids}
    dropped = (cell for source in snapshot.sources for cell in list_dropped_cells(runs.points, source.plan))
    marks = dict.fromkeys(dropped, DROPPED_MARK)
    return marks | {cell: BEST for run_id, variant, cell in rows if run_id in best_ids and variant in with_choice}


def sort_cells(cells: Iterable[str]) -> list[str]:
    """The variants keep their order, and the numbers of their axes ascend."""
    parts = {cell: cell.split(", ") for cell in cells}
    variants = list(dict.fromkeys(variant for variant, *_ in parts.values()))

    def rank(cell: str) -> tuple[int, list[float]]:
        values = (parse_scalar(text.partition("=")[2]) for text in parts[cell][1:])
        return variants.index(parts[cell][0]), [value for value in values if isinstance(value, int | float)]

    return sorted(parts, key=rank)
