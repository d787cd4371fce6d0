"""Writes a page that shows all figures of a folder with their findings, and links to their own pages."""

from __future__ import annotations

from collections.abc import Sequence
from html import escape
from pathlib import Path

from minrl.analysis.figures.page import STYLE, head_of
from minrl.core.files import write_atomically

NAME = "index.html"
OWN_STYLE = """
body { max-width: 1100px; margin: 1.5rem auto; padding: 0 1rem; }
h2 { font-size: 1.05rem; margin: 2rem 0 .2rem; }
h2 a { font-weight: normal; font-size: .9rem; margin-left: .6rem; }
.said { margin: .2rem 0 .6rem; }
@media (min-width: 760px) { .said { display: none; } }  /* the figure says it itself */
img, iframe { width: 100%; min-width: 720px; border: 0; }
iframe { filter: none; }
"""
USUAL_HEIGHT = 620  # in pixels, for figures from earlier versions
MARGINS = 40  # of a figure's page, in pixels


def write_index(folder: Path, title: str, order: Sequence[str]) -> Path:
    """Writes a page with all figures in `folder`, also earlier ones. Those in `order` come first. Returns its path."""
    names = sorted(file.stem for file in folder.glob("*.html") if file.name != NAME)
    names.sort(
        key=lambda name: next((place for place, known in enumerate(order) if name.startswith(known)), len(order))
    )
    tables = sorted(file.name for file in folder.glob("*.md"))
    links = " · ".join(f'<a href="{escape(name)}">{escape(name)}</a>' for name in tables)
    body = [
        f"<h1>{escape(title)}</h1>",
        f"<p>Tables: {links}</p>" if links else "",
        *(_figure(folder, name) for name in names),
    ]
    head = [
        "<meta charset=utf-8><meta name=viewport content='width=device-width'>",
        f"<title>{escape(title)}</title><style>{STYLE}{OWN_STYLE}</style>",
    ]
    page = f"<!doctype html><html lang=en><head>{''.join(head)}</head><body>{''.join(body)}</body></html>\n"
    write_atomically(folder / NAME, page)
    return folder / NAME


def _figure(folder: Path, name: str) -> str:
    """Shows an image if there is one, because a page with fifteen interactive figures takes seconds to load."""
    words, page = name.replace("_", " "), f"{escape(name)}.html"
    heading, height = head_of(folder / f"{name}.html")
    finding = heading.finding
    picture = f'<a href="{page}"><img src="{escape(name)}.png" alt="{escape(finding or words)}" loading="lazy"></a>'
    room = (height or USUAL_HEIGHT) + MARGINS
    live = f'<iframe src="{page}" title="{escape(words)}" height={room} loading="lazy"></iframe>'
    links = f'<a href="{page}">interactive</a><a href="{escape(name)}.csv">numbers</a>'
    links += f'<a href="{escape(name)}.pdf">PDF</a>' * (folder / f"{name}.pdf").is_file()
    shown = picture if (folder / f"{name}.png").is_file() else live
    said = f"<p class=said>{escape(finding)}.</p>" if finding else ""
    return f"<h2>{escape(words)}{links}</h2>{said}<div class=scrolls tabindex=0>{shown}</div>"
