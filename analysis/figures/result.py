"""Draws the result of a study: a row for each variant, a dot for each run, and the difference from the baseline."""

import math
import textwrap
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate
from typing import Any

import pandas as pd

from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.difference import TIMES
from minrl.analysis.figures.appearance import get_appearance, use_appearance
from minrl.analysis.figures.canvas import (
    LINE_SPACING,
    SCREEN_WIDTH,
    Drawing,
    FigureHeading,
    OutputSize,
    estimate_text_width,
    get_plot_area_height,
    join_plotly_lines,
    lay_out_heading_and_caption,
    make_base_layout,
    split_into_pages,
    wrap_to_pixel_width,
)
from minrl.analysis.figures.caption import build_caption
from minrl.analysis.figures.differences import choose_baseline
from minrl.analysis.figures.findings import use_unicode_minus
from minrl.analysis.figures.grid import PlotlyDict, SubplotGrid, axis_layout_key, format_axis_id
from minrl.analysis.figures.result_data import (
    ResultFigureData,
    ResultPanel,
    VariantRow,
    build_result_figure_data,
)
from minrl.analysis.figures.style import (
    GRID_COLOUR,
    MUTED_COLOUR,
    NEUTRAL_COLOUR,
    TEXT_COLOUR,
    assign_series_styles,
    parse_variant_name,
)
from minrl.analysis.measures.headlines import choose_table_endpoints
from minrl.analysis.measures.outcomes import describe_final_evaluation, find_end_accuracy_key
from minrl.analysis.runs import Runs
from minrl.core.escapes import escape_plotly
from minrl.core.run_score import AVERAGED, FINAL

SCREEN_SIZE = OutputSize(SCREEN_WIDTH, font=14)
SYMBOLS = {"complete": "circle", "collapsed": "triangle-down", "failed": "x", "unused": "circle-open"}
_ROW_COLUMNS = ["mean", "effect", "low", "high", "p"]
COLUMNS = ["key", "endpoint", "variant", "run_id", "seed", "value", "kind", "against", *_ROW_COLUMNS]
COLUMNS += ["significant", "runs"]
# Lengths in units of the font size.
_TICK_SPACE, _GAP = 2.6, 0.8  # space below a panel, and between its parts
_MIN_PANEL_WIDTH = 9  # the least width of a panel with its numbers
_MIN_WIDE_LAYOUT = 50  # from this width on, a figure has space for means and for both ends of intervals

_MAX_SPACIOUS_ROWS = 8  # more rows than this get less space between them
_MAX_NAME_LINES = 3


def result_skip_reason(runs: Runs) -> str | None:
    """Why there is no result to draw; None if there is one."""
    if not runs.logged or not choose_table_endpoints(runs):
        return "no run has logged a metric"
    return "no run has finished" if (runs.runs["state"] == "running").all() else None


def draw_result_figure(runs: Runs, against: str | None = None) -> Drawing:
    """The main endpoint, and below it each benchmark. against: the baseline, by default `choose_baseline`."""
    comparisons = Comparisons([runs], checks=False)
    content = build_result_figure_data(comparisons, choose_baseline(runs, against), for_paper=True)
    shown, score_note = _prepare_panels(content, comparisons)
    notes = [note.capitalized for note in content.notes]
    text = build_caption(runs, content.key, score_note, *notes, band=False, paired=True, unfinished=not notes)
    is_compared = any(row.is_baseline for row in content.panels[0].rows)
    title = f"Result: every run, and the difference from {content.against_name}" if is_compared else "Result: every run"
    colours = _choose_row_colours(comparisons.runs)
    figure = SubplotGrid(**lay_out_result_pages(shown, SCREEN_SIZE, colours)[0])
    lines = round(figure.layout["margin"]["t"] / LINE_SPACING / SCREEN_SIZE.font)
    figure.update_layout(
        meta={**vars(FigureHeading(title, content.finding)), "caption": text, "entries": [], "lines": lines}
    )
    lay_out_heading_and_caption(figure, SCREEN_WIDTH, get_plot_area_height(figure))
    appearance = get_appearance()

    def lay_out_pages(medium: OutputSize) -> list[PlotlyDict]:
        with use_appearance(appearance):
            return lay_out_result_pages(shown, medium, colours)

    return Drawing("result", figure, _result_to_frame(content), printed=lay_out_pages)


def _choose_row_colours(runs: Runs) -> dict[str, str]:
    """The colour that each grid cell has in the curves. A variant has that of its first cell."""
    colours = {cell: style.colour for cell, style in assign_series_styles(runs.points).items()}
    return {parse_variant_name(cell): colours[cell] for cell in reversed(colours)} | colours


def _prepare_panels(content: ResultFigureData, comparisons: Comparisons) -> tuple[ResultFigureData, str]:
    """The panels in percent, with the tested evaluation under the result's name. Also a note on its source."""
    score_key = find_end_accuracy_key(comparisons.runs, "")
    measure = comparisons.endpoints.measure
    panels, note = [], ""
    for panel in content.panels:
        endpoint, title = comparisons.endpoints.define(panel.endpoint), panel.title
        if endpoint.key in (AVERAGED + measure.metric, FINAL + measure.metric) and endpoint.uses(score_key):
            title, note = measure.name, f"{measure.name.capitalize()}: {describe_final_evaluation(score_key)}"
        elif endpoint.key == FINAL + measure.metric:
            title = measure.last_weights_name
        panels.append(replace(panel.convert_to_percent(), title=title))
    return replace(content, panels=tuple(panels)), note


def lay_out_result_pages(content: ResultFigureData, medium: OutputSize, colours: Mapping[str, str]) -> list[PlotlyDict]:
    """The panels without finding and caption: one figure, or several if one would be taller than the medium."""
    layout = _ResultLayout(content, medium, colours)
    main, *others = content.panels
    max_columns = max(1, min(3, int(layout.right_of_names / (_MIN_PANEL_WIDTH * medium.font))))
    num_columns = math.ceil(len(others) / math.ceil(len(others) / max_columns)) if others else 1
    groups = [_PanelGroup([main], 1, is_main=True)]
    groups += [
        _PanelGroup(others[start : start + num_columns], num_columns) for start in range(0, len(others), num_columns)
    ]
    pages = split_into_pages(groups, lambda page: sum(map(layout.height, page)) <= medium.height)
    return [layout.figure(page) for page in pages]


@dataclass(frozen=True)
class _PanelGroup:
    """Panels side by side, which share the names of their rows. across: the number of places, used or not."""

    panels: Sequence[ResultPanel]
    across: int
    is_main: bool = False


@dataclass(frozen=True)
class _NumberColumn:
    """Numbers next to a panel: lines of plain text for the heading and for each row."""

    heading: Sequence[str]
    cells: Sequence[Sequence[str]]
    is_difference: bool

    def width(self, font: float) -> float:
        lines = [*self.heading, *(line for cell in self.cells for line in cell)]
        widths = (estimate_text_width(line, font, bold=self.is_difference) for line in lines)
        return max(widths, default=0.0) + _GAP * font


class _ResultLayout:
    """Places the panels, for a screen or for print. All lengths are in pixels.

    It does not use the layouts of `canvas` and `printing`, because row heights and panel widths depend on the texts.
    """

    def __init__(self, content: ResultFigureData, medium: OutputSize, colours: Mapping[str, str]) -> None:
        self.against_name = content.against_name
        self.medium = medium
        self.font = medium.font
        self.is_wide = medium.width >= _MIN_WIDE_LAYOUT * self.font
        self.rows = content.panels[0].rows
        name_width = medium.width * (0.27 if self.is_wide else 0.36)
        self.names = _wrap_variant_names([row.name for row in self.rows], name_width, self.font)
        self.colours = {row.label: colours.get(row.label, NEUTRAL_COLOUR) for row in self.rows}
        self.marks = [
            [line for part in row.mark.split(", ") for line in wrap_to_pixel_width(part, name_width, self.font)]
            for row in self.rows
        ]
        widest = max(estimate_text_width(line, self.font) for lines in (*self.names, *self.marks) for line in lines)
        self.edge, self.right = (3, 3) if medium.is_print else (14, 38)  # a screen has the mode bar on the right
        self.left = self.edge + widest + _GAP * self.font
        self.right_of_names = medium.width - self.left - self.right

    def height(self, group: _PanelGroup) -> float:
        return self._header_height(group) + sum(self._compute_row_heights(group)) + _TICK_SPACE * self.font

    def figure(self, groups: Sequence[_PanelGroup]) -> PlotlyDict:
        top, bottom = self._header_height(groups[0]), _TICK_SPACE * self.font
        height = math.ceil(sum(map(self.height, groups)))
        layout = make_base_layout(self.font) | {"annotations": [], "showlegend": False, "hovermode": "closest"}
        layout |= {"width": self.medium.width, "height": height}
        layout["margin"] = {"l": self.left, "r": self.right, "t": top, "b": bottom, "autoexpand": False}
        spec = {"data": [], "layout": layout}
        plot_height = height - top - bottom
        start = -top
        for group in groups:
            first = start + self._header_height(group)
            last = start + self.height(group) - bottom
            for panel_index, panel in enumerate(group.panels):
                self._add_panel(
                    spec,
                    group,
                    panel,
                    panel_index,
                    [max(0.0, 1 - last / plot_height), min(1.0, 1 - first / plot_height)],
                )
            start += self.height(group)
        return spec

    def _add_panel(
        self, spec: PlotlyDict, group: _PanelGroup, panel: ResultPanel, panel_index: int, domain: list[float]
    ) -> None:
        """Adds a panel, with a y axis in pixels, an x axis for the dots, and an x axis in pixels for the numbers."""
        layout = spec["layout"]
        font = self.font
        heights = self._compute_row_heights(group)
        number = 1 + sum(key.startswith("yaxis") for key in layout)
        y = format_axis_id("y", number)
        x = format_axis_id("x", 2 * number - 1)
        x_text = format_axis_id("x", 2 * number)
        row_centres = [end - height / 2 for end, height in zip(accumulate(heights), heights, strict=True)]
        slot_width = self.right_of_names / group.across
        numbers_width = max(
            sum(column.width(font) for column in self._build_number_columns(group, member)) for member in group.panels
        )
        gap = _GAP * font if group.across > 1 else 0.0
        width = max(slot_width - numbers_width - gap, 3 * font)
        start, split, end = (
            min(1.0, (panel_index * slot_width + edge) / self.right_of_names) for edge in (0, width, slot_width)
        )
        scale = _choose_range_and_ticks(panel, width, font)
        layout[axis_layout_key(y)] = {
            "domain": domain,
            "anchor": x,
            "range": [sum(heights), 0],
            "fixedrange": True,
            "showline": False,
            "tickvals": row_centres,
            "ticktext": self._format_row_labels(group),
            "showticklabels": panel_index == 0,
            "ticks": "",
            "showgrid": False,
            "ticklabelstandoff": round(font / 3),
        }
        layout[axis_layout_key(x)] = {
            "domain": [start, split],
            "anchor": y,
            "gridcolor": GRID_COLOUR,
            "tickangle": 0,
            **scale,
        }
        hidden = {"anchor": y, "visible": False, "fixedrange": True}
        layout[axis_layout_key(x_text)] = {"domain": [split, end], "range": [0, slot_width - width], **hidden}
        size = min(0.95 * font, 0.5 * min(heights), max(0.5 * font, width / 18))
        traces = [
            *_make_guide_line_traces(panel, row_centres, scale["range"], sum(heights)),
            *_make_run_and_mean_traces(panel, row_centres, size, width, self.colours),
        ]
        spec["data"] += [trace | {"xaxis": x, "yaxis": y} for trace in traces]
        above = {"yref": f"{y} domain", "y": 1, "yanchor": "bottom", "xanchor": "left", "align": "left"}
        above |= {"showarrow": False, "borderpad": 0, "borderwidth": 0, "yshift": font / 4}
        shift = self.edge - self.left if group.is_main else 0
        title = {
            "text": f"<b>{join_plotly_lines(self._wrap_panel_title(group, panel))}</b>",
            "xref": f"{x} domain",
            "x": 0,
            "xshift": shift,
        }
        layout["annotations"].append(above | title)
        x_offset = _GAP * font
        for column in self._build_number_columns(group, panel):
            spec["data"].append(
                _make_number_column_trace(column, panel.rows, x_offset, row_centres) | {"xaxis": x_text, "yaxis": y}
            )
            if column.heading:
                layout["annotations"].append(
                    above | {"text": join_plotly_lines(column.heading), "xref": x_text, "x": x_offset}
                )
            x_offset += column.width(font)

    def _build_number_columns(self, group: _PanelGroup, panel: ResultPanel) -> list[_NumberColumn]:
        """Builds the numbers next to a panel. The main panel has intervals, and means if they fit."""
        word = "mean" if any(len(row.dots) > 1 for row in panel.rows) else "value"
        means_heading = [word] if group.is_main else []
        means = _NumberColumn(means_heading, [[_format_mean(row)] for row in panel.rows], False)
        if not any(row.is_baseline for row in panel.rows):
            return [means]
        if not group.is_main:
            cells = [[_format_starred_difference(row) if row.effect is not None else ""] for row in panel.rows]
            return [_NumberColumn([], cells, True)]
        heading = f"minus {self.against_name}"
        if any(row.cell.effect.startswith(TIMES) for row in panel.rows):
            heading = f"ratio to {self.against_name}"
        elif panel.numbers.point_size:
            heading += f", {panel.numbers.unit}"
        if self.is_wide and any(row.p is not None for row in panel.rows):
            heading += " (95%\N{NO-BREAK SPACE}interval)"
        cells = []
        for row in panel.rows:
            difference = _format_starred_difference(row, row.ends if self.is_wide and row.ends else row.cell.interval)
            lines = [difference, *([f"({row.cell.noise})"] if row.cell.noise else [])]
            cells.append([" ".join(lines)] if self.is_wide else lines)
        width = max((15 if self.is_wide else 8) * self.font, _NumberColumn([], cells, True).width(self.font))
        differences = _NumberColumn(wrap_to_pixel_width(heading, width, self.font), cells, True)
        return [means, differences] if self.is_wide else [differences]

    def _wrap_panel_title(self, group: _PanelGroup, panel: ResultPanel) -> list[str]:
        width = self.right_of_names / group.across - _GAP * self.font
        if not group.is_main:
            return wrap_to_pixel_width(panel.title, width, self.font, bold=True)
        width += (
            self.left - self.edge - sum(column.width(self.font) for column in self._build_number_columns(group, panel))
        )
        title = f"{panel.title} ({panel.numbers.mean_unit})" if panel.numbers.mean_unit else panel.title
        return wrap_to_pixel_width(title, width, self.font, bold=True)

    def _header_height(self, group: _PanelGroup) -> float:
        texts = [self._wrap_panel_title(group, panel) for panel in group.panels]
        texts += [list(column.heading) for column in self._build_number_columns(group, group.panels[0])]
        return (LINE_SPACING * max(map(len, texts)) + 0.5) * self.font

    def _format_row_labels(self, group: _PanelGroup) -> list[str]:
        """Formats the name of each row, with its note on incomplete or unused runs below."""
        faint = f'<br><span style="color:{MUTED_COLOUR}">{{}}</span>'
        return [
            join_plotly_lines(name) + "".join(faint.format(escape_plotly(line)) for line in mark)
            for name, mark in zip(self.names, self._get_status_lines(group), strict=True)
        ]

    def _get_status_lines(self, group: _PanelGroup) -> list[list[str]]:
        """Returns the lines of each row's note on its runs. Only the main panel shows them."""
        if group.is_main:
            return self.marks
        return [[] for _ in self.marks]

    def _compute_row_heights(self, group: _PanelGroup) -> list[float]:
        is_compact = not group.is_main or len(self.rows) > _MAX_SPACIOUS_ROWS
        space = 0.2 if is_compact else 0.8
        if not self.medium.is_print:
            space += 0.3 if is_compact else 0.9
        cells = [column.cells for column in self._build_number_columns(group, group.panels[0])]
        lines = [
            max(len(name) + len(mark), *map(len, numbers))
            for name, mark, *numbers in zip(self.names, self._get_status_lines(group), *cells, strict=True)
        ]
        return [(LINE_SPACING * count + space * self.medium.stretch) * self.font for count in lines]


def _wrap_variant_names(names: Sequence[str], width: float, font: float) -> list[list[str]]:
    """The lines of each name. Very long names lose their middle lines, unless they could then be confused."""
    wrapped_names = [wrap_to_pixel_width(name, width, font) or [""] for name in names]
    if get_appearance().is_fitted:
        return wrapped_names
    short = [
        [lines[0], f"{lines[1][:-1]}\N{HORIZONTAL ELLIPSIS}", lines[-1]] if len(lines) > _MAX_NAME_LINES else lines
        for lines in wrapped_names
    ]
    return [lines if short.count(lines) == 1 else full for lines, full in zip(short, wrapped_names, strict=True)]


def _make_guide_line_traces(
    panel: ResultPanel, row_centres: Sequence[float], x_range: Sequence[float], height: float
) -> list[PlotlyDict]:
    """A faint line along each row, and a dotted one at the baseline's mean."""
    along = {
        "x": [*x_range, None] * len(row_centres),
        "y": [y for centre in row_centres for y in (centre, centre, None)],
    }
    lines: list[PlotlyDict] = [along | {"line": {"color": "#F2F2F2", "width": 1}}]
    dotted = {"y": [0, height], "line": {"color": MUTED_COLOUR, "width": 1, "dash": "dot"}}
    lines += [dotted | {"x": [row.mean] * 2} for row in panel.rows if row.is_baseline and row.mean is not None]
    return [trace | {"type": "scatter", "mode": "lines", "hoverinfo": "skip", "name": "guides"} for trace in lines]


def _make_run_and_mean_traces(
    panel: ResultPanel, row_centres: Sequence[float], size: float, width: float, colours: Mapping[str, str]
) -> list[PlotlyDict]:
    """A trace with the runs, and one with the means."""
    values = [dot.value for row in panel.rows for dot in row.dots]
    dot_width = size * (max(values, default=0) - min(values, default=0)) / width
    placed = [
        (row, dot, centre + lane * 0.45 * size)
        for row, centre in zip(panel.rows, row_centres, strict=True)
        for dot, lane in zip(row.dots, _assign_swarm_offsets([dot.value for dot in row.dots], dot_width), strict=True)
    ]
    is_complete = [dot.kind == "complete" for _, dot, _ in placed]
    runs = {
        "name": "runs",
        "x": values,
        "y": [y for *_, y in placed],
        "hovertext": [_wrap_hover_text(f"{row.name}, {dot.text}") for row, dot, _ in placed],
        "marker": {
            "color": [
                colours[row.label] if dot.kind in ("complete", "unused") else TEXT_COLOUR for row, dot, _ in placed
            ],
            "symbol": [SYMBOLS[dot.kind] for _, dot, _ in placed],
            "opacity": [0.6 if complete else 1 for complete in is_complete],
            "size": size,
        },
    }
    rows_with_mean = [(row, centre) for row, centre in zip(panel.rows, row_centres, strict=True) if len(row.dots) > 1]
    means = {
        "name": "means",
        "x": [row.mean for row, _ in rows_with_mean],
        "y": [centre for _, centre in rows_with_mean],
        "hovertext": [_wrap_hover_text(f"{row.name}, mean: {row.cell.mean}") for row, _ in rows_with_mean],
        "marker": {"symbol": "line-ns", "size": 1.35 * size, "line": {"width": size / 5, "color": TEXT_COLOUR}},
    }
    return [trace | {"type": "scatter", "mode": "markers", "hoverinfo": "text"} for trace in (runs, means)]


def _assign_swarm_offsets(values: Sequence[float], dot_width: float) -> list[int]:
    """Returns each dot's vertical offset: 0 for the middle of its row, and -1 or 1 where dots would overlap."""
    last_in_lane = dict.fromkeys((0, -1, 1), -math.inf)
    lanes = [0] * len(values)
    for index, value in sorted(enumerate(values), key=lambda item: item[1]):
        free_lanes = [lane for lane in last_in_lane if value - last_in_lane[lane] > 0.7 * dot_width]
        lanes[index] = free_lanes[0] if free_lanes else min(last_in_lane, key=last_in_lane.__getitem__)
        last_in_lane[lanes[index]] = value
    return lanes


def _make_number_column_trace(
    column: _NumberColumn, rows: Sequence[VariantRow], x_offset: float, row_centres: Sequence[float]
) -> PlotlyDict:
    return {
        "type": "scatter",
        "mode": "text",
        "name": "numbers",
        "hoverinfo": "skip",
        "cliponaxis": False,
        "x": [x_offset] * len(rows),
        "y": row_centres,
        "textposition": "middle right",
        "text": list(map(join_plotly_lines, column.cells)),
        "textfont": {
            "color": TEXT_COLOUR,
            "weight": ["bold" if row.side and column.is_difference else "normal" for row in rows],
        },
    }


def _choose_range_and_ticks(panel: ResultPanel, width: float, font: float) -> PlotlyDict:
    """A range with all runs, and as many round ticks as fit. Plotly would leave a narrow panel with only one."""
    values = [dot.value for row in panel.rows for dot in row.dots] or [0.0, 1.0]
    margin = (max(values) - min(values)) * max(0.04, font / width) or abs(values[0]) / 10 or 1.0
    low, high = min(values) - margin, max(values) + margin
    if not any(values):  # such as a benchmark that no run solves
        low = -margin / 25
    power = 10.0 ** math.floor(math.log10(high - low) - 1)
    tick_options: PlotlyDict = {}
    for step in (power * factor for factor in (1, 2, 5, 10, 20, 50)):
        ticks = [step * multiple for multiple in range(math.ceil(low / step), math.floor(high / step) + 1)]
        if len(ticks) < 2:  # the outer ticks of the previous step have enough space
            tick_options = {name: [entries[0], entries[-1]] for name, entries in tick_options.items()}
            break
        tick_options = {"tickvals": ticks, "ticktext": _format_tick_labels(ticks, step)}
        needed = max(estimate_text_width(text, font) for text in tick_options["ticktext"]) + max(0.7 * font, width / 20)
        if needed <= width * step / (high - low):
            break
    return {"range": [low, high], "fixedrange": True, **tick_options}


def _format_tick_labels(ticks: Sequence[float], step: float) -> list[str]:
    """The labels of ticks, with as many digits as their distance `step` needs."""
    largest, decimals = max(map(abs, ticks)), max(0, -math.floor(math.log10(step) + 1e-9))
    form = f".{decimals}f" if 1e-3 <= largest < 1e7 else f".{math.ceil(math.log10(largest / step))}e"
    return [use_unicode_minus(f"{tick:{form}}") for tick in ticks]


def _format_mean(row: VariantRow) -> str:
    """The panel's title has the unit."""
    return use_unicode_minus(row.cell.mean.removesuffix("%"))


def _format_starred_difference(row: VariantRow, interval: str = "") -> str:
    if row.effect is None:
        return "baseline" if row.is_baseline else row.cell.verdict
    return use_unicode_minus(f"{row.cell.effect} {interval}".strip()) + ("*" if row.side else "")


def _wrap_hover_text(text: str) -> str:
    return join_plotly_lines(textwrap.wrap(text, 70))


def _result_to_frame(content: ResultFigureData) -> pd.DataFrame:
    """One row for each dot, with the numbers of its variant. A variant without a dot has a row without a run."""
    records: list[dict[str, Any]] = []
    for panel in content.panels:
        for row in panel.rows:
            dots = [{"run_id": dot.run_id, "seed": dot.seed, "value": dot.value, "kind": dot.kind} for dot in row.dots]
            shared = {"key": panel.endpoint, "endpoint": panel.title, "variant": row.label}
            shared |= {"against": content.against if row.is_baseline or row.cell.effect else ""}
            shared |= {name: getattr(row, name) for name in _ROW_COLUMNS}
            records += [shared | {"significant": bool(row.side), "runs": row.mark} | dot for dot in dots or [{}]]
    return pd.DataFrame(records, columns=COLUMNS).astype({"seed": "Int64"})
