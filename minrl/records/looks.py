"""Records which trials had finished whenever trials were added to a sweep. Verdicts count these earlier looks."""

from collections.abc import Collection, Mapping
from itertools import chain
from typing import Any

# In plan.json: for each look, the ids of the trials that have finished since the look before it.
EARLIER_LOOKS_KEY = "earlier_looks"

Plan = Mapping[str, Any]


def build_looks_entry(previous: Plan | None, plan: Plan, finished: Collection[str]) -> dict[str, list[list[str]]]:
    """The entry of `plan`, which replaces `previous`. finished: the ids of its trials whose results are known by now.

    Seeds that `--until-decided` adds need no entry, because its looks are planned.
    """
    looks = list((previous or {}).get(EARLIER_LOOKS_KEY, ()))
    adds_trials = bool(list_trial_ids(plan) - list_trial_ids(previous or {}))
    is_planned = len(plan["seeds"]) <= max(plan.get("looks") or (), default=0)
    if adds_trials and not is_planned and (newly_seen := set(finished).difference(chain.from_iterable(looks))):
        looks.append(sorted(newly_seen))
    return {EARLIER_LOOKS_KEY: looks}


def list_trial_ids(plan: Plan) -> set[str]:
    return {trial["trial_id"] for trial in plan.get("trials", ())}
