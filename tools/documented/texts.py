"""The text below a setting, a value or a metric in the source, which Python itself throws away."""

from __future__ import annotations

import ast
import re
from functools import cache
from itertools import pairwise
from pathlib import Path

from minrl.core.text_table import StyledText, TextTable

ROOT = Path(__file__).parents[2]


@cache
def texts(file: str) -> dict[str, str]:
    """``Class.name``, or ``NAME`` of a module: its text, in one line."""
    tree = ast.parse((ROOT / file).read_text())
    found = _below(tree.body, "")
    for node in tree.body:
        if isinstance(node, ast.ClassDef):
            found |= _below(node.body, f"{node.name}.")
    return found


def _below(body: list[ast.stmt], prefix: str) -> dict[str, str]:
    found = {}
    for named, text in pairwise(body):
        target = named.target if isinstance(named, ast.AnnAssign) else None
        target = named.targets[0] if isinstance(named, ast.Assign) else target
        said = text.value if isinstance(text, ast.Expr) else None
        if isinstance(target, ast.Name) and isinstance(said, ast.Constant) and isinstance(said.value, str):
            found[f"{prefix}{target.id}"] = " ".join(said.value.split())
    return found


def first_comment(file: Path) -> str:
    """The first paragraph of the comment that a YAML file begins with."""
    lines = [line for line in file.read_text().splitlines() if not line.startswith("# @package")]
    told = []
    for line in lines:
        if not line.startswith("# "):
            break
        told.append(line[2:])
    return " ".join(told)


def linked(text: str) -> str:
    """Papers as links."""
    return re.sub(r"arXiv (\d{4}\.\d{5})", r"[\1](https://arxiv.org/abs/\1)", text)


def table(head: tuple[str, ...], rows: list[tuple[str, ...]]) -> str:
    """A table of cells that are written in Markdown, as the texts in the source are."""
    first, *others = ([StyledText(cell, "markdown") for cell in line] for line in (head, *rows))
    return TextTable(first, others).markdown()
