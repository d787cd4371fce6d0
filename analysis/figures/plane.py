"""Draws two metrics against each other: the mean path of each variant, and the end of each run."""

from collections.abc import Mapping
from typing import Any

import numpy as np
import pandas as pd

from minrl.analysis.figures.canvas import Drawing, FigureHeading, add_legend, make_series_trace, make_subplot_grid
from minrl.analysis.figures.caption import build_caption
from minrl.analysis.figures.findings import describe_late_means
from minrl.analysis.figures.grid import PlotlyDict, SubplotGrid
from minrl.analysis.figures.panels import (
    ENTROPY_PANEL,
    METRIC_DESCRIPTIONS,
    MetricPanel,
    choose_kl_panel,
    choose_training_panel,
    describe_measured_responses,
    get_series_styles,
)
from minrl.analysis.figures.ranges import (
    AxisLimits,
    add_off_axis_arrows,
    find_inlier_limits,
    pad_axis_range,
    tighten_axis_limits,
)
from minrl.analysis.figures.style import SeriesStyle
from minrl.analysis.figures.units import choose_display_unit
from minrl.analysis.measures.curves import compute_mean_curves
from minrl.analysis.measures.endpoints import choose_runs_measure
from minrl.analysis.measures.outcomes import compute_late_means
from minrl.analysis.runs import Runs
from minrl.analysis.runs.replicates import BASE_SEED, list_base_seeds

PATH, RUN, MEAN = "mean path", "run, late", "mean of runs, late"  # values of the column `what` in a drawing's table
NUM_PATH_SEGMENTS = 6  # points of a path; the last one is the second half of the steps


def draw_accuracy_vs_kl(runs: Runs) -> Drawing:
    """Accuracy against KL to the base model. Better variants are further up and to the left."""
    return _draw_against_metric("frontier", "KL to the base", runs, choose_kl_panel(runs))


def draw_accuracy_vs_entropy(runs: Runs) -> Drawing:
    """Accuracy against entropy: how much entropy a variant loses for what it learns."""
    return _draw_against_metric("entropy_accuracy", "entropy", runs, ENTROPY_PANEL)


def _draw_against_metric(name: str, x_name: str, runs: Runs, x: MetricPanel) -> Drawing:
    """Draws each variant's mean trajectory on the left, and the late means of its runs on the right."""
    y = choose_training_panel(runs)
    unit = choose_display_unit(runs, y.key, y.unit)
    title = f"{choose_runs_measure(runs).word.capitalize()} against {x_name}"
    styles = get_series_styles(runs)
    notes = [
        "Left: means over runs and over parts of the steps that double in length, from the open circle on; right: "
        "every run's mean over the last quarter of the steps (small) and the mean of those (large)",
        describe_measured_responses(runs),
    ]
    legend_names = [style.name for style in styles.values()]
    metrics = {panel.key: METRIC_DESCRIPTIONS.get(panel.key, panel.title) for panel in (y, x)}
    heading = FigureHeading(title, describe_late_means(runs, metrics))
    grid: dict[str, Any] = {"shared_x": False, "horizontal_spacing": 0.11}
    titles = ["Path of training", "Late in training"]
    figure = make_subplot_grid(titles, 2, 400, legend_names, build_caption(runs, *notes, band=False), heading, **grid)
    tables = _compute_mean_trajectories(runs, x, y), _compute_late_means(runs, x, y)
    paths, late_means = map(unit.convert_table, tables)
    for series, style in styles.items():
        _add_trajectory(figure, paths[paths["point"] == series], style, series)
        _add_late_mean_markers(figure, late_means[late_means["point"] == series], style, series)
    figure.update_xaxes(title_text=f"{x.title}, {x.unit}", showgrid=True)
    figure.update_yaxes(title_text=f"{y.title}, {unit.name}")
    late = late_means.loc[late_means["what"] == RUN, "x"]
    for column, table in enumerate((paths, late_means), start=1):
        _clip_x_axis_to_inliers(figure, table, find_inlier_limits(np.zeros(len(late)), late), styles, column)
    add_legend(figure, styles, marks=True)
    return Drawing(name, figure, pd.concat(tables, ignore_index=True))


def _clip_x_axis_to_inliers(
    figure: SubplotGrid,
    table: pd.DataFrame,
    inlier_limits: AxisLimits | None,
    styles: Mapping[str, SeriesStyle],
    column: int,
) -> None:
    """Keeps outlying runs from stretching the x axis, and draws arrows for the rows of `table` outside it."""
    transposed = table.assign(
        mean=table["x"], low=table["x"], high=table["x"], x=table["mean"], point=table.index.astype(str)
    )
    if limits := tighten_axis_limits(inlier_limits, transposed):
        x_range = pad_axis_range(limits)
        figure.update_xaxes(range=x_range, row=1, col=column)
        marker_styles = {str(mark): styles[series] for mark, series in table["point"].items()}
        add_off_axis_arrows(figure, transposed, marker_styles, x_range, 1, column, across=True)


def _compute_mean_trajectories(runs: Runs, x: MetricPanel, y: MetricPanel) -> pd.DataFrame:
    """Columns point, what, step (the last one of its part), x, mean (the y value), seeds.

    Each part is twice as long as the one before, because a policy changes quickly at first. Single late steps would
    form a tangle, even if smoothed.
    """
    merged = compute_mean_curves(runs, x.key).merge(
        compute_mean_curves(runs, y.key), on=["point", "x"], suffixes=("_x", "_y")
    )
    last_step = merged["x"].max()
    segment_ends = last_step / 2.0 ** np.arange(NUM_PATH_SEGMENTS - 1, -1, -1)
    merged["step"] = segment_ends[np.searchsorted(segment_ends, merged["x"])].round()
    path = merged.groupby(["point", "step"], sort=False).agg(
        x=("mean_x", "mean"), mean=("mean_y", "mean"), seeds=("seeds_y", "min")
    )
    return path.reset_index().assign(what=PATH)[["point", "what", "step", "x", "mean", "seeds"]]


def _compute_late_means(runs: Runs, x: MetricPanel, y: MetricPanel) -> pd.DataFrame:
    """Columns point, what, base (if there are several), seed, x, mean (the y value), seeds."""
    table = runs.runs[["point", "seed"]].copy()
    if len(list_base_seeds(runs)) > 1:
        table["base"] = runs.runs[BASE_SEED]
    table["x"], table["mean"] = (compute_late_means(runs, panel.key).to_numpy() for panel in (x, y))
    table = table.dropna(subset=["x", "mean"])
    groups = table.groupby("point", sort=False)
    means = groups[["x", "mean"]].mean().assign(seeds=groups.size()).reset_index()
    return pd.concat([table.assign(what=RUN, seeds=1), means.assign(what=MEAN)], ignore_index=True)


def _add_trajectory(figure: SubplotGrid, path: pd.DataFrame, style: SeriesStyle, series: str) -> None:
    """Draws a path that starts with an open circle and ends with a filled one."""
    inner = [5] * max(0, len(path) - 2)
    symbols = ["circle-open", *[style.symbol] * (len(path) - 1)]
    trace_options = {
        "mode": "lines+markers",
        "line": {"color": style.colour, "dash": style.dash, "width": 1.9},
        "marker": {"size": [9, *inner, 11][: len(path)], "symbol": symbols, "color": style.colour},
    }
    figure.add_trace(
        _make_trace_with_hover(path, style, series, "to step %{customdata}", customdata=path["step"], **trace_options),
        1,
        1,
    )


def _add_late_mean_markers(figure: SubplotGrid, late_means: pd.DataFrame, style: SeriesStyle, series: str) -> None:
    for kind, size, opacity, label in ((RUN, 8, 0.55, "seed %{customdata}"), (MEAN, 13, 1.0, "mean")):
        rows = late_means[late_means["what"] == kind]
        edge = {"width": 1.2, "color": "white"}
        marker = {"size": size, "symbol": style.symbol, "color": style.colour, "opacity": opacity, "line": edge}
        figure.add_trace(
            _make_trace_with_hover(rows, style, series, label, customdata=rows["seed"], mode="markers", marker=marker),
            1,
            2,
        )


def _make_trace_with_hover(
    rows: pd.DataFrame, style: SeriesStyle, series: str, label: str, **trace_options: Any
) -> PlotlyDict:
    hover = f"{style.name}, {label}: %{{x:.4f}}, %{{y:.2f}}<extra></extra>"
    return make_series_trace(
        style, series, x=rows["x"], y=rows["mean"], cliponaxis=False, hovertemplate=hover, **trace_options
    )
