"""Chooses axis ranges that outlying runs cannot stretch, and marks values outside the range with arrows."""

from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np
import pandas as pd
from numpy.typing import ArrayLike

from minrl.analysis.figures.canvas import add_caption_note, make_series_trace
from minrl.analysis.figures.grid import PlotlyDict, SubplotGrid
from minrl.analysis.figures.style import SeriesStyle
from minrl.analysis.runs import Runs
from minrl.analysis.statistics.means import MIN_UNITS, Array

AxisLimits = tuple[float, float]

OUTLIER_FACTOR = 5.0  # an outlier's distance, in units of the range of the more stable half of the runs
ROUNDING_NOISE = 1e-6  # the KL of a policy that has not changed varies by less than this
MIN_ZOOM = 2.0  # an axis leaves out values only if it becomes at least this many times narrower
MAX_WIDENING = 8.0  # the axis may become this many times wider to include means of several runs
OFF_AXIS_NOTE = "Arrows at an edge: beyond the axis, which fits the other runs; the table has the values"


def find_inlier_limits(low: ArrayLike, high: ArrayLike) -> AxisLimits | None:
    """Returns axis limits that contain all runs except outliers; None if there is no outlier.

    The stable runs are the half with the smallest ranges. A run is an outlier if it leaves their joint range by more
    than `OUTLIER_FACTOR` times its width. If the stable runs change only by rounding, there is no scale for this
    distance.

    Args:
        low: The lowest value of each run, [runs].
        high: The highest value of each run, [runs].
    """
    lows, highs = (np.asarray(values, dtype=np.float64) for values in (low, high))
    has_values = ~(np.isnan(lows) | np.isnan(highs))
    lows, highs = lows[has_values], highs[has_values]
    if len(lows) < 2:
        return None
    with np.errstate(over="ignore", invalid="ignore"):  # a run's highest value may be the largest possible float
        widths = highs - lows
    is_stable = widths <= np.sort(widths)[(len(widths) - 1) // 2]
    start, end = lows[is_stable].min(), highs[is_stable].max()
    tolerance = OUTLIER_FACTOR * (end - start)
    is_inlier = (lows >= start - tolerance) & (highs <= end + tolerance)
    if is_inlier.all() or not OUTLIER_FACTOR * ROUNDING_NOISE < tolerance < np.inf:
        return None
    return float(lows[is_inlier].min()), float(highs[is_inlier].max())


def find_metric_axis_limits(runs: Runs, key: str, table: pd.DataFrame) -> AxisLimits | None:
    """Returns y limits for `table`, the curves of the metric `key`, without outliers; None to show everything."""
    logged = runs.metrics[runs.metrics["key"] == key]
    by_run = logged.groupby("run_id", observed=True)["value"]
    return tighten_axis_limits(find_inlier_limits(by_run.min(), by_run.max()), table)


def tighten_axis_limits(limits: AxisLimits | None, table: pd.DataFrame) -> AxisLimits | None:
    """Reduces `limits` to the values of `table` between them.

    Returns None if this would not spread these values at least `MIN_ZOOM` times more than an axis for the whole table.
    The mean of several runs is a result of the variant, not an accident, so it stays visible as far as `MAX_WIDENING`
    allows. If half of these means would still be hidden, they are no outliers, and the result is None.
    """
    if limits is None:
        return None
    values = _stack_mean_and_band(table)
    values = values[~np.isnan(values)]
    inside = values[(values >= limits[0]) & (values <= limits[1])]
    if not len(inside) or np.ptp(values) < MIN_ZOOM * np.ptp(inside):
        return None
    low, high = float(inside.min()), float(inside.max())
    means = table["mean"].where(table["seeds"] >= MIN_UNITS).groupby(table["point"]).agg(["min", "max"]).dropna()
    near = means[
        (high - means["min"] <= MAX_WIDENING * (high - low)) & (means["max"] - low <= MAX_WIDENING * (high - low))
    ]
    low, high = min([low, *near["min"]]), max([high, *near["max"]])
    is_hidden = (means["min"] > high) | (means["max"] < low)
    return None if is_hidden.mean() >= 0.5 else (low, high)


def _stack_mean_and_band(table: pd.DataFrame) -> Array:
    """Mean, low and high [rows, 3]."""
    return np.column_stack([table[name].to_numpy(dtype=float) for name in ("mean", "low", "high")])


def pad_axis_range(limits: AxisLimits, from_zero: bool = False) -> list[float]:
    """The ends with a small margin. With `from_zero`, the axis starts at zero if possible."""
    low, high = (min(0.0, limits[0]), max(0.0, limits[1])) if from_zero else limits
    margin = 0.05 * (high - low) or 1.0
    return [0.0 if from_zero and low == 0 else low - margin, high + margin]


def split_by_grid_cell(table: pd.DataFrame) -> dict[str, pd.DataFrame]:
    """Splits the table by grid cell in one pass, which is faster than selecting each cell's rows."""
    return {str(series): table.iloc[rows] for series, rows in table.groupby("point", observed=True).indices.items()}


def add_off_axis_arrows(
    figure: SubplotGrid, table: pd.DataFrame, styles: Mapping[str, SeriesStyle],
    limits: Sequence[float], row: int, column: int,
    across: bool = False, **axis: Any,
) -> None:  # fmt: skip
    """Draws an arrow at the edge for each series of `table` that exceeds `limits`, and adds a note to the caption.

    `table` has the columns of `curves`. The arrow is at the most distant mean. It is open if only the band goes beyond.
    Hovering shows the value. With `across`, the values are on the x axis, and the column x, which may contain names, on
    the y axis.
    """
    inset = 0.02 * (limits[1] - limits[0])  # half the size of an arrow
    values = _stack_mean_and_band(table)
    is_beyond = ((values < limits[0]) | (values > limits[1])).any(axis=1)
    curves = split_by_grid_cell(table.iloc[np.flatnonzero(is_beyond)]) if is_beyond.any() else {}
    for series, style in styles.items():
        if (curve := curves.get(series)) is None:
            continue
        arrows = []
        for sign, limit, direction in zip(
            (-1, 1), limits, ("left", "right") if across else ("down", "up"), strict=True
        ):
            if furthest := _find_furthest_off_axis(curve, sign, limit):
                x, description, value = furthest
                symbol = f"triangle-{direction}{'' if description == 'mean' else '-open'}"
                arrows.append((x, limit - sign * inset, symbol, f"{description} {value:.4g}, beyond the axis"))
        if arrows:
            figure.add_trace(_make_arrow_trace(arrows, style, series, across), row, column, **axis)
            add_caption_note(figure, OFF_AXIS_NOTE)


def _find_furthest_off_axis(curve: pd.DataFrame, sign: int, limit: float) -> tuple[Any, str, float] | None:
    """The x, description and value of what is furthest beyond the end of an axis: the mean, or else the band."""
    for column, description in (("mean", "mean"), ("low", "lowest") if sign < 0 else ("high", "highest")):
        outside = curve[sign * curve[column].astype(float) > sign * limit]
        if not outside.empty:
            index = int((sign * outside[column]).to_numpy(dtype=float).argmax())
            return outside["x"].iloc[index], description, float(outside[column].iloc[index])
    return None


def _make_arrow_trace(
    arrows: Sequence[tuple[Any, float, str, str]], style: SeriesStyle, series: str, across: bool
) -> PlotlyDict:
    positions, edges, symbols, texts = zip(*arrows, strict=True)
    return make_series_trace(
        style,
        str(series),
        x=edges if across else positions,
        y=positions if across else edges,
        customdata=texts,
        mode="markers",
        marker={"symbol": symbols, "size": 11, "color": style.colour, "line": {"width": 1.5, "color": style.colour}},
        cliponaxis=False,
        hovertemplate="%{customdata}",
    )
