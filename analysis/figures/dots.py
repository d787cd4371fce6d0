"""Draws dots with intervals next to names, for all panels that compare final results."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from html import escape, unescape
from typing import Any

import pandas as pd

from minrl.analysis.figures.appearance import escape_label
from minrl.analysis.figures.grid import SubplotGrid, make_scatter_trace
from minrl.core.escapes import MAX_LABEL_CHARS

_MARKERS = {"mode": "markers", "showlegend": False, "cliponaxis": False}
SHARE_BOUNDS, PERCENT_BOUNDS, UNBOUNDED = (0.0, 1.0), (0.0, 100.0), (-math.inf, math.inf)
_MIN_LABEL_WIDTH, _CHAR_WIDTH = 262, 7.3  # pixels: minimum width of the labels, and width of a letter
_BOLD_FACTOR = 1.08


def add_dots_with_error_bars(
    figure: SubplotGrid,
    data: pd.DataFrame,
    colours: Sequence[str],
    row: int,
    column: int,
    symbol: str = "circle",
    digits: int = 3,
    bounds: tuple[float, float] = UNBOUNDED,
) -> None:
    """Draws one dot per row of `data`, with its interval as a bar that is cut off at `bounds`.

    data: has the columns label, value, low, high and n. NaN means no interval. colours: one per dot.
    """
    upper, lower = compute_error_bar_lengths(data["value"], data["low"], data["high"], bounds)
    interval = f"%{{customdata[0]:.{digits}f}} to %{{customdata[1]:.{digits}f}}, "
    # Error bars of a trace share one colour, and its dots share one hover text.
    trace_keys = pd.DataFrame({"colour": list(colours), "without": data["low"].isna().to_numpy()})
    groups: Mapping[Any, Any] = trace_keys.groupby(["colour", "without"], sort=False).indices
    for (colour, lacks_interval), indices in groups.items():
        labels = data["label"].iloc[indices]
        bar = {"color": colour, "thickness": 1.8, "width": 4}
        dots = make_scatter_trace(
            x=data["value"].iloc[indices],
            y=labels,
            error_x={"array": upper.iloc[indices], "arrayminus": lower.iloc[indices], **bar},
            marker={"size": 9, "color": colour, "symbol": symbol, "line": {"width": 1, "color": "white"}},
            customdata=data[["low", "high", "n"]].iloc[indices].assign(label=list(map(_format_hover_label, labels))),
            hovertemplate=f"%{{x:.{digits}f}}  ({'' if lacks_interval else interval}"
            "n = %{customdata[2]})%{customdata[3]}<extra></extra>",
            **_MARKERS,
        )
        figure.add_trace(dots, row, column)


def _format_hover_label(label: str) -> str:
    """The full text of a label that is shortened on the axis."""
    return f"<br>{escape(unescape(label), quote=False)}" if len(label) > MAX_LABEL_CHARS else ""


def compute_error_bar_lengths(
    value: pd.Series[Any], low: pd.Series[Any], high: pd.Series[Any], bounds: tuple[float, float]
) -> tuple[pd.Series[Any], pd.Series[Any]]:
    """The lengths of the bars above and below `value`: not beyond `bounds`, and 0 without an interval."""
    return (high.clip(upper=bounds[1]) - value).fillna(0), (value - low.clip(lower=bounds[0])).fillna(0)


def describe_clipped_intervals(low: pd.Series[Any], high: pd.Series[Any]) -> list[str]:
    """A note for the caption if intervals of shares go beyond 0 or 1; otherwise empty."""
    is_clipped = (low < SHARE_BOUNDS[0]).any() or (high > SHARE_BOUNDS[1]).any()
    return (
        ["Intervals that reach below 0% or above 100% are cut off; the table has the full values"] if is_clipped else []
    )


def add_run_markers(figure: SubplotGrid, values: pd.DataFrame, colours: Sequence[str], row: int, column: int) -> None:
    """Draws a faint mark for each run behind the dots. `values` has the columns label and value."""
    marker = {"symbol": "line-ns-open", "size": 8, "color": list(colours), "opacity": 0.55}
    marks = make_scatter_trace(x=values["value"], y=values["label"], marker=marker, hoverinfo="skip", **_MARKERS)
    figure.add_trace(marks, row, column)


def estimate_label_margin(labels: Iterable[str]) -> int:
    """The left margin in pixels that these labels need."""
    widths = [min(len(label), MAX_LABEL_CHARS) * (_BOLD_FACTOR if label.startswith("<b>") else 1) for label in labels]
    return max(_MIN_LABEL_WIDTH, round(_CHAR_WIDTH * max(widths)))


def _format_tick_label(label: str) -> str:
    """A label as text. ``<b>`` around the whole label comes from the figure itself and marks a heading."""
    is_heading = label.startswith("<b>") and label.endswith("</b>")
    return f"<b>{escape_label(label[3:-4])}</b>" if is_heading else escape_label(label)


def set_category_y_axis(figure: SubplotGrid, labels: Sequence[str], row: int, column: int, shown: bool = True) -> None:
    """Sets the order of the rows from top to bottom, with a faint line for each, and their names if `shown`."""
    figure.update_yaxes(
        type="category",
        categoryorder="array",
        categoryarray=list(labels),
        tickvals=list(labels),
        ticktext=[_format_tick_label(label) for label in labels],
        range=[len(labels) - 0.4, -0.6],
        showticklabels=shown,
        ticks="",
        showgrid=True,
        automargin=False,
        row=row,
        col=column,
    )
