"""Which settings the sweeps of some runs have searched, and which values they have dropped.

`Runs` has only the trials that a search has needed. A dropped value has its first seeds, and lacks none.
"""

from minrl.analysis.runs import Runs
from minrl.records.plan import DroppedValue, PlannedSearch


def list_searches(runs: Runs) -> list[PlannedSearch]:
    """One for each pooled sweep that has a search."""
    return [part.plan["search"] for part in runs.pooled_from or (runs,) if part.plan and "search" in part.plan]


def list_searched_settings(runs: Runs) -> set[str]:
    """They include those that are no axis any more, because only the runs of the best values were kept."""
    return {setting for search in list_searches(runs) for setting in search["settings"]}


def list_searched_axes(runs: Runs) -> tuple[str, ...]:
    settings = list_searched_settings(runs)
    return tuple(axis for axis in runs.axes if axis in settings)


def list_dropped_values(runs: Runs) -> list[DroppedValue]:
    """Those of the variants that these runs have."""
    outcomes = (search["outcome"] for search in list_searches(runs) if "outcome" in search)
    return [value for outcome in outcomes for value in outcome["dropped"] if value["variant"] in runs.variants]
