"""Compares two variants: their different settings, and their results."""

from typing import Any

from minrl.analysis.compare.contrast import (
    compare_at_all_endpoints,
    list_contrast_notes,
    summarize_contrast,
)
from minrl.analysis.compare.difference import PairedDifference, format_p_value
from minrl.analysis.compare.footnotes import describe_test_methods
from minrl.analysis.compare.notes import ComparisonNote
from minrl.analysis.compare.percentage_points import choose_number_format
from minrl.analysis.compare.result_table import describe_difference
from minrl.analysis.figures.differences import choose_baseline
from minrl.analysis.measures.x_axis import XAxis, parse_budget
from minrl.analysis.runs.settings import list_differing_settings
from minrl.dashboards.documents.session import DashboardSession

UNCORRECTED_NOTE = "The p-values are not corrected for the number of rows or variants, so they are no verdicts."


def contrast(session: DashboardSession, of: str, against: str | None = None, budget: str = "step") -> dict[str, Any]:
    """Variant `of` minus variant `against`, at equal `budget`.

    Returns sentence; notes on runs; settings: key, first, second; rows: endpoint, label, unit, text (the difference
    with its interval), p (None without a test), p_text (with what has raised it), n, runs (those that are not
    complete).
    """
    snapshot = session.get_snapshot()
    baseline = choose_baseline(snapshot.displayed_runs, against)
    snapshot.runs.check_variants([of])
    budget_axis = parse_budget(budget)
    comparisons = snapshot.comparisons if budget_axis is XAxis.step else snapshot.comparisons.at_budget(budget_axis)
    compared = compare_at_all_endpoints(comparisons, of, baseline)
    headline = next(iter(compared))
    by_endpoint = {name: difference for name, difference in compared.items() if difference.n or name == headline}
    settings = list_differing_settings(snapshot.settings, of, baseline)
    first, *others = by_endpoint.values()
    columns = snapshot.result.select_columns("side") if budget_axis is XAxis.step else []
    side = [
        comparisons.try_compare(of, baseline, column.endpoint)
        for column in columns
        if column.endpoint not in by_endpoint and any(cell.effect for cell in column.cells.values())
    ]
    notes = [*list_contrast_notes(by_endpoint), *describe_test_methods(by_endpoint.values())]
    if first.is_tested:
        notes.append(UNCORRECTED_NOTE)
    return {
        "of": of,
        "against": baseline,
        "sentence": summarize_contrast(comparisons, by_endpoint),
        "notes": list(map(_make_sentence, notes)),
        "settings": [{"key": setting.key, "first": setting.first, "second": setting.second} for setting in settings],
        "rows": list(map(_build_difference_row, (first, *side, *others))),
    }


def _make_sentence(note: str) -> str:
    """The name of a variant keeps its case."""
    text = note.capitalized if isinstance(note, ComparisonNote) else note[0].upper() + note[1:]
    return f"{text.removesuffix('.')}."


def _build_difference_row(difference: PairedDifference) -> dict[str, Any]:
    return {
        "endpoint": difference.definition.words,
        "label": difference.definition.label,
        "unit": "" if difference.ratio else choose_number_format([difference]).unit,
        "text": describe_difference(difference).text,
        "p": difference.p if difference.is_tested else None,
        "p_text": format_p_value(difference) if difference.is_tested else "",
        "n": difference.n,
        "runs": difference.marks,
    }
