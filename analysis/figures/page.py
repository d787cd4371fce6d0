"""Writes the HTML page of a figure, and the index page of a folder of figures. Neither needs a network.

All pages in a folder share one plotly.js, which is as large as forty figures.
"""

from collections.abc import Sequence
from html.parser import HTMLParser
from pathlib import Path

from minrl.analysis.figures.canvas import FigureHeading
from minrl.analysis.figures.grid import PlotlyDict
from minrl.analysis.figures.html_templates import render_template
from minrl.core.outputs import write_output

PLOTLY_JS_FILE = "plotly.min.js"
INDEX_FILE = "index.html"
_DEFAULT_HEIGHT = 620  # in pixels, for figures from earlier versions
_MARGINS = 40  # of a figure's page, in pixels


def render_figure_html(figure: PlotlyDict, heading: FigureHeading, embeds_plotly: bool = False) -> str:
    """An interactive page. Unless it embeds Plotly, it needs `PLOTLY_JS_FILE` next to it.

    Its head has the finding and the height, which `read_heading_and_height` reads for the index.
    """
    from plotly.io import to_html

    config = {"displaylogo": False, "responsive": False}
    return render_template(
        "figure.html",
        title=heading.title,
        finding=heading.finding,
        height=figure["layout"]["height"],
        plot=to_html(figure, config, full_html=False, include_plotlyjs=embeds_plotly, validate=False),
        embeds_plotly=embeds_plotly,
        plotly_file=PLOTLY_JS_FILE,
    )


def read_heading_and_height(page: Path) -> tuple[FigureHeading, int | None]:
    """The heading of a page from `render_figure_html`, and its figure's height in pixels; empty and None for other
    pages.
    """
    with page.open(encoding="utf-8") as file:
        parser = _PageMetadataParser()
        parser.feed(file.read(10_000))
    return FigureHeading(parser.title, parser.finding), int(parser.height) if parser.height.isdecimal() else None


class _PageMetadataParser(HTMLParser):
    title = finding = height = ""

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        attributes = dict(attrs)
        if tag == "meta" and attributes.get("name") == "description":
            self.finding = attributes.get("content") or ""
        elif tag == "meta" and attributes.get("name") == "height":
            self.height = attributes.get("content") or ""

    def handle_data(self, data: str) -> None:
        if self.lasttag == "title" and not self.title:
            self.title = data.strip()


def write_index_page(folder: Path, title: str, order: Sequence[str]) -> Path:
    """Writes a page with all figures in `folder`, also earlier ones. Those in `order` come first. Returns its path."""
    names = sorted(file.stem for file in folder.glob("*.html") if file.name != INDEX_FILE)
    names.sort(
        key=lambda name: next((index for index, figure in enumerate(order) if name.startswith(figure)), len(order))
    )
    tables = sorted(file.name for file in folder.glob("*.md"))
    figures = [_read_index_entry(folder, name) for name in names]
    write_output(folder / INDEX_FILE, render_template("figure_index.html", title=title, tables=tables, figures=figures))
    return folder / INDEX_FILE


def _read_index_entry(folder: Path, name: str) -> dict[str, object]:
    heading, height = read_heading_and_height(folder / f"{name}.html")
    return {
        "name": name,
        "finding": heading.finding,
        "height": (height or _DEFAULT_HEIGHT) + _MARGINS,
        "has_png": (folder / f"{name}.png").is_file(),
        "has_pdf": (folder / f"{name}.pdf").is_file(),
    }
