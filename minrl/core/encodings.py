"""Decodes text files from editors and spreadsheets, whatever their encoding."""

from __future__ import annotations

import codecs
import re

from minrl.core.errors import ConfigError

# Longer marks come first, because UTF-32's begins with UTF-16's.
_BYTE_ORDER_MARKS = (
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF8, "utf-8-sig"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)
_SAMPLE_BYTES = 4096  # bytes that show whether a text without a mark is UTF-16
# Signs that text in another encoding was read as Windows-1252: accented letters in a row, a capital inside a word.
_NOT_CP1252 = re.compile(
    r"[À-ÿŠšŒœŽžŸƒ]{3}|[a-zà-ÿ][À-ÞŠŒŽŸ][a-zà-ÿ]|[a-z][À-ÞŠŒŽŸ](?![A-ZÀ-Þ])|[\u02c6\u02dc\u2030\u2021\u2020\u0192\u2039\u203a]"
)


_SURROGATES = re.compile("[\ud800-\udfff]")


def detect_encoding(content: bytes) -> str:
    """The encoding of `content`, from its byte-order mark or its bytes. Raises `ConfigError` if it is unclear."""
    for bom, encoding in _BYTE_ORDER_MARKS:
        if content.startswith(bom):
            return encoding
    start = content[: _SAMPLE_BYTES - _SAMPLE_BYTES % 2]
    if start.count(0) > len(start) / 4:  # every second byte of Latin text in UTF-16 is 0
        return "utf-16-le" if start[1::2].count(0) > start[0::2].count(0) else "utf-16-be"
    try:
        content.decode("utf-8")
        return "utf-8"
    except UnicodeDecodeError as error:
        line = content.count(b"\n", 0, error.start) + 1
    try:
        is_cp1252 = _looks_like_cp1252(content.decode("cp1252"))
    except UnicodeDecodeError:
        is_cp1252 = False
    if not is_cp1252:
        raise ConfigError(f"line {line} is not text in UTF-8: save the file again with the encoding UTF-8")
    return "cp1252"


def decode_text(content: bytes) -> str:
    """`content` as text, without a byte-order mark. Raises `ConfigError` if its encoding is unclear."""
    try:
        return content.decode(detect_encoding(content)).removeprefix("\ufeff")
    except UnicodeDecodeError as error:
        raise ConfigError(f"the file is cut or damaged: it is not text in {error.encoding}") from error


def fix_surrogates(text: str) -> str:
    r"""Joins surrogate pairs and replaces lone surrogates by U+FFFD, so that the text can be written to a file.

    Surrogates come from escapes in YAML, such as ``\ud83d\ude00``, and from command-line arguments that are not valid
    UTF-8.
    """
    if not _SURROGATES.search(text):
        return text
    return text.encode("utf-16-le", "surrogatepass").decode("utf-16-le", "replace")


def _looks_like_cp1252(text: str) -> bool:
    """Whether text read as Windows-1252 looks right: some accented letters, quotes and dashes among plain letters."""
    ascii_letters = sum(letter.isascii() for letter in text if letter.isalpha())
    non_ascii = sum(not letter.isascii() for letter in text)
    return non_ascii <= ascii_letters / 2 and "\0" not in text and not _NOT_CP1252.search(text)
