"""Draws accuracy (solid, left axis) with entropy or KL (dotted, right axis), as in the paper's figure 3."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pandas as pd

from minrl.analysis.figures.canvas import Drawing, Heading, add_legend, finish_x, sheet
from minrl.analysis.figures.caption import caption
from minrl.analysis.figures.findings import levels
from minrl.analysis.figures.grid import Grid, Spec
from minrl.analysis.figures.needs import labels_of
from minrl.analysis.figures.panels import (
    ACCURACY,
    ENTROPY,
    SMOOTHED,
    SMOOTHING,
    Panel,
    curve_line,
    curves_by_point,
    drawn_looks,
    kl_panel,
    names_of_levels,
    other_kl,
)
from minrl.analysis.figures.ranges import axis_range, ends_of, mark_beyond
from minrl.analysis.figures.style import Look
from minrl.analysis.measures.curves import curves
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs

MOST = 3  # points that can be distinguished if each has two lines in a panel
PAPER_PAIR = ("raftpp", "grpo")
SECOND_DASH = "dot"


def overlay(runs: Runs, x: XAxis) -> Drawing:
    """Two panels against `x`. With more than three points, only the paper's pair is shown: RAFT++ and GRPO."""
    runs = _at_most_three(runs)
    drawn = drawn_looks(runs)
    note = "Solid: training accuracy, left axis; dotted: entropy or KL, right axis"
    titles = ["Accuracy and entropy", "Accuracy and KL to the base"]
    entries = [look.name for look in drawn.values()]
    heading = Heading("Accuracy with entropy and KL", levels(runs, names_of_levels(runs)))
    figure = sheet(titles, 2, 310, entries, caption(runs, note, SMOOTHED, band=False), heading, **second_axes())
    data = overlay_panels(figure, runs, x, ACCURACY, kl_panel(runs))
    finish_x(figure, data, 2, 2, x.label)
    add_legend(figure, drawn, dash="solid")
    not_shown = tuple(curves(runs, key, x, SMOOTHING) for key in other_kl(runs, [kl_panel(runs)]))
    return Drawing("overlay", figure, data, not_shown)


def too_many(runs: Runs) -> str | None:
    """Why there is no overlay; None if there is one.

    There is none with more than three points, unless the paper's pair can be selected, and none if two points have the
    same colour, because here the dash shows the axis.
    """
    drawn = drawn_looks(_at_most_three(runs))
    if len(drawn) > MOST:
        return f"it shows at most {MOST} curves; choose them with --variants, e.g. --variants raftpp,grpo"
    if len({look.colour for look in drawn.values()}) < len(drawn):
        return f"it tells curves apart by colour alone, and of {', '.join(drawn)} two have the same"
    return None


def second_axes() -> dict[str, Any]:
    """Arguments for `sheet`: two columns of panels, each with a second y axis."""
    return {"secondary_y": True, "horizontal_spacing": 0.17, "right": 24}


def overlay_panels(figure: Grid, runs: Runs, x: XAxis, accuracy: Panel, kl: Panel) -> pd.DataFrame:
    """Draws the two panels of the first row. `accuracy` is smoothed too, unless it is measured only every few steps."""
    drawn = drawn_looks(runs)
    first = curves(runs, accuracy.key, x, 1 if accuracy.markers else SMOOTHING)
    tables = [first]
    for column, panel in enumerate((ENTROPY, kl), start=1):
        table = curves(runs, panel.key, x, SMOOTHING)
        _add_lines(figure, first, drawn, column, "solid", second_axis=False, markers=accuracy.markers)
        _add_lines(figure, table, drawn, column, SECOND_DASH, second_axis=True)
        figure.update_yaxes(title_text=f"Accuracy, {accuracy.unit}", secondary_y=False, row=1, col=column)
        title = f"{panel.title}, {panel.unit}"
        second: Spec = {"secondary_y": True, "showgrid": False, "rangemode": "tozero", "tickmode": "auto"}
        figure.update_yaxes(title_text=title, **second, row=1, col=column)
        if ends := ends_of(runs, panel.key, table):
            shown = axis_range(ends, from_zero=True)
            figure.update_yaxes(range=shown, secondary_y=True, row=1, col=column)
            mark_beyond(figure, table.assign(low=table["mean"], high=table["mean"]), drawn, shown, 1, column,
                        secondary_y=True)  # fmt: skip
        tables.append(table)
    return pd.concat(tables, ignore_index=True)


def _at_most_three(runs: Runs) -> Runs:
    if len(runs.drawn) <= MOST:
        return runs
    pair = labels_of(runs, PAPER_PAIR)
    return runs.select(list(pair.values())) if len(pair) == len(PAPER_PAIR) else runs


def _add_lines(
    figure: Grid,
    data: pd.DataFrame,
    drawn: Mapping[str, Look],
    column: int,
    dash: str,
    second_axis: bool,
    markers: bool = False,
) -> None:
    parts = curves_by_point(data)
    for point, look in drawn.items():
        if point in parts:
            figure.add_trace(curve_line(parts[point], look, point, dash, markers), 1, column, secondary_y=second_axis)
