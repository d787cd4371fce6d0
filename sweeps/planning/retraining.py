"""Trains trials again although their settings are the same, for ``--retrain``.

Each such trial gets a new id that no other sweep or archive has, and the former trial retires. The plan lists the
retrainings, so a former trial never comes back.
"""

from collections import defaultdict
from collections.abc import Collection, Sequence
from dataclasses import replace

from minrl.core.file_hashes import hash_json
from minrl.records.plan import EMPTY_PLAN, Plan, get_sweep_id
from minrl.sweeps.planning.history import StoredTrial, SweepHistory
from minrl.sweeps.planning.ledger import TrialRow, select_needed_rows
from minrl.sweeps.planning.sameness import read_stored_recipe
from minrl.sweeps.planning.search import SearchState
from minrl.sweeps.planning.trials import PlannedTrial, Replacement, with_id

RETRAIN = "--retrain"


def list_resumed_retraining(
    chosen: Sequence[TrialRow], history: SweepHistory, is_worker: bool, search: SearchState | None
) -> list[TrialRow]:
    """The chosen trials that belong to the last retraining, if the command only resumes it.

    It does so while one of them is unfinished. A worker always does, because it may start after all have finished.
    """
    newest = set(history.retrainings[-1].values()) if history.retrainings else set()
    members = [row for row in chosen if row.trial_id in newest]
    return members if is_worker or not all(row.is_trained for row in select_needed_rows(members, search)) else []


def add_retired_relatives(
    same: Sequence[Sequence[StoredTrial]], stored: Sequence[StoredTrial], seeds: Collection[int] | None
) -> list[list[StoredTrial]]:
    """Adds to each list the retired trials of the same variant, code and data, with one of `seeds` or with any.

    The user distrusts these, too. Without this, a value that returns to an axis would bring them back.
    """
    retired = defaultdict(list)
    for trial in stored:
        if not trial.is_planned and (seeds is None or trial.identity.seed in seeds):
            retired[_name_variant_and_inputs(trial)].append(trial)
    return [
        [*found, *(other for trial in found for other in retired[_name_variant_and_inputs(trial)])] for found in same
    ]


def _name_variant_and_inputs(trial: StoredTrial) -> tuple[str, frozenset[str]]:
    return trial.identity.variant, frozenset(read_stored_recipe(trial).inputs.values())


def replace_trials(
    trials: Sequence[PlannedTrial],
    same: Sequence[Sequence[StoredTrial]],
    chosen_ids: Collection[str],
    history: SweepHistory,
    joins_last: bool,
) -> list[PlannedTrial]:
    """Gives new ids to the chosen trials. Workers that do this at the same time get the same ids.

    same: for each trial, the stored ones that it replaces. None of them comes back.
    """
    number = len(history.retrainings) + (0 if joins_last else 1)
    replaced = []
    for trial, found in zip(trials, same, strict=True):
        trial_id = trial.identity.trial_id
        if trial_id in chosen_ids:
            former_ids = sorted({trial_id, *(stored.identity.trial_id for stored in found)})
            new_id = hash_json([trial_id, trial.identity.sweep, (history.plan or EMPTY_PLAN).get("id", ""), number])
            trial = replace(with_id(trial, new_id), origin=None, replacement=Replacement(number, tuple(former_ids)))
        replaced.append(trial)
    return replaced


def list_retrainings(previous: Plan | None, trials: Collection[PlannedTrial]) -> list[dict[str, str]]:
    """The retrainings of the `previous` plan with that of `trials`, for the next plan; empty if there are none."""
    by_number = dict(enumerate(map(dict, (previous or EMPTY_PLAN).get("retrainings", ())), start=1))
    for trial in trials:
        if trial.replacement is not None:
            new_ids = dict.fromkeys(trial.replacement.former_ids, trial.identity.trial_id)
            by_number.setdefault(trial.replacement.number, {}).update(new_ids)
    return list(by_number.values())


def name_last_retraining(plan: Plan) -> str:
    """A name that no other retraining has; empty if the sweep had none."""
    return f"{get_sweep_id(plan)}-{len(plan['retrainings'])}" if plan.get("retrainings") else ""
