"""Escapes text from users, data and models, so that documents show it as it was written.

`core.terminal` does the same for terminal output.
"""

import html
import re
import zlib

from minrl.core.terminal import escape_controls

MAX_LABEL_CHARS = 60  # characters of a label in a figure
MAX_FILE_NAME_BYTES = 200  # bytes; file systems allow 255
_NOT_IN_A_FILE_NAME = re.compile(r"^[.-]|[^\w .,+=()%:#-]")
# Underscores within a word, and backslashes before a letter, are no markup.
_MARKDOWN = re.compile(r"[|\[\]`*~]|\\(?![^\W_])|(?<![^\W_])_|_(?![^\W_])")
_FORMULA = re.compile(r"[=+\-@\t\r]")
_NUMBER = re.compile(r"[-+]?(?:\d[\d.,]*|\.\d+)(?:[eE][-+]?\d+)?%?")


def escape_markdown(text: str) -> str:
    """Text for a table cell or a line. It cannot end the cell, and has no markup or control characters."""
    plain = html.escape(" ".join(text.split()), quote=False)
    return escape_controls(_MARKDOWN.sub(r"\\\g<0>", plain))


def escape_spreadsheet_cell(value: object) -> object:
    """The value with an apostrophe before text that a spreadsheet would take for a formula. Numbers stay numbers."""
    is_formula = isinstance(value, str) and _FORMULA.match(value) and not _NUMBER.fullmatch(value)
    return f"'{value}" if is_formula else value


def escape_chat_message(text: str) -> str:
    """Text for Slack and similar chats, where ``<!channel>`` would notify everybody."""
    return escape_controls(html.escape(text, quote=False))


def safe_figure_label(text: str) -> str:
    """Escapes a label for Plotly, which interprets HTML and %{x}, and shortens it if it is long.

    A hash replaces the middle of a long label, so that labels stay distinct. The function is idempotent.
    """
    text = html.unescape(text)
    half = (MAX_LABEL_CHARS - 10) // 2
    short = text if len(text) <= MAX_LABEL_CHARS else f"{text[:half]}...{_short_hash(text)[:4]}...{text[-half:]}"
    return escape_plotly(short)


def escape_plotly(text: str) -> str:
    """Text of any length in which Plotly finds neither HTML nor %{x}."""
    return html.escape(text, quote=False).replace("%{", "&#37;{")


def safe_file_name(text: str) -> str:
    """Turns a text into a valid file or folder name. A changed name gets a hash, so that it stays unique."""
    name = _NOT_IN_A_FILE_NAME.sub("_", text).encode()[:MAX_FILE_NAME_BYTES].decode(errors="ignore")
    return name if name == text and text else f"{name}-{_short_hash(text)}"


def _short_hash(text: str) -> str:
    return f"{zlib.crc32(text.encode(errors='backslashreplace')):08x}"
