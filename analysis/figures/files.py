"""Writes figures as HTML and CSV, and as images if Chrome or Chromium is installed.

Each file is rendered in memory and then replaced atomically. An interrupted export leaves old or new files, never
incomplete ones.

Packages that are needed only for writing are imported when something is written.
"""

from collections.abc import Callable, Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pandas as pd

from minrl.analysis.figures.canvas import Drawing
from minrl.analysis.figures.images import ImageRequest, render_images
from minrl.analysis.figures.images import (
    find_browser as find_browser,  # callers check for it before they ask for pictures
)
from minrl.analysis.figures.page import PLOTLY_JS_FILE, render_figure_html
from minrl.analysis.figures.printing import lay_out_for_print
from minrl.core.outputs import write_output
from minrl.core.terminal import with_progress_bar
from minrl.core.text_table import frame_to_csv

NO_BROWSER_MESSAGE = (
    "no pictures: no Chrome or Chromium found; install one with `apt-get install chromium` or `plotly_get_chrome`"
)
IMAGE_SCALE = 2  # pixels of an image per pixel of the figure


def write_drawings(
    drawings: Sequence[Drawing],
    folder: Path,
    suffix: str = "",
    pictures: Collection[str] = ("png",),
    width: int | str | None = None,
    note: Callable[[str, str], object] = lambda name, text: None,
) -> list[Path]:
    """Writes <name><suffix>.html, .csv and the images of each drawing, and returns the paths.

    pictures: any of png, svg and pdf. Use them only if `find_browser` finds a browser.
    width: in pixels; or column or page, which lays svg and pdf out for a paper and writes the caption to a .txt file.
    note: receives the name of a figure that does not fit the paper, and what was done about it.
    """
    from plotly.offline import get_plotlyjs

    folder.mkdir(parents=True, exist_ok=True)
    images: dict[str, ImageRequest] = {}
    for drawing in drawings:
        images |= _build_image_requests(drawing, f"{drawing.name}{suffix}", pictures, width, note)
    paths = []
    # The browser works meanwhile. If it fails to start, the other files are still written.
    with ThreadPoolExecutor(1) as executor:
        rendered = executor.submit(render_images, list(images.values()))
        write_output(folder / PLOTLY_JS_FILE, get_plotlyjs().encode())
        for drawing in with_progress_bar(drawings, "writing figures"):
            texts = {"html": render_figure_html(drawing.spec, drawing.heading)}
            texts["csv"] = frame_to_csv(pd.concat([drawing.data, *drawing.not_shown]))
            if pictures and isinstance(width, str):
                texts["txt"] = _format_caption_file(drawing)
            for extension, text in texts.items():
                paths.append(folder / f"{drawing.name}{suffix}.{extension}")
                write_output(paths[-1], text.encode())
        for name, content in zip(images, rendered.result(), strict=True):
            paths.append(folder / name)
            write_output(paths[-1], content)
    return paths


def _build_image_requests(
    drawing: Drawing, name: str, pictures: Collection[str], width: int | str | None, note: Callable[[str, str], object]
) -> dict[str, ImageRequest]:
    """The images of a drawing by their file names. A PNG file is always laid out for a screen."""
    print_formats = [extension for extension in pictures if extension != "png" and isinstance(width, str)]
    scale = IMAGE_SCALE if width is None or isinstance(width, str) else width / drawing.grid.layout["width"]
    screen_formats = [extension for extension in pictures if extension not in print_formats]
    images = {f"{name}.{extension}": ImageRequest(drawing.spec, extension, scale) for extension in screen_formats}
    parts, notes = lay_out_for_print(drawing, str(width)) if print_formats else ([], [])
    for number, part in enumerate(parts, start=1):
        stem = name if number == 1 else f"{name}_part{number}"
        images |= {f"{stem}.{extension}": ImageRequest(part, extension, 1) for extension in print_formats}
    for text in notes:
        note(name, text)
    return images


def _format_caption_file(drawing: Drawing) -> str:
    texts = (drawing.heading.title, drawing.heading.finding, drawing.grid.layout["meta"]["caption"])
    return "".join(f"{text}\n" if text[-1] in ".?" else f"{text}.\n" for text in texts if text)
