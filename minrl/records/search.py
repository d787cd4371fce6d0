"""What the search of a sweep has decided. Runners write it (`sweeps.planning.search`), and the analysis reads it.

A plan lists every trial that its search may need. Whatever shows or stores results takes the plan from
`read_needed_plan`, so that the other trials are neither missing nor counted.
"""

import re
from collections.abc import Collection, Iterable, Sequence
from pathlib import Path
from typing import NotRequired, TypedDict, cast

from minrl.core.errors import DamagedError
from minrl.core.files import read_checksummed_json, write_checksummed_json
from minrl.core.values import format_axis_values, pluralize
from minrl.records.display_names import NO_DISPLAY_NAMES, DisplayNames
from minrl.records.plan import DroppedValue, Plan, SearchOutcome, read_plan

SEARCH_FILE = "search.json"
FAILED = "failed"  # the fault of a trial that the next run tries again
DROPPED_MARK = " (dropped)"  # after the name of a grid cell


class SearchResult(TypedDict):
    """The number with which a finished trial takes part."""

    version: str  # of the trial's end and the search's metric. With another one, the trial is measured again
    gain: float | None  # more is better
    is_share: bool
    rank: int  # of the metric's meaning. A held-out accuracy has a lower one than a training reward
    step: NotRequired[int]  # the last one, if the trainer decides on it. Absent: the trial has its planned length


class SearchRecord(TypedDict):
    """The content of search.json."""

    outcome: SearchOutcome
    results: dict[str, SearchResult]  # by trial id


def write_search_record(sweep_dir: Path, record: SearchRecord) -> None:
    write_checksummed_json(sweep_dir / SEARCH_FILE, record)


def read_search_record(sweep_dir: Path) -> SearchRecord | None:
    """None if the file is missing or corrupted. It follows from the trials, so the next submission restores it."""
    try:
        content = cast(SearchRecord, read_checksummed_json(sweep_dir / SEARCH_FILE))
    except FileNotFoundError, DamagedError:
        return None
    return {"outcome": content["outcome"], "results": content["results"]}


def read_needed_plan(sweep_dir: Path) -> Plan | None:
    """`read_plan`, without the trials that its search does not need."""
    plan = read_plan(sweep_dir)
    return None if plan is None else select_needed_trials(plan, sweep_dir)


def select_needed_trials(plan: Plan, sweep_dir: Path) -> Plan:
    """The plan with the recorded outcome of its search, and without the trials that this does not need."""
    if "search" not in plan or (record := read_search_record(sweep_dir)) is None:
        return plan
    unneeded = set(record["outcome"]["unneeded"])
    needed: Plan = {
        **plan,
        "search": {**plan["search"], "outcome": record["outcome"]},
        "trials": [entry for entry in plan["trials"] if entry["trial_id"] not in unneeded],
    }
    if "earlier_looks" in plan:
        needed["earlier_looks"] = _hand_over_looks(plan, unneeded)
    return needed


def _hand_over_looks(plan: Plan, unneeded: Collection[str]) -> list[list[str]]:
    """A look at a trial that is no longer needed holds for the other values of its variant and seed."""
    searched = plan["search"]["settings"]
    places = {
        entry["trial_id"]: (
            entry["variant"],
            entry["seed"],
            repr([pair for pair in entry["axes"].items() if pair[0] not in searched]),
        )
        for entry in plan["trials"]
    }
    looks = []
    for look in plan["earlier_looks"]:
        seen = {places.get(trial_id) for trial_id in look if trial_id in unneeded}
        looks.append(sorted({*look, *(trial_id for trial_id, place in places.items() if place in seen)}))
    return looks


def format_fault(seed: int, fault: str) -> str:
    """The reason of a value that is out because a trial has diverged, has failed, or has no result."""
    return f"seed {seed} {fault}"


def read_fault(value: DroppedValue) -> str | None:
    """The fault in `format_fault`; None if the value has only trailed."""
    match = re.fullmatch(r"seed \S+ (.+)", value["reason"])
    return match[1] if match else None


def list_dropped_cells(cells: Iterable[str], plan: Plan | None) -> list[str]:
    """Those of these grid cells that have a dropped value. The plan must have the outcome of its search."""
    outcome = plan["search"].get("outcome") if plan and "search" in plan else None
    dropped = (
        [{value["variant"], *format_axis_values(value["values"])} for value in outcome["dropped"]] if outcome else []
    )
    return [cell for cell in cells if any(parts <= set(cell.split(", ")) for parts in dropped)]


def describe_dropped_values(dropped: Sequence[DroppedValue], names: DisplayNames = NO_DISPLAY_NAMES) -> list[str]:
    """A line for each: ``grpo, lr_scale=9 after 2 seeds: 17.2 points behind lr_scale=1``."""
    return [
        f"{', '.join([names.name_variant(value['variant']), *format_axis_values(value['values'])])} "
        f"after {pluralize(value['num_seeds'], 'seed')}: {value['reason']}"
        for value in dropped
    ]
