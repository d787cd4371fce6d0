"""Draws the result of a study: a row for each variant, a dot for each run, and the difference from the baseline."""

from __future__ import annotations

import math
import textwrap
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from itertools import accumulate
from typing import Any

import pandas as pd

from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.figures.canvas import (
    LINE,
    WIDTH,
    Drawing,
    Heading,
    Medium,
    base_layout,
    inner_height,
    paged,
    set_texts,
    text_width,
    wrapped,
)
from minrl.analysis.figures.caption import caption
from minrl.analysis.figures.differences import reference
from minrl.analysis.figures.findings import with_minus
from minrl.analysis.figures.grid import Grid, Spec, axis_key, axis_name
from minrl.analysis.figures.result_data import Result, ResultPanel, VariantRow, in_percent, result_of
from minrl.analysis.figures.style import BLUE, FAINT_INK, GREY, GRID, INK, VERMILLION
from minrl.analysis.measures.headlines import columns
from minrl.analysis.runs import Runs
from minrl.core.escapes import as_plotly_text

SCREEN = Medium(WIDTH, font=14)
COLOURS = {"above": BLUE, "below": VERMILLION, "": GREY}
SYMBOLS = {"complete": "circle", "collapsed": "triangle-down", "failed": "x", "unused": "circle-open"}
_ROW_COLUMNS = ["mean", "effect", "low", "high", "p"]
COLUMNS = ["key", "endpoint", "variant", "run_id", "seed", "value", "kind", "against", *_ROW_COLUMNS]
COLUMNS += ["significant", "runs"]
# Lengths in units of the font size.
_TICKS, _GAP = 2.6, 0.8  # space below a panel, and between its parts
_NARROWEST = 9  # the least width of a panel with its numbers
_WIDE = 50  # from this width on, a figure has space for means and for both ends of intervals

_MANY = 8  # more rows than this get less space between them
_NAME_LINES = 3


def no_result(runs: Runs) -> str | None:
    """Why there is no result to draw; None if there is one."""
    if not runs.logged or not columns(runs):
        return "no run has logged a metric"
    return "no run has finished" if (runs.runs["state"] == "running").all() else None


def result(runs: Runs, against: str | None = None) -> Drawing:
    """The main endpoint, and below it each benchmark. against: the baseline, by default `reference`."""
    content = result_of(Comparisons([runs], checks=False), reference(runs, against))
    notes = [note.capitalized for note in content.notes]
    text = caption(runs, content.key, *notes, band=False, paired=True, unfinished=not notes)
    is_compared = any(row.is_baseline for row in content.panels[0].rows)
    title = f"Result: every run, and the difference from {content.against_name}" if is_compared else "Result: every run"
    figure = Grid(**result_figures(content, SCREEN)[0])
    lines = round(figure.layout["margin"]["t"] / LINE / SCREEN.font)
    figure.update_layout(meta={**vars(Heading(title, content.finding)), "caption": text, "entries": [], "lines": lines})
    set_texts(figure, WIDTH, inner_height(figure))
    return Drawing("result", figure, _table(content), printed=partial(result_figures, in_percent(content)))


def result_figures(content: Result, medium: Medium) -> list[Spec]:
    """The panels without finding and caption: one figure, or several if one would be taller than the medium."""
    layout, (main, *others) = _ResultLayout(content, medium), content.panels
    most = max(1, min(3, int(layout.right_of_names / (_NARROWEST * medium.font))))
    across = math.ceil(len(others) / math.ceil(len(others) / most)) if others else 1
    groups = [_PanelGroup([main], 1, is_main=True)]
    groups += [_PanelGroup(others[at : at + across], across) for at in range(0, len(others), across)]
    return list(map(layout.figure, paged(groups, lambda page: sum(map(layout.height, page)) <= medium.height)))


@dataclass(frozen=True)
class _PanelGroup:
    """Panels side by side, which share the names of their rows. across: the number of places, used or not."""

    panels: Sequence[ResultPanel]
    across: int
    is_main: bool = False


@dataclass(frozen=True)
class _Column:
    """Numbers next to a panel: lines of plain text for the heading and for each row."""

    heading: Sequence[str]
    cells: Sequence[Sequence[str]]
    is_difference: bool

    def width(self, font: float) -> float:
        lines = [*self.heading, *(line for cell in self.cells for line in cell)]
        return max((text_width(line, font) for line in lines), default=0.0) + _GAP * font


class _ResultLayout:
    """Places the panels, for a screen or for print. All lengths are in pixels.

    It does not use `sheet` and `printing`, because the heights of rows and the widths of panels depend on their texts.
    """

    def __init__(self, content: Result, medium: Medium) -> None:
        self.against_name = content.against_name
        self.medium = medium
        self.font = medium.font
        self.is_wide = medium.width >= _WIDE * self.font
        self.rows = content.panels[0].rows
        name_width = medium.width * (0.27 if self.is_wide else 0.36)
        self.names = _names([row.name for row in self.rows], name_width, self.font)
        self.marks = [
            [it for part in row.mark.split(", ") for it in wrapped(part, name_width, self.font)] for row in self.rows
        ]
        widest = max(text_width(line, self.font) for lines in (*self.names, *self.marks) for line in lines)
        self.edge, self.right = (3, 3) if medium.is_print else (14, 38)  # a screen has the mode bar on the right
        self.left = self.edge + widest + _GAP * self.font
        self.right_of_names = medium.width - self.left - self.right

    def height(self, group: _PanelGroup) -> float:
        return self._head_height(group) + sum(self._row_heights(group)) + _TICKS * self.font

    def figure(self, groups: Sequence[_PanelGroup]) -> Spec:
        top, bottom = self._head_height(groups[0]), _TICKS * self.font
        height = math.ceil(sum(map(self.height, groups)))
        layout = base_layout(self.font) | {"annotations": [], "showlegend": False, "hovermode": "closest"}
        layout |= {"width": self.medium.width, "height": height}
        layout["margin"] = {"l": self.left, "r": self.right, "t": top, "b": bottom, "autoexpand": False}
        spec, inner, start = {"data": [], "layout": layout}, height - top - bottom, -top
        for group in groups:
            first = start + self._head_height(group)
            last = start + self.height(group) - bottom
            for place, panel in enumerate(group.panels):
                self._add_panel(spec, group, panel, place, [max(0.0, 1 - last / inner), min(1.0, 1 - first / inner)])
            start += self.height(group)
        return spec

    def _add_panel(self, spec: Spec, group: _PanelGroup, panel: ResultPanel, place: int, domain: list[float]) -> None:
        """Each panel has a y axis in pixels, an x axis for the dots, and one in pixels for the numbers."""
        layout = spec["layout"]
        font = self.font
        heights = self._row_heights(group)
        number = 1 + sum(key.startswith("yaxis") for key in layout)
        y = axis_name("y", number)
        x = axis_name("x", 2 * number - 1)
        x_text = axis_name("x", 2 * number)
        middles = [end - height / 2 for end, height in zip(accumulate(heights), heights, strict=True)]
        share = self.right_of_names / group.across
        text = max(sum(column.width(font) for column in self._columns(group, member)) for member in group.panels)
        gap = _GAP * font if group.across > 1 else 0.0
        width = max(share - text - gap, 3 * font)
        start, split, end = (min(1.0, (place * share + edge) / self.right_of_names) for edge in (0, width, share))
        scale = _scale(panel, width, font)
        layout[axis_key(y)] = {
            "domain": domain,
            "anchor": x,
            "range": [sum(heights), 0],
            "fixedrange": True,
            "showline": False,
            "tickvals": middles,
            "ticktext": self._labels(group),
            "showticklabels": place == 0,
            "ticks": "",
            "showgrid": False,
            "ticklabelstandoff": round(font / 3),
        }
        layout[axis_key(x)] = {"domain": [start, split], "anchor": y, "gridcolor": GRID, "tickangle": 0, **scale}
        hidden = {"anchor": y, "visible": False, "fixedrange": True}
        layout[axis_key(x_text)] = {"domain": [split, end], "range": [0, share - width], **hidden}
        size = min(0.95 * font, 0.5 * min(heights), max(0.5 * font, width / 18))
        traces = [*_guides(panel, middles, scale["range"], sum(heights)), *_marks(panel, middles, size, width)]
        spec["data"] += [trace | {"xaxis": x, "yaxis": y} for trace in traces]
        above = {"yref": f"{y} domain", "y": 1, "yanchor": "bottom", "xanchor": "left", "align": "left"}
        above |= {"showarrow": False, "borderpad": 0, "borderwidth": 0, "yshift": font / 4}
        shift = self.edge - self.left if group.is_main else 0
        title = {"text": f"<b>{_joined(self._title(group, panel))}</b>", "xref": f"{x} domain", "x": 0, "xshift": shift}
        layout["annotations"].append(above | title)
        at = _GAP * font
        for column in self._columns(group, panel):
            spec["data"].append(_numbers(column, panel.rows, at, middles) | {"xaxis": x_text, "yaxis": y})
            if column.heading:
                layout["annotations"].append(above | {"text": _joined(column.heading), "xref": x_text, "x": at})
            at += column.width(font)

    def _columns(self, group: _PanelGroup, panel: ResultPanel) -> list[_Column]:
        """The main panel has intervals, and means if there is space. The others have only differences."""
        word = "mean" if any(len(row.dots) > 1 for row in panel.rows) else "value"
        means_heading = [word] if group.is_main else []
        means = _Column(means_heading, [[row.mean_text] for row in panel.rows], False)
        if not any(row.difference for row in panel.rows):
            return [means]
        if not group.is_main:
            return [_Column([], [[_starred(row) if row.effect is not None else ""] for row in panel.rows], True)]
        heading = f"minus {self.against_name}"
        if self.is_wide:
            if any(row.p is not None for row in panel.rows):
                heading += " (95%\N{NO-BREAK SPACE}interval)"
            cells = [[_starred(row, row.interval)] for row in panel.rows]
        else:
            cells = [
                [_starred(row, row.margin)] if row.margin else list(filter(None, (_starred(row), row.interval)))
                for row in panel.rows
            ]
        width = max((15 if self.is_wide else 8) * self.font, _Column([], cells, True).width(self.font))
        differences = _Column(wrapped(heading, width, self.font), cells, True)
        return [means, differences] if self.is_wide else [differences]

    def _title(self, group: _PanelGroup, panel: ResultPanel) -> list[str]:
        width = self.right_of_names / group.across - _GAP * self.font
        if not group.is_main:
            return wrapped(panel.title, width, self.font, bold=True)
        width += self.left - self.edge - sum(column.width(self.font) for column in self._columns(group, panel))
        title = f"{panel.title} ({panel.unit})" if panel.unit else panel.title
        return wrapped(title, width, self.font, bold=True)

    def _head_height(self, group: _PanelGroup) -> float:
        texts = [self._title(group, panel) for panel in group.panels]
        texts += [list(column.heading) for column in self._columns(group, group.panels[0])]
        return (LINE * max(map(len, texts)) + 0.5) * self.font

    def _labels(self, group: _PanelGroup) -> list[str]:
        """The names of the rows, each followed by its mark."""
        faint = f'<br><span style="color:{FAINT_INK}">{{}}</span>'
        return [
            _joined(name) + "".join(faint.format(as_plotly_text(line)) for line in mark)
            for name, mark in zip(self.names, self._shown_marks(group), strict=True)
        ]

    def _shown_marks(self, group: _PanelGroup) -> list[list[str]]:
        """The lines of each row's mark. Only the main panel shows marks."""
        if group.is_main:
            return self.marks
        return [[] for _ in self.marks]

    def _row_heights(self, group: _PanelGroup) -> list[float]:
        is_close = not group.is_main or len(self.rows) > _MANY
        space = 0.2 if is_close else 0.8
        if not self.medium.is_print:
            space += 0.3 if is_close else 0.9
        cells = [column.cells for column in self._columns(group, group.panels[0])]
        lines = [
            max(len(name) + len(mark), *map(len, numbers))
            for name, mark, *numbers in zip(self.names, self._shown_marks(group), *cells, strict=True)
        ]
        return [(LINE * count + space) * self.font for count in lines]


def _names(names: Sequence[str], width: float, font: float) -> list[list[str]]:
    """The lines of each name. Very long names lose their middle lines, unless they could then be confused."""
    wrapped_names = [wrapped(name, width, font) or [""] for name in names]
    short = [
        [lines[0], f"{lines[1][:-1]}\N{HORIZONTAL ELLIPSIS}", lines[-1]] if len(lines) > _NAME_LINES else lines
        for lines in wrapped_names
    ]
    return [lines if short.count(lines) == 1 else full for lines, full in zip(short, wrapped_names, strict=True)]


def _guides(panel: ResultPanel, middles: Sequence[float], ends: Sequence[float], height: float) -> list[Spec]:
    """A faint line along each row, and a dotted one at the baseline's mean."""
    along = {"x": [*ends, None] * len(middles), "y": [y for middle in middles for y in (middle, middle, None)]}
    lines: list[Spec] = [along | {"line": {"color": "#F2F2F2", "width": 1}}]
    dotted = {"y": [0, height], "line": {"color": FAINT_INK, "width": 1, "dash": "dot"}}
    lines += [dotted | {"x": [row.mean] * 2} for row in panel.rows if row.is_baseline and row.mean is not None]
    return [trace | {"type": "scatter", "mode": "lines", "hoverinfo": "skip", "name": "guides"} for trace in lines]


def _marks(panel: ResultPanel, middles: Sequence[float], size: float, width: float) -> list[Spec]:
    """A trace with the runs, and one with the means."""
    values = [dot.value for row in panel.rows for dot in row.dots]
    reach = size * (max(values, default=0) - min(values, default=0)) / width
    placed = [
        (row, dot, middle + lane * 0.45 * size)
        for row, middle in zip(panel.rows, middles, strict=True)
        for dot, lane in zip(row.dots, _lanes([dot.value for dot in row.dots], reach), strict=True)
    ]
    is_plain = [dot.kind == "complete" for _, dot, _ in placed]
    runs = {
        "name": "runs",
        "x": values,
        "y": [y for *_, y in placed],
        "hovertext": [_hover(f"{row.name}, {dot.text}") for row, dot, _ in placed],
        "marker": {
            "color": [COLOURS[row.side] if dot.kind in ("complete", "unused") else INK for row, dot, _ in placed],
            "symbol": [SYMBOLS[dot.kind] for _, dot, _ in placed],
            "opacity": [0.6 if plain else 1 for plain in is_plain],
            "size": size,
        },
    }
    several = [(row, middle) for row, middle in zip(panel.rows, middles, strict=True) if len(row.dots) > 1]
    means = {
        "name": "means",
        "x": [row.mean for row, _ in several],
        "y": [middle for _, middle in several],
        "hovertext": [_hover(f"{row.name}, mean: {row.mean_text}") for row, _ in several],
        "marker": {"symbol": "line-ns", "size": 1.35 * size, "line": {"width": size / 5, "color": INK}},
    }
    return [trace | {"type": "scatter", "mode": "markers", "hoverinfo": "text"} for trace in (runs, means)]


def _lanes(values: Sequence[float], reach: float) -> list[int]:
    """0 for a dot in the middle of its row. Dots that would cover it are above or below (-1, 1)."""
    last, lanes = dict.fromkeys((0, -1, 1), -math.inf), [0] * len(values)
    for at, value in sorted(enumerate(values), key=lambda each: each[1]):
        lanes[at] = next((lane for lane in last if value - last[lane] > 0.7 * reach), min(last, key=last.__getitem__))
        last[lanes[at]] = value
    return lanes


def _numbers(column: _Column, rows: Sequence[VariantRow], at: float, middles: Sequence[float]) -> Spec:
    return {
        "type": "scatter",
        "mode": "text",
        "name": "numbers",
        "hoverinfo": "skip",
        "cliponaxis": False,
        "x": [at] * len(rows),
        "y": middles,
        "textposition": "middle right",
        "text": list(map(_joined, column.cells)),
        "textfont": {"color": [COLOURS[row.side] if row.side and column.is_difference else INK for row in rows]},
    }


def _scale(panel: ResultPanel, width: float, font: float) -> Spec:
    """A range with all runs, and as many round ticks as fit. Plotly would leave a narrow panel with only one."""
    values = [dot.value for row in panel.rows for dot in row.dots] or [0.0, 1.0]
    margin = (max(values) - min(values)) * max(0.04, font / width) or abs(values[0]) / 10 or 1.0
    low, high = min(values) - margin, max(values) + margin
    if not any(values):  # such as a benchmark that no run solves
        low = -margin / 25
    power = 10.0 ** math.floor(math.log10(high - low) - 1)
    ticked: Spec = {}
    for step in (power * each for each in (1, 2, 5, 10, 20, 50)):
        ticks = [step * at for at in range(math.ceil(low / step), math.floor(high / step) + 1)]
        if len(ticks) < 2:  # the outer ticks of the previous step have enough space
            ticked = {name: [each[0], each[-1]] for name, each in ticked.items()}
            break
        ticked = {"tickvals": ticks, "ticktext": _tick_labels(ticks, step)}
        needed = max(text_width(text, font) for text in ticked["ticktext"]) + max(0.7 * font, width / 20)
        if needed <= width * step / (high - low):
            break
    return {"range": [low, high], "fixedrange": True, **ticked}


def _tick_labels(ticks: Sequence[float], step: float) -> list[str]:
    """The labels of ticks, with as many digits as their distance `step` needs."""
    largest, decimals = max(map(abs, ticks)), max(0, -math.floor(math.log10(step) + 1e-9))
    form = f".{decimals}f" if 1e-3 <= largest < 1e7 else f".{math.ceil(math.log10(largest / step))}e"
    return [with_minus(f"{tick:{form}}") for tick in ticks]


def _starred(row: VariantRow, interval: str = "") -> str:
    text = f"{row.difference} {interval}".strip()
    if row.side:
        text += "*"
    return text


def _joined(lines: Sequence[str]) -> str:
    return "<br>".join(map(as_plotly_text, lines))


def _hover(text: str) -> str:
    return _joined(textwrap.wrap(text, 70))


def _table(content: Result) -> pd.DataFrame:
    """One row for each dot, with the numbers of its variant. A variant without a dot has a row without a run."""
    records: list[dict[str, Any]] = []
    for panel in content.panels:
        for row in panel.rows:
            dots = [{"run_id": dot.run_id, "seed": dot.seed, "value": dot.value, "kind": dot.kind} for dot in row.dots]
            shared = {"key": panel.endpoint, "endpoint": panel.title, "variant": row.label}
            shared |= {"against": content.against if row.difference else ""}
            shared |= {name: getattr(row, name) for name in _ROW_COLUMNS}
            records += [shared | {"significant": bool(row.side), "runs": row.mark} | dot for dot in dots or [{}]]
    return pd.DataFrame(records, columns=COLUMNS).astype({"seed": "Int64"})
