"""Lays figures out for a paper: in the width of a column or a page, with type of a fixed size.

It rearranges the panels of a figure from `make_subplot_grid`. Title, finding and caption are left out, because a paper
has its own caption. Panels that do not fit on one page continue in a further figure.
"""

from __future__ import annotations

import math
import re
from collections.abc import Sequence
from copy import deepcopy
from dataclasses import dataclass
from html import unescape
from importlib.metadata import version
from itertools import groupby

from minrl.analysis.figures.canvas import LINE, Drawing, Medium, paged, text_width, wrapped
from minrl.analysis.figures.grid import Grid, Spec, axis_key
from minrl.core.errors import ConfigError
from minrl.core.escapes import as_plotly_text

INCH = 96  # pixels
FONT = 10  # pixels, which are 7.5 pt
TALLEST = 8.5 * INCH  # leaves three lines for a caption on a page of 9 inches
MEDIA = {"column": Medium(round(3.25 * INCH), FONT, TALLEST), "page": Medium(round(6.75 * INCH), FONT, TALLEST)}
PIXELS = range(100, 10_001)
# Lengths in pixels.
_TEXT = LINE * FONT
_Y_TICKS, _X_TICKS, _GAP, _EDGE = 36, 22, 8, 3
_NARROWEST, _HIGHEST = 72, 125  # a panel
_NAMED_ROW = 58  # height of a panel in a figure with a row for each variant
_LEGEND_ROW, _LEGEND_MARK = 19, 46  # Plotly's own sizes
_THINNER = 0.6  # lines and markers, compared with the screen
_TAG = re.compile("</?b>")


def check_width(width: int | str | None) -> None:
    """Raises `ConfigError` unless this is a number of pixels, a name of `MEDIA`, or None."""
    if width is not None and width not in MEDIA and width not in PIXELS:
        raise ConfigError(f"width {width!r} must be column, page, or {PIXELS[0]} to {PIXELS[-1]} pixels")


def printed(drawing: Drawing, width: str) -> tuple[list[Spec], list[str]]:
    """The figure for a width of `MEDIA`, in one or more parts, and notes if it does not fit this size."""
    notes, medium = [], MEDIA[width]
    if drawing.printed is not None:
        parts = drawing.printed(medium)
    else:
        layout = _PrintLayout(drawing.grid, medium)
        if not layout.fits and medium != MEDIA["page"]:
            layout = _PrintLayout(drawing.grid, MEDIA["page"])
            notes.append("too wide for a column, so in the width of a page")
        parts = layout.build_pages()
    if len(parts) > 1:
        notes.append("too tall for one page, so continued in further files (_part2, ...)")
    if any(part["layout"]["height"] > medium.height for part in parts):
        notes.append("taller than a page; choose fewer variants with --variants")
    return parts, notes


@dataclass(frozen=True)
class _Panel:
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

    panels: Sequence[_Panel]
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

    def __init__(self, grid: Grid, medium: Medium) -> None:
        self.data = grid.data
        self.layout = grid.layout
        self.medium = medium
        self.columns = self.layout["meta"]["columns"]
        panels = _panels(grid)
        self.has_names = any(panel.name for panel in panels)
        self.titles = [panel.title for panel in panels[: self.columns]]
        groups = groupby(panels, self._group_key)
        self.rows = [row for _, group in groups for row in self._arrange_in_rows(list(group))]
        self.fits = all(row.width >= _NARROWEST for row in self.rows)
        self.entries = [trace for trace in grid.data if _is_entry(trace)]
        name_width = medium.width - _LEGEND_MARK - 2 * _GAP
        self.entry_names = [_broken(trace["name"], name_width) for trace in self.entries]
        lines = paged(self.entry_names, lambda line: sum(_width(name) + _LEGEND_MARK for name in line) < medium.width)
        self.legend = sum(_LEGEND_ROW + _TEXT * (max(map(_lines, line)) - 1) for line in lines)
        if lines:
            self.legend += _GAP

    def _group_key(self, panel: _Panel) -> tuple[object, ...]:
        """Neighbouring panels with the same key can share a row."""
        if self.has_names:
            return ()
        x_title = "" if panel.labels else panel.x_title
        return panel.labels, x_title

    def build_pages(self) -> list[Spec]:
        height = self.medium.height - self.legend - 2 * _EDGE
        pages = paged(self.rows, lambda rows: sum(map(sum, self._compute_row_heights(rows))) <= height)
        return [self._build_page(page) for page in pages]

    def _arrange_in_rows(self, panels: Sequence[_Panel]) -> list[_PanelRow]:
        """Puts as many panels in a row as the screen has, or as fit. Rows with names cannot be split."""
        label_share = 0.3 if self.medium.width > 2 * _NARROWEST * 3 else 0.55
        labels = [_broken(label, label_share * self.medium.width) for label in panels[0].labels]
        margin_texts = [*labels, *(panel.name for panel in panels if panel.name)]
        edges = 2 * _EDGE if margin_texts else _EDGE
        left = max(map(_width, margin_texts), default=0) + edges
        lines = max(_lines(_broken(self._get_y_title(panel.y), _HIGHEST * 0.8)) for panel in panels)
        before = _EDGE if labels else _Y_TICKS + _TEXT * lines
        secondary_title_lines = [
            _lines(_broken(self._get_y_title(panel.second), _HIGHEST * 0.8)) for panel in panels if panel.second
        ]
        after = _Y_TICKS + _TEXT * max(secondary_title_lines) + _EDGE if secondary_title_lines else 1.5 * _GAP
        width = self.medium.width - left
        num_columns = min(self.columns, len(panels))
        if not self.has_names:
            num_columns = max(1, min(num_columns, int(width // (before + _NARROWEST + after))))
            num_columns = math.ceil(len(panels) / math.ceil(len(panels) / num_columns))
        height = min(_HIGHEST, max(0.8 * _HIGHEST, 0.75 * (width / num_columns - before - after)))
        if labels:
            height = (len(labels) + 0.2) * (_TEXT * max(map(_lines, labels)) + 1)
        rows = []
        for start in range(0, len(panels), num_columns):
            in_row = panels[start : start + num_columns]
            row_height = max(_NAMED_ROW, _TEXT * _lines(in_row[0].name)) if self.has_names else height
            is_last = start + num_columns >= len(panels)
            rows.append(_PanelRow(in_row, labels, left, before, after, width / num_columns, row_height, is_last))
        return rows

    def _get_y_title(self, axis: str) -> str:
        return _title(self.layout[axis_key(axis)])

    def _wrap_panel_titles(self, row: _PanelRow, is_first: bool) -> list[str]:
        """Wraps the panel titles of a row. With one row per variant, only the first row of each page has titles."""
        if not self.has_names:
            titles = [panel.title for panel in row.panels]
        elif is_first:
            titles = self.titles
        else:
            titles = []
        return [_broken(title, row.width + 2 * min(row.before, _GAP), bold=True) for title in titles]

    def _wrap_x_titles(self, row: _PanelRow, is_last: bool) -> list[str]:
        is_shown = is_last or row.is_last or bool(row.labels)
        titles = [panel.x_title if is_shown else "" for panel in row.panels]
        return [_broken(title, row.width + _GAP) for title in titles]

    def _compute_row_heights(self, rows: Sequence[_PanelRow]) -> list[tuple[float, float, float]]:
        """The space above the panels of each row, for them, and below them."""
        heights = []
        for row in rows:
            is_last = row is rows[-1]
            above = _TEXT * max(map(_lines, self._wrap_panel_titles(row, row is rows[0])), default=0) + _GAP
            below = _TEXT * max(map(_lines, self._wrap_x_titles(row, is_last))) + _X_TICKS
            heights.append((above, row.height, below if is_last or not self.has_names else _EDGE))
        return heights

    def _build_page(self, rows: Sequence[_PanelRow]) -> Spec:
        heights, width = self._compute_row_heights(rows), self.medium.width
        height = math.ceil(self.legend + sum(map(sum, heights)) + 2 * _EDGE)
        layout = {
            "width": width,
            "height": height,
            "annotations": [],
            "showlegend": bool(self.entries),
            "margin": {"l": 0, "r": 0, "t": 0, "b": 0, "autoexpand": False},
            "template": _template(self.layout),
            "font": self.layout["font"] | {"size": FONT},
            "legend": _legend(),
            "uniformtext": {"mode": "show", "minsize": FONT},
        }
        top = self.legend + _EDGE
        for row, (above, panel_height, below) in zip(rows, heights, strict=True):
            domain = [1 - (top + above + panel_height) / height, 1 - (top + above) / height]
            self._add_row_to_layout(layout, row, domain, row is rows[0], row is rows[-1])
            top += above + panel_height + below
        first = rows[0].panels[0]
        x_axis_ids = {panel.x for row in rows for panel in row.panels}
        layout["shapes"] = [shape for shape in self.layout.get("shapes", ()) if shape["xref"] in x_axis_ids]
        data = [trace for trace in self.data if not _is_entry(trace) and trace["xaxis"] in x_axis_ids]
        data += [
            trace | {"xaxis": first.x, "yaxis": first.y, "name": name}
            for trace, name in zip(self.entries, self.entry_names, strict=True)
        ]
        return {"data": list(map(_thinner, data)), "layout": layout}

    def _add_row_to_layout(
        self, layout: Spec, row: _PanelRow, domain: list[float], is_first: bool, is_last: bool
    ) -> None:
        """Adds the axes and texts of a row to `layout`."""
        note = {"showarrow": False, "borderpad": 0, "borderwidth": 0}
        titles = self._wrap_panel_titles(row, is_first)
        x_titles = self._wrap_x_titles(row, is_last)
        for column, panel in enumerate(row.panels):
            start = row.left + column * row.step + row.before
            x = _axis(self.layout[axis_key(panel.x)], x_titles[column], row.width / (3.4 * FONT))
            x["domain"] = [start / self.medium.width, (start + row.width) / self.medium.width]
            layout[axis_key(panel.x)] = x | {"showticklabels": is_last or not self.has_names, "tickangle": 0}
            title = _broken(self._get_y_title(panel.y) if column else panel.y_title, row.height)
            y = _axis(self.layout[axis_key(panel.y)], title, row.height / (1.6 * FONT))
            if row.labels:
                y["ticktext"] = row.labels
            layout[axis_key(panel.y)] = y | {"domain": domain, "showticklabels": not (row.labels and column)}
            if panel.second:
                title = _broken(self._get_y_title(panel.second), row.height)
                layout[axis_key(panel.second)] = _axis(self.layout[axis_key(panel.second)], title, y["nticks"])
            above = {"xref": f"{panel.x} domain", "x": 0.5, "yref": f"{panel.y} domain", "y": 1, "yanchor": "bottom"}
            layout["annotations"] += [
                note | above | {"text": text, "yshift": 3} for text in titles[column : column + 1] if text
            ]
            if panel.name:
                at_left = {"xref": "paper", "x": 0, "xanchor": "left", "yref": f"{panel.y} domain", "y": 0.5}
                layout["annotations"].append(note | at_left | {"text": panel.name, "align": "left", "xshift": _EDGE})


def _panels(grid: Grid) -> list[_Panel]:
    """The panels, row by row, without the empty places of the last row."""
    layout = grid.layout
    cells = list(grid.cells.values())
    panels = []
    names = {note["yref"]: note["text"] for note in layout["annotations"]}
    for cell, title in zip(cells, layout["meta"]["titles"], strict=False):
        x_titles_below = (
            _title(layout[axis_key(other.x)]) for other in cells if other.col == cell.col and other.row >= cell.row
        )
        y_titles_to_left = (
            _title(layout[axis_key(other.y)])
            for other in reversed(cells)
            if other.row == cell.row and other.col <= cell.col
        )
        labels = tuple(layout[axis_key(cell.y)].get("ticktext", ()))
        x_title = next(filter(None, x_titles_below), "")
        y_title = "" if labels else next(filter(None, y_titles_to_left), "")
        row_name = names.get(f"{cell.y} domain", "")
        panels.append(_Panel(cell.x, cell.y, cell.second, title, row_name, labels, x_title, y_title))
    return panels


def _axis(axis: Spec, title: str, ticks: float) -> Spec:
    """Copies an axis without its links to others, which may be on another page. Each linked axis has its own range."""
    copy = {name: value for name, value in axis.items() if name not in ("matches", "tickfont")}
    return copy | {"title": {"text": title}, "nticks": min(6, max(4, int(ticks)))}


def _legend() -> Spec:
    legend: Spec = {"orientation": "h", "x": 0, "y": 1, "yanchor": "top"}
    if _plotly_version() >= (6, 3):  # earlier versions reject this name, and scroll a legend that is very high
        legend["maxheight"] = 1
    return legend | {"tracegroupgap": 0, "traceorder": "grouped", "font": {"size": FONT}}


def _plotly_version() -> tuple[int, int]:
    major, minor, *_ = version("plotly").split(".")
    return int(major), int(minor)


def _template(layout: Spec) -> Spec:
    """Copies the template with print sizes. It writes 1e-5, because a raised exponent would be too small."""
    template: Spec = deepcopy(layout["template"])
    for name in ("xaxis", "yaxis"):
        axis = template["layout"][name]
        axis |= {"title": {"font": {"size": FONT}, "standoff": 5}, "tickfont": {"size": FONT}, "ticklen": 3}
        axis |= {"linewidth": 0.7, "tickwidth": 0.7, "gridwidth": 0.7, "zerolinewidth": 0.8}
        if "exponentformat" in axis:
            axis["exponentformat"] = "e"
    return template


def _thinner(trace: Spec) -> Spec:
    """A copy with thinner lines and smaller markers."""
    trace = dict(trace)
    for part, name in (("line", "width"), ("marker", "size"), ("error_x", "thickness"), ("error_y", "thickness")):
        if (value := trace.get(part, {}).get(name)) is not None:
            smaller = [size * _THINNER for size in value] if isinstance(value, list | tuple) else value * _THINNER
            trace[part] = trace[part] | {name: smaller}
    return trace


def _broken(text: str, width: float, bold: bool = False) -> str:
    """Plotly's text with further line breaks. A line stays bold if it is within ``<b>``."""
    all_lines = []
    for line in text.split("<br>"):
        bold = bold or line.startswith("<b>")
        lines = map(as_plotly_text, wrapped(_plain(line), width, FONT, bold))
        all_lines += [f"<b>{piece}</b>" if bold else piece for piece in lines]
        bold = bold and "</b>" not in line
    return "<br>".join(all_lines)


def _plain(line: str) -> str:
    return unescape(_TAG.sub("", line))


def _width(text: str) -> float:
    return max(text_width(_plain(line), FONT, "<b>" in text) for line in text.split("<br>"))


def _lines(text: str) -> int:
    return text.count("<br>") + 1 if text else 0


def _title(axis: Spec) -> str:
    return str(axis.get("title", {}).get("text") or "")


def _is_entry(trace: Spec) -> bool:
    """Whether this trace is from `add_legend`. All others are hidden from the legend."""
    return bool(trace.get("showlegend", True))
