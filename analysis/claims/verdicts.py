"""The results of a claim and of its tests."""

import math
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from minrl.analysis.claims.catalogue import Claim, ComparisonRequest, HypothesisKind
from minrl.analysis.claims.commands import CommandSequence
from minrl.analysis.claims.decision import ClaimStatus, PValues, decide_claims, format_verdict_label
from minrl.analysis.claims.estimation import EstimatedTest
from minrl.analysis.claims.movement import NO_GAIN, NOT_MOVED
from minrl.analysis.compare.estimator import ComparisonMethod, Doubt, is_interim_look
from minrl.analysis.compare.interval_width import WidthBreakdown
from minrl.analysis.compare.more_seeds import SeedForecast
from minrl.analysis.compare.run_usage import summarize_issues_by_variant
from minrl.analysis.compare.selection import describe_absent_variants, format_axis_suffix
from minrl.analysis.compare.unit_differences import UnitDifferences
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.statistics.means import (
    ALPHA,
    CONFIDENCE_LEVEL,
    Heterogeneity,
    InferenceScope,
    MeanEstimate,
    as_float,
)
from minrl.analysis.statistics.shares import ShareEstimate
from minrl.config.run_names import RunDescription, format_run_descriptions


@dataclass(frozen=True)
class ClaimFinding:
    """The result of one test of a claim.

    request: the test. pairs: the differences of its units.
    status: the verdict of this test alone, uncorrected. measured: None without pairs.
    width: the sources of the interval's width, if `with_width_breakdowns` was used and they are known.
    withheld: the finding with its numbers, if only the origin of its runs prevents a verdict.
    best_axes: the axes on which each variant is at its best value.
    """

    request: ComparisonRequest
    pairs: UnitDifferences
    status: ClaimStatus
    measured: EstimatedTest | None = None
    width: WidthBreakdown | None = None
    withheld: ClaimFinding | None = None
    best_axes: tuple[str, ...] = ()

    @property
    def n(self) -> int:
        """The number of pairs of runs, or without pairs that of the runs on the smaller side."""
        return self.pairs.n

    @property
    def share(self) -> ShareEstimate | None:
        """The estimated share, if this is a test of one and has runs."""
        return None if self.measured is None else self.measured.share

    @property
    def is_welch(self) -> bool:
        return self.pairs.method is ComparisonMethod.welch

    @property
    def effect(self) -> float:
        """The mean difference, in the endpoint's unit; NaN without pairs."""
        return math.nan if self.measured is None else as_float(self.measured.estimate.mean)

    @property
    def interval(self) -> tuple[float, float]:
        """The 95% t interval of the effect; NaN for too few independent units."""
        if self.measured is None or not self.measured.estimate.has_enough_units:
            return math.nan, math.nan
        low, high = self.measured.estimate.interval(CONFIDENCE_LEVEL)
        return as_float(low), as_float(high)

    @property
    def p(self) -> float:
        """The one-sided p-value of the test."""
        return math.nan if self.measured is None else as_float(self.measured.evidence.holds)

    @property
    def p_two_sided(self) -> float:
        """The p-value that tables show next to the 95% interval. It is at most 5% if the interval excludes the limit.

        For superiority it equals the p of `minrl compare`. The other tests have one side, so it is twice the one-sided
        p.
        """
        if self.measured is None:
            return math.nan
        p_values = self.measured.evidence
        has_two_sides = self.request.test in (HypothesisKind.superiority, HypothesisKind.share)
        sides = (p_values.holds, p_values.fails) if has_two_sides else (p_values.holds,)
        return min(1.0, 2 * min(map(as_float, sides)))

    @property
    def bases_differ(self) -> Heterogeneity | None:
        """How much the base models differ, if that is significant at 5%."""
        spread = None if self.measured is None else self.measured.heterogeneity
        return spread if spread is not None and spread.p <= 0.05 else None


@dataclass(frozen=True)
class JointInterval:
    """What a test shows after correction for all tests of its claim and all claims of its question.

    low, high: the joint interval; infinite if the runs give none. status: the verdict of this test at the same level.
    """

    low: float = -math.inf
    high: float = math.inf
    status: ClaimStatus = ClaimStatus.undecided

    @property
    def direction(self) -> int:
        """1 if the difference is shown to be above 0, -1 if below, and 0 if neither is shown."""
        return (self.low > 0) - (self.high < 0)

    @property
    def has_result(self) -> bool:
        return bool(self.direction) or self.status is not ClaimStatus.undecided


@dataclass(frozen=True)
class SeedOutlook:
    """What more seeds would add to a claim.

    options: what each number of new seeds gives for `test`, the claim's test with the least power.
    claims: the ids of the claims that the new seeds test together, including this one. Empty if the new seeds are
    pooled with the old ones.
    seeds: the advised number of new seeds; None if no option is worth it. variants: those that must be trained.
    """

    options: tuple[SeedForecast, ...]
    test: ComparisonRequest
    claims: tuple[int, ...] = ()
    seeds: int | None = None
    variants: tuple[str, ...] = ()

    @property
    def adds_seeds(self) -> bool:
        """Whether it advises seeds that are tested together with the old ones."""
        return self.seeds is not None and not self.claims

    def timed(self, seconds: float) -> SeedOutlook:
        """With the time of each option. seconds: for one seed; 0 if unknown."""
        return replace(
            self, options=tuple(replace(option, seconds=seconds * option.seeds or None) for option in self.options)
        )


@dataclass(frozen=True, kw_only=True)
class _Result:
    """A claim, its tests and the decision.

    p: of the best supported statement, corrected for all `family` claims of the question (`analysis.claims.decision`);
    NaN if the claim was not tested.
    level: the level at which each statement about the claim is tested.
    confirms: the ids of all claims that the runs confirm (`analysis.claims.confirmations`); empty in an ordinary study.
    doubt: why the claim does not have the verdict that the intervals alone would give.
    gain: the tests of the gain on which the claim rests, if its file names one.
    """

    claim: Claim
    status: ClaimStatus = ClaimStatus.not_tested
    findings: tuple[ClaimFinding, ...]
    beside: tuple[ClaimFinding, ...]
    p: float = math.nan
    family: int = 1
    level: float = math.nan
    confirms: tuple[int, ...] = ()
    doubt: Doubt | None = None
    gain: tuple[ClaimFinding, ...] = ()


@dataclass(frozen=True, kw_only=True)
class _TestedRuns:
    """The runs on which a claim is tested.

    kinds: the models and tasks of the runs.
    diverged, stopped: for each role, the number of such runs and of all runs.
    tuned: the settings at which each variant has its best value, from `minrl tune` or from an axis.
    """

    sweeps: tuple[str, ...]
    kinds: tuple[RunDescription, ...]
    diverged: Mapping[str, tuple[int, int]]
    stopped: Mapping[str, tuple[int, int]]
    tuned: tuple[str, ...] = ()


@dataclass(frozen=True, kw_only=True)
class _Sensitivity:
    """The verdicts that other ways of comparing the runs give.

    at_budgets: the verdicts at other budgets that differ from this one (`analysis.claims.budgets`).
    by_value: the verdicts at each value of each axis that the claim does not name (`analysis.claims.sensitivity`).
    """

    at_budgets: Mapping[XAxis, ClaimVerdict] = field(default_factory=dict)
    by_value: Mapping[str, Mapping[str, ClaimStatus]] = field(default_factory=dict)


@dataclass(frozen=True, kw_only=True)
class _NextRuns:
    """The runs that would test or decide a claim.

    to_run: what creates the missing runs. lines_to_add: the missing variants, as lines of a sweep file.
    more_seeds: the commands that train and test more seeds, if any.
    unfinished: the claim is undecided and its sweep has trials left. `more_seeds` then resumes the sweep.
    outlook: what more seeds would add to an undecided claim (`analysis.claims.outlook`).
    needed: how many units a study needs to find the smallest relevant difference, by the observed spread and by its
    upper bound. None if 10,000 are not enough or the spread is unknown. It is only for files: readers
    get `outlook`.
    """

    to_run: str = ""
    lines_to_add: tuple[str, ...] = ()
    more_seeds: CommandSequence | None = None
    unfinished: bool = False
    outlook: SeedOutlook | None = None
    needed: tuple[int, int] | None = None


# A dataclass takes the fields of its last base class first.
@dataclass(frozen=True, kw_only=True)
class ClaimVerdict(_NextRuns, _Sensitivity, _TestedRuns, _Result):
    """A claim with its result. The base classes describe the fields."""

    @property
    def marks(self) -> str:
        """``raft: 2 diverged``: the runs of the claim's tests that are not complete or not used; "" if none."""
        return "; ".join(
            dict.fromkeys(
                mark for finding in self.findings for mark in summarize_issues_by_variant(finding.pairs.accounts)
            )
        )

    @property
    def label(self) -> str:
        """The verdict as shown to readers."""
        return format_verdict_label(self.status, self.claim, self.deciding.request)

    @property
    def budgets(self) -> dict[XAxis, ClaimStatus]:
        """The status of each verdict in `at_budgets`."""
        return {budget: other.status for budget, other in self.at_budgets.items()}

    def joint(self, finding: ClaimFinding) -> JointInterval:
        """What one of `findings` shows. The intervals of all tests of a question hold together with 95%."""
        if finding.measured is None or self.status is ClaimStatus.not_tested:
            return JointInterval()
        return compute_joint_interval(finding.request, finding.measured.estimate, self.family * len(self.findings))

    @property
    def is_open(self) -> bool:
        """Whether more seeds could decide the claim. They do not remove a doubt."""
        return self.status is ClaimStatus.undecided and self.doubt is None

    @property
    def has_not_moved(self) -> bool:
        """Whether the claim is not tested because its variants are still like the base model."""
        return any(NOT_MOVED in finding.pairs.conditions for finding in self.findings)

    @property
    def lacks_gain(self) -> bool:
        """Whether the claim is not tested because no gain from training is shown."""
        return any(NO_GAIN in finding.pairs.conditions for finding in self.findings)

    @property
    def awaits_gain(self) -> bool:
        """Whether it `lacks_gain`, but more seeds could still show one."""
        statuses = {finding.status for finding in self.gain} - {ClaimStatus.supported}
        return self.lacks_gain and statuses == {ClaimStatus.undecided}

    @property
    def note(self) -> str:
        """What the claims file says about this verdict; "" if nothing."""
        return self.claim.notes.get(self.status, "")

    @property
    def has_few_units(self) -> bool:
        """Whether there are too few units for a test and for an estimate of the spread."""
        return any(
            finding.measured is not None and not finding.measured.estimate.has_enough_units for finding in self.findings
        )

    @property
    def is_about_recipe(self) -> bool:
        return any(
            finding.measured is not None and finding.measured.about is InferenceScope.recipe
            for finding in self.findings
        )

    @property
    def needs_new_bases(self) -> bool:
        """Whether base models are the units, and new seeds would start from the same ones."""
        return self.is_about_recipe and any(
            len(set(finding.pairs.bases)) < len(finding.pairs.bases) for finding in self.findings
        )

    @property
    def is_interim(self) -> bool:
        """Whether the study has planned looks left."""
        return self.deciding.measured is not None and is_interim_look(self.deciding.measured.estimate, self.deciding.n)

    @property
    def deciding(self) -> ClaimFinding:
        """The test that decides: the clearest one if one test is enough for the verdict, otherwise the weakest."""
        tested = [finding for finding in self.findings if finding.measured is not None]
        if not tested:
            return self.findings[0]
        if self.status is ClaimStatus.contradicted:
            return min(
                tested,
                key=lambda finding: (
                    finding.status is not ClaimStatus.contradicted,
                    float(_get_p_values(finding).fails),
                ),
            )
        if self.status in (ClaimStatus.irrelevant, ClaimStatus.partial):
            return min(tested, key=lambda finding: float(_get_p_values(finding).negligible))
        with_value = [finding for finding in tested if finding.share is None or not math.isnan(finding.share.value)]
        return max(with_value or tested, key=lambda finding: finding.p)

    @property
    def missing(self) -> tuple[str, ...]:
        """The runs that the claim lacks: one line per set of variants, with the settings where they are missing."""
        absent: dict[str, dict[str, None]] = {}
        for finding in self.findings:
            absent.setdefault(format_axis_suffix(finding.request.at), {}).update(dict.fromkeys(finding.pairs.absent))
        suffixes_by_variants: dict[tuple[str, ...], list[str]] = {}
        for axis_suffix, labels in absent.items():
            suffixes_by_variants.setdefault(tuple(labels), []).append(axis_suffix)
        lines = [
            describe_absent_variants(labels, " and".join(axis_suffix))
            for labels, axis_suffix in suffixes_by_variants.items()
            if labels
        ]
        others = [
            finding.pairs.missing for finding in self.findings if finding.pairs.missing and not finding.pairs.absent
        ]
        return tuple(dict.fromkeys([*lines, *others]))

    @property
    def of(self) -> str:
        """A description of the claim's runs, "" if nothing is known about them."""
        return format_run_descriptions(self.kinds)


def list_test_estimates(findings: Sequence[ClaimFinding]) -> list[tuple[ComparisonRequest, MeanEstimate]]:
    """The tests that have runs, each with its estimate."""
    return [(finding.request, finding.measured.estimate) for finding in findings if finding.measured]


def compute_joint_interval(test: ComparisonRequest, estimate: MeanEstimate, num_tests: int) -> JointInterval:
    """What a test shows after correction for `num_tests` tests. The interval also covers those of its checks."""
    alpha = ALPHA / num_tests
    # Equal differences have a single point as their interval. It only counts if their p is small enough.
    is_exact = as_float(estimate.se) > 0 or as_float(estimate.looks.adjust_p_values(0.5**estimate.n)) <= alpha / 2
    if not estimate.has_enough_units or not is_exact:
        return JointInterval()
    low, high = map(as_float, estimate.interval(1 - alpha))
    for check in estimate.checks:
        lower, higher = map(as_float, check.estimate.interval(1 - alpha))
        if check.is_for_sign:  # its values may have another unit, so it only decides whether 0 is excluded
            lower = low if lower > 0 else 0.0
            higher = high if higher < 0 else 0.0
        if check.above:
            low = min(low, lower)
        if check.below:
            high = max(high, higher)
    return JointInterval(low, high, decide_claims([[(test, estimate)]], num_tests).status(0))


def _get_p_values(finding: ClaimFinding) -> PValues:
    assert finding.measured is not None
    return finding.measured.evidence


def format_verdict_counts(verdicts: Sequence[ClaimVerdict]) -> list[tuple[ClaimStatus, str]]:
    """``4 supported`` for each label that occurs, with its status, in the order of `ClaimStatus`."""
    counts = Counter((verdict.status, verdict.label) for verdict in verdicts)
    order = sorted(counts, key=lambda key: (list(ClaimStatus).index(key[0]), -counts[key], key[1]))
    return [(status, f"{counts[status, name]} {name}") for status, name in order]


def describe_tested_runs(verdicts: Sequence[ClaimVerdict]) -> str:
    """A description of the runs behind all verdicts."""
    description = format_run_descriptions(kind for verdict in verdicts for kind in verdict.kinds)
    if description and all(verdict.tuned for verdict in verdicts):
        return f"{description}; {' and '.join(verdicts[0].tuned)} tuned for each variant"
    return description


def verdict_column_heading(verdicts: Sequence[ClaimVerdict]) -> str:
    """The header of the column of verdicts."""
    return verdict_heading_for_models(kind for verdict in verdicts for kind in verdict.kinds)


def verdict_heading_for_models(kinds: Iterable[RunDescription]) -> str:
    """`verdict_column_heading` for runs of these kinds. Results of a toy model are no evidence about other models."""
    return "on the toy task" if are_toy_models(kinds) else "on these runs"


def are_toy_models(kinds: Iterable[RunDescription]) -> bool:
    """Whether all of these runs train a toy model."""
    return {kind.is_toy for kind in kinds if kind.model} == {True}
