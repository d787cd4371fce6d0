"""Records which trials had finished whenever trials were added to a sweep. Verdicts count these earlier looks."""

from collections.abc import Collection
from itertools import chain

from minrl.records.plan import EMPTY_PLAN, Plan


def list_earlier_looks(previous: Plan | None, plan: Plan, finished: Collection[str]) -> list[list[str]]:
    """The entry of `plan`, which replaces `previous`. finished: the ids of its trials whose results are known by now.

    Seeds that `--until-decided` adds need no entry, because its looks are planned.
    """
    looks = list((previous or EMPTY_PLAN).get("earlier_looks", ()))
    adds_trials = bool(list_trial_ids(plan) - list_trial_ids(previous or EMPTY_PLAN))
    is_planned = len(plan["seeds"]) <= max(plan.get("looks") or (), default=0)
    if adds_trials and not is_planned and (newly_seen := set(finished).difference(chain.from_iterable(looks))):
        looks.append(sorted(newly_seen))
    return looks


def list_trial_ids(plan: Plan) -> set[str]:
    return {trial["trial_id"] for trial in plan.get("trials", ())}
