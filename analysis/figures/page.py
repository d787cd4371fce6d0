"""Writes a figure as its own HTML page. It is interactive, needs no network, and explains if plotly.js is missing.

All pages in a folder share one plotly.js, which is as large as forty figures.
"""

from __future__ import annotations

from html import escape
from html.parser import HTMLParser
from pathlib import Path

from minrl.analysis.figures.canvas import Heading
from minrl.analysis.figures.grid import Spec

PLOTLY = "plotly.min.js"
# Dark mode inverts figures, and then restores the hue of each variant. On narrow screens the figure scrolls, not the
# page.
STYLE = """
:root { color-scheme: light dark; --figure: none; }
@media (prefers-color-scheme: dark) { :root { --figure: invert(.93) hue-rotate(180deg); } }
body { font: 15px/1.45 Helvetica, Arial, "Liberation Sans", sans-serif; margin: .5rem; }
.scrolls { overflow-x: auto; }
.scrolls > * { filter: var(--figure); }
"""
_ALONE = (
    f"This figure is drawn by <code>{PLOTLY}</code>, which is in the folder where it was made: copy both, "
    "or take the picture. <code>minrl report</code> writes all of a sweep into one file."
)


def figure_page(figure: Spec, heading: Heading) -> str:
    """The HTML of a page, with the finding as its description."""
    from plotly.io import to_html

    head = [
        "<meta charset=utf-8>",
        "<meta name=viewport content='width=device-width'>",
        f"<title>{escape(heading.title)}</title>",
        f'<meta name=description content="{escape(heading.finding)}">',
        f"<meta name=height content={figure['layout']['height']}>",
        f"<style>{STYLE}</style>",
        f'<script src="{PLOTLY}"></script>',
    ]
    config = {"displaylogo": False, "responsive": False}
    drawn = to_html(figure, config, full_html=False, include_plotlyjs=False, validate=False)
    label = escape(" ".join(filter(None, (heading.title, heading.finding))))
    body = [
        f'<div class=scrolls tabindex=0 role=group aria-label="{label}">{drawn}</div>',
        f"<p id=alone><b>{escape(heading.title)}</b><br>{escape(heading.finding)}<br>{_ALONE}</p>",
        "<script>document.querySelector('Plotly' in window ? '#alone' : '.scrolls').remove()</script>",
    ]
    return f"<!doctype html><html lang=en><head>{''.join(head)}</head><body>{''.join(body)}</body></html>\n"


def head_of(page: Path) -> tuple[Heading, int | None]:
    """The heading of a page from `figure_page`, and its figure's height in pixels; empty and None for other pages."""
    with page.open(encoding="utf-8") as file:
        parser = _Head()
        parser.feed(file.read(10_000))
    return Heading(parser.title, parser.finding), int(parser.height) if parser.height.isdecimal() else None


class _Head(HTMLParser):
    title = finding = height = ""

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        given = dict(attrs)
        if tag == "meta" and given.get("name") == "description":
            self.finding = given.get("content") or ""
        elif tag == "meta" and given.get("name") == "height":
            self.height = given.get("content") or ""

    def handle_data(self, data: str) -> None:
        if self.lasttag == "title" and not self.title:
            self.title = data.strip()
