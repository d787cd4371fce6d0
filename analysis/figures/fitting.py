"""Fits figures to a paper: checks the user's options, and lays a figure out in the requested size."""

import math
import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from numbers import Integral

from minrl.analysis.compare.user_names import find_variant
from minrl.analysis.figures.appearance import Appearance, use_appearance
from minrl.analysis.figures.canvas import (
    LINE_SPACING,
    SCREEN_WIDTH,
    Drawing,
    OutputSize,
    join_plotly_lines,
    wrap_to_pixel_width,
)
from minrl.analysis.figures.grid import PlotlyDict
from minrl.analysis.figures.printing import FONT_SIZE, PRINT_SIZES, lay_out_in_one_piece
from minrl.analysis.figures.style import (
    MUTED_COLOUR,
    NAMED_COLOURS,
    TEXT_COLOUR,
    assign_series_styles,
    choose_substitute_colours,
)
from minrl.analysis.runs import Runs
from minrl.core.errors import ConfigError, did_you_mean

_VALID_WIDTHS, _VALID_HEIGHTS = range(300, 10_001), range(1, 10_001)  # pixels
_SCREEN_FONT = 13  # pixels, for figures that are wider than a page
_PADDING = 4  # pixels around title, finding and caption
_MIN_STRETCH, _MAX_STRETCH, _STRETCH_TOLERANCE = 0.5, 500.0, 0.002


def parse_appearance(
    sources: Sequence[Runs],
    labels: Mapping[str, str] | None,
    colors: Mapping[str, str] | None,
    order: Sequence[str],
    window: int | None,
) -> Appearance:
    """Checks these arguments of `Study.figure`. Raises `ConfigError` if one is invalid."""
    if window is not None and (isinstance(window, bool) or not isinstance(window, Integral) or window < 1):
        raise ConfigError(
            f"window={window!r} must be a whole number of logged values, such as 5, or 1 for no smoothing"
        )
    appearance = Appearance(
        labels=_parse_texts_by_series(sources, "labels", labels),
        colours={name: _parse_colour(text) for name, text in _parse_texts_by_series(sources, "colors", colors).items()},
        order=[_find_series(sources, "order", name) for name in order],
        window=window,
        is_fitted=bool(labels),
    )
    cells = list(dict.fromkeys(cell for runs in sources for cell in runs.points))
    with use_appearance(appearance):
        if labels:
            _check_distinct_names([variant for runs in sources for variant in runs.variants])
            _check_distinct_names(cells)
        return replace(appearance, substitutes=choose_substitute_colours(cells))


def _parse_texts_by_series(sources: Sequence[Runs], option: str, texts: Mapping[str, str] | None) -> dict[str, str]:
    if texts is None:
        return {}
    if not isinstance(texts, Mapping) or not all(isinstance(text, str) and text.strip() for text in texts.values()):
        raise ConfigError(f"{option}={texts!r} must be a dict from variants to strings that are not empty")
    return {_find_series(sources, option, name): " ".join(text.split()) for name, text in texts.items()}


def _find_series(sources: Sequence[Runs], option: str, name: str) -> str:
    """The variant or grid cell that the user means."""
    known = list(dict.fromkeys(series for runs in sources for series in (*runs.variants, *runs.points)))
    series = name if name in known else find_variant(sources, str(name))
    if series not in known:
        raise ConfigError(
            f"unknown variant {name!r} in {option}{did_you_mean(series, known)}; the runs have "
            + ", ".join(map(repr, known))
        )
    return series


def _parse_colour(text: str) -> str:
    colour = NAMED_COLOURS.get(text.lower(), text)
    if not re.fullmatch("#[0-9a-fA-F]{6}", colour):
        raise ConfigError(
            f"unknown colour {text!r} in colors: use a code such as '#0072B2', or one of {', '.join(NAMED_COLOURS)}"
        )
    return colour


def _check_distinct_names(cells: Sequence[str]) -> None:
    cell_by_name: dict[str, str] = {}
    for cell, style in assign_series_styles(list(dict.fromkeys(cells))).items():
        if (other := cell_by_name.setdefault(style.name, cell)) != cell:
            raise ConfigError(f"{other!r} and {cell!r} would both be called {style.name!r}: give them different labels")


def fit_drawing(
    drawing: Drawing,
    width: int | str | None = None,
    height: int | None = None,
    title: str | None = None,
    caption: bool | None = None,
) -> Drawing:
    """Lays the drawing out again, with these arguments of `Study.figure`. Raises `ConfigError` for an invalid size."""
    size = _parse_width(SCREEN_WIDTH if width is None else width)
    if height is not None and height not in _VALID_HEIGHTS:
        raise ConfigError(f"height={height!r} must be a whole number of pixels, at most {_VALID_HEIGHTS[-1]}")
    meta = drawing.grid.layout["meta"]
    has_caption = not isinstance(width, str) if caption is None else caption
    texts = {name: meta[name] if has_caption else "" for name in ("title", "finding", "caption")}
    if title is not None:
        texts["title"] = title

    def lay_out(stretch: float) -> PlotlyDict:
        spec = lay_out_in_one_piece(drawing, replace(size, stretch=stretch))
        spec["layout"]["meta"] = meta | {"title": title or meta["title"]}
        _add_text(spec["layout"], "finding", texts["finding"], size.font)
        _add_text(spec["layout"], "title", texts["title"], size.font + 2)
        _add_text(spec["layout"], "caption", texts["caption"], size.font)
        return spec

    if height is None:
        return replace(drawing, fitted=lay_out(1))
    low, high = _MIN_STRETCH, _MAX_STRETCH
    if (needed := lay_out(low)["layout"]["height"]) > height:
        raise ConfigError(
            f"height={height} is too small for {drawing.name}, which needs {needed} pixels at this width: "
            "raise the height or the width, or draw fewer variants"
        )
    while high - low > _STRETCH_TOLERANCE:  # a search, because the height of the panels changes where their texts wrap
        middle = (low + high) / 2
        low, high = (middle, high) if lay_out(middle)["layout"]["height"] <= height else (low, middle)
    fitted = lay_out(low)
    fitted["layout"]["height"] = height
    return replace(drawing, fitted=fitted)


def _parse_width(width: int | str) -> OutputSize:
    if isinstance(width, str) and width in PRINT_SIZES:
        return OutputSize(PRINT_SIZES[width].width, FONT_SIZE)
    if width not in _VALID_WIDTHS:
        raise ConfigError(
            f"width={width!r} must be 'column', 'page', or {_VALID_WIDTHS[0]} to {_VALID_WIDTHS[-1]} pixels"
        )
    return OutputSize(int(width), FONT_SIZE if int(width) <= PRINT_SIZES["page"].width else _SCREEN_FONT)


def _add_text(layout: PlotlyDict, name: str, text: str, font: float) -> None:
    """Makes the figure taller, and writes the caption below all that it has, or another text above."""
    lines = wrap_to_pixel_width(text, layout["width"] - 2 * _PADDING, font, bold=name == "title")
    if not lines:
        return
    margin, markup = layout["margin"], join_plotly_lines(lines)
    space = math.ceil(LINE_SPACING * font * len(lines)) + 2 * _PADDING
    layout["height"] += space
    if name == "caption":
        note: PlotlyDict = {"y": 0, "yshift": -margin["b"] - _PADDING, "font": {"size": font, "color": MUTED_COLOUR}}
        margin["b"] += space
    else:
        margin["t"] += space
        note = {"y": 1, "yshift": margin["t"] - _PADDING, "font": {"size": font, "color": TEXT_COLOUR}}
    note |= {"name": name, "text": f"<b>{markup}</b>" if name == "title" else markup, "align": "left"}
    note |= {"xref": "paper", "yref": "paper", "x": 0, "xshift": _PADDING - margin["l"], "xanchor": "left"}
    layout["annotations"].append(note | {"yanchor": "top", "showarrow": False, "borderpad": 0, "borderwidth": 0})
