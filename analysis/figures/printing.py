"""Lays figures out for a paper: in the width of a column or a page, with type of a fixed size.

It rearranges the panels of a figure from `make_subplot_grid`. Title, finding and caption are left out, because a paper
has its own caption. Panels that do not fit on one page continue in a further figure.
"""

import math
import re
from collections.abc import Sequence
from copy import deepcopy
from dataclasses import dataclass, replace
from html import unescape
from importlib.metadata import version
from itertools import groupby

import numpy as np

from minrl.analysis.figures.canvas import (
    LINE_SPACING,
    PAGE_WIDTH,
    Drawing,
    OutputSize,
    estimate_text_width,
    join_plotly_lines,
    split_into_pages,
    wrap_to_pixel_width,
)
from minrl.analysis.figures.grid import PlotlyDict, SubplotGrid, axis_layout_key
from minrl.core.errors import ConfigError

INCH = 96  # pixels
FONT_SIZE = 10  # pixels, which are 7.5 pt
MAX_HEIGHT = 8.5 * INCH  # leaves three lines for a caption on a page of 9 inches
PRINT_SIZES = {
    "column": OutputSize(round(3.25 * INCH), FONT_SIZE, MAX_HEIGHT),
    "page": OutputSize(PAGE_WIDTH, FONT_SIZE, MAX_HEIGHT),
}
VALID_PIXEL_WIDTHS = range(100, 10_001)
_Y_TICKS, _X_TICKS, _MIN_PANEL_WIDTH = 3.6, 2.2, 7.2  # in units of the font size
# An axis with a smaller span has long ticks, such as -0.0015. They need more space, by this factor.
_SMALL_X_SPAN, _SMALL_Y_SPAN, _LONG_TICK_FACTOR = 0.1, 0.02, 1.5
# Lengths in pixels.
_GAP, _PADDING = 8, 3
_MAX_PANEL_HEIGHT = 125  # it grows with a figure that is wider than a page
_NAMED_ROW_HEIGHT = 58  # height of a panel in a figure with a row for each variant
_LEGEND_GAP, _LEGEND_MARK = 6, 46  # Plotly's own sizes
_STROKE_SCALE = 0.6  # lines and markers, compared with the screen
_KEPT_PROPERTIES = ("barmode", "bargap", "hovermode", "modebar")
_BOLD_TAG = re.compile("</?b>")


def check_figure_width(width: int | str | None) -> None:
    """Raises `ConfigError` unless this is a number of pixels, a name of `PRINT_SIZES`, or None."""
    if width is not None and width not in PRINT_SIZES and width not in VALID_PIXEL_WIDTHS:
        raise ConfigError(
            f"width {width!r} must be column, page, or {VALID_PIXEL_WIDTHS[0]} to {VALID_PIXEL_WIDTHS[-1]} pixels"
        )


def lay_out_for_print(drawing: Drawing, width: str) -> tuple[list[PlotlyDict], list[str]]:
    """The figure for a width of `PRINT_SIZES`, in one or more parts, and notes if it does not fit this size."""
    notes, medium = [], PRINT_SIZES[width]
    if drawing.printed is not None:
        parts = drawing.printed(medium)
    else:
        layout = _PrintLayout(drawing.grid, medium)
        if not layout.fits and medium != PRINT_SIZES["page"]:
            layout = _PrintLayout(drawing.grid, PRINT_SIZES["page"])
            notes.append("too wide for a column, so in the width of a page")
        parts = layout.build_pages()
    if len(parts) > 1:
        notes.append("too tall for one page, so continued in further files (_part2, ...)")
    if any(part["layout"]["height"] > medium.height for part in parts):
        notes.append("taller than a page; choose fewer variants with --variants")
    return parts, notes


def lay_out_in_one_piece(drawing: Drawing, medium: OutputSize) -> PlotlyDict:
    """The figure in exactly the width of `medium`, whose height must be unlimited."""
    if drawing.printed is not None:
        return drawing.printed(medium)[0]
    layout = _PrintLayout(drawing.grid, medium)
    if layout.has_names and not layout.fits:
        layout = _PrintLayout(drawing.grid, medium, names_in_titles=True)
    return layout.build_pages()[0]


@dataclass(frozen=True)
class _PrintPanel:
    """The axes and texts of one panel.

    Attributes:
        x, y, second: Axis ids, as traces name them. `second` is the y axis on the right.
        name: The text to the left of its row.
        labels: The tick labels of a categorical y axis.
        x_title, y_title: Its axis titles, or else those of the panel below it or to its left.
    """

    x: str
    y: str
    second: str | None
    title: str
    name: str
    labels: tuple[str, ...]
    x_title: str
    y_title: str


@dataclass(frozen=True)
class _PanelRow:
    """Panels side by side. labels: broken into lines. The lengths are in pixels.

    left: space for labels or the row's name. before, after: space for the axes of each panel. step: from one panel to
    the next. is_last: no panel with the same x axis is below it.
    """

    panels: Sequence[_PrintPanel]
    labels: Sequence[str]
    left: float
    before: float
    after: float
    step: float
    height: float
    is_last: bool

    @property
    def width(self) -> float:
        return self.step - self.before - self.after


class _PrintLayout:
    """Places the panels of a figure from `make_subplot_grid` on pages of a given size."""

    def __init__(self, grid: SubplotGrid, medium: OutputSize, names_in_titles: bool = False) -> None:
        self.data = grid.data
        self.layout = grid.layout
        self.medium = medium
        self.columns = self.layout["meta"]["columns"]
        self.font = medium.font
        self.line_height = LINE_SPACING * medium.font
        self.min_panel_width = _MIN_PANEL_WIDTH * medium.font
        self.stretch = medium.stretch * max(1, medium.width / PAGE_WIDTH)
        panels = _extract_panels(grid)
        if names_in_titles:
            panels = _move_names_to_titles(panels, self.columns)
        self.has_names = any(panel.name for panel in panels)
        self.titles = [panel.title for panel in panels[: self.columns]]
        groups = groupby(panels, self._group_key)
        self.rows = [row for _, group in groups for row in self._arrange_in_rows(list(group))]
        self.fits = all(row.width >= self.min_panel_width for row in self.rows)
        self.entries = [trace for trace in grid.data if _is_legend_trace(trace)]
        name_width = medium.width - _LEGEND_MARK - 2 * _GAP
        self.entry_names = [self._wrap(trace["name"], name_width) for trace in self.entries]
        lines = split_into_pages(
            self.entry_names,
            lambda line: sum(self._estimate_width(name) + _LEGEND_MARK for name in line) < medium.width,
        )
        self.legend = sum(_LEGEND_GAP + self.line_height * max(map(_count_lines, line)) for line in lines)
        if lines:
            self.legend += _GAP

    def _wrap(self, text: str, width: float, bold: bool = False) -> str:
        """Plotly's text with further line breaks. A line stays bold if it is within ``<b>``."""
        wrapped = []
        for line in text.split("<br>"):
            bold = bold or line.startswith("<b>")
            for piece in wrap_to_pixel_width(_strip_markup(line), width, self.font, bold):
                markup = join_plotly_lines([piece])
                wrapped.append(f"<b>{markup}</b>" if bold else markup)
            bold = bold and "</b>" not in line
        return "<br>".join(wrapped)

    def _estimate_width(self, text: str) -> float:
        return max(estimate_text_width(_strip_markup(line), self.font, "<b>" in text) for line in text.split("<br>"))

    def _group_key(self, panel: _PrintPanel) -> tuple[object, ...]:
        """Neighbouring panels with the same key can share a row."""
        if self.has_names:
            return ()
        x_title = "" if panel.labels else panel.x_title
        return panel.labels, x_title

    def build_pages(self) -> list[PlotlyDict]:
        height = self.medium.height - self.legend - 2 * _PADDING
        pages = split_into_pages(self.rows, lambda rows: sum(map(sum, self._compute_row_heights(rows))) <= height)
        return [self._build_page(page) for page in pages]

    def _arrange_in_rows(self, panels: Sequence[_PrintPanel]) -> list[_PanelRow]:
        """Puts as many panels in a row as the screen has, or as fit. Rows with names cannot be split."""
        max_height = _MAX_PANEL_HEIGHT * self.stretch
        min_height = 0.8 * max_height
        label_share = 0.3 if self.medium.width > 2 * self.min_panel_width * 3 else 0.55
        labels = [self._wrap(label, label_share * self.medium.width) for label in panels[0].labels]
        margin_texts = [*labels, *(panel.name for panel in panels if panel.name)]
        edges = 2 * _PADDING if margin_texts else _PADDING
        left = max(map(self._estimate_width, margin_texts), default=0) + edges
        lines = max(_count_lines(self._wrap(self._get_y_title(panel.y), min_height)) for panel in panels)
        before = (
            _PADDING
            if labels
            else self._estimate_y_tick_width([panel.y for panel in panels]) + self.line_height * lines
        )
        secondary_title_lines = [
            _count_lines(self._wrap(self._get_y_title(panel.second), min_height)) for panel in panels if panel.second
        ]
        after = (
            self._estimate_y_tick_width([panel.second for panel in panels if panel.second])
            + self.line_height * max(secondary_title_lines)
            + _PADDING
            if secondary_title_lines
            else 1.5 * _GAP
        )
        width = self.medium.width - left
        num_columns = min(self.columns, len(panels))
        if not self.has_names:
            has_long_ticks = any(0 < self._measure_span(panel.x) < _SMALL_X_SPAN for panel in panels)
            min_width = self.min_panel_width * (_LONG_TICK_FACTOR if has_long_ticks else 1)
            num_columns = max(1, min(num_columns, int(width // (before + min_width + after))))
            num_columns = math.ceil(len(panels) / math.ceil(len(panels) / num_columns))
        height = min(max_height, max(min_height, 0.75 * (width / num_columns - before - after)))
        if labels:
            height = (
                (len(labels) + 0.2)
                * (self.line_height * max(map(_count_lines, labels)) + 1)
                * max(1, self.medium.stretch)
            )
        rows = []
        for start in range(0, len(panels), num_columns):
            in_row = panels[start : start + num_columns]
            row_height = (
                max(_NAMED_ROW_HEIGHT * max(1, self.stretch), self.line_height * _count_lines(in_row[0].name))
                if self.has_names
                else height
            )
            is_last = start + num_columns >= len(panels)
            rows.append(_PanelRow(in_row, labels, left, before, after, width / num_columns, row_height, is_last))
        return rows

    def _measure_span(self, axis: str) -> float:
        """The length of a numeric axis in its own unit; 0 without values."""
        letter = axis[0]
        ends = self.layout[axis_layout_key(axis)].get("range")
        arrays: list[Sequence[float]] = (
            [ends] if ends else [trace[letter] for trace in self.data if trace[f"{letter}axis"] == axis]
        )
        values = np.concatenate([np.asarray(array, dtype=float) for array in [(), *arrays]])
        finite = values[np.isfinite(values)]
        return float(np.ptp(finite)) if len(finite) else 0.0

    def _estimate_y_tick_width(self, axes: Sequence[str]) -> float:
        has_long_ticks = any(0 < self._measure_span(axis) < _SMALL_Y_SPAN for axis in axes)
        return _Y_TICKS * self.font * (_LONG_TICK_FACTOR if has_long_ticks else 1)

    def _estimate_upright_tick_height(self, panel: _PrintPanel, width: float) -> float:
        """The height of named x ticks that must stand upright; 0 if they fit side by side."""
        names = self.layout[axis_layout_key(panel.x)].get("ticktext", ())
        widest = max((self._estimate_width(str(name)) for name in names), default=0.0)
        return widest if widest * len(names) > width else 0.0

    def _get_y_title(self, axis: str) -> str:
        return _get_axis_title(self.layout[axis_layout_key(axis)])

    def _wrap_panel_titles(self, row: _PanelRow, is_first: bool) -> list[str]:
        """Wraps the panel titles of a row. With one row per variant, only the first row of each page has titles."""
        if not self.has_names:
            titles = [panel.title for panel in row.panels]
        elif is_first:
            titles = self.titles
        else:
            titles = []
        return [self._wrap(title, row.width + 2 * min(row.before, _GAP), bold=True) for title in titles]

    def _wrap_x_titles(self, row: _PanelRow, is_last: bool) -> list[str]:
        is_shown = is_last or row.is_last or bool(row.labels)
        titles = [panel.x_title if is_shown else "" for panel in row.panels]
        return [self._wrap(title, row.width + _GAP) for title in titles]

    def _compute_row_heights(self, rows: Sequence[_PanelRow]) -> list[tuple[float, float, float]]:
        """The space above the panels of each row, for them, and below them."""
        heights = []
        for row in rows:
            is_last = row is rows[-1]
            above = (
                self.line_height * max(map(_count_lines, self._wrap_panel_titles(row, row is rows[0])), default=0)
                + _GAP
            )
            below = self.line_height * max(map(_count_lines, self._wrap_x_titles(row, is_last))) + _X_TICKS * self.font
            below += max(self._estimate_upright_tick_height(panel, row.width) for panel in row.panels)
            heights.append((above, row.height, below if is_last or not self.has_names else _PADDING))
        return heights

    def _build_page(self, rows: Sequence[_PanelRow]) -> PlotlyDict:
        heights, width = self._compute_row_heights(rows), self.medium.width
        height = math.ceil(self.legend + sum(map(sum, heights)) + 2 * _PADDING)
        layout = {
            "width": width,
            "height": height,
            "annotations": [],
            "showlegend": bool(self.entries),
            "margin": {"l": 0, "r": 0, "t": 0, "b": 0, "autoexpand": False},
            "template": _make_print_template(self.layout, self.font),
            "font": self.layout["font"] | {"size": self.font},
            "legend": _make_legend_layout(self.font),
            "uniformtext": {"mode": "show", "minsize": self.font},
        }
        layout |= {name: self.layout[name] for name in _KEPT_PROPERTIES if name in self.layout}
        top = self.legend + _PADDING
        for row, (above, panel_height, below) in zip(rows, heights, strict=True):
            domain = [1 - (top + above + panel_height) / height, 1 - (top + above) / height]
            self._add_row_to_layout(layout, row, domain, row is rows[0], row is rows[-1])
            top += above + panel_height + below
        first = rows[0].panels[0]
        x_axis_ids = {panel.x for row in rows for panel in row.panels}
        layout["shapes"] = [shape for shape in self.layout.get("shapes", ()) if shape["xref"] in x_axis_ids]
        data = [trace for trace in self.data if not _is_legend_trace(trace) and trace["xaxis"] in x_axis_ids]
        data += [
            trace | {"xaxis": first.x, "yaxis": first.y, "name": name}
            for trace, name in zip(self.entries, self.entry_names, strict=True)
        ]
        if self.medium.is_print:
            data = list(map(_shrink_lines_and_markers, data))
        return {"data": data, "layout": layout}

    def _add_row_to_layout(
        self, layout: PlotlyDict, row: _PanelRow, domain: list[float], is_first: bool, is_last: bool
    ) -> None:
        """Adds the axes and texts of a row to `layout`."""
        note = {"showarrow": False, "borderpad": 0, "borderwidth": 0}
        titles = self._wrap_panel_titles(row, is_first)
        x_titles = self._wrap_x_titles(row, is_last)
        for column, panel in enumerate(row.panels):
            start = row.left + column * row.step + row.before
            x = _make_print_axis(self.layout[axis_layout_key(panel.x)], x_titles[column], row.width / (3.4 * self.font))
            x["tickangle"] = -90 if self._estimate_upright_tick_height(panel, row.width) else 0
            x["domain"] = [start / self.medium.width, (start + row.width) / self.medium.width]
            layout[axis_layout_key(panel.x)] = x | {"showticklabels": is_last or not self.has_names}
            title = self._wrap(self._get_y_title(panel.y) if column else panel.y_title, row.height)
            y = _make_print_axis(self.layout[axis_layout_key(panel.y)], title, row.height / (1.6 * self.font))
            if row.labels:
                y["ticktext"] = row.labels
            layout[axis_layout_key(panel.y)] = y | {"domain": domain, "showticklabels": not (row.labels and column)}
            if panel.second:
                title = self._wrap(self._get_y_title(panel.second), row.height)
                layout[axis_layout_key(panel.second)] = _make_print_axis(
                    self.layout[axis_layout_key(panel.second)], title, y["nticks"]
                )
            above = {"xref": f"{panel.x} domain", "x": 0.5, "yref": f"{panel.y} domain", "y": 1, "yanchor": "bottom"}
            layout["annotations"] += [
                note | above | {"text": text, "yshift": 3} for text in titles[column : column + 1] if text
            ]
            if panel.name:
                at_left = {"xref": "paper", "x": 0, "xanchor": "left", "yref": f"{panel.y} domain", "y": 0.5}
                layout["annotations"].append(
                    note | at_left | {"text": self._wrap(panel.name, math.inf), "align": "left", "xshift": _PADDING}
                )


def _extract_panels(grid: SubplotGrid) -> list[_PrintPanel]:
    """The panels, row by row, without the empty places of the last row."""
    layout = grid.layout
    cells = list(grid.cells.values())
    panels = []
    names = {note["yref"]: note["text"] for note in layout["annotations"]}
    for cell, title in zip(cells, layout["meta"]["titles"], strict=False):
        x_titles_below = (
            _get_axis_title(layout[axis_layout_key(other.x)])
            for other in cells
            if other.col == cell.col and other.row >= cell.row
        )
        y_titles_to_left = (
            _get_axis_title(layout[axis_layout_key(other.y)])
            for other in reversed(cells)
            if other.row == cell.row and other.col <= cell.col
        )
        labels = tuple(layout[axis_layout_key(cell.y)].get("ticktext", ()))
        x_title = next(filter(None, x_titles_below), "")
        y_title = "" if labels else next(filter(None, y_titles_to_left), "")
        row_name = names.get(f"{cell.y} domain", "")
        panels.append(_PrintPanel(cell.x, cell.y, cell.second, title, row_name, labels, x_title, y_title))
    return panels


def _move_names_to_titles(panels: Sequence[_PrintPanel], columns: int) -> list[_PrintPanel]:
    """Gives each panel the name of its row and the title of its column, so that rows can be split."""
    return [
        replace(panel, name="", title=f"{panels[start].name}<br>{_BOLD_TAG.sub('', panels[column].title)}")
        for column in range(columns)
        for start, panel in zip(range(0, len(panels), columns), panels[column::columns], strict=True)
    ]


def _make_print_axis(axis: PlotlyDict, title: str, ticks: float) -> PlotlyDict:
    """Copies an axis without its links to others, which may be on another page. Each linked axis has its own range."""
    copy = {name: value for name, value in axis.items() if name not in ("matches", "tickfont")}
    return copy | {"title": {"text": title}, "nticks": min(6, max(4, int(ticks)))}


def _make_legend_layout(font: float) -> PlotlyDict:
    legend: PlotlyDict = {"orientation": "h", "x": 0, "y": 1, "yanchor": "top"}
    if _plotly_version() >= (6, 3):  # earlier versions reject this name, and scroll a legend that is very high
        legend["maxheight"] = 1
    return legend | {"tracegroupgap": 0, "traceorder": "grouped", "font": {"size": font}}


def _plotly_version() -> tuple[int, int]:
    major, minor, *_ = version("plotly").split(".")
    return int(major), int(minor)


def _make_print_template(layout: PlotlyDict, font: float) -> PlotlyDict:
    """Copies the template with print sizes. It writes 1e-5, because a raised exponent would be too small."""
    template: PlotlyDict = deepcopy(layout["template"])
    for name in ("xaxis", "yaxis"):
        axis = template["layout"][name]
        axis |= {"title": {"font": {"size": font}, "standoff": 5}, "tickfont": {"size": font}, "ticklen": 3}
        axis |= {"linewidth": 0.7, "tickwidth": 0.7, "gridwidth": 0.7, "zerolinewidth": 0.8}
        if "exponentformat" in axis:
            axis["exponentformat"] = "e"
    return template


def _shrink_lines_and_markers(trace: PlotlyDict) -> PlotlyDict:
    """A copy with thinner lines and smaller markers."""
    trace = dict(trace)
    for part, name in (("line", "width"), ("marker", "size"), ("error_x", "thickness"), ("error_y", "thickness")):
        if (value := trace.get(part, {}).get(name)) is not None:
            smaller = (
                [size * _STROKE_SCALE for size in value] if isinstance(value, list | tuple) else value * _STROKE_SCALE
            )
            trace[part] = trace[part] | {name: smaller}
    return trace


def _strip_markup(line: str) -> str:
    return unescape(_BOLD_TAG.sub("", line))


def _count_lines(text: str) -> int:
    return text.count("<br>") + 1 if text else 0


def _get_axis_title(axis: PlotlyDict) -> str:
    return str(axis.get("title", {}).get("text") or "")


def _is_legend_trace(trace: PlotlyDict) -> bool:
    """Whether this trace is from `add_legend`. All others are hidden from the legend."""
    return bool(trace.get("showlegend", True))
