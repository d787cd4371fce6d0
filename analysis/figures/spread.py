"""Draws how much the runs of one variant differ from each other during training."""

from collections.abc import Sequence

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
from minrl.analysis.figures.findings import empty_while_running, format_values_or_range
from minrl.analysis.figures.panels import (
    MetricPanel,
    choose_smoothing_window,
    get_series_styles,
    make_held_out_panel,
    make_line_options,
    select_comparison_panels,
)
from minrl.analysis.figures.ranges import split_by_grid_cell
from minrl.analysis.figures.units import choose_display_unit
from minrl.analysis.measures.curves import compute_run_curves
from minrl.analysis.measures.endpoints import choose_runs_measure
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.core.escapes import safe_figure_label

MIN_RUNS_FOR_SD = 3  # runs
CAPTION_NOTE = (
    "Lines: standard deviation between the runs of a variant. It includes the noise of sampling, and in training that "
    "of the step's problems. With ten runs, its 95% interval is 0.7 to 1.8 times its value"
)


def seed_spread_skip_reason(runs: Runs) -> str | None:
    """Why there is no spread to draw; None if there is."""
    if not select_comparison_panels(runs):
        return "no run has logged accuracy, entropy or KL"
    return (
        None
        if runs.runs.groupby("point").size().max() >= MIN_RUNS_FOR_SD
        else f"it needs {MIN_RUNS_FOR_SD} seeds of a variant"
    )


def draw_seed_spread(runs: Runs, x: XAxis) -> Drawing:
    """Draws the standard deviation between seeds, with one panel per metric and one line per grid cell."""
    styles, panels = get_series_styles(runs), select_comparison_panels(runs)
    window, smoothing_note = choose_smoothing_window(runs, by_default=False, panels=panels)
    text = build_caption(runs, CAPTION_NOTE, smoothing_note, band=False, paired=True)
    heading = FigureHeading("Spread between seeds", _describe_final_sd(runs))
    titles = [safe_figure_label(panel.title) for panel in panels]
    legend_names = [style.name for style in styles.values()]
    figure = make_subplot_grid(titles, 2, 270, legend_names, text, heading)
    data = compute_sd_across_seeds(runs, panels, x, window)
    for panel, (row, column) in zip(panels, figure.cells, strict=False):
        unit = choose_display_unit(runs, panel.key, panel.unit)
        for series, curve in split_by_grid_cell(unit.convert_table(data[data["key"] == panel.key])).items():
            if (style := styles.get(series)) is not None:
                line_options = make_line_options(style, style.dash, panel.markers)
                line_options |= {"customdata": curve["seeds"], "hovertemplate": "%{y:.4g}  (seeds: %{customdata})"}
                figure.add_trace(
                    make_series_trace(style, series, x=curve["x"], y=curve["sd"], **line_options), row, column
                )
        figure.update_yaxes(title_text=unit.difference_name, rangemode="tozero", row=row, col=column)
    configure_shared_x_axis(figure, data, x.label)
    add_legend(figure, styles)
    return Drawing("seed_spread", figure, data)


def compute_sd_across_seeds(runs: Runs, panels: Sequence[MetricPanel], x: XAxis, window: int = 1) -> pd.DataFrame:
    """Columns point, key, x, mean, sd and seeds, wherever at least `MIN_RUNS_FOR_SD` runs have a value."""
    per_run = pd.concat(
        compute_run_curves(runs, panel.key, x, 1 if panel.markers else window) for panel in panels
    ).astype({"value": float})
    table = per_run.groupby(["point", "key", "x"], sort=False)["value"].agg(mean="mean", sd="std", seeds="count")
    enough: pd.DataFrame = table[table["seeds"] >= MIN_RUNS_FOR_SD]
    return enough.reset_index().sort_values("x", kind="stable", ignore_index=True)


@empty_while_running
def _describe_final_sd(runs: Runs) -> str:
    held_out_panel = make_held_out_panel(runs)
    if held_out_panel is None:
        return ""
    spread = compute_sd_across_seeds(runs, [held_out_panel], XAxis.step).groupby("point", sort=False)["sd"].last()
    if spread.empty:
        return ""
    if choose_runs_measure(runs).is_share:
        size = format_values_or_range(runs, 100 * spread, "{:.1f}") + " points"
    else:
        size = format_values_or_range(runs, spread, "")
    return f"Standard deviation at the end of the held-out curve: {size}"
