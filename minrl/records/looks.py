"""Records which trials had finished whenever trials were added to a sweep. Verdicts count these earlier looks."""

from collections.abc import Collection, Iterable
from itertools import chain

from minrl.records.plan import EMPTY_PLAN, Plan


def list_earlier_looks(
    previous: Plan | None, plan: Plan, finished: Collection[str], reused: Iterable[tuple[Plan, Collection[str]]]
) -> list[list[str]]:
    """The entry of `plan`, which replaces `previous`. Seeds that `--until-decided` adds are planned, and need none.

    finished: the ids of its trials that have finished in this sweep.
    reused: the plan of each sweep from which it takes trials, with their ids. The looks of these sweeps count, too.
    """
    looks = list((previous or EMPTY_PLAN).get("earlier_looks", ()))
    adds_trials = bool(list_trial_ids(plan) - list_trial_ids(previous or EMPTY_PLAN))
    is_planned = len(plan["seeds"]) <= max(plan.get("looks") or (), default=0)
    if not adds_trials or is_planned:
        return looks
    seen = [finished]
    for source, trial_ids in sorted(reused, key=lambda pair: pair[0].get("submitted_at", 0.0)):
        seen += [*source.get("earlier_looks", ()), trial_ids]
    for trial_ids in seen:
        if newly_seen := set(trial_ids).difference(chain.from_iterable(looks)):
            looks.append(sorted(newly_seen))
    return looks


def list_trial_ids(plan: Plan) -> set[str]:
    return {trial["trial_id"] for trial in plan.get("trials", ())}
