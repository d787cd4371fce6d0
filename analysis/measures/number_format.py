"""Writes numbers with as many digits as their metric needs."""

from collections.abc import Iterable
from math import isfinite, isnan

from minrl.core.values import format_rounded

TINY_SCALE = 0.001  # smaller values are written with an exponent
LARGE_SCALE = 10.0  # percentages and lengths need fewer decimals than shares


def compute_display_scale(values: Iterable[float], is_score: bool = True) -> float:
    """The scale of these values for `format_metric_value`. is_score: values above 1 are percentages."""
    largest = max((abs(value) for value in values if isfinite(value)), default=0.0)
    return max(largest, LARGE_SCALE) if is_score and largest > 1 else largest


def format_metric_value(value: float, scale: float, digits: int = 4, sign: str = "") -> str:
    """`value` as text; a dash for NaN.

    scale: the size of the metric's values, so that a column has one form. 1 stands for a share, which gets `digits`
    decimals. sign: "+" for a difference.
    """
    if isnan(value):
        return "-"
    if 0 < scale < TINY_SCALE:
        return f"{value:{sign}.2e}" if value else f"{0:{sign}}"
    if scale >= 1000:
        decimals = 1
    elif scale >= LARGE_SCALE:
        decimals = 2
    elif 0 < scale < 0.01:
        decimals = digits + 2
    else:
        decimals = digits
    return f"{value:{sign}.{decimals}f}"


def format_share_in_points(share: float) -> str:
    """``39.8`` for 0.398; a dash for NaN."""
    return "-" if isnan(share) else format_rounded(100 * share, 1)
