"""Draws the shares of groups that are all wrong, mixed and all correct over time."""

from __future__ import annotations

import pandas as pd

from minrl.analysis.figures.canvas import Drawing, Heading, add_legend, finish_x, point_trace, sheet
from minrl.analysis.figures.caption import caption
from minrl.analysis.figures.findings import by_variant, mean_by_point, means_of, when_ended
from minrl.analysis.figures.grid import Spec
from minrl.analysis.figures.panels import drawn_looks
from minrl.analysis.figures.style import BLUE, ORANGE, SKY, Look
from minrl.analysis.measures.curves import compute_mean_curves
from minrl.analysis.measures.outcomes import compute_late_means
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.core import keys

MOST_COLUMNS = 4
_EDGE: Spec = {"mode": "lines", "line": {"width": 0.8, "color": "white"}}  # between layers

# From bottom to top. Mixed groups are the light layer in the middle. Only they show which answer was better.
LAYERS = {
    keys.GROUP_ALL_WRONG: Look("all wrong", ORANGE, "solid"),
    keys.GROUP_MIXED: Look("mixed", SKY, "solid"),
    keys.GROUP_ALL_CORRECT: Look("all correct", BLUE, "solid"),
}


def composition(runs: Runs, x: XAxis) -> Drawing:
    """Draws one panel per grid cell with stacked shares of groups. They are means over seeds, without a band."""
    styles = drawn_looks(runs)
    columns = _columns(runs)
    legend_names = [style.name for style in LAYERS.values()]
    note = "A group is the responses to one prompt"
    titles = [style.name for style in styles.values()]
    heading = Heading("Groups with right, wrong and both kinds of answers", _finding(runs))
    figure = sheet(
        titles, columns, 190, legend_names, caption(runs, note, band=False), heading=heading, shared_yaxes=True
    )
    data = pd.concat([compute_mean_curves(runs, key, x) for key in LAYERS], ignore_index=True)
    rows = data.groupby(["point", "key"]).indices
    for index, (series, (row, column)) in enumerate(zip(styles, figure.cells, strict=False)):
        for key, layer in LAYERS.items():
            curve = data.iloc[rows.get((series, key), [])]
            area = {"stackgroup": f"{index}", "fillcolor": layer.colour, "hovertemplate": "%{y:.3f}", **_EDGE}
            figure.add_trace(point_trace(layer, key, x=curve["x"], y=curve["mean"], **area), row, column)
        if column == 1:
            figure.update_yaxes(title_text="share of groups", row=row, col=column)
    figure.update_yaxes(range=[0, 1], showgrid=False)
    finish_x(figure, data, x.label)
    add_legend(figure, LAYERS, areas=True)
    return Drawing("group_composition", figure, data)


@when_ended
def _finding(runs: Runs) -> str:
    late_means = mean_by_point(runs, compute_late_means(runs, keys.GROUP_MIXED))
    if late_means.empty:
        return ""
    return f"Share of mixed groups late in training: {by_variant(runs, late_means)} ({means_of(runs)})"


def _columns(runs: Runs) -> int:
    """One row per variant if the axes have only a few values, otherwise up to four panels per row."""
    cells_per_variant = len(runs.selected_cells) // runs.runs["variant"].nunique()
    return cells_per_variant if 2 <= cells_per_variant <= MOST_COLUMNS else min(len(runs.selected_cells), MOST_COLUMNS)
