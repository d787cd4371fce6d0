"""Asks `advise_seeds` what undecided claims need, and describes this next step.

A sweep that records its looks gets more seeds, and keeps those that it has. Otherwise, or if only a smaller correction
gives enough power, new seeds are tested on their own, as a confirmation. Its claims are named before it is trained, and
it is corrected for these claims only. `benchmarks/following_advice.py` measures the error rate of confirmations.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from math import isnan

from minrl.analysis.claims.advice import CommandAdvisor
from minrl.analysis.claims.catalogue import ComparisonRequest, HypothesisKind
from minrl.analysis.claims.decision import per_claim_alpha
from minrl.analysis.claims.verdicts import ClaimFinding, ClaimVerdict, SeedOutlook, list_test_estimates
from minrl.analysis.compare.more_seeds import (
    NEW_SEED_COUNTS,
    SeedAdvice,
    SeedForecast,
    SeedQuestion,
    advise_seeds,
    can_pool_new_seeds,
    describe_seed_forecasts,
    format_plus_minus,
    has_variance_estimate,
)
from minrl.analysis.compare.run_usage import join_with_conjunction
from minrl.analysis.measures.cost import format_approximate_time
from minrl.analysis.measures.endpoints import LOG_RATIO, SHARE, STEPS, TOKENS
from minrl.analysis.runs.archive import ARCHIVE_SUFFIX
from minrl.analysis.statistics.means import MeanEstimate, as_float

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
            self.tests, key=lambda pair: advise_seeds(self._ask(pair[0], pair[1], 1), pooled=False).options[-1].chance
        )

    def advise(self, family_size: int, pooled: bool = False, counts: Sequence[int] = NEW_SEED_COUNTS) -> SeedAdvice:
        """The advice for the weakest test, after correction for `family_size` claims."""
        advice = advise_seeds(self._ask(*self.weakest, family_size), pooled, counts=counts)
        return replace(advice, seeds=None) if self.is_confirmation else advice

    def _ask(self, test: ComparisonRequest, estimate: MeanEstimate, family_size: int) -> SeedQuestion:
        assert test.relevant is not None
        alphas = per_claim_alpha(family_size), per_claim_alpha(self.family)
        return SeedQuestion(estimate, test.relevant, *alphas, test.test is HypothesisKind.equivalence, bases=self.bases)


def plan_confirmation(undecided: Sequence[UndecidedClaim]) -> dict[int, SeedOutlook]:
    """The outlook of each claim, by id, for claims that one sweep can confirm together.

    The confirmation has as many claims as possible, so that each has a power of `MIN_USEFUL_POWER` with the most seeds.
    It has the fewest seeds that give each of them a power of `TARGET_POWER`, or else the most. The power of any other
    claim is the one that it would have if it were added.
    """
    confirmable: list[UndecidedClaim] = []
    for question in {claim.question for claim in undecided}:
        confirmable += _select_confirmable([claim for claim in undecided if claim.question == question])
    ids = {claim.id for claim in confirmable}
    advice = {
        claim.id: claim.advise(
            len({claim.id, *(other.id for other in confirmable if other.question == claim.question)})
        )
        for claim in undecided
    }
    seeds = max((advice[claim_id].seeds or 0 for claim_id in ids), default=0)
    return {
        claim.id: SeedOutlook(
            advice[claim.id].options,
            claim.weakest[0],
            tuple(sorted({*ids, claim.id})),
            seeds if claim.id in ids else None,
        )
        for claim in undecided
    }


def _select_confirmable(question: Sequence[UndecidedClaim]) -> list[UndecidedClaim]:
    """The largest set of a question's claims for which new seeds are advised, after correction for the set."""
    for size in range(len(question), 0, -1):
        advised = [(advice.options[-1].chance, claim) for claim in question if (advice := claim.advise(size)).seeds]
        if len(advised) >= size:
            return [claim for _, claim in sorted(advised, key=lambda pair: -pair[0])[:size]]
    return []


def with_outlooks(verdicts: Sequence[ClaimVerdict], advisor: CommandAdvisor) -> list[ClaimVerdict]:
    """Adds `outlook`, and `more_seeds` where new seeds are worth it. Claims of one sweep share these seeds."""
    by_id = {verdict.claim.id: verdict for verdict in verdicts}
    groups: dict[tuple[int, bool], list[UndecidedClaim]] = {}
    for verdict in verdicts:
        if (undecided := _as_undecided_claim(verdict)) is None:
            continue
        if not verdict.is_interim:
            key = id(advisor.find_extendable_sweep(verdict)), verdict.is_about_recipe
            groups.setdefault(key, []).append(undecided)
        elif undecided.bases == 1:  # looks count seeds, and a pooled estimate counts seeds times base models
            test, estimate = undecided.weakest
            num_seeds = max(estimate.looks.sizes) - verdict.deciding.n
            last_look = SeedOutlook(undecided.advise(verdict.family, True, [num_seeds]).options, test, seeds=num_seeds)
            seconds = advisor.seconds_per_seed([verdict], whole=True)
            by_id[undecided.id] = replace(verdict, outlook=last_look.timed(seconds))
    for group in groups.values():
        by_id |= _advise_added_seeds(group, by_id, advisor) or _advise_confirmation(group, by_id, advisor)
    return list(by_id.values())


def _advise_added_seeds(
    group: Sequence[UndecidedClaim], by_id: Mapping[int, ClaimVerdict], advisor: CommandAdvisor
) -> dict[int, ClaimVerdict]:
    """The verdicts with the seeds to add to their sweep; empty if that is not possible, or worth it for no claim."""
    first = by_id[group[0].id]
    sweep = advisor.find_extendable_sweep(first)
    # A confirmation can start from an archive alone.
    if sweep is None or not can_pool_new_seeds(sweep) or sweep.source.endswith(ARCHIVE_SUFFIX):
        return {}
    advice = {claim.id: claim.advise(claim.family, pooled=True) for claim in group}
    seeds = max(each.seeds or 0 for each in advice.values())
    if not seeds:
        return {}
    seconds, commands = advisor.seconds_per_seed([first], whole=True), advisor.build_more_seeds_commands(sweep, seeds)
    advised = {}
    for claim in group:
        is_worth = advice[claim.id].seeds is not None
        outlook = SeedOutlook(advice[claim.id].options, claim.weakest[0], seeds=seeds if is_worth else None)
        advised[claim.id] = replace(
            by_id[claim.id], outlook=outlook.timed(seconds), more_seeds=commands if is_worth else None
        )
    return advised


def _advise_confirmation(
    group: Sequence[UndecidedClaim], by_id: Mapping[int, ClaimVerdict], advisor: CommandAdvisor
) -> dict[int, ClaimVerdict]:
    advised = {}
    for claim_id, outlook in plan_confirmation(group).items():
        joint = [by_id[other_id] for other_id in outlook.claims]
        planned = replace(outlook.timed(advisor.seconds_per_seed(joint)), variants=advisor.variants(joint))
        commands = None if outlook.seeds is None else advisor.build_confirm_commands(joint, outlook.seeds)
        advised[claim_id] = replace(by_id[claim_id], outlook=planned, more_seeds=commands)
    return advised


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
    if verdict.is_interim:
        return f"At the last planned look, {describe_expected_precision(verdict, outlook.options)}{test_suffix}{suffix}"
    forecast_text = f"{describe_expected_precision(verdict, outlook.options)}{test_suffix}."
    if outlook.seeds is None:
        return (
            f"{forecast_text} Differences outside the intervals are already "
            f"excluded.{_describe_evaluation_noise(verdict)}"
        )
    if not outlook.claims:
        return f"{forecast_text} Add {outlook.seeds} {name_units_to_add(verdict)}{suffix}"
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
    """``± 7.0, ± 3.5, ± 2.0 points``, in the order of `NEW_SEED_COUNTS`; a dash for a claim without these options."""
    outlook = verdict.outlook
    return ", ".join(_format_half_widths(outlook, outlook.options)) if outlook and not verdict.is_interim else "-"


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
