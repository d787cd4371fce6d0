"""Estimates how many seeds decide the claims of a sweep, for `minrl sweep --dry-run --details`."""

from collections.abc import Iterable, Sequence

from minrl.analysis.claims.catalogue import ClaimCatalogue
from minrl.analysis.claims.claims_file import find_claims_file, load_claims
from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.claims.evaluate import evaluate_claims
from minrl.analysis.claims.study_size import CANDIDATE_K, SeedPlan, build_seed_plan, with_width_breakdowns
from minrl.analysis.claims.verdicts import ClaimVerdict
from minrl.analysis.compare.interval_width import WidthAnalyzer
from minrl.analysis.measures.cost import estimate_seed_cost
from minrl.analysis.measures.end_scores import END_SCORE_ALIASES
from minrl.analysis.runs import Runs
from minrl.analysis.statistics.power import TARGET_POWER
from minrl.core.durations import format_duration
from minrl.core.errors import ConfigError

MAX_SUGGESTED_SEEDS = 30  # seeds; a larger study is not suggested


def describe_seeds_needed(sweep: str, final_k: int | None, source: Runs) -> str | None:
    """How many seeds, and which final evaluation, would find the smallest relevant differences in final accuracy.

    source: similar runs, which show how much results vary.

    None if there are no claims about their variants, or if the claims need more than `MAX_SUGGESTED_SEEDS` seeds.
    """
    offered = sorted({*CANDIDATE_K, final_k}) if final_k else CANDIDATE_K
    try:
        plans = plan_seeds_for_new_study(source, load_claims(find_claims_file(None, [sweep])), offered)
    except ConfigError:  # the variants have the names of the claims' roles, but other settings
        return None
    if not plans or max(plan.units for plan in plans) > MAX_SUGGESTED_SEEDS:
        return None
    return _describe_seed_plans(plans)


def plan_seeds_for_new_study(source: Runs, catalogue: ClaimCatalogue, offered: Iterable[int]) -> list[SeedPlan]:
    """A plan with 80% power for each claim on final accuracy, all with the same precision of the final evaluation.

    It is the precision with which they take the least time together, if results vary as in `source`.

    offered: the numbers of responses to each problem to choose from.

    Empty if `source` has too few seeds, or does not show how much responses vary.
    """
    cost = estimate_seed_cost(source)
    verdicts = _test_final_accuracy_claims(source, catalogue) if cost.response else []
    options = [[build_seed_plan(responses, verdict, cost) for verdict in verdicts] for responses in offered]
    # With fewer responses, a claim may need too many seeds for any plan.
    plans = [[plan for plan in option if plan is not None] for option in options]
    return min(plans, key=lambda option: (-len(option), sum(plan.seconds for plan in option)), default=[])


def _test_final_accuracy_claims(source: Runs, catalogue: ClaimCatalogue) -> list[ClaimVerdict]:
    """The verdicts on claims on final accuracy, if it is known how much their responses vary."""
    widths = WidthAnalyzer([source])
    ids = [claim.id for claim in catalogue.claims if any(test.endpoint in END_SCORE_ALIASES for test in claim.tests)]
    verdicts = [with_width_breakdowns(verdict, widths) for verdict in evaluate_claims([source], catalogue, only=ids)]
    return [
        verdict
        for verdict in verdicts
        if verdict.status is not ClaimStatus.not_tested and any(finding.width for finding in verdict.findings)
    ]


def _describe_seed_plans(plans: Sequence[SeedPlan]) -> str:
    seeds = sorted(plan.units for plan in plans)
    seconds = sorted(plan.seconds for plan in plans)
    qualifier = " (depending on the claim)" if seeds[0] < seeds[-1] else ""
    return (
        f"{TARGET_POWER:.0%} power for the smallest relevant difference in final accuracy needs "
        f"{_format_range(str(seeds[0]), str(seeds[-1]))} seeds{qualifier} with "
        f"evaluation.final_k={plans[0].responses}: about "
        f"{_format_range(format_duration(seconds[0]), format_duration(seconds[-1]))} at the speed of earlier runs"
    )


def _format_range(low: str, high: str) -> str:
    return low if low == high else f"{low} to {high}"
