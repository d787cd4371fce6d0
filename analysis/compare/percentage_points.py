"""Writes differences of scores in points: 0.037 of an accuracy is 3.7 points."""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from math import isfinite

from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.difference import PairedDifference
from minrl.analysis.measures.endpoints import LOG_RATIO, SHARE, Endpoint, get_endpoint
from minrl.analysis.measures.headlines import classify_metric, is_accuracy
from minrl.analysis.measures.name_words import is_named_in_percent
from minrl.analysis.measures.number_format import format_metric_value
from minrl.core.values import format_rounded


@dataclass(frozen=True)
class NumberFormat:
    """Writes all numbers of one endpoint in the same unit: accuracies in percent, and their differences in points.

    point_size: 0.01 for an accuracy as a share, and 1 for one in percent. Other metrics have None, and keep their unit.
    scale: the size of the values, for `format_metric_value`.
    """

    point_size: float | None = None
    scale: float = 1.0
    metric_unit: str = ""

    @property
    def unit(self) -> str:
        """The unit of `number`; "" if the metric has none."""
        return self.metric_unit if self.point_size is None else "points"

    @property
    def mean_unit(self) -> str:
        """The unit of `mean`; "" if the metric has none."""
        if self.point_size is not None:
            return "%"
        return "" if self.metric_unit == LOG_RATIO else self.metric_unit

    @property
    def subtraction(self) -> str:
        """``points above``, or ``minus`` for a metric without a unit."""
        return f"{self.unit} above" if self.unit else "minus"

    def add_unit(self, heading: str) -> str:
        """The heading of a column or a row of differences, with their unit if they have one."""
        return f"{heading}, {self.unit}" if self.unit else heading

    def number(self, value: float, sign: str = "") -> str:
        """Points have one decimal, or two if they would look like 0. Empty unless the value is finite."""
        if not isfinite(value):
            return ""
        if self.point_size is None:
            return format_metric_value(value, self.scale, 3, sign)
        points = value / self.point_size
        if abs(points) < 1e-9:  # a rounding error is no reason for "-0.0"
            points = 0.0
        return format_rounded(points, 2 if 0.005 <= abs(points) < 0.05 else 1, sign)

    def mean(self, value: float) -> str:
        """A variant's value: ``28.0%`` for an accuracy."""
        text = self.number(value)
        return f"{text}%" if text and self.point_size is not None else text


def choose_number_format(differences: Iterable[PairedDifference]) -> NumberFormat:
    """The format for these differences at one endpoint."""
    # Small percentages look like shares, so the largest values decide. A variant that is not compared has no say.
    example = max(differences, key=lambda each: (each.has_numbers, _find_largest(each.by_run.values())))
    return NumberFormat(percentage_point_size(example), example.scale, example.unit)


def choose_endpoint_format(comparisons: Comparisons, endpoint: str) -> NumberFormat:
    """The format for the values that all runs have at an endpoint."""

    def choose() -> NumberFormat:
        definition = comparisons.endpoints.define(endpoint)
        point_size = _find_point_size(definition, endpoint, comparisons.histories.values(definition))
        return NumberFormat(point_size, comparisons.endpoints.find_scale(endpoint), definition.unit)

    return comparisons.runs.cached((choose_endpoint_format, endpoint, comparisons.budget), choose)


def percentage_point_size(difference: PairedDifference) -> float | None:
    """The size of one point: 0.01 for an accuracy as a share, and 1 for one in percent. None for other metrics."""
    definition = replace(difference.definition, unit=difference.unit)
    return _find_point_size(definition, difference.metric, difference.by_run.values())


def _find_largest(values: Iterable[float]) -> float:
    return max((abs(value) for value in values if isfinite(value)), default=0.0)


def _find_point_size(definition: Endpoint, metric: str, values: Iterable[float]) -> float | None:
    if definition.unit == SHARE:
        return 0.01
    if definition.unit or definition.is_mean_score or not is_accuracy(classify_metric(get_endpoint(metric).key)):
        return None
    return infer_point_size(metric, _find_largest(values))


def infer_point_size(metric: str, largest: float) -> float | None:
    """The size of one point of an accuracy without a unit, by its largest value; None if that does not show it."""
    if largest <= 1 and is_named_in_percent(metric):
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
    return NumberFormat(percentage_point_size(difference), difference.scale).number(value, sign) or "-"
