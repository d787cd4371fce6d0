"""Reads text files within the limits of `core.limits`. A file whose name ends in ``.gz`` is unpacked."""

import gzip
import io
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from minrl.core.encodings import decode_text
from minrl.core.errors import ConfigError
from minrl.core.limits import LimitError
from minrl.core.tables.sizes import check_text_size


def find_format_suffix(path: Path) -> str:
    """The suffix that gives the format: ``.csv`` for ``Scores.CSV.gz``."""
    return Path(path.name.lower().removesuffix(".gz")).suffix


def read_text(path: Path, is_lines: bool) -> str:
    """The whole text. is_lines: whether the limit on a line's length applies."""
    with _open_within_limits(path, is_lines) as file:
        return decode_text(file.read())


def iter_text_lines(path: Path) -> Iterator[str]:
    with _open_within_limits(path, is_lines=True) as file:
        for number, line in enumerate(file, 1):
            yield decode_text(line, number)


@contextmanager
def name_file_in_errors(path: Path) -> Iterator[None]:
    """Puts the path before the message of each `ConfigError`, and turns an `OSError` into one."""
    try:
        yield
    except LimitError as error:
        raise LimitError(f"{path}: {error}") from error
    except ConfigError as error:
        raise ConfigError(f"{path}: {error}") from error
    except OSError as error:
        raise ConfigError(f"{path} cannot be read: {error.strerror or error}") from error


@contextmanager
def _open_within_limits(path: Path, is_lines: bool) -> Iterator[io.BufferedIOBase]:
    is_packed = path.suffix.lower() == ".gz"
    with gzip.open(path) if is_packed else open(path, "rb") as file:
        try:
            check_text_size(file, is_packed, is_lines)
        except (gzip.BadGzipFile, EOFError, zlib.error) as error:
            raise ConfigError(f"it is compressed and cannot be unpacked ({error}): download it again") from error
        file.seek(0)
        yield file
