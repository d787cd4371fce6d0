"""Chooses axis ranges that single runs far off cannot stretch, and marks what lies outside with arrows."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np
import pandas as pd
from numpy.typing import ArrayLike

from minrl.analysis.figures.canvas import add_note, point_trace
from minrl.analysis.figures.grid import Grid, Spec
from minrl.analysis.figures.style import Look
from minrl.analysis.runs import Runs
from minrl.analysis.statistics.means import LEAST, Array

Ends = tuple[float, float]

FAR = 5.0  # a run is far off if its distance is this many times the span of the calmer half of the runs
ROUNDING = 1e-6  # the KL of a policy that has not changed varies by less than this
WORTH = 2.0  # an axis leaves out values only if it becomes at least this many times narrower
MEANS = 8.0  # the axis may become this many times wider to include means of several runs
NOTE = "Arrows at an edge: beyond the axis, which fits the other runs; the table has the values"


def usual_ends(low: ArrayLike, high: ArrayLike) -> Ends | None:
    """The ends of an axis that contains all runs except those far off; None if no run is far off.

    low, high: the lowest and highest value of each run [runs]. A run is far off if its distance from the range of the
    calmer half of the runs is more than `FAR` times the width of this range. If this half changes only by rounding,
    there is no scale for the distance.
    """
    lows, highs = (np.asarray(each, dtype=np.float64) for each in (low, high))
    has_values = ~(np.isnan(lows) | np.isnan(highs))
    lows, highs = lows[has_values], highs[has_values]
    if len(lows) < 2:
        return None
    with np.errstate(over="ignore", invalid="ignore"):  # a run's highest value may be the largest possible float
        widths = highs - lows
    calm = widths <= np.sort(widths)[(len(widths) - 1) // 2]
    start, end = lows[calm].min(), highs[calm].max()
    tolerance = FAR * (end - start)
    is_near = (lows >= start - tolerance) & (highs <= end + tolerance)
    if is_near.all() or not FAR * ROUNDING < tolerance < np.inf:
        return None
    return float(lows[is_near].min()), float(highs[is_near].max())


def ends_of(runs: Runs, key: str, table: pd.DataFrame) -> Ends | None:
    """`usual_ends` for `table`, the curves of the metric `key`, reduced to what its curves and bands need."""
    logged = runs.metrics[runs.metrics["key"] == key]
    by_run = logged.groupby("run_id", observed=True)["value"]
    return within(usual_ends(by_run.min(), by_run.max()), table)


def within(ends: Ends | None, table: pd.DataFrame) -> Ends | None:
    """Reduces `ends` to the values of `table` between them.

    Returns None if this would not spread these values at least `WORTH` times more than an axis for the whole table. The
    mean of several runs is a result of the variant, not an accident, so it stays visible as far as `MEANS` allows.
    """
    if ends is None:
        return None
    values = _reach(table)
    values = values[~np.isnan(values)]
    inside = values[(values >= ends[0]) & (values <= ends[1])]
    if not len(inside) or np.ptp(values) < WORTH * np.ptp(inside):
        return None
    low, high = float(inside.min()), float(inside.max())
    means = table["mean"].where(table["seeds"] >= LEAST).groupby(table["point"]).agg(["min", "max"]).dropna()
    near = means[(high - means["min"] <= MEANS * (high - low)) & (means["max"] - low <= MEANS * (high - low))]
    return min([low, *near["min"]]), max([high, *near["max"]])


def _reach(table: pd.DataFrame) -> Array:
    """Mean, low and high [rows, 3]."""
    return np.column_stack([table[name].to_numpy(dtype=float) for name in ("mean", "low", "high")])


def axis_range(ends: Ends, from_zero: bool = False) -> list[float]:
    """The ends with a small margin. With `from_zero`, the axis starts at zero if possible."""
    low, high = (min(0.0, ends[0]), max(0.0, ends[1])) if from_zero else ends
    margin = 0.05 * (high - low) or 1.0
    return [0.0 if from_zero and low == 0 else low - margin, high + margin]


def by_point(table: pd.DataFrame) -> dict[str, pd.DataFrame]:
    """The rows of each point. Selecting them point by point would read the whole table each time."""
    return {str(point): table.iloc[rows] for point, rows in table.groupby("point", observed=True).indices.items()}


def mark_beyond(
    figure: Grid, table: pd.DataFrame, drawn: Mapping[str, Look], limits: Sequence[float], row: int, column: int,
    across: bool = False, **axis: Any,
) -> None:  # fmt: skip
    """Draws an arrow at the edge for each point of `table` that goes beyond `limits`, and adds a note to the caption.

    `table` has the columns of `curves`. The arrow is at the most distant mean. It is open if only the band goes beyond.
    Hovering shows the value. With `across`, the values are on the x axis, and the column x, which may contain names, on
    the y axis.
    """
    inside = 0.02 * (limits[1] - limits[0])  # half the size of an arrow
    reach = _reach(table)
    is_beyond = ((reach < limits[0]) | (reach > limits[1])).any(axis=1)
    parts = by_point(table.iloc[np.flatnonzero(is_beyond)]) if is_beyond.any() else {}
    for point, look in drawn.items():
        if (part := parts.get(point)) is None:
            continue
        arrows = []
        for sign, end, direction in zip((-1, 1), limits, ("left", "right") if across else ("down", "up"), strict=True):
            if furthest := _furthest(part, sign, end):
                at, what, value = furthest
                symbol = f"triangle-{direction}{'' if what == 'mean' else '-open'}"
                arrows.append((at, end - sign * inside, symbol, f"{what} {value:.4g}, beyond the axis"))
        if arrows:
            figure.add_trace(_arrows(arrows, look, point, across), row, column, **axis)
            add_note(figure, NOTE)


def _furthest(part: pd.DataFrame, sign: int, end: float) -> tuple[Any, str, float] | None:
    """The x, description and value of what is furthest beyond the end of an axis: the mean, or else the band."""
    for column, what in (("mean", "mean"), ("low", "lowest") if sign < 0 else ("high", "highest")):
        out = part[sign * part[column].astype(float) > sign * end]
        if not out.empty:
            place = int((sign * out[column]).to_numpy(dtype=float).argmax())
            return out["x"].iloc[place], what, float(out[column].iloc[place])
    return None


def _arrows(arrows: Sequence[tuple[Any, float, str, str]], look: Look, point: str, across: bool) -> Spec:
    at, ends, symbols, texts = zip(*arrows, strict=True)
    return point_trace(
        look,
        str(point),
        x=ends if across else at,
        y=at if across else ends,
        customdata=texts,
        mode="markers",
        marker={"symbol": symbols, "size": 11, "color": look.colour, "line": {"width": 1.5, "color": look.colour}},
        cliponaxis=False,
        hovertemplate="%{customdata}",
    )
