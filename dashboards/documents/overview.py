"""An overview of the runs: variants with their colours, sections of metrics, and the models and tasks."""

from __future__ import annotations

from typing import Any

from analysis.figures.caption import caption
from analysis.figures.differences import reference
from analysis.figures.findings import too_few
from analysis.figures.style import looks
from analysis.measures.x_axis import XAxis
from analysis.runs.names import describe
from dashboards.documents.panels import health, sections
from dashboards.documents.shown import Shown


def overview(shown: Shown) -> dict[str, Any]:
    """What the page needs before it draws anything.

    title; of (models and tasks); caption; version; running (whether any run is); points: id, variant, name, colour,
    dash, runs.
    sections, health: title, panels. A panel has metric, title, unit, markers and zero. others: metrics without a panel.
    x: id, label. against: the default baseline. too_few: a sentence if no variant has enough runs for an interval.
    without: views that have nothing to show.
    """
    seen = shown.seen()
    runs = seen.runs
    first = sections(runs, runs.logged)
    variant_of = runs.runs.drop_duplicates("point").set_index("point")["variant"]
    chosen = {panel["metric"] for section in first for panel in section["panels"]}
    counts = runs.runs["point"].value_counts()
    return {
        "title": shown.title,
        "of": describe(runs),
        "caption": caption(runs, band=False),
        "version": seen.version,
        "running": bool((runs.runs["state"] == "running").any()),
        "points": [
            {
                **{"id": point, "variant": str(variant_of[point])},
                **{"name": look.name, "colour": look.colour, "dash": look.dash, "runs": int(counts[point])},
            }
            for point, look in looks(runs.points).items()
            if point in counts
        ],
        "sections": first,
        "health": health(runs.logged),
        "others": [key for key in runs.logged if key not in chosen],
        "x": [{"id": str(axis), "label": axis.label} for axis in XAxis if axis.key is None or axis.key in runs.logged],
        "against": reference(runs),
        "too_few": too_few(runs),
        "without": [*seen.without],
    }
