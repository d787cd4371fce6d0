"""Recognises a file's format by its first bytes, because names are often wrong (``.json`` for an object per line)."""

from __future__ import annotations

import gzip
import json
import re
import zlib
from codecs import BOM_UTF8
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from minrl.core.encodings import decode_text
from minrl.core.errors import ConfigError
from minrl.core.limits import LimitError
from minrl.core.tables.sizes import check_text_size
from minrl.core.tables.table import LazyTable, Row

SNIFF_BYTES = 1 << 16  # bytes that show a file's format
GZIP_MAGIC = b"\x1f\x8b"
JSON_SUFFIXES = (".json", ".jsonl", ".ndjson")
UNSUPPORTED_FORMATS = (
    (rb"version https://git-lfs", "is a Git LFS pointer, not the file itself: run `git lfs pull` in its repository"),
    (rb"(?i)\s*<(!doctype html|html|\?xml)", "is a web page or XML, not a table: download the file itself"),
    (rb"%PDF", "is a PDF: save the table as CSV"),
    (rb"\x28\xb5\x2f\xfd|BZh|\xfd7zXZ", "is compressed: unpack it first"),
)

_FENCE = re.compile(r"\A```\w*\s*\n|\n```\s*\Z")  # around a table copied from a chat


def open_table(path: Path, expected: Sequence[str] = (), *, has_header: bool = True) -> LazyTable:
    """The table in a file. Raises a one-line `ConfigError` with the path if there is none.

    `has_header` applies only to CSV and TSV files.
    """
    try:
        with open(path, "rb") as file:
            first_bytes = file.read(SNIFF_BYTES)
        table = _open_by_format(path, first_bytes, expected, has_header)
    except OSError as error:
        raise ConfigError(f"{path} cannot be read: {error.strerror or error}") from error
    except ConfigError as error:
        raise _add_path_to_error(path, error) from error

    def read(columns: Sequence[str]) -> Iterator[tuple[int, Row]]:
        try:
            yield from table.read(columns)
        except ConfigError as error:
            raise _add_path_to_error(path, error) from error

    return replace(table, read=read)


def _add_path_to_error(path: Path, error: ConfigError) -> ConfigError:
    error_class = LimitError if isinstance(error, LimitError) else ConfigError
    return error_class(f"{path}: {error}")


def _open_by_format(path: Path, first_bytes: bytes, expected: Sequence[str], has_header: bool) -> LazyTable:
    # The readers are imported here, because importing pyarrow and pandas takes longer than reading most files.
    from minrl.core.tables import columnar, delimited, json_rows

    if not first_bytes.strip():
        raise ConfigError("it is empty")
    for pattern, advice in UNSUPPORTED_FORMATS:
        if re.match(pattern, first_bytes):
            raise ConfigError(advice)
    if first_bytes.startswith(b"PAR1") or path.suffix.lower() == ".parquet":
        return columnar.read_parquet(path)
    if first_bytes.startswith((b"ARROW1", b"\xff\xff\xff\xff")):
        return columnar.read_arrow(path)
    if first_bytes.startswith((b"PK\x03\x04", b"\xd0\xcf\x11\xe0")):
        return columnar.read_workbook(path, expected)
    if _is_utf8_jsonl(first_bytes):
        return json_rows.read_jsonl_table(path)
    is_gzip = first_bytes.startswith(GZIP_MAGIC)
    suffix = Path(path.stem if is_gzip else path).suffix.lower()
    is_jsonl = suffix in JSON_SUFFIXES[1:]
    text = decode_text(_read_within_limits(path, is_gzip, is_lines=is_jsonl))
    text = _FENCE.sub("", re.sub(r"\r\n?", "\n", text))
    if text.lstrip()[:1] in ("{", "[") or suffix in JSON_SUFFIXES:
        return json_rows.parse_json_table(text, is_lines=is_jsonl)
    return delimited.read_delimited(text, expected, has_header)


def _read_within_limits(path: Path, is_gzip: bool, is_lines: bool) -> bytes:
    """The bytes of a text file. A first pass checks the limits, and keeps nothing in memory."""
    if not is_gzip:
        with open(path, "rb") as file:
            check_text_size(file, is_gzip, is_lines)
        return path.read_bytes()
    try:
        with gzip.open(path) as gzip_file:
            check_text_size(gzip_file, is_gzip, is_lines)
            gzip_file.seek(0)
            return gzip_file.read()
    except (OSError, EOFError, zlib.error) as error:
        raise ConfigError(f"it is compressed and cannot be unpacked ({error}): download it again") from error


def _is_utf8_jsonl(first_bytes: bytes) -> bool:
    """Whether a file has an object per line in UTF-8, and so can be read without loading all of it."""
    first, end, _ = first_bytes.removeprefix(BOM_UTF8).lstrip().partition(b"\n")
    if not end or not first.startswith(b"{"):
        return False
    try:
        json.loads(first)
    except (ValueError, RecursionError):
        return False
    return True
