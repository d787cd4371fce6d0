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
from minrl.analysis.measures.curves import curves, run_curves
from minrl.analysis.measures.outcomes import late_by_run
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.runs.replicates import BASE_SEED, bases, own_bases

_HEIGHT, _GAP = 104, 18  # pixels


def spaghetti(runs: Runs, x: XAxis) -> Drawing:
    """One row per point, one column per metric. With several base models, each has its own dash."""
    drawn = drawn_looks(runs)
    panels = (ACCURACY, ENTROPY, kl_panel(runs))
    shared_bases = [] if own_bases(runs) else bases(runs)
    dashes = {base: DASHES[place % len(DASHES)] for place, base in enumerate(shared_bases)}
    note = "Thin: single runs"
    if len(dashes) > 1:
        note += "".join(f", base {base} {dash}" for base, dash in dashes.items())
    titles = [f"{panel.title}, {panel.unit}" for panel in panels] + [""] * (len(panels) * (len(drawn) - 1))
    text = caption(runs, note, describe_measured(runs))
    heading = Heading("Every run by itself", _finding(runs))
    grid: dict[str, Any] = {"left": NAMES, "row_gap": _GAP, "horizontal_spacing": 0.055}
    figure = sheet(titles, len(panels), _HEIGHT, [], text, heading, **grid)
    dash_of, tables = _dash_of(runs, dashes), []
    for column, panel in enumerate(panels, start=1):
        single = run_curves(runs, panel.key, x)
        mean = curves(runs, panel.key, x)
        y_range = _range(single, mean, panel)
        runs_of = by_point(single)
        mean_of = by_point(mean)
        for row, (point, look) in enumerate(drawn.items(), start=1):
            if point in mean_of:
                _add_single(figure, runs_of[point], look, dash_of, row, column)
                add_curves(figure, mean_of[point], {point: look}, row, column, markers=False)
                if y_range:
                    mark_beyond(figure, mean_of[point], {point: look}, y_range, row, column)
        figure.update_yaxes(range=y_range, col=column)
        tables.append(_with_mean(single, mean))
    label_rows(figure, dict.fromkeys((look.name for look in drawn.values()), ""))
    data = pd.concat(tables, ignore_index=True)
    style_axes(figure, "y", nticks=5)
    finish_x(figure, data, x.label)
    not_shown = tuple(_with_mean(run_curves(runs, key, x), curves(runs, key, x)) for key in other_kl(runs, panels))
    return Drawing("seed_curves", figure, data, not_shown)


def _with_mean(single: pd.DataFrame, mean: pd.DataFrame) -> pd.DataFrame:
    return single.merge(mean, on=["point", "key", "x"], how="left", validate="many_to_one")


@when_ended
def _finding(runs: Runs) -> str:
    """How much runs of one variant differ, compared with the differences between variants."""
    late = late_by_run(runs, ACCURACY.key)
    by_point = late.groupby(runs.runs["point"].to_numpy())
    spans = (by_point.max() - by_point.min())[by_point.count() > 1]
    if spans.empty:
        return ""
    text = f"In late training accuracy the runs of one variant are up to {written(spans.max())[0]} apart"
    means = by_point.mean().dropna()
    return text + (f", the variants' means {written(means.max() - means.min())[0]}" if len(means) > 1 else "")


def _range(single: pd.DataFrame, mean: pd.DataFrame, panel: Panel) -> list[float] | None:
    """The common range for all rows of a metric."""
    if single.empty:
        return None
    by_run = single.groupby("run_id")["value"].agg(["min", "max"])
    ends = within(usual_ends(by_run["min"], by_run["max"]), mean) or (by_run["min"].min(), by_run["max"].max())
    return axis_range(ends, panel.range_mode == "tozero")


def _dash_of(runs: Runs, dashes: Mapping[int, str]) -> dict[str, str]:
    """The dash of each run, by its id."""
    if len(dashes) < 2:
        return dict.fromkeys(runs.runs["run_id"], "solid")
    return {run: dashes[int(base)] for run, base in zip(runs.runs["run_id"], runs.runs[BASE_SEED], strict=True)}


def _add_single(
    figure: Grid, data: pd.DataFrame, look: Look, dash_of: Mapping[str, str], row: int, column: int
) -> None:
    """Adds one trace for all runs with the same dash, with gaps between the runs, because browsers draw it faster."""
    for dash, part in data.groupby(data["run_id"].map(dash_of), sort=False):
        run_ids = part["run_id"].to_numpy()
        begins = np.flatnonzero(run_ids[1:] != run_ids[:-1]) + 1
        x, y = (np.insert(part[name].to_numpy(float), begins, np.nan) for name in ("x", "value"))
        style = {"mode": "lines", "line": {"color": look.colour, "dash": dash, "width": 0.8}, "opacity": 0.55}
        figure.add_trace(point_trace(look, None, x=x, y=y, hoverinfo="skip", **style), row, column)
