"""Draws the curve of each run behind the mean and its band."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import numpy as np
import pandas as pd

from minrl.analysis.figures.canvas import NAMES, Drawing, Heading, finish_x, label_rows, point_trace, sheet, style_axes
from minrl.analysis.figures.caption import caption
from minrl.analysis.figures.findings import when_ended, written
from minrl.analysis.figures.grid import Grid
from minrl.analysis.figures.panels import (
    ACCURACY,
    ENTROPY,
    Panel,
    add_curves,
    describe_measured,
    drawn_looks,
    kl_panel,
    other_kl,
)
from minrl.analysis.figures.ranges import axis_range, by_point, mark_beyond, usual_ends, within
from minrl.analysis.figures.style import DASHES, Look
from minrl.analysis.measures.curves import compute_mean_curves, compute_run_curves
from minrl.analysis.measures.outcomes import compute_late_means
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.runs.replicates import BASE_SEED, has_base_model_per_seed, list_base_seeds

_HEIGHT, _GAP = 104, 18  # pixels


def spaghetti(runs: Runs, x: XAxis) -> Drawing:
    """Draws one row per grid cell and one column per metric. With several base models, each has its own dash."""
    styles = drawn_looks(runs)
    panels = (ACCURACY, ENTROPY, kl_panel(runs))
    shared_bases = [] if has_base_model_per_seed(runs) else list_base_seeds(runs)
    dashes = {base: DASHES[index % len(DASHES)] for index, base in enumerate(shared_bases)}
    note = "Thin: single runs"
    if len(dashes) > 1:
        note += "".join(f", base {base} {dash}" for base, dash in dashes.items())
    titles = [f"{panel.title}, {panel.unit}" for panel in panels] + [""] * (len(panels) * (len(styles) - 1))
    text = caption(runs, note, describe_measured(runs))
    heading = Heading("Every run by itself", _finding(runs))
    grid: dict[str, Any] = {"left": NAMES, "row_gap": _GAP, "horizontal_spacing": 0.055}
    figure = sheet(titles, len(panels), _HEIGHT, [], text, heading, **grid)
    dash_by_run, tables = _dash_of(runs, dashes), []
    for column, panel in enumerate(panels, start=1):
        per_run = compute_run_curves(runs, panel.key, x)
        mean = compute_mean_curves(runs, panel.key, x)
        y_range = _range(per_run, mean, panel)
        runs_by_series = by_point(per_run)
        mean_by_series = by_point(mean)
        for row, (series, style) in enumerate(styles.items(), start=1):
            if series in mean_by_series:
                _add_single(figure, runs_by_series[series], style, dash_by_run, row, column)
                add_curves(figure, mean_by_series[series], {series: style}, row, column, markers=False)
                if y_range:
                    mark_beyond(figure, mean_by_series[series], {series: style}, y_range, row, column)
        figure.update_yaxes(range=y_range, col=column)
        tables.append(_with_mean(per_run, mean))
    label_rows(figure, dict.fromkeys((style.name for style in styles.values()), ""))
    data = pd.concat(tables, ignore_index=True)
    style_axes(figure, "y", nticks=5)
    finish_x(figure, data, x.label)
    not_shown = tuple(
        _with_mean(compute_run_curves(runs, key, x), compute_mean_curves(runs, key, x))
        for key in other_kl(runs, panels)
    )
    return Drawing("seed_curves", figure, data, not_shown)


def _with_mean(per_run: pd.DataFrame, mean: pd.DataFrame) -> pd.DataFrame:
    return per_run.merge(mean, on=["point", "key", "x"], how="left", validate="many_to_one")


@when_ended
def _finding(runs: Runs) -> str:
    """How much runs of one variant differ, compared with the differences between variants."""
    late = compute_late_means(runs, ACCURACY.key)
    by_cell = late.groupby(runs.runs["point"].to_numpy())
    spans = (by_cell.max() - by_cell.min())[by_cell.count() > 1]
    if spans.empty:
        return ""
    text = f"In late training accuracy the runs of one variant are up to {written(spans.max())[0]} apart"
    means = by_cell.mean().dropna()
    return text + (f", the variants' means {written(means.max() - means.min())[0]}" if len(means) > 1 else "")


def _range(per_run: pd.DataFrame, mean: pd.DataFrame, panel: Panel) -> list[float] | None:
    """The common range for all rows of a metric."""
    if per_run.empty:
        return None
    by_run = per_run.groupby("run_id")["value"].agg(["min", "max"])
    limits = within(usual_ends(by_run["min"], by_run["max"]), mean) or (by_run["min"].min(), by_run["max"].max())
    return axis_range(limits, panel.range_mode == "tozero")


def _dash_of(runs: Runs, dashes: Mapping[int, str]) -> dict[str, str]:
    """The dash of each run, by its id."""
    if len(dashes) < 2:
        return dict.fromkeys(runs.runs["run_id"], "solid")
    return {run: dashes[int(base)] for run, base in zip(runs.runs["run_id"], runs.runs[BASE_SEED], strict=True)}


def _add_single(
    figure: Grid, data: pd.DataFrame, style: Look, dash_by_run: Mapping[str, str], row: int, column: int
) -> None:
    """Adds one trace for all runs with the same dash, with gaps between the runs, because browsers draw it faster."""
    for dash, rows in data.groupby(data["run_id"].map(dash_by_run), sort=False):
        run_ids = rows["run_id"].to_numpy()
        run_starts = np.flatnonzero(run_ids[1:] != run_ids[:-1]) + 1
        x, y = (np.insert(rows[name].to_numpy(float), run_starts, np.nan) for name in ("x", "value"))
        line_options = {"mode": "lines", "line": {"color": style.colour, "dash": dash, "width": 0.8}, "opacity": 0.55}
        figure.add_trace(point_trace(style, None, x=x, y=y, hoverinfo="skip", **line_options), row, column)
