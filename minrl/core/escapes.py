"""Escapes text from users, data and models, so that documents show it as it was written.

`core.terminal` does the same for terminal output.
"""

from __future__ import annotations

import html
import re
import zlib

from minrl.core.terminal import escape_controls

LONGEST_LABEL = 60  # characters of a label in a figure
LONGEST_FILE_NAME = 200  # bytes; file systems allow 255
_NOT_IN_A_FILE_NAME = re.compile(r"^[.-]|[^\w .,+=()%:#-]")
# Underscores within a word, and backslashes before a letter, are no markup.
_MARKDOWN = re.compile(r"[|\[\]`*~]|\\(?![^\W_])|(?<![^\W_])_|_(?![^\W_])")
_FORMULA = re.compile(r"[=+\-@\t\r]")
_NUMBER = re.compile(r"[-+]?(?:\d[\d.,]*|\.\d+)(?:[eE][-+]?\d+)?%?")


def for_markdown(text: str) -> str:
    """Text for a table cell or a line. It cannot end the cell, and has no markup or control characters."""
    plain = html.escape(" ".join(text.split()), quote=False)
    return escape_controls(_MARKDOWN.sub(r"\\\g<0>", plain))


def for_spreadsheet(value: object) -> object:
    """The value with an apostrophe before text that a spreadsheet would take for a formula. Numbers stay numbers."""
    is_formula = isinstance(value, str) and _FORMULA.match(value) and not _NUMBER.fullmatch(value)
    return f"'{value}" if is_formula else value


def for_chat(text: str) -> str:
    """Text for Slack and similar chats, where ``<!channel>`` would notify everybody."""
    return escape_controls(html.escape(text, quote=False))


def for_figure(text: str) -> str:
    """Escapes a label for Plotly, which interprets HTML and %{x}, and shortens it if it is long.

    A hash replaces the middle of a long label, so that labels stay distinct. The function is idempotent.
    """
    text = html.unescape(text)
    half = (LONGEST_LABEL - 10) // 2
    short = text if len(text) <= LONGEST_LABEL else f"{text[:half]}...{_mark(text)[:4]}...{text[-half:]}"
    return as_plotly_text(short)


def as_plotly_text(text: str) -> str:
    """Text of any length in which Plotly finds neither HTML nor %{x}."""
    return html.escape(text, quote=False).replace("%{", "&#37;{")


def for_file_name(text: str) -> str:
    """Turns a text into a valid file or folder name. A changed name gets a hash, so that it stays unique."""
    name = _NOT_IN_A_FILE_NAME.sub("_", text).encode()[:LONGEST_FILE_NAME].decode(errors="ignore")
    return name if name == text and text else f"{name}-{_mark(text)}"


def _mark(text: str) -> str:
    return f"{zlib.crc32(text.encode(errors='backslashreplace')):08x}"
