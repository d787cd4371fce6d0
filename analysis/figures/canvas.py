"""The layout of all figures: title, finding and legend above a grid of panels, and a caption below."""

import math
import re
import textwrap
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from html import unescape
from typing import Any, Literal
from unicodedata import east_asian_width

import pandas as pd
import plotly.graph_objects as go

from minrl.analysis.figures.grid import PlotlyDict, SubplotGrid, axis_layout_key, make_scatter_trace, merge_properties
from minrl.analysis.figures.style import FONT_FAMILY, GRID_COLOUR, MUTED_COLOUR, TEXT_COLOUR, SeriesStyle
from minrl.core.escapes import escape_plotly

SCREEN_WIDTH = 1080  # pixels; fits two columns of a paper at twice the resolution, or the window of a laptop
PAGE_WIDTH = 648  # pixels, which are 6.75 inches
_LEFT_MARGIN, _LEGEND_ROW_HEIGHT, _ROW_GAP = 66, 21, 62
TITLED_ROW_GAP = 86
LINE_SPACING = 1.3  # Plotly's distance between lines of text, in units of the font size
ROW_LABEL_MARGIN = 190  # margin for the names of rows, in pixels
_ROW_LABEL_CHARS = 17  # letters per line in this margin
# Nothing can be selected, and figures must not be uploaded by accident.
_REMOVED_BUTTONS = ["select2d", "lasso2d", "sendChartToCloud"]
_RIGHT_MARGIN = 38  # fits the vertical mode bar, so that it covers neither legend nor panels
_PADDING = 12  # pixels between the texts and the edge of the figure
# Width of a letter as a share of the font size, for DejaVu Sans. It is the widest font, and the fallback if the others
# are missing.
_CHAR_WIDTH, _BOLD_CHAR_WIDTH = 0.58, 0.66
# Font size, line height and colour of the texts above and below the panels.
_TEXT_STYLES = {"title": (16, 22, TEXT_COLOUR), "finding": (14, 19, TEXT_COLOUR), "caption": (12, 18, MUTED_COLOUR)}
_LEGEND_CHAR_WIDTH = 6.6
_AXIS_STYLE = {
    "showline": True,
    "linecolor": TEXT_COLOUR,
    "ticks": "outside",
    "tickcolor": TEXT_COLOUR,
    "ticklen": 4,
    "zeroline": False,
    "title": {"font": {"size": 13}},
}


@dataclass(frozen=True)
class OutputSize:
    """The space for a figure, and the size of its text, in pixels. An inch has 96.

    stretch: multiplies the height of the panels. They never get lower than their texts need.
    """

    width: int
    font: float
    height: float = math.inf
    stretch: float = 1

    @property
    def is_print(self) -> bool:
        return self.width <= PAGE_WIDTH


@dataclass(frozen=True)
class FigureHeading:
    """The title above a figure, and its finding: what the numbers show, or "" if nothing. Both are plain text."""

    title: str = ""
    finding: str = ""


@dataclass(frozen=True)
class Drawing:
    """A figure made by `make_subplot_grid`, with the name of its files and a table of exactly the values that it shows.

    not_shown: further rows for its CSV file. printed: lays it out for a paper; None uses the layout of `printing`.
    fitted: the figure from `fit_drawing`, which is shown in place of `grid`.
    """

    name: str
    grid: SubplotGrid
    data: pd.DataFrame
    not_shown: tuple[pd.DataFrame, ...] = ()
    printed: Callable[[OutputSize], list[PlotlyDict]] | None = None
    fitted: PlotlyDict | None = None

    @property
    def spec(self) -> PlotlyDict:
        return self.fitted or self.grid.spec

    @property
    def heading(self) -> FigureHeading:
        return FigureHeading(self.grid.layout["meta"]["title"], self.grid.layout["meta"]["finding"])

    @cached_property
    def figure(self) -> go.Figure:
        """The figure as an object of Plotly, which checks all of its values."""
        return go.Figure(self.spec)


def make_subplot_grid(
    titles: Sequence[str],
    columns: int,
    panel_height: int,
    legend_names: Sequence[str],
    caption: str,
    heading: FigureHeading = FigureHeading(),  # the default is frozen
    right: int = 0,
    left: int = _LEFT_MARGIN,
    shared_x: bool = True,
    row_gap: int = _ROW_GAP,
    **grid: Any,
) -> SubplotGrid:
    """An empty figure with one panel per title, filled row by row.

    legend_names: needed to reserve space for the legend.
    caption: plain text.
    right, left: margins in pixels; `right` is added to the space for the mode bar.
    row_gap: pixels between rows. `TITLED_ROW_GAP` leaves space for titles of x axes.
    shared_x: if false, each panel has its own x axis.
    grid: passed to `SubplotGrid.add_panels`.
    """
    rows = math.ceil(len(titles) / columns)
    chars_per_line = int(
        (SCREEN_WIDTH - left - right - _RIGHT_MARGIN) / columns / (_BOLD_CHAR_WIDTH * (14 if columns < 4 else 12.5))
    )
    wrapped_titles = [
        title if "<br>" in title else "<br>".join(textwrap.wrap(title, chars_per_line)) for title in titles
    ]
    title_lines = 1 + max(title.count("<br>") for title in wrapped_titles)
    plot_height = rows * panel_height + row_gap * (rows - 1)
    spacing: PlotlyDict = {"column_widths": [1] * columns, "horizontal_spacing": 0.075 if columns < 4 else 0.03}
    figure = SubplotGrid(layout=make_base_layout(13))
    figure.add_panels(rows, vertical_spacing=row_gap / plot_height, **(spacing | grid))
    figure.update_layout(
        annotations=_build_title_annotations(figure, wrapped_titles, 14 if columns < 4 else 12.5),
        margin={"l": left, "r": _RIGHT_MARGIN + right},
        hovermode="closest",
        legend={"orientation": "h", "yref": "container", "yanchor": "top", "x": 0, "tracegroupgap": 0},
        # Needed to place the texts again after a change, and to place the panels for print.
        meta={
            "title": heading.title,
            "finding": heading.finding,
            "caption": caption,
            "entries": list(legend_names),
            "lines": title_lines,
            "titles": list(titles),
            "columns": columns,
        },
    )
    set_axis_defaults(figure, "x", showgrid=False, title_standoff=8)
    set_axis_defaults(figure, "y", gridcolor=GRID_COLOUR, title_standoff=6, nticks=6, exponentformat="power")
    if shared_x:
        figure.update_xaxes(matches="x")
    lay_out_heading_and_caption(figure, SCREEN_WIDTH, plot_height)
    return figure


def _build_title_annotations(figure: SubplotGrid, titles: Sequence[str], size: float) -> list[PlotlyDict]:
    """A text above each panel that has a title."""
    above: PlotlyDict = {"xref": "paper", "yref": "paper", "xanchor": "center", "yanchor": "bottom", "yshift": 3}
    annotations = []
    for cell, title in zip(figure.cells.values(), titles, strict=False):  # the last row may have empty places
        x, y = (figure.layout[axis_layout_key(axis)]["domain"] for axis in (cell.x, cell.y))
        if title:
            text = {"text": f"<b>{title}</b>", "font": {"size": size}, "showarrow": False}
            annotations.append(above | text | {"x": sum(x) / 2, "y": y[1]})
    return annotations


def make_base_layout(font: float) -> PlotlyDict:
    """What the layouts of all figures have in common."""
    return {
        # A copy; it replaces Plotly's own.
        "template": merge_properties({}, {"layout": {"xaxis": _AXIS_STYLE, "yaxis": _AXIS_STYLE}}),
        "font": {"family": FONT_FAMILY, "size": font, "color": TEXT_COLOUR},
        "modebar": {"orientation": "v", "remove": _REMOVED_BUTTONS},
    }


def estimate_text_width(text: str, font: float, bold: bool = False) -> float:
    """Estimates the pixel width of a line of plain text. It allows for DejaVu Sans, the widest of the fonts."""
    return sum(_estimate_char_width(letter) for letter in text) * font * (1.14 if bold else 1)


def _estimate_char_width(letter: str) -> float:
    """Estimates the width of a character, in units of the font size."""
    if letter in " .,:;()[]/-*'|!fijlrtI":
        return 0.36
    if letter in "MWmw%@" or east_asian_width(letter) in "WF":
        return 1.0
    if letter in "+=<>±#&~\N{MINUS SIGN}":
        return 0.84
    if letter.isupper():
        return 0.76
    return 0.56 if letter in "cksz_" else 0.63


def join_plotly_lines(lines: Sequence[str]) -> str:
    """Joins lines of plain text. In a notebook, Plotly would take text between dollar signs for LaTeX."""
    return "<br>".join(map(escape_plotly, lines)).replace("$", "&#36;")


def wrap_to_pixel_width(text: str, width: float, font: float, bold: bool = False) -> list[str]:
    """Breaks plain text into lines of at most `width` pixels, if possible after a space or within ``a_b``."""
    lines = [""]
    for word in re.findall(r"[^ _/]*[ _/]|[^ _/]+", re.sub(r"[\t\n\r]", " ", text)):
        fits = estimate_text_width(word.rstrip(), font, bold) <= width
        parts = [word] if fits else list(word)
        for part in parts:
            if lines[-1] and estimate_text_width((lines[-1] + part).rstrip(), font, bold) > width:
                lines.append("")
            lines[-1] += part
    return [line.strip() for line in lines if line.strip()]


def split_into_pages[T](rows: Sequence[T], fits: Callable[[Sequence[T]], bool]) -> list[list[T]]:
    """Fills pages with the rows in this order. A row that is too large for a page gets one for itself."""
    pages: list[list[T]] = []
    for row in rows:
        if pages and fits([*pages[-1], row]):
            pages[-1].append(row)
        else:
            pages.append([row])
    return pages


def set_axis_defaults(figure: SubplotGrid, letter: Literal["x", "y"], **properties: Any) -> None:
    """Sets defaults for all x or y axes of a figure from `make_subplot_grid`. Single axes can override them."""
    merge_properties(figure.layout["template"]["layout"][f"{letter}axis"], properties)


def lay_out_heading_and_caption(figure: SubplotGrid, width: int, plot_height: int) -> None:
    """Sizes a figure and places its heading, legend and caption. The panels get `plot_height` pixels."""
    meta = figure.layout["meta"]
    margin = figure.layout["margin"]
    lines = {
        name: textwrap.wrap(meta[name], int((width - 2 * _PADDING) / (_CHAR_WIDTH * _TEXT_STYLES[name][0])))
        for name in _TEXT_STYLES
    }
    heights = {name: _TEXT_STYLES[name][1] * len(lines[name]) for name in _TEXT_STYLES}
    heading_height = heights["title"] + heights["finding"]
    if heading_height:
        heading_height += 8
    entry_width = 8 + round(_LEGEND_CHAR_WIDTH * max(map(len, meta["entries"]), default=0))
    per_row = max(1, int((width - margin["l"] - margin["r"]) // (entry_width + 42)))
    top = 22 + 18 * meta["lines"] + heading_height + _LEGEND_ROW_HEIGHT * math.ceil(len(meta["entries"]) / per_row)
    bottom = 64 + heights["caption"]
    height = top + plot_height + bottom
    figure.update_layout(width=width, height=height, margin={"t": top, "b": bottom})
    figure.update_layout(legend={"y": 1 - (8 + heading_height) / height, "entrywidth": entry_width, "font_size": 12.5})
    left_aligned = {"xref": "paper", "yref": "paper", "x": 0, "xanchor": "left", "yanchor": "top", "showarrow": False}
    left_aligned |= {"align": "left", "xshift": _PADDING - margin["l"]}
    positions = {"title": (1, top - 8), "finding": (1, top - 8 - heights["title"]), "caption": (0, -54)}
    others = [note for note in figure.layout["annotations"] if note.get("name") not in _TEXT_STYLES]
    texts = []
    for name, (y, shift) in positions.items():
        if lines[name]:
            size, _, colour = _TEXT_STYLES[name]
            text = "<br>".join(escape_plotly(line) for line in lines[name])
            text = f"<b>{text}</b>" if name == "title" else text
            texts.append({"name": name, "text": text, "y": y, "yshift": shift, "font": {"size": size, "color": colour}})
    figure.layout["annotations"] = [*others, *(left_aligned | text for text in texts)]


def add_caption_note(figure: SubplotGrid, note: str) -> None:
    """Adds a sentence to the caption of a figure from `make_subplot_grid`, unless it is already there."""
    if note not in figure.layout["meta"]["caption"]:
        figure.layout["meta"]["caption"] += f" {note}."
        lay_out_heading_and_caption(figure, figure.layout["width"], get_plot_area_height(figure))


def get_plot_area_height(figure: SubplotGrid) -> int:
    """The pixels from the top of the first panel to the bottom of the last."""
    margin = figure.layout["margin"]
    return round(float(figure.layout["height"] - margin["t"] - margin["b"]))


def configure_shared_x_axis(figure: SubplotGrid, data: pd.DataFrame, title: str, panels: int | None = None) -> None:
    """Gives curves a common x axis from zero, with its title below each column. Hovering shows all curves at an x.

    panels: only so many of the first panels show `data`; by default all.
    """
    meta = figure.layout["meta"]
    figure.update_layout(hovermode="x unified")
    figure.update_xaxes(range=[0, 1.01 * data["x"].max()])
    used_cells = list(figure.cells)[: panels or len(meta["titles"])]
    bottom_cells = used_cells[-meta["columns"] :]
    for row, column in bottom_cells:
        figure.update_xaxes(title_text=title, showticklabels=True, row=row, col=column)


def add_row_labels(figure: SubplotGrid, names: Mapping[str, str]) -> None:
    """Writes a name to the left of each row of panels, with a line below. The left margin must be `ROW_LABEL_MARGIN`
    wide.

    The rows are close together, so they get no labels on their x axes. `configure_shared_x_axis` adds those of the last
    row.
    """
    position = {
        "x": 0,
        "xref": "paper",
        "xanchor": "left",
        "xshift": _PADDING - ROW_LABEL_MARGIN,
        "y": 0.5,
        "showarrow": False,
    }
    for row, (name, subtitle) in enumerate(names.items(), start=1):
        text = f"<b>{'<br>'.join(wrap_row_label(name))}</b>"
        if subtitle:
            text += f"<br>{subtitle}"
        axis = f"{figure.cells[row, 1].y} domain"
        figure.layout["annotations"].append({"text": text, "align": "left", "yref": axis, **position})
    set_axis_defaults(figure, "x", showticklabels=False)


def wrap_row_label(name: str) -> list[str]:
    """Breaks a row's name after a space or `_`. A setting stays with its value (``n = 8``) if both fit on a line."""
    name = unescape(name)  # or a line could end within ``&lt;``
    settings = re.findall(r"\S+ = \S+", name)
    for setting in (setting for setting in settings if len(setting) <= _ROW_LABEL_CHARS):
        name = name.replace(setting, setting.replace(" ", "\N{NO-BREAK SPACE}"))
    lines = [""]
    for word in re.findall(rf"[^ _]{{1,{_ROW_LABEL_CHARS}}}_? *|_ *", re.sub(r"[\t\n\r]", " ", name)):
        if lines[-1] and len((lines[-1] + word).rstrip()) > _ROW_LABEL_CHARS:
            lines.append("")
        lines[-1] += word
    return [escape_plotly(line.rstrip()) for line in lines]


def make_series_trace(style: SeriesStyle, series: str | None, **properties: Any) -> PlotlyDict:
    """Makes a scatter trace without a legend entry. A click on the entry of `series` from `add_legend` hides it."""
    return make_scatter_trace(name=style.name, legendgroup=series, showlegend=False, **properties)


def add_legend(
    figure: SubplotGrid,
    styles: Mapping[str, SeriesStyle],
    dash: str | None = None,
    areas: bool = False,
    marks: bool = False,
) -> None:
    """Adds one legend entry per series, for all panels together. A click on it hides the series.

    They show lines, lines with the marks that belong to each dash (`marks`), or filled squares (`areas`).
    """
    if areas:
        mode = "markers"
    elif marks:
        mode = "lines+markers"
    else:
        mode = "lines"
    for series, style in styles.items():
        figure.add_trace(
            make_scatter_trace(
                x=[None],
                y=[None],
                mode=mode,
                line={"color": style.colour, "dash": dash or style.dash, "width": 2.4},
                marker={
                    "symbol": "square" if areas else style.symbol,
                    "size": 13 if areas else 9,
                    "color": style.colour,
                },
                name=style.name,
                legendgroup=series,
                hoverinfo="skip",
            )
        )
