"""Fills the Jinja templates in `analysis/templates`. Every value is escaped, unless a template marks it as safe."""

from __future__ import annotations

import re
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Any

from markupsafe import Markup, escape

if TYPE_CHECKING:
    from jinja2 import Environment

TEMPLATES_DIR = Path(__file__).parents[1] / "templates"


def render_template(name: str, **values: Any) -> str:
    return _build_environment().get_template(name).render(values)


@cache
def _build_environment() -> Environment:
    from jinja2 import Environment, FileSystemLoader, StrictUndefined  # here, because most commands write no page

    environment = Environment(
        loader=FileSystemLoader(TEMPLATES_DIR),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
    )
    environment.filters["code_spans"] = _mark_code_spans
    return environment


def _mark_code_spans(text: str) -> Markup:
    """A sentence as HTML, with its `commands` as code."""
    return Markup(re.sub("`([^`]+)`", r"<code>\1</code>", str(escape(text))))
