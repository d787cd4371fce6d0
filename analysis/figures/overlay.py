"""Draws accuracy (solid, left axis) with entropy or KL (dotted, right axis), as in the paper's figure 3."""

from __future__ import annotations

import pandas as pd

from minrl.analysis.figures.canvas import Drawing, Heading, add_legend, finish_x, sheet
from minrl.analysis.figures.caption import caption
from minrl.analysis.figures.findings import levels
from minrl.analysis.figures.grid import Grid, Spec
from minrl.analysis.figures.needs import labels_of
from minrl.analysis.figures.panels import (
    ACCURACY,
    ENTROPY,
    Panel,
    curve_line,
    curves_by_point,
    drawn_looks,
    kl_panel,
    names_of_levels,
    other_kl,
    smoothing,
)
from minrl.analysis.figures.ranges import axis_range, ends_of, mark_beyond
from minrl.analysis.measures.curves import curves
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.runs.scoring import note_scored_sample

MOST = 3  # points that can be distinguished if each has two lines in a panel
PAPER_PAIR = ("raftpp", "grpo")
SECOND_DASH = "dot"
TITLES = ("Accuracy and entropy", "Accuracy and KL to the base")
TWO_AXES: Spec = {"secondary_y": True, "horizontal_spacing": 0.17, "right": 24}  # arguments for `sheet`
SECOND_AXIS: Spec = {"secondary_y": True, "showgrid": False, "rangemode": "tozero", "tickmode": "auto"}


def overlay(runs: Runs, x: XAxis) -> Drawing:
    """Two panels against `x`. With more than three points, only the paper's pair is shown: RAFT++ and GRPO."""
    runs = _at_most_three(runs)
    drawn = drawn_looks(runs)
    window, smoothed = smoothing(runs)
    note = "Solid: training accuracy, left axis; dotted: entropy or KL, right axis"
    entries = [look.name for look in drawn.values()]
    heading = Heading("Accuracy with entropy and KL", levels(runs, names_of_levels(runs)))
    text = caption(runs, note, smoothed, *note_scored_sample(runs), band=False)
    figure = sheet(TITLES, 2, 310, entries, text, heading, **TWO_AXES)
    data = overlay_panels(figure, runs, x, ACCURACY, kl_panel(runs))
    finish_x(figure, data, x.label)
    add_legend(figure, drawn, dash="solid")
    not_shown = tuple(curves(runs, key, x, window) for key in other_kl(runs, [kl_panel(runs)]))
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


def overlay_panels(figure: Grid, runs: Runs, x: XAxis, accuracy: Panel, kl: Panel) -> pd.DataFrame:
    """Draws the two panels of the first row. `accuracy` is smoothed too, unless it is measured only every few steps."""
    drawn = drawn_looks(runs)
    window, _ = smoothing(runs)
    accuracies = curves(runs, accuracy.key, x, 1 if accuracy.markers else window)
    tables = [accuracies]
    for column, panel in enumerate((ENTROPY, kl), start=1):
        table = curves(runs, panel.key, x, window)
        for point, part in curves_by_point(accuracies, drawn).items():
            figure.add_trace(curve_line(part, drawn[point], point, "solid", accuracy.markers), 1, column)
        for point, part in curves_by_point(table, drawn).items():
            figure.add_trace(curve_line(part, drawn[point], point, SECOND_DASH), 1, column, secondary_y=True)
        figure.update_yaxes(title_text=f"Accuracy, {accuracy.unit}", row=1, col=column)
        figure.update_yaxes(title_text=f"{panel.title}, {panel.unit}", **SECOND_AXIS, row=1, col=column)
        if ends := ends_of(runs, panel.key, table):
            y_range = axis_range(ends, from_zero=True)
            figure.update_yaxes(range=y_range, secondary_y=True, row=1, col=column)
            without_band = table.assign(low=table["mean"], high=table["mean"])
            mark_beyond(figure, without_band, drawn, y_range, 1, column, secondary_y=True)
        tables.append(table)
    return pd.concat(tables, ignore_index=True)


def _at_most_three(runs: Runs) -> Runs:
    if len(runs.drawn) <= MOST:
        return runs
    pair = labels_of(runs, PAPER_PAIR)
    return runs.select(list(pair.values())) if len(pair) == len(PAPER_PAIR) else runs
