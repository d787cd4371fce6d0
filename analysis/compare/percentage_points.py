"""Writes differences of scores in points: 0.037 of an accuracy is 3.7 points."""

from __future__ import annotations

from math import isfinite

from minrl.analysis.compare.difference import PairedDifference, format_in_metric_scale
from minrl.analysis.measures.endpoints import SHARE, get_endpoint
from minrl.analysis.measures.headlines import classify_metric, is_accuracy
from minrl.analysis.measures.metric_aliases import split_into_word_set


def percentage_point_size(difference: PairedDifference) -> float | None:
    """The size of one point: 0.01 for an accuracy as a share, and 1 for one in percent. None for other metrics."""
    if difference.unit == SHARE:
        return 0.01
    if difference.unit or not is_accuracy(classify_metric(get_endpoint(difference.metric).key)):
        return None
    largest = max((abs(value) for value in difference.by_run.values() if isfinite(value)), default=0.0)
    if largest <= 1 and ("%" in difference.metric or split_into_word_set(difference.metric) & {"pct", "percent"}):
        return None  # small percentages, or shares such as ``accuracy_at_1pct``
    if largest <= 1:
        return 0.01
    if largest <= 100:
        return 1.0
    return None


def get_display_unit(difference: PairedDifference) -> str:
    """The unit of `format_in_points`; "" if the metric has none."""
    return difference.unit if percentage_point_size(difference) is None else "points"


def format_in_points(difference: PairedDifference, value: float, sign: str = "+") -> str:
    """Formats an accuracy in points, with one decimal, or two if it would look like 0.

    Other metrics keep their unit.
    """
    if (point_size := percentage_point_size(difference)) is None:
        return format_in_metric_scale(difference, value, 3, sign)
    points = value / point_size
    decimals = 2 if 0.005 <= abs(points) < 0.05 else 1
    return f"{points:{sign}.{decimals}f}"
