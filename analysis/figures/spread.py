"""Draws how much the runs of one variant differ from each other during training."""

from __future__ import annotations

from collections.abc import Sequence

import pandas as pd

from minrl.analysis.figures.canvas import Drawing, Heading, add_legend, finish_x, point_trace, sheet
from minrl.analysis.figures.caption import caption
from minrl.analysis.figures.findings import by_variant, when_ended
from minrl.analysis.figures.panels import Panel, compared, drawn_looks, held_out, line_style
from minrl.analysis.figures.ranges import by_point
from minrl.analysis.measures.curves import compute_run_curves
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.core.escapes import for_figure

FEWEST = 3  # runs
NOTE = (
    "Lines: standard deviation between the runs of a variant. It includes the noise of sampling, and in training that "
    "of the step's problems. With ten runs, its 95% interval is 0.7 to 1.8 times its value"
)


def too_few(runs: Runs) -> str | None:
    """Why there is no spread to draw; None if there is."""
    if not compared(runs):
        return "no run has logged accuracy, entropy or KL"
    return None if runs.runs.groupby("point").size().max() >= FEWEST else f"it needs {FEWEST} seeds of a variant"


def seed_spread(runs: Runs, x: XAxis) -> Drawing:
    """Draws the standard deviation between seeds, with one panel per metric and one line per grid cell."""
    styles, panels = drawn_looks(runs), compared(runs)
    text = caption(runs, NOTE, band=False, paired=True)
    heading = Heading("Spread between seeds", _finding(runs))
    titles = [for_figure(panel.title) for panel in panels]
    legend_names = [style.name for style in styles.values()]
    figure = sheet(titles, 2, 270, legend_names, text, heading)
    data = spreads(runs, panels, x)
    for panel, (row, column) in zip(panels, figure.cells, strict=False):
        for series, curve in by_point(data[data["key"] == panel.key]).items():
            if (style := styles.get(series)) is not None:
                line_options = line_style(style, style.dash, panel.markers)
                line_options |= {"customdata": curve["seeds"], "hovertemplate": "%{y:.4f}  (seeds: %{customdata})"}
                figure.add_trace(point_trace(style, series, x=curve["x"], y=curve["sd"], **line_options), row, column)
        figure.update_yaxes(title_text=panel.unit, rangemode="tozero", row=row, col=column)
    finish_x(figure, data, x.label)
    add_legend(figure, styles)
    return Drawing("seed_spread", figure, data)


def spreads(runs: Runs, panels: Sequence[Panel], x: XAxis) -> pd.DataFrame:
    """Columns point, key, x, mean, sd and seeds, wherever at least `FEWEST` runs have a value."""
    per_run = pd.concat(compute_run_curves(runs, panel.key, x) for panel in panels).astype({"value": float})
    table = per_run.groupby(["point", "key", "x"], sort=False)["value"].agg(mean="mean", sd="std", seeds="count")
    enough: pd.DataFrame = table[table["seeds"] >= FEWEST]
    return enough.reset_index().sort_values("x", kind="stable", ignore_index=True)


@when_ended
def _finding(runs: Runs) -> str:
    held_out_panel = held_out(runs)
    if held_out_panel is None:
        return ""
    spread = spreads(runs, [held_out_panel], XAxis.step).groupby("point", sort=False)["sd"].last()
    return "" if spread.empty else f"Standard deviation of held-out accuracy at the end: {by_variant(runs, spread)}"
