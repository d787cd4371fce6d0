"""Decodes users' text, which must be UTF-8."""

import re

from minrl.core.errors import ConfigError

_SURROGATES = re.compile("[\ud800-\udfff]")


def decode_text(content: bytes, first_line: int = 1) -> str:
    """`content` as text, without a byte-order mark. Raises `ConfigError` with the line if it is not UTF-8."""
    try:
        text = content.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        raise _make_encoding_error(first_line + error.object.count(b"\n", 0, error.start)) from None
    if "\0" in text:  # English text in UTF-16 is valid UTF-8, too
        raise _make_encoding_error(first_line + text.count("\n", 0, text.index("\0")))
    return text


def fix_surrogates(text: str) -> str:
    r"""Joins surrogate pairs and replaces lone surrogates by U+FFFD, so that the text can be written to a file.

    Surrogates come from escapes in YAML, such as ``\ud83d\ude00``, and from command-line arguments that are not valid
    UTF-8.
    """
    if not _SURROGATES.search(text):
        return text
    return text.encode("utf-16-le", "surrogatepass").decode("utf-16-le", "replace")


def _make_encoding_error(line: int) -> ConfigError:
    return ConfigError(f"line {line} is not text in UTF-8: save the file again with the encoding UTF-8")
