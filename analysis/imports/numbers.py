"""Reads numbers as people write them in tables: with a decimal comma, in percent, with a spread, or as missing."""

from __future__ import annotations

import math
import re
import unicodedata
from typing import Any

import numpy as np
import pandas as pd
import pyarrow as pa

from minrl.analysis.runs.stores.history import Floats

_MISSING_WORDS = frozenset(
    ("", "-", "--", "na", "n/a", "#n/a", "nan", "none", "null", "?", "\N{EN DASH}", "\N{EM DASH}")
)
_VERDICTS = {
    **dict.fromkeys(("1", "yes", "y", "true", "t", "correct", "right", "pass", "passed", "success", *"✓✔✅"), 1.0),
    **dict.fromkeys(("0", "no", "n", "false", "f", "incorrect", "wrong", "fail", "failed", "failure", *"✗✘❌"), 0.0),
}
_DECIMAL_COMMA = re.compile(r"[-+]?\d*,\d+(?:[eE][-+]?\d+)?")
_THOUSANDS = re.compile(r"[-+]?[1-9]\d{0,2}(?:,\d{3})+(?:\.\d+)?")
_SPREAD = re.compile(
    r"(?<=[\d%])\s*(\(\s*)?(±|\+\s*/?\s*-|\$?\\pm\$?)\s*[\d.,]+(e[-+]?\d+)?\s*(?P<percent>%)?\s*\)?\s*$", re.I
)
_SEED = re.compile(r"\s*[^\d\s-]*[-_= ]?(\d{1,18})(?:\.0+)?\s*")
_GROUPED = re.compile(r"[-+]?[1-9]\d{0,2}(?:[.,\s'\u2019]\d{3})+")


def parse_numeric_column(column: pd.Series[Any]) -> Floats | None:
    """The column as numbers, with NaN for missing cells; None if a cell is not a number.

    ``0,675`` and ``67.5%`` become 0.675, as does ``0.675 ± 0.01``. True becomes 1. ``1,234`` without other such
    numbers is ambiguous and not accepted.
    """
    if pd.api.types.is_numeric_dtype(column):
        return column.to_numpy(np.float64, na_value=np.nan)
    first = next((cell for cell in column.to_numpy()[:100] if not is_missing(cell)), None)
    if isinstance(first, str) and not is_number(first):
        return None
    if column.dtype != object or pd.api.types.infer_dtype(column) == "string":
        try:  # plain numbers as text, ten times faster than cell by cell
            return np.asarray(pa.array(column, pa.string()).cast(pa.float64()).to_numpy(zero_copy_only=False))
        except pa.ArrowException:
            pass
    cells = [None if is_missing(value) else strip_spread(value) for value in column]
    texts = [value.strip() for value in cells if isinstance(value, str)]
    commas = [text for text in texts if "," in text]
    has_decimal_comma = (
        bool(commas) and all(map(_DECIMAL_COMMA.fullmatch, commas)) and not all(map(_THOUSANDS.fullmatch, commas))
    )
    values = np.empty(len(cells))
    for index, cell in enumerate(cells):
        try:
            values[index] = np.nan if cell is None else _parse_number(cell, has_decimal_comma)
        except TypeError, ValueError:
            return None
    return values


def parse_verdicts(column: pd.Series[Any]) -> Floats | None:
    """Words such as ``yes`` and ``no`` as 1 and 0, with NaN for missing cells; None if there is another cell."""
    codes, cells = pd.factorize(column)
    values = [np.nan if is_missing(cell) else _VERDICTS.get(str(cell).strip().lower()) for cell in cells]
    return None if None in values else np.array([*values, np.nan], np.float64)[codes]


def is_number(text: str) -> bool:
    """Whether a single cell is a number, with a decimal point or comma."""
    text = strip_spread(text)
    try:
        _parse_number(text, _DECIMAL_COMMA.fullmatch(text.strip()) is not None)
    except ValueError:
        return False
    return True


def parse_seed(text: str) -> int | None:
    """The number in ``3``, ``3.0`` or ``seed_3``; None for other texts."""
    return int(match[1]) if (match := _SEED.fullmatch(text)) else None


def strip_spread(cell: Any) -> Any:
    """``0.52`` for ``0.52 ± 0.01``, and ``52%`` for ``52 ± 1%``. Other cells stay as they are."""
    if not isinstance(cell, str) or (spread := _SPREAD.search(cell)) is None:
        return cell
    mean = cell[: spread.start()]
    return f"{mean}%" if spread["percent"] and not mean.endswith("%") else mean


def may_have_thousands_separator(cell: object) -> bool:
    """Whether a cell is a text like ``6,000``, ``6 000`` or ``1.200.000``."""
    return isinstance(cell, str) and _GROUPED.fullmatch(cell.strip()) is not None


def is_missing(value: object) -> bool:
    """Whether a cell is empty or contains a word for a missing value."""
    if isinstance(value, str):
        return value.strip().lower() in _MISSING_WORDS
    return value is None or value is pd.NA or value is pd.NaT or (isinstance(value, float) and math.isnan(value))


def _parse_number(cell: Any, has_decimal_comma: bool) -> float:
    if not isinstance(cell, str):
        return float(cell)
    text = unicodedata.normalize("NFKC", cell).strip().replace("\N{MINUS SIGN}", "-")
    if text.lower() in ("true", "false"):
        return float(text.lower() == "true")
    is_percent = text.endswith("%")
    text = text.removesuffix("%").strip()
    if "_" in text:
        raise ValueError("Python's own way to write a number")
    if has_decimal_comma:
        text = text.replace(",", ".")
    elif _THOUSANDS.fullmatch(text) and ("." in text or text.count(",") > 1):
        text = text.replace(",", "")
    return float(text) / 100 if is_percent else float(text)
