"""Draws the curve of each run behind the mean and its band."""

from collections.abc import Mapping
from typing import Any

import numpy as np
import pandas as pd

from minrl.analysis.figures.canvas import (
    ROW_LABEL_MARGIN,
    Drawing,
    FigureHeading,
    add_row_labels,
    configure_shared_x_axis,
    make_series_trace,
    make_subplot_grid,
    set_axis_defaults,
)
from minrl.analysis.figures.caption import build_caption
from minrl.analysis.figures.findings import empty_while_running
from minrl.analysis.figures.grid import SubplotGrid
from minrl.analysis.figures.panels import (
    ENTROPY_PANEL,
    MetricPanel,
    add_curves,
    choose_kl_panel,
    choose_smoothing_window,
    choose_training_panel,
    describe_measured_responses,
    get_series_styles,
    list_unplotted_kl_keys,
)
from minrl.analysis.figures.ranges import (
    add_off_axis_arrows,
    find_inlier_limits,
    pad_axis_range,
    split_by_grid_cell,
    tighten_axis_limits,
)
from minrl.analysis.figures.style import DASHES, SeriesStyle
from minrl.analysis.figures.units import choose_display_unit
from minrl.analysis.measures.curves import compute_mean_curves, compute_run_curves
from minrl.analysis.measures.endpoints import choose_runs_measure
from minrl.analysis.measures.outcomes import compute_late_means
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.runs.replicates import BASE_SEED, has_base_model_per_seed, list_base_seeds

_ROW_HEIGHT, _ROW_GAP = 104, 18  # pixels


def draw_seed_curves(runs: Runs, x: XAxis) -> Drawing:
    """Draws one row per grid cell and one column per metric. With several base models, each has its own dash."""
    styles = get_series_styles(runs)
    panels = (choose_training_panel(runs), ENTROPY_PANEL, choose_kl_panel(runs))
    shared_bases = [] if has_base_model_per_seed(runs) else list_base_seeds(runs)
    dashes = {base: DASHES[index % len(DASHES)] for index, base in enumerate(shared_bases)}
    note = "Thin: single runs"
    if len(dashes) > 1:
        note += "".join(f", base {base} {dash}" for base, dash in dashes.items())
    units = {panel: choose_display_unit(runs, panel.key, panel.unit) for panel in panels}
    titles = [f"{panel.title}, {units[panel].name}" for panel in panels] + [""] * (len(panels) * (len(styles) - 1))
    window, smoothing_note = choose_smoothing_window(runs, by_default=False)
    text = build_caption(runs, note, smoothing_note, describe_measured_responses(runs))
    heading = FigureHeading("Every run by itself", _describe_run_variation(runs))
    grid: dict[str, Any] = {"left": ROW_LABEL_MARGIN, "row_gap": _ROW_GAP, "horizontal_spacing": 0.055}
    figure = make_subplot_grid(titles, len(panels), _ROW_HEIGHT, [], text, heading, **grid)
    dash_by_run, tables = _assign_run_dashes(runs, dashes), []
    for column, panel in enumerate(panels, start=1):
        per_run = compute_run_curves(runs, panel.key, x, window)
        mean = compute_mean_curves(runs, panel.key, x, window)
        tables.append(_join_mean_curves(per_run, mean))
        per_run, mean = map(units[panel].convert_table, (per_run, mean))
        y_range = _compute_shared_y_range(per_run, mean, panel)
        runs_by_series = split_by_grid_cell(per_run)
        mean_by_series = split_by_grid_cell(mean)
        for row, (series, style) in enumerate(styles.items(), start=1):
            if series in mean_by_series:
                _add_run_curves(figure, runs_by_series[series], style, dash_by_run, row, column)
                add_curves(figure, mean_by_series[series], {series: style}, row, column, markers=False)
                if y_range:
                    add_off_axis_arrows(figure, mean_by_series[series], {series: style}, y_range, row, column)
        figure.update_yaxes(range=y_range, col=column)
    add_row_labels(figure, dict.fromkeys((style.name for style in styles.values()), ""))
    data = pd.concat(tables, ignore_index=True)
    set_axis_defaults(figure, "y", nticks=5)
    configure_shared_x_axis(figure, data, x.label)
    not_shown = tuple(
        _join_mean_curves(compute_run_curves(runs, key, x, window), compute_mean_curves(runs, key, x, window))
        for key in list_unplotted_kl_keys(runs, panels)
    )
    return Drawing("seed_curves", figure, data, not_shown)


def _join_mean_curves(per_run: pd.DataFrame, mean: pd.DataFrame) -> pd.DataFrame:
    return per_run.merge(mean, on=["point", "key", "x"], how="left", validate="many_to_one")


@empty_while_running
def _describe_run_variation(runs: Runs) -> str:
    """How much runs of one variant differ, compared with the differences between variants."""
    measure = choose_runs_measure(runs)
    late = compute_late_means(runs, measure.training_key)
    by_cell = late.groupby(runs.runs["point"].to_numpy())
    spans = (by_cell.max() - by_cell.min())[by_cell.count() > 1]
    if spans.empty:
        return ""
    text = f"In late {measure.training_name} the runs of one variant are up to {measure.format_gap(spans.max())} apart"
    means = by_cell.mean().dropna()
    return text + (f", the variants' means {measure.format_gap(means.max() - means.min())}" if len(means) > 1 else "")


def _compute_shared_y_range(per_run: pd.DataFrame, mean: pd.DataFrame, panel: MetricPanel) -> list[float] | None:
    """The common range for all rows of a metric."""
    if per_run.empty:
        return None
    by_run = per_run.groupby("run_id")["value"].agg(["min", "max"])
    limits = tighten_axis_limits(find_inlier_limits(by_run["min"], by_run["max"]), mean) or (
        by_run["min"].min(),
        by_run["max"].max(),
    )
    return pad_axis_range(limits, panel.range_mode == "tozero")


def _assign_run_dashes(runs: Runs, dashes: Mapping[int, str]) -> dict[str, str]:
    """The dash of each run, by its id."""
    if len(dashes) < 2:
        return dict.fromkeys(runs.runs["run_id"], "solid")
    return {run: dashes[int(base)] for run, base in zip(runs.runs["run_id"], runs.runs[BASE_SEED], strict=True)}


def _add_run_curves(
    figure: SubplotGrid, data: pd.DataFrame, style: SeriesStyle, dash_by_run: Mapping[str, str], row: int, column: int
) -> None:
    """Adds one trace for all runs with the same dash, with gaps between the runs, because browsers draw it faster."""
    for dash, rows in data.groupby(data["run_id"].map(dash_by_run), sort=False):
        run_ids = rows["run_id"].to_numpy()
        run_starts = np.flatnonzero(run_ids[1:] != run_ids[:-1]) + 1
        x, y = (np.insert(rows[name].to_numpy(float), run_starts, np.nan) for name in ("x", "value"))
        line_options = {"mode": "lines", "line": {"color": style.colour, "dash": dash, "width": 0.8}, "opacity": 0.55}
        figure.add_trace(make_series_trace(style, None, x=x, y=y, hoverinfo="skip", **line_options), row, column)
