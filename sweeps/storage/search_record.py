"""Shares what a search has decided with the commands on results."""

from minrl.core.full_disk import skip_without_space
from minrl.records.plan import Plan
from minrl.records.search import SEARCH_FILE, read_search_record, write_search_record
from minrl.sweeps.planning.ledger import list_trial_ends, read_trial_rows
from minrl.sweeps.planning.search import SearchState, follow_search
from minrl.sweeps.storage.shared_folder import SharedFolder


def update_search_record(shared: SharedFolder, plan: Plan) -> None:
    """Records the state that the trials' folders give now."""
    if "search" in plan:
        ends = list_trial_ends(read_trial_rows(shared.path, plan["trials"]))
        record_search(shared, follow_search(plan, shared.path, ends))


def record_search(shared: SharedFolder, search: SearchState | None) -> None:
    """Needs no lock: a worker that overwrites a newer state writes again as soon as it sees the newer results."""
    if search is not None and search.record != read_search_record(shared.path):
        with skip_without_space():
            write_search_record(shared.path, search.record)
            shared.publish(shared.path / SEARCH_FILE)
