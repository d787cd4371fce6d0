"""Estimates how many seeds decide the claims of a sweep, for `minrl sweep --dry-run`."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from minrl.analysis.claims.catalogue import Catalogue
from minrl.analysis.claims.claims_file import find_claims, load_claims
from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.claims.judge import judge
from minrl.analysis.claims.study_size import OFFERED, SeedPlan, detectable, plan_with, with_widths
from minrl.analysis.claims.verdicts import ClaimVerdict
from minrl.analysis.compare.width import Widths
from minrl.analysis.measures.cost import cost_of
from minrl.analysis.measures.endpoints import KEY_PATTERNS
from minrl.analysis.measures.ends import ENDS
from minrl.analysis.runs import Runs
from minrl.analysis.runs.archive import built_in_runs
from minrl.analysis.runs.load import load
from minrl.analysis.statistics.means import LEAST
from minrl.analysis.statistics.power import POWER
from minrl.core import keys
from minrl.core.addresses import default_uri
from minrl.core.durations import duration
from minrl.core.errors import ConfigError, MachineError
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.trials import Trial, read_plan
from minrl.sweeps.running.preparation import Submission

METRICS = (*KEY_PATTERNS, keys.PERF_WALL_TIME, keys.timing("*"))
AFFORDABLE = 30  # seeds; a larger study is not suggested


def describe_power(submission: Submission, trials: Sequence[Trial]) -> str | None:
    """How many seeds, and which final evaluation, would find the smallest relevant differences in final accuracy.

    If that is more than `AFFORDABLE`, it says which differences the planned seeds would find.

    None if there are no claims about the sweep's variants, or no similar runs that show how much results vary.
    """
    catalogue = load_claims(find_claims(None, [submission.spec.name]))
    own = trials[0].config.evaluation.final_k
    offered = sorted({*OFFERED, own}) if own else sorted(set(OFFERED))
    for source in (_earlier(submission), _included(submission.spec)):
        if source is not None and (plans := plans_for_new_study(source, catalogue, offered)):
            if max(plan.units for plan in plans) <= AFFORDABLE:
                return _told(plans)
            seeds = max(LEAST, len({trial.identity.seed for trial in trials}))
            return _detected(detectable_in_new_study(source, catalogue, seeds, own or 0), seeds)
    return None


def plans_for_new_study(source: Runs, catalogue: Catalogue, offered: Iterable[int]) -> list[SeedPlan]:
    """A plan with 80% power for each claim on final accuracy, all with the same precision of the final evaluation.

    It is the precision with which they take the least time together, if results vary as in `source`.

    offered: the numbers of responses to each problem to choose from.

    Empty if `source` has too few seeds, or does not show how much responses vary.
    """
    cost = cost_of(source)
    known = _on_final_accuracy(source, catalogue) if cost.response else []
    found = [[plan_with(responses, each, source, cost) for each in known] for responses in offered]
    # With fewer responses, a claim may need too many seeds for any plan.
    plans = [[plan for plan in each if plan is not None] for each in found]
    return min(plans, key=lambda each: (-len(each), sum(plan.seconds for plan in each)), default=[])


def detectable_in_new_study(source: Runs, catalogue: Catalogue, units: int, responses: int) -> list[float]:
    """For each claim on final accuracy, the difference that a study of this size detects with 80% probability.

    responses: to each problem in its final evaluation; 0 for the evaluation of the trials in `source`.
    """
    cost = cost_of(source)
    return [detectable(each, source, cost, responses, units) for each in _on_final_accuracy(source, catalogue)]


def _on_final_accuracy(source: Runs, catalogue: Catalogue) -> list[ClaimVerdict]:
    """The verdicts on claims on final accuracy, if it is known how much their responses vary."""
    widths = Widths([source])
    ids = [claim.id for claim in catalogue.claims if any(test.endpoint in ENDS for test in claim.tests)]
    verdicts = [with_widths(each, widths) for each in judge([source], catalogue, only=ids)]
    return [
        each for each in verdicts if each.status is not ClaimStatus.not_tested and any(f.width for f in each.findings)
    ]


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
    seeds = sorted(plan.units for plan in plans)
    seconds = sorted(plan.seconds for plan in plans)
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
