"""Reads the numbers that scripts print."""

import gzip
import re
import shutil
import tempfile
import zlib
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

from minrl.analysis.imports.formats import console
from minrl.analysis.imports.formats.markdown import NUMBER_REGEX
from minrl.analysis.imports.formats.sheet import Sheet
from minrl.analysis.measures.name_words import BENCHMARK_NAME, HELD_OUT_WORDS, WORD_START, has_word, is_metric_name
from minrl.core.errors import ConfigError
from minrl.core.limits import LimitError
from minrl.core.tables.sizes import check_text_size
from minrl.core.tables.text_files import iter_text_lines, name_file_in_errors

_NOISE = re.compile(r"\x1b\[[0-9;]*[A-Za-z]|\d+%\|[^|]*\|[^\]]*\]|\d\d:\d\d:\d\d(?:[.,]\d+)?")
_STEP = re.compile(WORD_START + r"(?:(?:global[_ ])?step|iter(?:ation)?)[\s:=#]*(\d+)(?![.\d])(?:\s*/\s*\d+)?", re.I)
_VALUE = re.compile(r"[:=]\s*[-+.\dn]")
_LABEL = r"(?<![A-Za-z])([A-Za-z][\w@/.-]*(?: [A-Za-z(][\w@/.()-]*){0,4})"
_PAIR = re.compile(rf"{_LABEL}['\"]?\s*[:=]\s*({NUMBER_REGEX}|nan)(%|/[1-9]\d*|)(?![\w/.])")
_MAX_LINE_CHARS = 2_000  # characters; longer lines are responses of a model


def read_printed_metrics(file: Path) -> list[Sheet]:
    """Reads lines such as ``step 3 | reward=0.5 | acc: 25%``. Lines without a step need a study file."""
    if file.suffix == ".gz":
        return _read_gzip_log(file)
    rows: list[dict[str, Any]] = []
    for line in _iter_candidate_lines(file):
        if step := _STEP.search(line):
            rest = f"{line[: step.start()]} | {line[step.end() :]}"
            if any(map(is_metric_name, pairs := _parse_name_value_pairs(rest))):
                remarks = _PAIR.sub(" ", rest)
                split = "eval" if has_word(f"{line[: step.end() + 12]} {remarks}", HELD_OUT_WORDS) else "train"
                benchmark = {"benchmark": match[0].lower()} if (match := BENCHMARK_NAME.search(remarks)) else {}
                rows.append({**pairs, **benchmark, "split": split, "step": int(step[1])})
    if len(rows) > 1:
        return [Sheet(rows, file, is_log=True)]
    with name_file_in_errors(file):
        next(iter_text_lines(file), None)  # a log in another encoding is an error, and not a file without numbers
    return []


def _read_gzip_log(file: Path) -> list[Sheet]:
    """Reads console output in a ``.gz`` file. Raises `ConfigError` if it is corrupted or too large."""
    with tempfile.TemporaryDirectory() as folder:
        plain = Path(folder, "unpacked.log")
        try:
            with gzip.open(file) as packed, open(plain, "wb") as copy:
                check_text_size(packed, is_packed=True, is_lines=True)
                packed.seek(0)
                shutil.copyfileobj(packed, copy)
        except LimitError as error:
            raise LimitError(f"{file}: {error}") from None
        except (OSError, EOFError, zlib.error) as error:
            raise ConfigError(f"{file} cannot be unpacked: {error}") from error
        sheets = console.FORMAT.read([plain])[0] or read_printed_metrics(plain)
    return [replace(sheet, file=file) for sheet in sheets]


def _iter_candidate_lines(file: Path) -> Iterator[str]:
    for line in console.iter_printed_lines(file):
        for part in line.decode(errors="replace").split("\r"):
            if len(part) < _MAX_LINE_CHARS and (":" in part or "=" in part) and _VALUE.search(part):
                yield _NOISE.sub("", part).strip()


def _parse_name_value_pairs(line: str) -> dict[str, float]:
    """Parses the values of a line by name. ``acc: 25%`` and ``correct=1/4`` both give 0.25."""
    matches = _PAIR.findall(line)
    return {name: float(text) / (100 if unit == "%" else int(unit[1:] or 1)) for name, text, unit in matches}
