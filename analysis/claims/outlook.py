"""Chooses the undecided claims that new seeds should confirm, and describes this next step.

A test of old and new seeds together would be a second look at the old ones. So new seeds are tested on their own, as a
confirmation. Its claims are named before it is trained, and it is corrected for these claims only. The numbers come
from `analysis.compare.more_seeds`. `benchmarks/following_advice.py` measures the error rate of a user who follows them.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from math import isnan

from minrl.analysis.claims.advice import CommandAdvisor
from minrl.analysis.claims.catalogue import ComparisonRequest, HypothesisKind
from minrl.analysis.claims.decision import per_claim_alpha
from minrl.analysis.claims.verdicts import ClaimFinding, ClaimVerdict, SeedOutlook, list_test_estimates
from minrl.analysis.compare.more_seeds import (
    MIN_USEFUL_POWER,
    NEW_SEED_COUNTS,
    SeedForecast,
    describe_seed_forecasts,
    design_follow_up,
    format_plus_minus,
    has_variance_estimate,
    narrows_interval,
)
from minrl.analysis.compare.run_usage import join_with_conjunction
from minrl.analysis.measures.cost import format_approximate_time
from minrl.analysis.measures.endpoints import LOG_RATIO, SHARE, STEPS, TOKENS
from minrl.analysis.statistics.means import MeanEstimate, as_float
from minrl.analysis.statistics.power import TARGET_POWER

FORECAST_HEADING = f"95% interval with {', '.join(map(str, NEW_SEED_COUNTS))} new seeds"
MIN_NOISE_SHARE = 0.5  # the share of the variance from which evaluation noise is mentioned


@dataclass(frozen=True)
class UndecidedClaim:
    """The tests of a claim, with estimates that have a spread.

    family: the number of claims in its question. bases: how many base models each new seed is trained on.
    is_confirmation: its runs are already a confirmation. No second one is advised, because each adds to the error rate.
    """

    id: int
    question: str
    tests: Sequence[tuple[ComparisonRequest, MeanEstimate]]
    family: int
    bases: int = 1
    is_confirmation: bool = False

    @cached_property
    def weakest(self) -> tuple[ComparisonRequest, MeanEstimate]:
        """The test with the least power, which limits the power of the claim."""
        return min(
            self.tests, key=lambda pair: self._forecast_test(pair[0], pair[1], max(NEW_SEED_COUNTS), 1, False).chance
        )

    def forecast_seeds(self, num_seeds: int, family_size: int, pooled: bool = False) -> SeedForecast:
        """What `num_seeds` seeds give for the weakest test, after correction for `family_size` claims."""
        return self._forecast_test(*self.weakest, num_seeds, family_size, pooled)

    def is_worth_confirming(self, num_seeds: int, family_size: int, power: float) -> bool:
        """Whether `num_seeds` seeds have this power, and a clearly narrower interval than the present runs."""
        estimate = self.weakest[1]
        follow_up = design_follow_up(estimate, num_seeds, bases=self.bases)
        narrows = narrows_interval(follow_up, estimate, per_claim_alpha(family_size), per_claim_alpha(self.family))
        return narrows and not self.is_confirmation and self.forecast_seeds(num_seeds, family_size).chance >= power

    def _forecast_test(
        self, test: ComparisonRequest, estimate: MeanEstimate, num_seeds: int, family_size: int, pooled: bool
    ) -> SeedForecast:
        assert test.relevant is not None
        follow_up = design_follow_up(estimate, num_seeds, pooled, self.bases)
        power = follow_up.power(test.relevant, per_claim_alpha(family_size), test.test is HypothesisKind.equivalence)
        return SeedForecast(num_seeds, power, None, test.relevant, follow_up.half_width())


def plan_confirmation(undecided: Sequence[UndecidedClaim]) -> dict[int, SeedOutlook]:
    """The outlook of each claim, by id, for claims that one sweep can confirm together.

    The confirmation has as many claims as possible, so that each has a power of `MIN_USEFUL_POWER` with the most seeds.
    It has the fewest seeds that give each of them a power of `TARGET_POWER`, or else the most. The power of any other
    claim is the one that it would have if it were added.
    """
    questions = {claim.question for claim in undecided}
    confirmable: list[UndecidedClaim] = []
    for question in questions:
        confirmable += _select_confirmable([claim for claim in undecided if claim.question == question])
    ids = {claim.id for claim in confirmable}
    family_sizes = {}
    for claim in undecided:
        same_question = {other.id for other in confirmable if other.question == claim.question}
        family_sizes[claim.id] = len(same_question | {claim.id})
    seeds = next(
        (
            num_seeds
            for num_seeds in NEW_SEED_COUNTS
            if all(claim.is_worth_confirming(num_seeds, family_sizes[claim.id], TARGET_POWER) for claim in confirmable)
        ),
        max(NEW_SEED_COUNTS),
    )
    return {
        claim.id: SeedOutlook(
            tuple(claim.forecast_seeds(num_seeds, family_sizes[claim.id]) for num_seeds in NEW_SEED_COUNTS),
            claim.weakest[0],
            tuple(sorted({*ids, claim.id})),
            seeds if claim.id in ids else None,
        )
        for claim in undecided
    }


def _select_confirmable(question: Sequence[UndecidedClaim]) -> list[UndecidedClaim]:
    """The largest set of a question's claims in which each has a power of `MIN_USEFUL_POWER`, after correction for
    the set.
    """
    for size in range(len(question), 0, -1):
        candidates = [
            claim for claim in question if claim.is_worth_confirming(max(NEW_SEED_COUNTS), size, MIN_USEFUL_POWER)
        ]
        if len(candidates) >= size:
            return sorted(candidates, key=lambda claim: -claim.forecast_seeds(max(NEW_SEED_COUNTS), size).chance)[:size]
    return []


def with_outlooks(verdicts: Sequence[ClaimVerdict], advice: CommandAdvisor) -> list[ClaimVerdict]:
    """Adds `outlook`, and `more_seeds` where new seeds are worth it. Claims of one sweep share these seeds."""
    by_id = {verdict.claim.id: verdict for verdict in verdicts}
    groups: dict[tuple[int, bool], list[UndecidedClaim]] = {}
    for verdict in verdicts:
        if (undecided := _as_undecided_claim(verdict)) is None:
            continue
        if not verdict.is_interim:
            groups.setdefault((id(advice.find_extendable_sweep(verdict)), verdict.is_about_recipe), []).append(
                undecided
            )
        elif undecided.bases == 1:  # looks count seeds, and a pooled estimate counts seeds times base models
            test, estimate = undecided.weakest
            num_seeds = max(estimate.looks.sizes) - verdict.deciding.n
            last_look = SeedOutlook(
                (undecided.forecast_seeds(num_seeds, verdict.family, pooled=True),), test, seeds=num_seeds
            )
            by_id[undecided.id] = replace(
                verdict, outlook=last_look.timed(advice.seconds_per_seed([verdict], whole=True))
            )
    for group in groups.values():
        for claim_id, outlook in plan_confirmation(group).items():
            joint_verdicts = [by_id[other_id] for other_id in outlook.claims]
            planned = replace(
                outlook.timed(advice.seconds_per_seed(joint_verdicts)), variants=advice.variants(joint_verdicts)
            )
            confirm_commands = (
                None if outlook.seeds is None else advice.build_confirm_commands(joint_verdicts, outlook.seeds)
            )
            by_id[claim_id] = replace(by_id[claim_id], outlook=planned, more_seeds=confirm_commands)
    return list(by_id.values())


def _with_share_margin(finding: ClaimFinding) -> ComparisonRequest:
    """The test for a forecast. The power of a share is that for a variant which reaches the whole lead."""
    test, share = finding.request, finding.share
    if test.share is None or share is None or isnan(share.value):
        return test
    return replace(test, relevant=(1 - test.share) * as_float(share.whole.mean))


def _as_undecided_claim(verdict: ClaimVerdict) -> UndecidedClaim | None:
    """Prepares a claim for a forecast of new seeds.

    None if new seeds are no remedy, if another step comes first, or if no test has a spread.
    """
    varying = [
        (_with_share_margin(finding), finding.measured.estimate)
        for finding in verdict.findings
        if finding.measured and has_variance_estimate(finding.measured.estimate)
    ]
    if not verdict.is_open or verdict.has_few_units or verdict.unfinished or not varying:
        return None
    bases = 1 if verdict.is_about_recipe else max(1, min(len(finding.pairs.by_base) for finding in verdict.findings))
    return UndecidedClaim(
        verdict.claim.id, verdict.claim.question, varying, verdict.family, bases, bool(verdict.confirms)
    )


# --- words ------------------------------------------------------------------------------------------------------------


def describe_claim_next_step(verdict: ClaimVerdict, ending: str | None = None) -> str:
    """Sentences on what more seeds would give, with the commands; "" if more seeds are no remedy.

    ending: ends a step that comes before any confirmation, in place of its commands and the full stop.
    """
    suffix = f": {verdict.more_seeds}." if verdict.more_seeds else "."
    if ending is not None:
        suffix = ending
    if verdict.unfinished:
        return f"Finish the planned trials first{suffix}"
    if verdict.is_open and verdict.has_few_units:
        return f"Too few runs to estimate the spread. Add seeds for a first test{suffix}"
    outlook = verdict.outlook
    if outlook is None and verdict.more_seeds:
        return f"Continue to the next planned look{suffix}"
    if outlook is None:
        is_constant = verdict.is_open and not any(estimate.se for _, estimate in list_test_estimates(verdict.findings))
        return f"Check that the seed changes the runs: their differences do not vary{suffix}" if is_constant else ""
    test = outlook.test
    test_suffix = f" in {test.measured.words} ({test.pair})" if len(verdict.findings) > 1 else ""
    if not outlook.claims:
        return f"At the last planned look, {describe_expected_precision(verdict, outlook.options)}{test_suffix}{suffix}"
    forecast_text = f"{describe_expected_precision(verdict, outlook.options)}{test_suffix}."
    if outlook.seeds is None:
        return (
            f"{forecast_text} Differences outside the intervals are already "
            f"excluded.{_describe_evaluation_noise(verdict)}"
        )
    confirm = (
        f"Confirm {format_claim_ids(outlook.claims)} on {outlook.seeds} new {name_units_to_add(verdict)} of "
        f"{join_with_conjunction(outlook.variants)}"
    )
    return f"{forecast_text} {confirm}{suffix}"


def describe_expected_precision(verdict: ClaimVerdict, options: Sequence[SeedForecast]) -> str:
    """``10 new seeds (2.7 h) would give about ± 2.0 points``, for options of the claim's outlook."""
    assert verdict.outlook is not None
    seeds_label = f"{'new' if verdict.outlook.claims else 'more'} {name_units_to_add(verdict)}"
    return describe_seed_forecasts(options, _format_half_widths(verdict.outlook, options), seeds_label)


def format_forecast_cell(verdict: ClaimVerdict) -> str:
    """``± 7.0, ± 3.5, ± 2.0 points``, in the order of `NEW_SEED_COUNTS`; a dash for a claim without a confirmation."""
    outlook = verdict.outlook
    return ", ".join(_format_half_widths(outlook, outlook.options)) if outlook and outlook.claims else "-"


def _format_half_widths(outlook: SeedOutlook, options: Sequence[SeedForecast]) -> list[str]:
    """The half width of each option as text. Only the last one has the unit."""
    unit = outlook.test.measured.unit
    name = "points" if unit == SHARE else unit
    inner_unit = name if unit == LOG_RATIO else ""  # a ratio is written in percent
    widths = [
        format_plus_minus(option.half_width, format_in_unit(option.half_width, unit), inner_unit)
        for option in options[:-1]
    ]
    return [*widths, format_plus_minus(options[-1].half_width, format_in_unit(options[-1].half_width, unit), name)]


def format_in_unit(value: float, unit: str, sign: str = "", half_width: float = 0.0) -> str:
    """A share in points with one decimal, like steps and tokens. Other units get three.

    There are more decimals if `half_width`, or without one the value, would look like 0.
    """
    scale = 100 if unit == SHARE else 1
    min_decimals = 1 if unit in (SHARE, STEPS, TOKENS) else 3
    size = abs(half_width or value) * scale
    decimals = next((digits for digits in range(min_decimals, min_decimals + 4) if round(size, digits)), min_decimals)
    return f"{round(value * scale, decimals) + 0.0:{sign}.{decimals}f}"  # adding 0.0 removes the sign of -0.0


def list_timed_commands(verdict: ClaimVerdict) -> list[tuple[str, str]]:
    """The commands of `more_seeds`, each with its time, such as ``about 5 min``, or ""."""
    steps = verdict.more_seeds.steps if verdict.more_seeds else ()
    return [(step.line, format_approximate_time(step.seconds)) for step in steps]


def _describe_evaluation_noise(verdict: ClaimVerdict) -> str:
    width = verdict.deciding.width
    if width is None or width.noise < MIN_NOISE_SHARE:
        return ""
    return f" {width.noise:.0%} of the variance is evaluation noise, which a larger evaluation.final_k would reduce."


def name_units_to_add(verdict: ClaimVerdict) -> str:
    """What must be added: seeds, unless the verdict is about base models that each have several."""
    return "base models" if verdict.needs_new_bases else "seeds"


def format_claim_ids(ids: Sequence[int]) -> str:
    """``claim 3`` or ``claims 3, 6 and 7``."""
    return f"claim{'s' if len(ids) > 1 else ''} {join_with_conjunction(ids)}"
