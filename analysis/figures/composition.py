"""Draws the shares of groups that are all wrong, mixed and all correct over time."""

import pandas as pd

from minrl.analysis.figures.canvas import (
    Drawing,
    FigureHeading,
    add_legend,
    configure_shared_x_axis,
    make_series_trace,
    make_subplot_grid,
)
from minrl.analysis.figures.caption import build_caption
from minrl.analysis.figures.findings import (
    describe_averaging,
    empty_while_running,
    format_values_or_range,
    mean_by_grid_cell,
)
from minrl.analysis.figures.grid import PlotlyDict
from minrl.analysis.figures.panels import choose_smoothing_window, get_series_styles
from minrl.analysis.figures.style import SeriesStyle
from minrl.analysis.measures.curves import compute_mean_curves
from minrl.analysis.measures.outcomes import compute_late_means
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.core import keys

MAX_COLUMNS = 4
_BORDER_STYLE: PlotlyDict = {"mode": "lines", "line": {"width": 0.8, "color": "white"}}  # between layers

# From bottom to top. Mixed groups are the light layer in the middle. Only they show which answer was better.
# No variant has these colours.
LAYER_STYLES = {
    keys.GROUP_ALL_WRONG: SeriesStyle("all wrong", "#5E5240", "solid"),
    keys.GROUP_MIXED: SeriesStyle("mixed", "#E9DFC4", "solid"),
    keys.GROUP_ALL_CORRECT: SeriesStyle("all correct", "#A39B62", "solid"),
}


def draw_group_composition(runs: Runs, x: XAxis) -> Drawing:
    """Draws one panel per grid cell with stacked shares of groups. They are means over seeds, without a band."""
    styles = get_series_styles(runs)
    columns = _choose_num_columns(runs)
    legend_names = [style.name for style in LAYER_STYLES.values()]
    note = "A group is the responses to one prompt"
    window, smoothing_note = choose_smoothing_window(runs, by_default=False)
    titles = [style.name for style in styles.values()]
    heading = FigureHeading("Groups with right, wrong and both kinds of answers", _describe_mixed_group_share(runs))
    figure = make_subplot_grid(
        titles,
        columns,
        190,
        legend_names,
        build_caption(runs, note, smoothing_note, band=False),
        heading=heading,
        shared_yaxes=True,
    )
    data = pd.concat([compute_mean_curves(runs, key, x, window) for key in LAYER_STYLES], ignore_index=True)
    rows = data.groupby(["point", "key"]).indices
    for index, (series, (row, column)) in enumerate(zip(styles, figure.cells, strict=False)):
        for key, layer in LAYER_STYLES.items():
            curve = data.iloc[rows.get((series, key), [])]
            area = {"stackgroup": f"{index}", "fillcolor": layer.colour, "hovertemplate": "%{y:.3f}", **_BORDER_STYLE}
            figure.add_trace(make_series_trace(layer, key, x=curve["x"], y=curve["mean"], **area), row, column)
        if column == 1:
            figure.update_yaxes(title_text="share of groups", row=row, col=column)
    figure.update_yaxes(range=[0, 1], showgrid=False)
    configure_shared_x_axis(figure, data, x.label)
    add_legend(figure, LAYER_STYLES, areas=True)
    return Drawing("group_composition", figure, data)


@empty_while_running
def _describe_mixed_group_share(runs: Runs) -> str:
    late_means = mean_by_grid_cell(runs, compute_late_means(runs, keys.GROUP_MIXED))
    if late_means.empty:
        return ""
    return (
        f"Share of mixed groups late in training: {format_values_or_range(runs, late_means)} "
        f"({describe_averaging(runs)})"
    )


def _choose_num_columns(runs: Runs) -> int:
    """One row per variant if the axes have only a few values, otherwise up to four panels per row."""
    cells_per_variant = len(runs.selected_cells) // runs.runs["variant"].nunique()
    return cells_per_variant if 2 <= cells_per_variant <= MAX_COLUMNS else min(len(runs.selected_cells), MAX_COLUMNS)
