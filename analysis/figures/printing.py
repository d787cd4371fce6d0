"""Lays figures out for a paper: in the width of a column or a page, with type of a fixed size.

The panels of a figure from `sheet` get new places. Title, finding and caption are left out, because a paper has its own
caption. Panels that do not fit on one page continue in a further figure.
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
        parts = layout.parts()
    if len(parts) > 1:
        notes.append("too tall for one page, so continued in further files (_part2, ...)")
    if any(part["layout"]["height"] > medium.height for part in parts):
        notes.append("taller than a page; choose fewer variants with --variants")
    return parts, notes


@dataclass(frozen=True)
class _Panel:
    """x, y, second: its axes, as traces name them. name: the text to the left of its row.

    labels: those of a y axis with names. x_title, y_title: if it has none, those of the panel below or to its left.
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
    """Places the panels of a figure from `sheet` on a medium."""

    def __init__(self, grid: Grid, medium: Medium) -> None:
        self.data = grid.data
        self.layout = grid.layout
        self.medium = medium
        self.columns = self.layout["meta"]["columns"]
        panels = _panels(grid)
        self.has_names = any(panel.name for panel in panels)
        self.titles = [panel.title for panel in panels[: self.columns]]
        groups = groupby(panels, self._group_key)
        self.rows = [row for _, group in groups for row in self._panel_rows(list(group))]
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

    def parts(self) -> list[Spec]:
        height = self.medium.height - self.legend - 2 * _EDGE
        return list(map(self._part, paged(self.rows, lambda rows: sum(map(sum, self._heights(rows))) <= height)))

    def _panel_rows(self, panels: Sequence[_Panel]) -> list[_PanelRow]:
        """As many panels in a row as the screen has, or as fit. Rows with names cannot be broken."""
        share = 0.3 if self.medium.width > 2 * _NARROWEST * 3 else 0.55
        labels = [_broken(label, share * self.medium.width) for label in panels[0].labels]
        named = [*labels, *(panel.name for panel in panels if panel.name)]
        edges = 2 * _EDGE if named else _EDGE
        left = max(map(_width, named), default=0) + edges
        lines = max(_lines(_broken(self._y_title(panel.y), _HIGHEST * 0.8)) for panel in panels)
        before = _EDGE if labels else _Y_TICKS + _TEXT * lines
        seconds = [_lines(_broken(self._y_title(panel.second), _HIGHEST * 0.8)) for panel in panels if panel.second]
        after = _Y_TICKS + _TEXT * max(seconds) + _EDGE if seconds else 1.5 * _GAP
        width = self.medium.width - left
        across = min(self.columns, len(panels))
        if not self.has_names:
            across = max(1, min(across, int(width // (before + _NARROWEST + after))))
            across = math.ceil(len(panels) / math.ceil(len(panels) / across))
        height = min(_HIGHEST, max(0.8 * _HIGHEST, 0.75 * (width / across - before - after)))
        if labels:
            height = (len(labels) + 0.2) * (_TEXT * max(map(_lines, labels)) + 1)
        rows = []
        for at in range(0, len(panels), across):
            in_row = panels[at : at + across]
            row_height = max(_NAMED_ROW, _TEXT * _lines(in_row[0].name)) if self.has_names else height
            is_last = at + across >= len(panels)
            rows.append(_PanelRow(in_row, labels, left, before, after, width / across, row_height, is_last))
        return rows

    def _y_title(self, axis: str) -> str:
        return _title(self.layout[axis_key(axis)])

    def _titles(self, row: _PanelRow, is_first: bool) -> list[str]:
        """In a figure with a row for each variant, each part has the titles of the columns."""
        if not self.has_names:
            titles = [panel.title for panel in row.panels]
        elif is_first:
            titles = self.titles
        else:
            titles = []
        return [_broken(title, row.width + 2 * min(row.before, _GAP), bold=True) for title in titles]

    def _x_titles(self, row: _PanelRow, is_last: bool) -> list[str]:
        is_shown = is_last or row.is_last or bool(row.labels)
        titles = [panel.x_title if is_shown else "" for panel in row.panels]
        return [_broken(title, row.width + _GAP) for title in titles]

    def _heights(self, rows: Sequence[_PanelRow]) -> list[tuple[float, float, float]]:
        """The space above the panels of each row, for them, and below them."""
        heights = []
        for row in rows:
            is_last = row is rows[-1]
            above = _TEXT * max(map(_lines, self._titles(row, row is rows[0])), default=0) + _GAP
            below = _TEXT * max(map(_lines, self._x_titles(row, is_last))) + _X_TICKS
            heights.append((above, row.height, below if is_last or not self.has_names else _EDGE))
        return heights

    def _part(self, rows: Sequence[_PanelRow]) -> Spec:
        heights, width = self._heights(rows), self.medium.width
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
        for row, (above, inner, below) in zip(rows, heights, strict=True):
            domain = [1 - (top + above + inner) / height, 1 - (top + above) / height]
            self._place(layout, row, domain, row is rows[0], row is rows[-1])
            top += above + inner + below
        first = rows[0].panels[0]
        shown = {panel.x for row in rows for panel in row.panels}
        layout["shapes"] = [each for each in self.layout.get("shapes", ()) if each["xref"] in shown]
        data = [each for each in self.data if not _is_entry(each) and each["xaxis"] in shown]
        data += [
            trace | {"xaxis": first.x, "yaxis": first.y, "name": name}
            for trace, name in zip(self.entries, self.entry_names, strict=True)
        ]
        return {"data": list(map(_thinner, data)), "layout": layout}

    def _place(self, layout: Spec, row: _PanelRow, domain: list[float], is_first: bool, is_last: bool) -> None:
        """Adds the axes and texts of a row to `layout`."""
        note = {"showarrow": False, "borderpad": 0, "borderwidth": 0}
        titles = self._titles(row, is_first)
        x_titles = self._x_titles(row, is_last)
        for place, panel in enumerate(row.panels):
            start = row.left + place * row.step + row.before
            x = _axis(self.layout[axis_key(panel.x)], x_titles[place], row.width / (3.4 * FONT))
            x["domain"] = [start / self.medium.width, (start + row.width) / self.medium.width]
            layout[axis_key(panel.x)] = x | {"showticklabels": is_last or not self.has_names, "tickangle": 0}
            title = _broken(self._y_title(panel.y) if place else panel.y_title, row.height)
            y = _axis(self.layout[axis_key(panel.y)], title, row.height / (1.6 * FONT))
            if row.labels:
                y["ticktext"] = row.labels
            layout[axis_key(panel.y)] = y | {"domain": domain, "showticklabels": not (row.labels and place)}
            if panel.second:
                title = _broken(self._y_title(panel.second), row.height)
                layout[axis_key(panel.second)] = _axis(self.layout[axis_key(panel.second)], title, y["nticks"])
            above = {"xref": f"{panel.x} domain", "x": 0.5, "yref": f"{panel.y} domain", "y": 1, "yanchor": "bottom"}
            layout["annotations"] += [
                note | above | {"text": text, "yshift": 3} for text in titles[place : place + 1] if text
            ]
            if panel.name:
                at_left = {"xref": "paper", "x": 0, "xanchor": "left", "yref": f"{panel.y} domain", "y": 0.5}
                layout["annotations"].append(note | at_left | {"text": panel.name, "align": "left", "xshift": _EDGE})


def _panels(grid: Grid) -> list[_Panel]:
    """The panels, row by row, without the empty places of the last row."""
    layout, cells, panels = grid.layout, list(grid.cells.values()), []
    names = {note["yref"]: note["text"] for note in layout["annotations"]}
    for cell, title in zip(cells, layout["meta"]["titles"], strict=False):
        below = (_title(layout[axis_key(it.x)]) for it in cells if it.col == cell.col and it.row >= cell.row)
        before = (_title(layout[axis_key(it.y)]) for it in reversed(cells) if it.row == cell.row and it.col <= cell.col)
        labels = tuple(layout[axis_key(cell.y)].get("ticktext", ()))
        titles = next(filter(None, below), ""), "" if labels else next(filter(None, before), "")
        panels.append(_Panel(cell.x, cell.y, cell.second, title, names.get(f"{cell.y} domain", ""), labels, *titles))
    return panels


def _axis(axis: Spec, title: str, ticks: float) -> Spec:
    """A copy that does not depend on other axes, which may be in another part. All such axes have their own range."""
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
    """Powers of ten are written as 1e-5, because a raised exponent would be smaller than the other type."""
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
            smaller = [each * _THINNER for each in value] if isinstance(value, list | tuple) else value * _THINNER
            trace[part] = trace[part] | {name: smaller}
    return trace


def _broken(text: str, width: float, bold: bool = False) -> str:
    """Plotly's text with further line breaks. A line stays bold if it is within ``<b>``."""
    all_lines = []
    for line in text.split("<br>"):
        bold = bold or line.startswith("<b>")
        lines = map(as_plotly_text, wrapped(_plain(line), width, FONT, bold))
        all_lines += [f"<b>{each}</b>" if bold else each for each in lines]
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
