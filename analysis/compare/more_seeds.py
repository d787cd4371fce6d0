"""What new seeds would give: the width of their interval, and their power at a stated difference.

Both come from the observed spread alone. A forecast from the observed difference rewards luck: among equal variants,
the one that leads looks promising, although new seeds show a difference in only 5% of such studies.

New seeds are tested on their own. The old runs then only choose what to test, and the new test keeps its error rate.
They are pooled with the old ones only if the looks were planned.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from math import exp, lgamma, sqrt

from scipy.special import stdtrit

from minrl.analysis.compare.difference import PLUS_MINUS, PairedDifference
from minrl.analysis.compare.percentage_points import format_in_points, get_display_unit, percentage_point_size
from minrl.analysis.compare.run_usage import join_with_conjunction
from minrl.analysis.measures.endpoints import LOG_RATIO
from minrl.analysis.statistics.looks import ONE_LOOK, PlannedLooks
from minrl.analysis.statistics.means import ALPHA, MIN_UNITS, MeanEstimate, as_float
from minrl.analysis.statistics.power import equivalence_test_power, t_test_power
from minrl.core.durations import format_rough_duration

NEW_SEED_COUNTS = (3, 5, 10)  # the numbers of new seeds that minrl considers
MIN_USEFUL_POWER = 0.5  # new seeds are advised only if they have at least this power
MAX_WIDTH_RATIO = 0.8  # they must also shrink the interval to this share; otherwise they are only a second try
DEFAULT_EFFECT_POINTS = (
    2  # without a margin, the power for an accuracy is calculated at a difference of this many points
)


@dataclass(frozen=True)
class SeedForecast:
    """What this many new seeds of both sides would give. The fields are keys of `minrl compare --json`.

    chance: their power if the truth is `difference` away from the tested limit. seconds: None if not known.
    half_width: the expected half of their 95% interval.
    """

    seeds: int
    chance: float
    seconds: float | None
    difference: float
    half_width: float


@dataclass(frozen=True)
class StudyDesign:
    """A planned study: its true standard error, its degrees of freedom, and its looks."""

    se: float
    df: float
    looks: PlannedLooks = ONE_LOOK

    def half_width(self, alpha: float = ALPHA / 2) -> float:
        """The expected half width of the interval that misses on each side with probability `alpha`."""
        return float(stdtrit(self.df, 1 - self.looks.nominal_alpha(alpha))) * self.se * _sd_bias_factor(self.df)

    def power(self, difference: float, alpha: float, is_equivalence: bool = False) -> float:
        """The power of a one-sided test at this true difference. For equivalence it is the margin; the truth is 0."""
        n, alpha = round(self.df) + 1, self.looks.nominal_alpha(alpha)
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
    return estimate.df >= MIN_UNITS - 1 and bool(estimate.se)


def design_follow_up(estimate: MeanEstimate, num_seeds: int, pooled: bool = False, bases: int = 1) -> StudyDesign:
    """Plans a study of `num_seeds` new seeds that vary like those of `estimate`, each on `bases` base models.

    pooled: they are tested together with the old ones, at a planned look.
    """
    sd = as_float(estimate.sd) / _sd_bias_factor(estimate.df)
    if pooled:
        return StudyDesign(sd / sqrt(estimate.n + num_seeds * bases), estimate.df + num_seeds * bases, estimate.looks)
    return StudyDesign(sd / sqrt(num_seeds * bases), (num_seeds - 1) * bases)


def narrows_interval(
    follow_up: StudyDesign, estimate: MeanEstimate, alpha: float = ALPHA / 2, alpha_now: float = ALPHA / 2
) -> bool:
    """Whether the new interval is clearly narrower than the present one, each at the level of its own test."""
    return follow_up.half_width(alpha) <= MAX_WIDTH_RATIO * as_float(
        estimate.interval(1 - 2 * alpha_now)[1] - estimate.mean
    )


def forecast_new_seeds(
    difference: PairedDifference,
    seconds: float | None,
    margin: float = 0.0,
    alpha: float = ALPHA / 2,
    pooled: bool = False,
) -> tuple[SeedForecast, ...]:
    """Forecasts power and interval width for each of `NEW_SEED_COUNTS`; empty if the spread is not known.

    seconds: for one seed of both sides. alpha: the level of the one-sided test.
    The power is computed at the difference `margin`. Without one, it is `DEFAULT_EFFECT_POINTS` for an accuracy, and
    otherwise the standard deviation of a pair's difference.
    """
    if difference.estimate is None or not has_variance_estimate(difference.estimate):
        return ()
    point_size = percentage_point_size(difference)
    effect_size = abs(margin) or (
        as_float(difference.estimate.sd) if point_size is None else DEFAULT_EFFECT_POINTS * point_size
    )
    designs = {num_seeds: design_follow_up(difference.estimate, num_seeds, pooled) for num_seeds in NEW_SEED_COUNTS}
    return tuple(
        SeedForecast(
            num_seeds,
            follow_up.power(effect_size, alpha),
            seconds * num_seeds if seconds else None,
            effect_size,
            follow_up.half_width(),
        )
        for num_seeds, follow_up in designs.items()
    )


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


def describe_largest_forecast(difference: PairedDifference, options: Sequence[SeedForecast], seeds_label: str) -> str:
    """Describes the interval that the option with the most seeds would give."""
    half_width = options[-1].half_width
    return describe_seed_forecasts(
        options[-1:],
        [format_plus_minus(half_width, format_in_points(difference, half_width, ""), get_display_unit(difference))],
        seeds_label,
    )
