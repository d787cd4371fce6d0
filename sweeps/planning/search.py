"""Follows the races of a sweep's search: which of its planned trials are needed, and which values are dropped.

Each variant has its own race. The state follows only from the trials that have ended, so all runners agree on it.
"""

import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from pathlib import Path

from minrl.core.file_hashes import hash_json
from minrl.core.keys import EVALUATIONS
from minrl.records.plan import DroppedValue, Plan
from minrl.records.planned_results import read_planned_results
from minrl.records.search import SearchRecord, SearchResult, read_search_record
from minrl.sweeps.planning.search_terms import DONE, TrialEnd, Urgency


@dataclass(frozen=True)
class SearchState:
    """What the races have decided so far. Trials are named by their ids.

    urgencies: of all trials that are needed now, or that belong to a value that is left.
    fewest, most: the trials that the finished search has at least and at most, if no further trial diverges.
    """

    record: SearchRecord
    urgencies: Mapping[str, Urgency]
    fewest: Collection[str]
    most: Collection[str]


def follow_search(
    plan: Plan, sweep_dir: Path, ends: Mapping[str, TrialEnd], known: Mapping[str, SearchResult] | None = None
) -> SearchState | None:
    """The state of the plan's search, given the trials that have ended; None if it has none. Writes nothing.

    known: the results of trials that are done, but have no folder yet.
    """
    if "search" not in plan:
        return None
    from minrl.sweeps.planning.variant_race import race_variants  # only here, because it needs NumPy

    evaluation = re.split("[/:]", (plan["search"]["by"] or "").removeprefix(f"{EVALUATIONS}/"))[0]
    ends = {trial_id: end for trial_id, end in ends.items() if evaluation not in end.pending_evaluations}
    results = {**_read_results(plan, sweep_dir, ends), **(known or {})}
    settings = plan["search"]["settings"]
    unsearched = [entry["trial_id"] for entry in plan["trials"] if entry["axes"].keys().isdisjoint(settings)]
    urgencies, fewest, most = dict.fromkeys(unsearched, Urgency.needed), set(unsearched), set(unsearched)
    dropped: list[DroppedValue] = []
    for variant_race in race_variants(plan, ends, results):
        urgencies |= variant_race.rank_trials()
        fewest |= variant_race.list_fewest_trials()
        most |= variant_race.list_most_trials()
        dropped += variant_race.list_dropped_values()
    unneeded = [entry["trial_id"] for entry in plan["trials"] if entry["trial_id"] not in urgencies]
    record: SearchRecord = {"outcome": {"dropped": dropped, "unneeded": unneeded}, "results": results}
    return SearchState(record, urgencies, fewest, most)


_measured: dict[tuple[Path, str], SearchResult] = {}  # by folder and version, until a runner has recorded them


def _read_results(plan: Plan, sweep_dir: Path, ends: Mapping[str, TrialEnd]) -> dict[str, SearchResult]:
    """Those of the trials that are done. A corrupted trial keeps its recorded one, so that the race stays as it was."""
    record, metric = read_search_record(sweep_dir), plan["search"]["by"]
    results = {}
    for trial_id, end in ends.items():
        recorded = None if record is None else record["results"].get(trial_id)
        if end.state != DONE:
            continue
        # A folder is read by the plan that is written, which may not be `plan` yet.
        version = hash_json([end.version, metric, repr(read_planned_results(end.folder))])
        if recorded is not None and (end.version is None or recorded["version"] == version):
            results[trial_id] = recorded
        elif end.version is not None:
            if (end.folder, version) not in _measured:
                from minrl.sweeps.planning.search_results import measure_trial_folder  # pandas is slow to import

                _measured[end.folder, version] = measure_trial_folder(end.folder, metric, version)
            results[trial_id] = _measured[end.folder, version]
    return results
