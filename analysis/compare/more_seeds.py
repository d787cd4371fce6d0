"""How many more seeds a question needs: `advise_seeds`, for comparisons, claims and the gate.

Its forecasts come from the observed spread alone. A forecast from the observed difference rewards luck: among equal
variants, the one that leads looks promising, although new seeds show a difference in only 5% of such studies.

New seeds join the old ones if minrl can correct p for the second look. Otherwise they are tested on their own: the old
runs then only choose what to test, and the new test keeps its error rate.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from math import exp, lgamma, sqrt

from scipy.special import stdtrit

from minrl.analysis.compare.difference import PLUS_MINUS
from minrl.analysis.compare.estimator import is_interim_look
from minrl.analysis.compare.run_usage import join_with_conjunction
from minrl.analysis.measures.endpoints import LOG_RATIO
from minrl.analysis.runs import Runs
from minrl.analysis.statistics.looks import ONE_LOOK, PlannedLooks
from minrl.analysis.statistics.means import ALPHA, MIN_UNITS, MeanEstimate, as_float
from minrl.analysis.statistics.power import TARGET_POWER, equivalence_test_power, t_test_power
from minrl.core.durations import format_rough_duration
from minrl.records.plan import EMPTY_PLAN

NEW_SEED_COUNTS = (3, 5, 10)  # the numbers of new seeds that minrl considers
MIN_USEFUL_POWER = 0.5  # new seeds are advised only if they have at least this power
MAX_WIDTH_RATIO = 0.8  # they must also shrink the interval to this share; otherwise they are only a second try


@dataclass(frozen=True)
class SeedForecast:
    """What this many new seeds of both sides would give. The fields are keys of `minrl compare --json`.

    chance: their power if the truth is `difference` away from the tested limit. seconds: None if not known.
    half_width: the expected half of the 95% interval. pooled: they are tested together with the present seeds.
    """

    seeds: int
    chance: float
    seconds: float | None
    difference: float
    half_width: float
    pooled: bool = False


@dataclass(frozen=True)
class SeedQuestion:
    """What more seeds must show about an estimate that `has_variance_estimate`.

    difference: how far the truth is from the tested limit; for equivalence, the margin.
    alpha: the level of the one-sided test. alpha_now: that of the present test, if it is another.
    min_power: with less, the seeds are not worth it. bases: how many base models each seed is trained on.
    """

    estimate: MeanEstimate
    difference: float
    alpha: float = ALPHA / 2
    alpha_now: float | None = None
    is_equivalence: bool = False
    min_power: float = MIN_USEFUL_POWER
    bases: int = 1


@dataclass(frozen=True)
class SeedAdvice:
    """options: a forecast for each number of new seeds. seeds: the advised number; None if none is worth it."""

    options: tuple[SeedForecast, ...]
    seeds: int | None

    @property
    def shown(self) -> SeedForecast:
        """The advised option, or else the one with the most seeds."""
        return next((option for option in self.options if option.seeds == self.seeds), self.options[-1])


@dataclass(frozen=True)
class StudyDesign:
    """A planned study: its true standard error, its degrees of freedom, and its planned looks.

    num_tests: those at unplanned looks, including its own. The power assumes Bonferroni's correction for them, which
    is slightly stricter than the real one.
    """

    se: float
    df: float
    looks: PlannedLooks = ONE_LOOK
    num_tests: int = 1

    def half_width(self, alpha: float = ALPHA / 2) -> float:
        """The expected half width of the interval that misses on each side with probability `alpha`."""
        return float(stdtrit(self.df, 1 - self.looks.nominal_alpha(alpha))) * self.se * _sd_bias_factor(self.df)

    def power(self, difference: float, alpha: float, is_equivalence: bool = False) -> float:
        """The power of a one-sided test at this true difference. For equivalence it is the margin; the truth is 0."""
        n, alpha = round(self.df) + 1, self.looks.nominal_alpha(alpha) / self.num_tests
        sd = self.se * sqrt(n)
        return (
            equivalence_test_power(0.0, sd, difference, n, alpha)
            if is_equivalence
            else t_test_power(difference, sd, n, alpha)
        )


def _sd_bias_factor(df: float) -> float:
    """The mean of an observed standard deviation if the true one is 1."""
    return sqrt(2 / df) * exp(lgamma((df + 1) / 2) - lgamma(df / 2))


def has_variance_estimate(estimate: MeanEstimate) -> bool:
    """Whether the runs show how much new ones would vary."""
    return estimate.df >= MIN_UNITS - 1 and bool(estimate.se) and bool(estimate.sd)


def design_follow_up(estimate: MeanEstimate, num_seeds: int, pooled: bool = False, bases: int = 1) -> StudyDesign:
    """Plans a study of `num_seeds` new seeds that vary like those of `estimate`, each on `bases` base models.

    pooled: they are tested together with the old ones.
    """
    sd, looks, added = as_float(estimate.sd) / _sd_bias_factor(estimate.df), estimate.looks, num_seeds * bases
    if not pooled:
        return StudyDesign(sd / sqrt(added), added - bases)
    num_looks = 1 if is_interim_look(estimate, estimate.n) else 1 + max(1, len(looks.taken))
    num_tests = num_looks * looks.num_lengths * looks.num_tries
    return StudyDesign(sd / sqrt(estimate.n + added), estimate.df + added, looks, num_tests)


def advise_seeds(
    question: SeedQuestion, pooled: bool, seconds: float | None = None, counts: Sequence[int] = NEW_SEED_COUNTS
) -> SeedAdvice:
    """The fewest new seeds that have `TARGET_POWER`, or else the most. They must clearly narrow the interval.

    pooled: they are tested together with the present seeds. seconds: the time of one seed.
    """
    estimate, alpha = question.estimate, question.alpha
    present_width = as_float(estimate.interval(1 - 2 * (question.alpha_now or alpha))[1] - estimate.mean)
    options, useful = [], []
    for count in counts:
        design = design_follow_up(estimate, count, pooled, question.bases)
        power = design.power(question.difference, alpha, question.is_equivalence)
        time = seconds * count if seconds else None
        options.append(SeedForecast(count, power, time, question.difference, design.half_width(), pooled))
        is_enough = power >= (question.min_power if count == counts[-1] else TARGET_POWER)
        if is_enough and design.half_width(alpha) <= MAX_WIDTH_RATIO * present_width:
            useful.append(count)
    return SeedAdvice(tuple(options), min(useful, default=None))


def can_pool_new_seeds(source: Runs) -> bool:
    """Whether ``--add-seeds`` records a look at these runs. A sweep with planned looks has spent its error rate."""
    return source.are_trials and "submission" in (source.plan or EMPTY_PLAN) and not source.looks


def choose_next_seeds(source: Runs, num_seeds: int) -> range:
    """The next unused seeds. The plan also lists those that `--only-seeds` has left out."""
    first = max([int(source.runs["seed"].max()), *(source.plan or EMPTY_PLAN).get("seeds", ())]) + 1
    return range(first, first + num_seeds)


def describe_seed_forecasts(
    options: Sequence[SeedForecast], widths: Sequence[str], seeds_label: str = "new seeds"
) -> str:
    """``10 new seeds (2.7 h) would give about ± 2.0 points``, or ``3, 5 or 10 new seeds ...`` with a width for each."""
    times = [format_rough_duration(option.seconds) for option in options if option.seconds]
    time = (
        f" ({join_with_conjunction(times, 'or')})"
        if any(round((option.seconds or 0) / 60) for option in options)
        else ""
    )
    counts = join_with_conjunction((option.seeds for option in options), "or")
    return f"{counts} {seeds_label}{time} would give about {join_with_conjunction(widths, 'or')}"


def format_plus_minus(half_width: float, formatted: str, unit: str) -> str:
    """``± 2.0 points``, or ``± 25%`` for a ratio. formatted: the half width as a number in `unit`."""
    return (
        f"{PLUS_MINUS} {exp(half_width) - 1:.0%}" if unit == LOG_RATIO else f"{PLUS_MINUS} {formatted} {unit}".strip()
    )
