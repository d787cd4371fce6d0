"""Estimates how many seeds decide the claims of a sweep, for `minrl sweep --dry-run`."""

from __future__ import annotations

from collections.abc import Sequence

from minrl.analysis.claims.reading import find_claims, load_claims
from minrl.analysis.judging.new_study import detectable_in_new_study, plans_for_new_study
from minrl.analysis.measures.endpoints import KEY_PATTERNS
from minrl.analysis.planning.next_step import OFFERED, SeedPlan
from minrl.analysis.runs import Runs
from minrl.analysis.runs.archive import built_in_runs
from minrl.analysis.runs.load import load
from minrl.analysis.statistics.means import LEAST
from minrl.analysis.statistics.power import POWER
from minrl.core import keys
from minrl.core.addresses import default_uri
from minrl.core.durations import duration
from minrl.core.errors import ConfigError, MachineError
from minrl.sweeps.plan import Trial, read_plan
from minrl.sweeps.preparation import Submission
from minrl.sweeps.spec import SweepSpec

METRICS = (*KEY_PATTERNS, keys.PERF_WALL_TIME, keys.timing("*"))
AFFORDABLE = 30  # seeds; a larger study is not suggested


def describe_power(submission: Submission, trials: Sequence[Trial]) -> str | None:
    """How many seeds, and which final evaluation, would find the smallest relevant differences in final accuracy.

    If that is more than `AFFORDABLE`, it says which differences the planned seeds would find.

    None if there are no claims about the sweep's variants, or no similar runs that show how much results vary.
    """
    catalogue = load_claims(find_claims(None, [submission.spec.name]))
    own = trials[0].config.evaluation.final_k
    offered = sorted({*OFFERED, *([own] if own else [])})
    for source in (_earlier(submission), _included(submission.spec)):
        if source is not None and (plans := plans_for_new_study(source, catalogue, offered)):
            if max(plan.units for plan in plans) <= AFFORDABLE:
                return _told(plans)
            seeds = max(LEAST, len({trial.identity.seed for trial in trials}))
            return _detected(detectable_in_new_study(source, catalogue, seeds, own or 0), seeds)
    return None


def _earlier(submission: Submission) -> Runs | None:
    """Earlier runs of the sweep."""
    if read_plan(submission.sweep_dir) is None:
        return None
    uri = submission.uri or default_uri(submission.runs_dir)
    try:
        return load(uri, submission.spec.name, METRICS, runs_dir=submission.runs_dir)
    except (ConfigError, MachineError):  # no metric yet, or an error that `minrl compare` reports
        return None


def _included(spec: SweepSpec) -> Runs | None:
    """Runs of this built-in sweep that are part of minrl, if they have the same settings."""
    found = built_in_runs(spec.name)
    plan = {} if found is None else found.plan or {}
    if found is None or (plan.get("scale"), plan.get("overrides")) != (spec.scale, list(spec.overrides)):
        return None
    return found.select(set(found.runs["variant"]) & set(spec.variants))


def _told(plans: Sequence[SeedPlan]) -> str:
    seeds, seconds = sorted(plan.units for plan in plans), sorted(plan.seconds for plan in plans)
    several = " (depending on the claim)" if seeds[0] < seeds[-1] else ""
    return (
        f"{POWER:.0%} power for the smallest relevant difference in final accuracy needs "
        f"{_range(str(seeds[0]), str(seeds[-1]))} seeds{several} with evaluation.final_k={plans[0].responses}: "
        f"about {_range(duration(seconds[0]), duration(seconds[-1]))} at the speed of earlier runs"
    )


def _detected(differences: Sequence[float], seeds: int) -> str:
    sizes = _range(f"{min(differences):.3f}", f"{max(differences):.3f}")
    return (
        f"{seeds} seeds have {POWER:.0%} power for a difference of {sizes} in final accuracy, after correction for the "
        f"claims; smaller ones may stay undecided"
    )


def _range(least: str, most: str) -> str:
    return least if least == most else f"{least} to {most}"
