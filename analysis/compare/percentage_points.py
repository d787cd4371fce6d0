"""Writes differences of scores in points: 0.037 of an accuracy is 3.7 points."""

from __future__ import annotations

from math import isfinite

from minrl.analysis.compare.difference import PairedDifference, format_effect_with_error, format_in_metric_scale
from minrl.analysis.measures.endpoints import SHARE, get_endpoint
from minrl.analysis.measures.headlines import classify_metric, is_accuracy
from minrl.analysis.measures.metric_aliases import split_into_word_set
from minrl.analysis.measures.number_format import format_share_in_points


def percentage_point_size(difference: PairedDifference) -> float | None:
    """The size of one point: 0.01 for an accuracy as a share, and 1 for one in percent. None for other metrics."""
    if difference.unit == SHARE:
        return 0.01
    if difference.unit or difference.definition.is_mean_score:
        return None
    if not is_accuracy(classify_metric(get_endpoint(difference.metric).key)):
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


def is_share_of_correct(difference: PairedDifference) -> bool:
    """Whether the values are accuracies between 0 and 1, which tables multiply by 100."""
    return difference.scale <= 1 and percentage_point_size(difference) == 0.01


def format_table_number(difference: PairedDifference, value: float, digits: int = 4, sign: str = "+") -> str:
    """Like `format_in_metric_scale`, but an accuracy is in points, with the same precision."""
    if is_share_of_correct(difference):
        return format_share_in_points(value, digits, sign)
    return format_in_metric_scale(difference, value, digits, sign)


def format_table_effect(difference: PairedDifference, digits: int = 3) -> str:
    """Like `format_effect_with_error`, but an accuracy is in points: ``+1.8 ± 0.8``."""
    return format_effect_with_error(difference, digits, format_table_number)


def format_points_suffix(difference: PairedDifference) -> str:
    """The word that follows `format_table_number` in a sentence, with its space. Empty for other metrics."""
    return " points" if is_share_of_correct(difference) else ""


def add_table_unit(heading: str, difference: PairedDifference) -> str:
    """The heading with the unit of `format_table_number`, if there is one."""
    unit = "points" if is_share_of_correct(difference) else difference.unit
    return f"{heading}, {unit}" if unit else heading
