"""Writes figures as HTML and CSV, and as images if Chrome or Chromium is installed.

Each file is rendered in memory and then replaced atomically. An interrupted export leaves old or new files, never
incomplete ones.

Packages that are needed only for writing are imported when something is written.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pandas as pd
import plotly.graph_objects as go

from minrl.analysis.figures.canvas import Drawing
from minrl.analysis.figures.page import PLOTLY, figure_page
from minrl.core.files import write_atomically
from minrl.core.terminal import followed
from minrl.core.text_table import to_csv

NO_BROWSER = (
    "no pictures: no Chrome or Chromium found; install one with `apt-get install chromium` or `plotly_get_chrome`"
)
SCALE = 2  # pixels of an image per pixel of the figure


def write_drawings(
    drawings: Sequence[Drawing],
    folder: Path,
    suffix: str = "",
    pictures: Collection[str] = ("png",),
    width: int | None = None,
) -> list[Path]:
    """Writes <name><suffix>.html, .csv and the images of each drawing, and returns the paths.

    pictures: any of png, svg and pdf, `width` pixels wide. Use them only if `browser` finds a browser.
    """
    from plotly.offline import get_plotlyjs

    folder.mkdir(parents=True, exist_ok=True)
    write_atomically(folder / PLOTLY, get_plotlyjs().encode())
    written = []
    # Written before the images, so that a browser that fails to start does not affect these files.
    for drawing in followed(drawings, "writing figures"):
        page = figure_page(drawing.figure, drawing.heading)
        table = to_csv(pd.concat([drawing.data, *drawing.not_shown]))
        for ending, content in ((".html", page), (".csv", table)):
            written.append(folder / f"{drawing.name}{suffix}{ending}")
            write_atomically(written[-1], content.encode())
    wanted = [(drawing, picture) for drawing in drawings for picture in pictures]
    if wanted:
        images = _render([(drawing.figure, picture) for drawing, picture in wanted], width)
        for (drawing, picture), image in zip(wanted, images, strict=True):
            written.append(folder / f"{drawing.name}{suffix}.{picture}")
            write_atomically(written[-1], image)
    return written


def browser() -> str | None:
    """The Chrome or Chromium for images (from BROWSER_PATH, plotly's own download, PATH or the usual places)."""
    from choreographer.browsers.chromium import Chromium

    found = Chromium.find_browser(skip_local=False)
    return str(found) if found and os.access(found, os.X_OK) else None


def _render(figures: Sequence[tuple[go.Figure, str]], width: int | None) -> list[bytes]:
    """Renders all images with one browser, because starting it takes seconds, and a figure only tenths."""
    import kaleido

    async def render() -> list[bytes]:
        async with kaleido.Kaleido(n=1, mathjax=False) as painter:  # MathJax would need the network
            return [
                await painter.calc_fig(_plain(figure), opts=_image(figure, picture, width))
                for figure, picture in followed(figures, "drawing pictures")
            ]

    with ThreadPoolExecutor(1) as own:  # a notebook's thread already has an event loop, and cannot run another
        return own.submit(asyncio.run, render()).result()


def _plain(figure: go.Figure) -> dict[str, object]:
    plain: dict[str, object] = figure.to_dict()
    return plain


def _image(figure: go.Figure, picture: str, width: int | None) -> dict[str, object]:
    scale = width / figure.layout.width if width else SCALE
    return {"format": picture, "scale": scale, "width": figure.layout.width, "height": figure.layout.height}
