"""Draws two metrics against each other: the mean path of each variant, and the end of each run."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import numpy as np
import pandas as pd

from minrl.analysis.figures.canvas import Drawing, Heading, add_legend, point_trace, sheet
from minrl.analysis.figures.caption import caption
from minrl.analysis.figures.findings import levels
from minrl.analysis.figures.grid import Grid, Spec
from minrl.analysis.figures.panels import ACCURACY, ENTROPY, LEVELS, Panel, describe_measured, drawn_looks, kl_panel
from minrl.analysis.figures.ranges import Ends, axis_range, mark_beyond, usual_ends, within
from minrl.analysis.figures.style import Look
from minrl.analysis.measures.curves import curves
from minrl.analysis.measures.outcomes import late_by_run
from minrl.analysis.runs import Runs
from minrl.analysis.runs.replicates import BASE_SEED, bases

PATH, RUN, MEAN = "mean path", "run, late", "mean of runs, late"  # values of the column `what` in a drawing's table
PARTS = 6  # points of a path; the last one is the second half of the steps


def frontier(runs: Runs) -> Drawing:
    """Accuracy against KL to the base model. Better variants are further up and to the left."""
    return _plane("frontier", "Accuracy against KL to the base", runs, kl_panel(runs), ACCURACY)


def trajectories(runs: Runs) -> Drawing:
    """Accuracy against entropy: how much entropy a variant loses for what it learns."""
    return _plane("entropy_accuracy", "Accuracy against entropy", runs, ENTROPY, ACCURACY)


def _plane(name: str, title: str, runs: Runs, x: Panel, y: Panel) -> Drawing:
    """Paths on the left, their ends enlarged on the right."""
    drawn = drawn_looks(runs)
    notes = [
        "Left: means over runs and over parts of the steps that double in length, from the open circle on; right: "
        "every run's mean over the last quarter of the steps (small) and the mean of those (large)",
        describe_measured(runs),
    ]
    entries = [look.name for look in drawn.values()]
    metrics = {panel.key: LEVELS.get(panel.key, panel.title) for panel in (y, x)}
    heading = Heading(title, levels(runs, metrics))
    grid: dict[str, Any] = {"shared_x": False, "horizontal_spacing": 0.11}
    titles = ["Path of training", "Late in training"]
    figure = sheet(titles, 2, 400, entries, caption(runs, *notes, band=False), heading, **grid)
    paths, ends = _paths(runs, x, y), _ends(runs, x, y)
    for point, look in drawn.items():
        _add_path(figure, paths[paths["point"] == point], look, point)
        _add_ends(figure, ends[ends["point"] == point], look, point)
    figure.update_xaxes(title_text=f"{x.title}, {x.unit}", showgrid=True)
    figure.update_yaxes(title_text=f"{y.title}, {y.unit}")
    late = ends.loc[ends["what"] == RUN, "x"]
    for column, table in enumerate((paths, ends), start=1):
        _limit_x(figure, table, usual_ends(np.zeros(len(late)), late), drawn, column)
    add_legend(figure, drawn, marks=True)
    return Drawing(name, figure, pd.concat([paths, ends], ignore_index=True))


def _limit_x(figure: Grid, table: pd.DataFrame, usual: Ends | None, drawn: Mapping[str, Look], column: int) -> None:
    """Keeps single runs far off from stretching the x axis, and draws arrows for marks of `table` outside of it."""
    transposed = table.assign(
        mean=table["x"], low=table["x"], high=table["x"], x=table["mean"], point=table.index.astype(str)
    )
    if ends := within(usual, transposed):
        x_range = axis_range(ends)
        figure.update_xaxes(range=x_range, row=1, col=column)
        looks = {str(mark): drawn[point] for mark, point in table["point"].items()}
        mark_beyond(figure, transposed, looks, x_range, 1, column, across=True)


def _paths(runs: Runs, x: Panel, y: Panel) -> pd.DataFrame:
    """Columns point, what, step (the last one of its part), x, mean (the y value), seeds.

    Each part is twice as long as the one before, because a policy changes quickly at first. Single late steps would
    form a tangle, even if smoothed.
    """
    both = curves(runs, x.key).merge(curves(runs, y.key), on=["point", "x"], suffixes=("_x", "_y"))
    last = both["x"].max()
    ends = last / 2.0 ** np.arange(PARTS - 1, -1, -1)
    both["step"] = ends[np.searchsorted(ends, both["x"])].round()
    path = both.groupby(["point", "step"], sort=False).agg(
        x=("mean_x", "mean"), mean=("mean_y", "mean"), seeds=("seeds_y", "min")
    )
    return path.reset_index().assign(what=PATH)[["point", "what", "step", "x", "mean", "seeds"]]


def _ends(runs: Runs, x: Panel, y: Panel) -> pd.DataFrame:
    """Columns point, what, base (if there are several), seed, x, mean (the y value), seeds."""
    table = runs.runs[["point", "seed"]].copy()
    if len(bases(runs)) > 1:
        table["base"] = runs.runs[BASE_SEED]
    table["x"], table["mean"] = (late_by_run(runs, panel.key).to_numpy() for panel in (x, y))
    table = table.dropna(subset=["x", "mean"])
    groups = table.groupby("point", sort=False)
    means = groups[["x", "mean"]].mean().assign(seeds=groups.size()).reset_index()
    return pd.concat([table.assign(what=RUN, seeds=1), means.assign(what=MEAN)], ignore_index=True)


def _add_path(figure: Grid, path: pd.DataFrame, look: Look, point: str) -> None:
    """Draws a path that starts with an open circle and ends with a filled one."""
    inner = [5] * max(0, len(path) - 2)
    symbols = ["circle-open", *[look.symbol] * (len(path) - 1)]
    style = {
        "mode": "lines+markers",
        "line": {"color": look.colour, "dash": look.dash, "width": 1.9},
        "marker": {"size": [9, *inner, 11][: len(path)], "symbol": symbols, "color": look.colour},
    }
    figure.add_trace(_trace(path, look, point, "to step %{customdata}", customdata=path["step"], **style), 1, 1)


def _add_ends(figure: Grid, ends: pd.DataFrame, look: Look, point: str) -> None:
    for what, size, opacity, label in ((RUN, 8, 0.55, "seed %{customdata}"), (MEAN, 13, 1.0, "mean")):
        part = ends[ends["what"] == what]
        edge = {"width": 1.2, "color": "white"}
        marker = {"size": size, "symbol": look.symbol, "color": look.colour, "opacity": opacity, "line": edge}
        figure.add_trace(_trace(part, look, point, label, customdata=part["seed"], mode="markers", marker=marker), 1, 2)


def _trace(part: pd.DataFrame, look: Look, point: str, label: str, **style: Any) -> Spec:
    hover = f"{look.name}, {label}: %{{x:.4f}}, %{{y:.4f}}<extra></extra>"
    return point_trace(look, point, x=part["x"], y=part["mean"], cliponaxis=False, hovertemplate=hover, **style)
