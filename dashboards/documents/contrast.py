"""Compares two variants: their different settings, and their results."""

from __future__ import annotations

from typing import Any

from minrl.analysis.compare.baseline_table import merge_difference_notes
from minrl.analysis.compare.contrast import compare_at_all_endpoints, order_endpoints, summarize_contrast
from minrl.analysis.compare.difference import PairedDifference
from minrl.analysis.compare.footnotes import describe_test_methods
from minrl.analysis.figures.differences import choose_baseline
from minrl.analysis.measures.x_axis import XAxis, parse_budget
from minrl.analysis.runs.settings import list_differing_settings
from minrl.dashboards.documents.json_values import to_json_numbers
from minrl.dashboards.documents.overview import get_displayed_runs
from minrl.dashboards.documents.percent_format import EndpointFormatter, describe_collapses_in_points
from minrl.dashboards.documents.session import DashboardSession


def contrast(session: DashboardSession, of: str, against: str | None = None, budget: str = "step") -> dict[str, Any]:
    """Variant `of` minus variant `against`, at equal `budget`.

    Returns sentence; notes on runs; settings: key, first, second; rows: endpoint, label, unit, effect, low, high, p, n,
    runs (those that are not complete), text (effect, low and high in `unit`, which is points for an accuracy). Without
    a test there is no interval and no p, but there may be a spread: that of repeats, or over problems.
    """
    snapshot = session.get_snapshot()
    baseline = choose_baseline(get_displayed_runs(snapshot), against)
    snapshot.runs.check_variants([of])
    budget_axis = parse_budget(budget)
    comparisons = snapshot.comparisons if budget_axis is XAxis.step else snapshot.comparisons.at_budget(budget_axis)
    by_endpoint = compare_at_all_endpoints(comparisons, of, baseline)
    settings = list_differing_settings(snapshot.settings, of, baseline)
    headline = next(iter(by_endpoint.values()))
    notes = [*merge_difference_notes(list(by_endpoint.values())), *describe_collapses_in_points([headline])]
    return {
        "of": of,
        "against": baseline,
        "sentence": summarize_contrast(by_endpoint, sizes=False),
        "notes": [*notes, *describe_test_methods(by_endpoint.values())],
        "settings": [{"key": setting.key, "first": setting.first, "second": setting.second} for setting in settings],
        "rows": [
            _build_difference_row(by_endpoint[name]) for name in order_endpoints(by_endpoint) if name in by_endpoint
        ],
    }


def _build_difference_row(difference: PairedDifference) -> dict[str, Any]:
    formatter = EndpointFormatter(difference)
    values = (difference.effect, difference.low, difference.high)
    effect, low, high = to_json_numbers(values)
    return {
        "endpoint": difference.definition.words,
        "label": difference.definition.label,
        "unit": formatter.unit,
        "n": difference.n,
        "effect": effect,
        "low": low,
        "high": high,
        "spread": formatter.format_fallback_interval(difference),
        "p": difference.p if difference.is_tested else None,
        "runs": difference.marks,
        "text": [formatter.format_number(value, "+") for value in values],
    }
