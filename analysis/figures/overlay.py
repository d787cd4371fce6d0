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
from minrl.analysis.measures.curves import compute_mean_curves
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.runs.scoring import list_scored_sample_notes

MOST = 3  # series that can be distinguished if each has two lines in a panel
PAPER_PAIR = ("raftpp", "grpo")
SECOND_DASH = "dot"
TITLES = ("Accuracy and entropy", "Accuracy and KL to the base")
TWO_AXES: Spec = {"secondary_y": True, "horizontal_spacing": 0.17, "right": 24}  # arguments for `sheet`
SECOND_AXIS: Spec = {"secondary_y": True, "showgrid": False, "rangemode": "tozero", "tickmode": "auto"}


def overlay(runs: Runs, x: XAxis) -> Drawing:
    """Draws two panels against `x`. With more than three series, it shows only the paper's pair: RAFT++ and GRPO."""
    runs = _at_most_three(runs)
    styles = drawn_looks(runs)
    window, smoothing_note = smoothing(runs)
    note = "Solid: training accuracy, left axis; dotted: entropy or KL, right axis"
    legend_names = [style.name for style in styles.values()]
    heading = Heading("Accuracy with entropy and KL", levels(runs, names_of_levels(runs)))
    text = caption(runs, note, smoothing_note, *list_scored_sample_notes(runs), band=False)
    figure = sheet(TITLES, 2, 310, legend_names, text, heading, **TWO_AXES)
    data = overlay_panels(figure, runs, x, ACCURACY, kl_panel(runs))
    finish_x(figure, data, x.label)
    add_legend(figure, styles, dash="solid")
    not_shown = tuple(compute_mean_curves(runs, key, x, window) for key in other_kl(runs, [kl_panel(runs)]))
    return Drawing("overlay", figure, data, not_shown)


def too_many(runs: Runs) -> str | None:
    """Why there is no overlay; None if there is one.

    There is none with more than three series, unless the paper's pair can be selected, and none if two series have the
    same colour, because here the dash shows the axis.
    """
    styles = drawn_looks(_at_most_three(runs))
    if len(styles) > MOST:
        return f"it shows at most {MOST} curves; choose them with --variants, e.g. --variants raftpp,grpo"
    if len({style.colour for style in styles.values()}) < len(styles):
        return f"it tells curves apart by colour alone, and of {', '.join(styles)} two have the same"
    return None


def overlay_panels(figure: Grid, runs: Runs, x: XAxis, accuracy: Panel, kl: Panel) -> pd.DataFrame:
    """Draws the two panels of the first row. `accuracy` is smoothed too, unless it is measured only every few steps."""
    styles = drawn_looks(runs)
    window, _ = smoothing(runs)
    accuracies = compute_mean_curves(runs, accuracy.key, x, 1 if accuracy.markers else window)
    tables = [accuracies]
    for column, panel in enumerate((ENTROPY, kl), start=1):
        table = compute_mean_curves(runs, panel.key, x, window)
        for series, curve in curves_by_point(accuracies, styles).items():
            figure.add_trace(curve_line(curve, styles[series], series, "solid", accuracy.markers), 1, column)
        for series, curve in curves_by_point(table, styles).items():
            figure.add_trace(curve_line(curve, styles[series], series, SECOND_DASH), 1, column, secondary_y=True)
        figure.update_yaxes(title_text=f"Accuracy, {accuracy.unit}", row=1, col=column)
        figure.update_yaxes(title_text=f"{panel.title}, {panel.unit}", **SECOND_AXIS, row=1, col=column)
        if limits := ends_of(runs, panel.key, table):
            y_range = axis_range(limits, from_zero=True)
            figure.update_yaxes(range=y_range, secondary_y=True, row=1, col=column)
            without_band = table.assign(low=table["mean"], high=table["mean"])
            mark_beyond(figure, without_band, styles, y_range, 1, column, secondary_y=True)
        tables.append(table)
    return pd.concat(tables, ignore_index=True)


def _at_most_three(runs: Runs) -> Runs:
    if len(runs.selected_cells) <= MOST:
        return runs
    pair = labels_of(runs, PAPER_PAIR)
    return runs.select(list(pair.values())) if len(pair) == len(PAPER_PAIR) else runs
