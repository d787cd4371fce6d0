"""Draws the held-out evaluations of training with their intervals, and finds crossings that are only noise."""

from collections.abc import Mapping
from itertools import combinations

import pandas as pd

from minrl.analysis.compare.curves import pair_runs_with_baseline, subtract_paired_curves
from minrl.analysis.figures.canvas import make_series_trace
from minrl.analysis.figures.grid import SubplotGrid
from minrl.analysis.figures.style import SeriesStyle
from minrl.analysis.measures.curves import compute_run_curves
from minrl.analysis.measures.outcomes import list_base_seed_per_run
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.statistics.intervals import t_interval

DOTS_NOTE = (
    "No lines join the evaluations, because they would cross where the difference is within the noise. Bars: 95% t "
    "interval of each mean over the runs, drawn side by side"
)
_BAR_SPACING = 0.012  # between the bars of one evaluation, as a share of the x axis


def has_chance_crossing(runs: Runs, key: str, x: XAxis) -> bool:
    """Whether the mean curves of two variants cross, although the runs do not show that each of them leads somewhere.

    Single runs have no measure of noise, so their crossings do not count.
    """
    for first, second in combinations(runs.variants, 2):
        pairs = pair_runs_with_baseline(runs, first)
        pairs = pairs[pairs["run_id"].isin(runs.runs["run_id"][runs.runs["variant"] == second])]
        if len(pairs) < 2:
            continue
        by_x = subtract_paired_curves(runs, pairs, key, x).groupby("x")["value"]
        intervals = [t_interval(values.tolist()) for _, values in by_x]
        crosses = any(mean > 0 for mean, *_ in intervals) and any(mean < 0 for mean, *_ in intervals)
        is_shown = any(low > 0 for _, low, _, _ in intervals) and any(high < 0 for _, _, high, _ in intervals)
        if crosses and not is_shown:
            return True
    return False


def compute_mean_intervals(runs: Runs, key: str, x: XAxis) -> pd.DataFrame:
    """The mean and its 95% t interval for each grid cell and x. The columns are point, x, mean, low, high and n."""
    base_by_run = dict(zip(runs.runs["run_id"], list_base_seed_per_run(runs), strict=True))
    rows = [
        (*place, *t_interval(part["value"].tolist(), part["run_id"].map(base_by_run).tolist()))
        for place, part in compute_run_curves(runs, key, x).groupby(["point", "x"])
    ]
    return pd.DataFrame(rows, columns=["point", "x", "mean", "low", "high", "n"])


def add_evaluation_dots(
    figure: SubplotGrid, intervals: pd.DataFrame, styles: Mapping[str, SeriesStyle], row: int, column: int
) -> None:
    """Draws `compute_mean_intervals` as dots with bars, and no line."""
    spacing = _BAR_SPACING * intervals["x"].max()
    for index, (series, style) in enumerate(styles.items()):
        part = intervals[intervals["point"] == series]
        bars = {"array": (part["high"] - part["mean"]).fillna(0), "color": style.colour, "thickness": 1.2, "width": 2}
        dots = make_series_trace(
            style,
            series,
            x=part["x"] + (index - (len(styles) - 1) / 2) * spacing,
            y=part["mean"],
            mode="markers",
            marker={"size": 7, "symbol": style.symbol, "color": style.colour},
            error_y=bars,
            customdata=part[["low", "high", "x"]],
            hovertemplate="%{y:.4g}  (%{customdata[0]:.4g} to %{customdata[1]:.4g}) at %{customdata[2]:.4g}",
        )
        figure.add_trace(dots, row, column)


def choose_dots_x_range(last_x: float, num_series: int) -> list[float]:
    """A range of x that leaves space for the outer bars of `add_evaluation_dots`."""
    margin = (num_series + 1) / 2 * _BAR_SPACING * last_x
    return [-margin, last_x + margin]
