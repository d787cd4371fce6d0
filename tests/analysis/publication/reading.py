"""Reads what a publication has written as its readers do: with a Markdown parser, and with LaTeX."""

import re
import subprocess
from html.parser import HTMLParser
from pathlib import Path

from markdown_it import MarkdownIt

NAMES = [
    *(
        "a_b _c_ 50% R&D",
        r"\input{x} \\ \&",
        "#12 $x^2$ ~~y~~",
        "<b>a</b> | <!-- b",
        "[a](b) ![c]",
        "[3pt]",
        "*a* **b**",
    ),
    *(
        "`code` ``",
        "@bob @org/team",
        "- a",
        "1. a",
        "# a #",
        "www.a.com http://a.b :smile:",
        '"a" --b',
        "β=0.1 née Ørsted",
    ),
    *("基线", "база 🙂"),
]


class Page(HTMLParser):
    """Rendered Markdown. tags: all elements. rows: of tables. texts: its text nodes, in which GitHub finds mentions."""

    def __init__(self, markdown: str) -> None:
        super().__init__()
        self.tags: list[str] = []
        self.rows: list[list[str]] = []
        self.texts: list[str] = []
        self._in_cell = False
        self.feed(MarkdownIt("commonmark").enable(["table", "strikethrough"]).render(markdown))

    def handle_starttag(self, tag: str, attrs: object) -> None:
        self.tags.append(tag)
        if tag == "tr":
            self.rows.append([])
        elif tag in ("td", "th"):
            self.rows[-1].append("")
            self._in_cell = True
        elif tag in ("br", "sup"):
            self.handle_data("\n" if tag == "br" else "^")

    def handle_endtag(self, tag: str) -> None:
        self._in_cell &= tag not in ("td", "th")

    def handle_data(self, data: str) -> None:
        self.texts.append(data)
        if self._in_cell:
            self.rows[-1][-1] += data.replace("\N{NO-BREAK SPACE}", " ")

    @property
    def text(self) -> str:
        return "".join(self.texts)

    @property
    def cells(self) -> dict[str, dict[str, str]]:
        """By the first cell of the row without its footnote, and by heading."""
        head, *rows = self.rows
        return {re.sub(r"\^[a-z]+$", "", row[0]): dict(zip(head, row, strict=True)) for row in rows}

    def footnote(self, cell: str) -> str:
        """The text of the footnote that ends a cell."""
        return self.text.rpartition(f"^{cell.rpartition('^')[2]} ")[2].partition("^")[0]


def compiled(folder: Path, files: list[str], options: str = "twocolumn") -> str:
    """The log of pdflatex for a document of these files. Fails if it does not compile."""
    body = "\n\n".join(rf"\input{{{name}}}" for name in files)
    preamble = rf"\documentclass[{options}]{{article}}\usepackage{{booktabs,graphicx}}"
    (folder / "paper.tex").write_text(rf"{preamble}\begin{{document}}\listoftables {body}\end{{document}}")
    for _ in range(2):  # the second pass reads the captions from the list of tables
        command = ["pdflatex", "-interaction=nonstopmode", "-halt-on-error", "-no-shell-escape", "paper.tex"]
        done = subprocess.run(command, cwd=folder, capture_output=True, text=True, errors="replace")
        assert done.returncode == 0, done.stdout[-2000:]
    return done.stdout
