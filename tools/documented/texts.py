"""The text below a setting, a value or a metric in the source, which Python itself throws away."""

import ast
import re
from functools import cache
from itertools import pairwise
from pathlib import Path

from minrl.core.text_table import StyledText, TextTable

ROOT = Path(__file__).parents[2]


@cache
def read_attribute_docstrings(file: str) -> dict[str, str]:
    """Maps each ``Class.name`` and module-level ``NAME`` to the docstring below it, joined into one line."""
    tree = ast.parse((ROOT / file).read_text())
    docstrings = _collect_docstrings(tree.body, "")
    for node in tree.body:
        if isinstance(node, ast.ClassDef):
            docstrings |= _collect_docstrings(node.body, f"{node.name}.")
    return docstrings


def _collect_docstrings(body: list[ast.stmt], prefix: str) -> dict[str, str]:
    docstrings = {}
    for assignment, text in pairwise(body):
        target = assignment.target if isinstance(assignment, ast.AnnAssign) else None
        target = assignment.targets[0] if isinstance(assignment, ast.Assign) else target
        literal = text.value if isinstance(text, ast.Expr) else None
        if isinstance(target, ast.Name) and isinstance(literal, ast.Constant) and isinstance(literal.value, str):
            docstrings[f"{prefix}{target.id}"] = " ".join(literal.value.split())
    return docstrings


def read_first_comment(file: Path) -> str:
    """The first paragraph of the comment that a YAML file begins with."""
    lines = [line for line in file.read_text().splitlines() if not line.startswith("# @package")]
    comment_lines = []
    for line in lines:
        if not line.startswith("# "):
            break
        comment_lines.append(line[2:])
    return " ".join(comment_lines)


def link_arxiv_ids(text: str) -> str:
    """Replaces each arXiv id with a Markdown link."""
    return re.sub(r"arXiv (\d{4}\.\d{5})", r"[\1](https://arxiv.org/abs/\1)", text)


def format_table(head: tuple[str, ...], rows: list[tuple[str, ...]]) -> str:
    """A table of cells that are written in Markdown, as the texts in the source are."""
    first, *others = ([StyledText(cell, "markdown") for cell in line] for line in (head, *rows))
    return TextTable(first, others).markdown()
