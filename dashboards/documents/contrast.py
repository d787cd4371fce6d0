"""Compares two variants: their different settings, and their results."""

from __future__ import annotations

from typing import Any

from minrl.analysis.compare.beside import run_notes_of
from minrl.analysis.compare.contrast import contrast as contrasted
from minrl.analysis.compare.contrast import in_order, sentence
from minrl.analysis.compare.methods import method_lines
from minrl.analysis.figures.differences import reference
from minrl.analysis.measures.x_axis import XAxis, budget_named
from minrl.analysis.runs.settings import differing
from minrl.dashboards.documents.overview import seen_runs
from minrl.dashboards.documents.plain import numbers
from minrl.dashboards.documents.points import Notation, collapses_in_points
from minrl.dashboards.documents.session import Session


def contrast(shown: Session, of: str, against: str | None = None, budget: str = "step") -> dict[str, Any]:
    """Variant `of` minus variant `against`, at equal `budget`.

    Returns sentence; notes on runs; settings: key, first, second; rows: endpoint, unit, effect, low, high, p, n, runs
    (those that are not complete), text (effect, low and high in `unit`, which is points for an accuracy). Without a
    test there is no interval and no p, but there may be a spread: that of repeats, or over problems.
    """
    seen = shown.seen()
    chosen = reference(seen_runs(seen), against)
    seen.runs.check([of])
    equal = budget_named(budget)
    comparisons = seen.comparisons if equal is XAxis.step else seen.comparisons.at_budget(equal)
    found = contrasted(comparisons, of, chosen)
    keys = differing(seen.settings, of, chosen)
    headline = next(iter(found.values()))
    notes = [*run_notes_of([*found.values()]), *collapses_in_points([headline])]
    return {
        "of": of,
        "against": chosen,
        "sentence": sentence(found, sizes=False),
        "notes": [*notes, *method_lines(found.values())],
        "settings": [{"key": each.key, "first": each.first, "second": each.second} for each in keys],
        "rows": [
            {
                **{"endpoint": each.definition.words, "unit": notation.unit, "n": each.n},
                **dict(zip(("effect", "low", "high"), numbers((each.effect, each.low, each.high)), strict=True)),
                "spread": notation.spread(each),
                "p": each.p if each.is_tested else None,
                "runs": each.marks,
                "text": [notation.number(value, "+") for value in (each.effect, each.low, each.high)],
            }
            for name in in_order(found)
            if name in found
            for each, notation in [(found[name], Notation(found[name]))]
        ],
    }
