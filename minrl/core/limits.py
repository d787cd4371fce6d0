"""Size limits for input files, far above usual sizes. docs/reference/import.md lists them."""

import json
import re
from collections.abc import Callable, Iterator
from functools import partial
from itertools import accumulate
from pathlib import Path
from typing import Any

from minrl.core.errors import ConfigError

MAX_LINE_BYTES = 64 * 2**20  # a line of a log or a table
MAX_NESTING = 100  # levels of lists and mappings
MAX_OVERRIDE_NESTING = 20  # levels of one setting; OmegaConf needs many calls for each
MAX_YAML_BYTES = 2**20  # a sweep file or a claims file; parsing this much takes seconds
MAX_IMPORTED_YAML_BYTES = 64 * 2**20  # a study file, or the settings of an imported run
MAX_UNPACKED_BYTES = 2 * 2**30  # an archive, a compressed file or a workbook
MAX_VALUES = 200_000_000  # of one study
MAX_VARIANTS = 1000  # that one table compares with a baseline
MAX_VALUES_PER_BYTE = 1000  # values for each byte of a file; numbers that were measured need more space than that
ALWAYS_ALLOWED_VALUES = 20_000_000  # values that a file of any size may hold

_QUOTED = re.compile(r"""'(?:\\.|[^'\\])*+'|"(?:\\.|[^"\\])*+"|\\.""", re.DOTALL)


class LimitError(ConfigError):
    """An input is beyond a limit. It is also a `ValueError`: code that skips invalid input must let it pass."""


def parse_json(text: str | bytes, parse_float: Callable[[str], Any] | None = None) -> Any:
    """Like `json.loads`. Raises `LimitError` beyond `MAX_NESTING`, and `ValueError` if the text is not JSON."""
    try:
        value = json.loads(text, parse_float=parse_float)
    except RecursionError:
        raise make_nesting_error() from None
    brackets = text.count("{") + text.count("[") if isinstance(text, str) else text.count(b"{") + text.count(b"[")
    if brackets > MAX_NESTING:
        check_nesting(value)
    return value


def check_nesting(value: object) -> None:
    """Raises `LimitError` if lists and mappings are nested beyond `MAX_NESTING`."""
    level: list[Any] = [value] if isinstance(value, (dict, list)) else []
    for _ in range(MAX_NESTING):
        children = (node.values() if isinstance(node, dict) else node for node in level)
        level = [item for items in children for item in items if isinstance(item, (dict, list))]
        if not level:
            return
    raise make_nesting_error()


def check_override_nesting(override: str) -> None:
    """Raises `LimitError` if ``key=value`` is nested beyond `MAX_OVERRIDE_NESTING`. Each dot of the key is a level."""
    key, _, value = override.partition("=")
    brackets = re.findall(r"[][{}()]", _QUOTED.sub("", value))
    depths = accumulate(brackets, lambda depth, bracket: max(0, depth + (1 if bracket in "[{(" else -1)), initial=0)
    if key.count(".") + max(depths) > MAX_OVERRIDE_NESTING:
        raise LimitError(f"override {override[:40] + '...'!r}: {make_nesting_error(MAX_OVERRIDE_NESTING)}")


def make_nesting_error(limit: int = MAX_NESTING) -> LimitError:
    return LimitError(f"lists or mappings are nested deeper than the limit of {limit} levels: flatten them")


def check_unpacked_size(size: int) -> None:
    """Raises `LimitError` if this many bytes are beyond `MAX_UNPACKED_BYTES`."""
    if size > MAX_UNPACKED_BYTES:
        raise LimitError(
            f"it unpacks to more than the limit of {MAX_UNPACKED_BYTES / 2**30:g} GiB: split it into parts"
        )


def check_value_count(num_values: int, file_bytes: int) -> None:
    """Raises `LimitError` for more than `MAX_VALUES`, and for a small file that expands to very many."""
    if num_values > MAX_VALUES:
        raise LimitError(f"it has {num_values:,} values, more than the limit of {MAX_VALUES:,}: split it into parts")
    if num_values > max(ALWAYS_ALLOWED_VALUES, MAX_VALUES_PER_BYTE * file_bytes):
        raise LimitError(
            f"it expands to {num_values:,} values, more than the limit of {MAX_VALUES_PER_BYTE:,} for each byte of "
            "the file: remove empty or repeated cells"
        )


def iter_file_lines(file: Path) -> Iterator[bytes]:
    """The lines of a file with their ends, one at a time. Raises `LimitError` at a line beyond `MAX_LINE_BYTES`."""
    with open(file, "rb") as stream:
        for line_number, line in enumerate(iter(partial(stream.readline, MAX_LINE_BYTES + 1), b""), 1):
            if len(line) > MAX_LINE_BYTES:
                raise LimitError(f"{file}: {make_long_line_error(line_number)}")
            yield line


def make_long_line_error(line_number: int) -> LimitError:
    return LimitError(
        f"line {line_number} is longer than the limit of {MAX_LINE_BYTES // 2**20} MiB: shorten or remove it"
    )
