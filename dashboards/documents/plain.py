"""Converts numbers and text for JSON."""

from __future__ import annotations

import numpy as np
import numpy.typing as npt
from numpy.typing import ArrayLike

from minrl.core.errors import ConfigError

DIGITS = 6
MOST_POINTS = 1000  # per curve, because charts do not have more pixels
EXACT = (-22, 22)  # powers of ten that a float holds exactly


def numbers(values: ArrayLike) -> list[float | None]:
    """`rounded` as a list."""
    found: list[float | None] = rounded(values).tolist()
    return found


def rounded(values: ArrayLike) -> npt.NDArray[np.object_]:
    """Rounds to six digits, which is more than a chart can show. None for missing or infinite values, 0 below 1e-22."""
    given = np.asarray(values, dtype=float)
    finite = np.isfinite(given)
    with np.errstate(all="ignore"):
        places = np.clip(DIGITS - 1 - np.floor(np.log10(np.abs(given))), *EXACT)
        # A whole number divided or multiplied by an exact power of ten gives exactly the float that its decimal text
        # would.
        power = 10.0 ** np.abs(places)
        near = np.where(places < 0, np.round(given / power) * power, np.round(given * power) / power)
    plain: npt.NDArray[np.object_] = near.astype(object)
    plain[~finite] = None
    return plain


def thinned(values: ArrayLike) -> npt.NDArray[np.intp]:
    """The indices of at most `MOST_POINTS` values that show the shape of a curve: its ends, and local extremes."""
    given = np.asarray(values, dtype=float)
    if len(given) <= MOST_POINTS:
        return np.arange(len(given))
    size = -(-len(given) // (MOST_POINTS // 2 - 1))
    padded = np.pad(given, (0, -len(given) % size), constant_values=np.nan).reshape(-1, size)
    first = size * np.arange(len(padded))
    lowest = first + np.where(np.isnan(padded), np.inf, padded).argmin(axis=1)
    highest = first + np.where(np.isnan(padded), -np.inf, padded).argmax(axis=1)
    return np.unique(np.minimum([0, *lowest, *highest, len(given) - 1], len(given) - 1))


def whole(text: str, name: str, least: int = 0) -> int:
    """Converts a parameter to a whole number. Raises `ConfigError` if it is not one."""
    if not text.isascii() or not text.isdigit() or len(text) > 12 or int(text) < least:
        raise ConfigError(f"{name}={text!r} must be a whole number from {least} on")
    return int(text)
