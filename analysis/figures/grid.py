"""A figure with a grid of panels, as plain dictionaries in Plotly's format.

Its methods work like those of Plotly's `Figure`, which spends most of its time on checking values. Files are written
from the dictionaries. A `Figure` is made only for a Python user who asks for one.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import pandas as pd

PlotlyDict = dict[str, Any]  # a figure or a part of it, in Plotly's format
_NAMES_WITH_UNDERSCORE = ("error_x", "error_y")
_WIDTH_WITH_SECONDARY_Y = 0.94  # the share of the width that panels with two y axes use


@dataclass(frozen=True)
class SubplotAxes:
    """A panel's row and column, counted from 1, and its axis ids (``x2``). `second` is the y axis on its right."""

    row: int
    col: int
    x: str
    y: str
    second: str | None


@dataclass
class SubplotGrid:
    """The traces, layout and panels of a figure.

    Properties may be nested, or joined by underscores: ``title_text="k"``. None removes a property.
    """

    data: list[PlotlyDict] = field(default_factory=list)
    layout: PlotlyDict = field(default_factory=dict)
    cells: dict[tuple[int, int], SubplotAxes] = field(default_factory=dict)

    @property
    def spec(self) -> PlotlyDict:
        return {"data": self.data, "layout": self.layout}

    def add_panels(
        self,
        rows: int,
        column_widths: Sequence[float],
        horizontal_spacing: float,
        vertical_spacing: float,
        shared_yaxes: bool = False,
        secondary_y: bool = False,
        tall_first: bool = False,
    ) -> None:
        """Adds the axes, like Plotly's `make_subplots`. tall_first: the first column is one panel of full height."""
        total_width = (_WIDTH_WITH_SECONDARY_Y if secondary_y else 1) - horizontal_spacing * (len(column_widths) - 1)
        widths = [total_width * width / sum(column_widths) for width in column_widths]
        height = (1 - vertical_spacing * (rows - 1)) / rows
        positions = [
            (row, col) for row in range(rows) for col in range(len(widths)) if not (tall_first and row and not col)
        ]
        y_axes_per_panel = 2 if secondary_y else 1
        for index, (row, col) in enumerate(positions):
            x = format_axis_id("x", index + 1)
            y = format_axis_id("y", index * y_axes_per_panel + 1)
            secondary_axis = format_axis_id("y", 2 * index + 2) if secondary_y else None
            self.cells[row + 1, col + 1] = SubplotAxes(row + 1, col + 1, x, y, secondary_axis)
            left = sum(widths[:col]) + col * horizontal_spacing
            top = 1 - row * (height + vertical_spacing)
            bottom = 0.0 if tall_first and not col else max(0.0, top - height)
            self.layout[axis_layout_key(x)] = {"anchor": y, "domain": [left, min(1.0, left + widths[col])]}
            shared = {"matches": self.cells[row + 1, 1].y, "showticklabels": False} if shared_yaxes and col else {}
            self.layout[axis_layout_key(y)] = {"anchor": x, "domain": [bottom, top], **shared}
            if secondary_axis:
                self.layout[axis_layout_key(secondary_axis)] = {"anchor": x, "overlaying": y, "side": "right"}

    def add_trace(self, trace: PlotlyDict, row: int = 1, col: int = 1, secondary_y: bool = False) -> None:
        cell = self.cells[row, col]
        self.data.append(trace | {"xaxis": cell.x, "yaxis": cell.second if secondary_y else cell.y})

    def add_vline(self, x: float, line: PlotlyDict, row: int, col: int) -> None:
        cell = self.cells[row, col]
        position = {"xref": cell.x, "x0": x, "x1": x, "yref": f"{cell.y} domain", "y0": 0, "y1": 1}
        self.layout.setdefault("shapes", []).append({"type": "line", "line": line, **position})

    def update_layout(self, **properties: Any) -> None:
        merge_properties(self.layout, properties)

    def update_xaxes(self, row: int | None = None, col: int | None = None, **properties: Any) -> None:
        for cell in self._select_subplots(row, col):
            merge_properties(self.layout[axis_layout_key(cell.x)], properties)

    def update_yaxes(
        self, row: int | None = None, col: int | None = None, secondary_y: bool = False, **properties: Any
    ) -> None:
        for cell in self._select_subplots(row, col):
            merge_properties(self.layout[axis_layout_key(str(cell.second if secondary_y else cell.y))], properties)

    def _select_subplots(self, row: int | None, col: int | None) -> list[SubplotAxes]:
        if row is not None and col is not None:
            return [self.cells[row, col]]
        return [cell for cell in self.cells.values() if row in (None, cell.row) and col in (None, cell.col)]


def make_scatter_trace(**properties: Any) -> PlotlyDict:
    """A trace like Plotly's `Scatter`."""
    return merge_properties({"type": "scatter"}, properties)


def make_bar_trace(**properties: Any) -> PlotlyDict:
    """A trace like Plotly's `Bar`."""
    return merge_properties({"type": "bar"}, properties)


def merge_properties(target: PlotlyDict, properties: Mapping[str, Any]) -> PlotlyDict:
    """Merges the properties into `target`, and returns it. Columns of a table become arrays."""
    for name, value in properties.items():
        if "_" in name and name not in _NAMES_WITH_UNDERSCORE:
            name, _, inner = name.partition("_")
            value = {inner: value}
        if value is None:
            target.pop(name, None)
        elif isinstance(value, dict):
            merge_properties(target.setdefault(name, {}), value)
        else:
            target[name] = value.to_numpy() if isinstance(value, pd.Series | pd.DataFrame | pd.Index) else value
    return target


def format_axis_id(letter: str, number: int) -> str:
    """``x`` for the first x axis, ``x2`` for the second."""
    return f"{letter}{number if number > 1 else ''}"


def axis_layout_key(name: str) -> str:
    """The key of an axis in the layout: ``xaxis2`` for ``x2``."""
    return f"{name[0]}axis{name[1:]}"
