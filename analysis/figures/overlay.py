"""Draws accuracy (solid, left axis) with entropy or KL (dotted, right axis), as in the paper's figure 3."""

import pandas as pd

from minrl.analysis.figures.canvas import Drawing, FigureHeading, add_legend, configure_shared_x_axis, make_subplot_grid
from minrl.analysis.figures.caption import build_caption
from minrl.analysis.figures.evaluations import add_evaluation_dots, compute_mean_intervals
from minrl.analysis.figures.findings import describe_late_means
from minrl.analysis.figures.grid import PlotlyDict, SubplotGrid
from minrl.analysis.figures.needs import find_preset_labels
from minrl.analysis.figures.panels import (
    ENTROPY_PANEL,
    MetricPanel,
    choose_kl_panel,
    choose_smoothing_window,
    choose_training_panel,
    get_metric_descriptions,
    get_series_styles,
    list_unplotted_kl_keys,
    make_mean_line_trace,
    split_curves_by_series,
)
from minrl.analysis.figures.ranges import add_off_axis_arrows, find_metric_axis_limits, pad_axis_range
from minrl.analysis.figures.units import choose_display_unit
from minrl.analysis.measures.curves import compute_mean_curves
from minrl.analysis.measures.endpoints import choose_runs_measure
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.runs.scoring import list_scored_sample_notes

MAX_SERIES = 3  # series that can be distinguished if each has two lines in a panel
PAPER_PAIR = ("raftpp", "grpo")
SECONDARY_DASH = "dot"
OVERLAY_TITLES = ("Accuracy and entropy", "Accuracy and KL to the base")  # of the paper's figure 3
# Arguments for `make_subplot_grid`.
DUAL_AXIS_LAYOUT: PlotlyDict = {"secondary_y": True, "horizontal_spacing": 0.17, "right": 24}
SECONDARY_AXIS_STYLE: PlotlyDict = {"secondary_y": True, "showgrid": False, "rangemode": "tozero", "tickmode": "auto"}


def draw_dual_axis_overlay(runs: Runs, x: XAxis) -> Drawing:
    """Draws two panels against `x`. With more than three series, it shows only the paper's pair: RAFT++ and GRPO."""
    runs = _select_paper_pair_if_crowded(runs)
    styles = get_series_styles(runs)
    window, smoothing_note = choose_smoothing_window(runs)
    measure = choose_runs_measure(runs)
    word = measure.word.capitalize()
    note = f"Solid: {measure.training_name}, left axis; dotted: entropy or KL, right axis"
    legend_names = [style.name for style in styles.values()]
    heading = FigureHeading(f"{word} with entropy and KL", describe_late_means(runs, get_metric_descriptions(runs)))
    text = build_caption(runs, note, smoothing_note, *list_scored_sample_notes(runs), band=False)
    titles = [f"{word} and entropy", f"{word} and KL to the base"]
    figure = make_subplot_grid(titles, 2, 310, legend_names, text, heading, **DUAL_AXIS_LAYOUT)
    data = add_dual_axis_panels(figure, runs, x, choose_training_panel(runs), choose_kl_panel(runs))
    configure_shared_x_axis(figure, data, x.label)
    add_legend(figure, styles, dash="solid")
    not_shown = tuple(
        compute_mean_curves(runs, key, x, window) for key in list_unplotted_kl_keys(runs, [choose_kl_panel(runs)])
    )
    return Drawing("overlay", figure, data, not_shown)


def overlay_skip_reason(runs: Runs) -> str | None:
    """Why there is no overlay; None if there is one.

    There is none with more than three series, unless the paper's pair can be selected, and none if two series have the
    same colour, because here the dash shows the axis.
    """
    styles = get_series_styles(_select_paper_pair_if_crowded(runs))
    if len(styles) > MAX_SERIES:
        return f"it shows at most {MAX_SERIES} curves: draw fewer variants"
    if len({style.colour for style in styles.values()}) < len(styles):
        return f"it tells curves apart by colour alone, and of {', '.join(styles)} two have the same"
    return None


def add_dual_axis_panels(
    figure: SubplotGrid, runs: Runs, x: XAxis, accuracy: MetricPanel, kl: MetricPanel, is_connected: bool = True
) -> pd.DataFrame:
    """Draws the two panels of the first row. `accuracy` is smoothed too, unless it is measured only every few steps.

    is_connected: whether a line joins the values of `accuracy`. Otherwise they are dots with intervals.
    """
    styles = get_series_styles(runs)
    window, _ = choose_smoothing_window(runs)
    accuracies = compute_mean_curves(runs, accuracy.key, x, 1 if accuracy.markers else window)
    accuracy_name = "Held-out during training" if accuracy.markers else accuracy.title
    unit = choose_display_unit(runs, accuracy.key, accuracy.unit)
    intervals = None if is_connected else unit.convert_table(compute_mean_intervals(runs, accuracy.key, x))
    tables = [accuracies]
    for column, panel in enumerate((ENTROPY_PANEL, kl), start=1):
        table = compute_mean_curves(runs, panel.key, x, window)
        if intervals is not None:
            add_evaluation_dots(figure, intervals, styles, 1, column)
        else:
            for series, curve in split_curves_by_series(unit.convert_table(accuracies), styles).items():
                line = make_mean_line_trace(curve, styles[series], series, "solid", accuracy.markers)
                figure.add_trace(line, 1, column)
        for series, curve in split_curves_by_series(table, styles).items():
            figure.add_trace(
                make_mean_line_trace(curve, styles[series], series, SECONDARY_DASH), 1, column, secondary_y=True
            )
        figure.update_yaxes(title_text=f"{accuracy_name}, {unit.name}", row=1, col=column)
        figure.update_yaxes(title_text=f"{panel.title}, {panel.unit}", **SECONDARY_AXIS_STYLE, row=1, col=column)
        if limits := find_metric_axis_limits(runs, panel.key, table):
            y_range = pad_axis_range(limits, from_zero=True)
            figure.update_yaxes(range=y_range, secondary_y=True, row=1, col=column)
            without_band = table.assign(low=table["mean"], high=table["mean"])
            add_off_axis_arrows(figure, without_band, styles, y_range, 1, column, secondary_y=True)
        tables.append(table)
    return pd.concat(tables, ignore_index=True)


def _select_paper_pair_if_crowded(runs: Runs) -> Runs:
    if len(runs.selected_cells) <= MAX_SERIES:
        return runs
    pair = find_preset_labels(runs, PAPER_PAIR)
    return runs.select(list(pair.values())) if len(pair) == len(PAPER_PAIR) else runs
