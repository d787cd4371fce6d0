"""Converts numbers and text for JSON."""

import math

import numpy as np
import numpy.typing as npt
from numpy.typing import ArrayLike

from minrl.core.errors import ConfigError

SIGNIFICANT_DIGITS = 6
MAX_CURVE_LENGTH = 1000  # per curve, because charts do not have more pixels
EXACT_EXPONENTS = (-22, 22)  # powers of ten that a float holds exactly


def to_json_numbers(values: ArrayLike) -> list[float | None]:
    """`round_for_json` as a list."""
    result: list[float | None] = round_for_json(values).tolist()
    return result


def round_for_json(values: ArrayLike) -> npt.NDArray[np.object_]:
    """Rounds to six digits, which is more than a chart can show. None for missing or infinite values, 0 below 1e-22."""
    array = np.asarray(values, dtype=float)
    finite = np.isfinite(array)
    with np.errstate(all="ignore"):
        decimals = np.clip(SIGNIFICANT_DIGITS - 1 - np.floor(np.log10(np.abs(array))), *EXACT_EXPONENTS)
        # A whole number divided or multiplied by an exact power of ten gives exactly the float that its decimal text
        # would.
        power = 10.0 ** np.abs(decimals)
        nearest = np.where(decimals < 0, np.round(array / power) * power, np.round(array * power) / power)
    result: npt.NDArray[np.object_] = nearest.astype(object)
    result[~finite] = None
    return result


def downsample_indices(values: ArrayLike) -> npt.NDArray[np.intp]:
    """Selects at most `MAX_CURVE_LENGTH` indices of a curve [steps]: both ends, and each bucket's extremes."""
    array = np.asarray(values, dtype=float)
    if len(array) <= MAX_CURVE_LENGTH:
        return np.arange(len(array))
    max_buckets = MAX_CURVE_LENGTH // 2 - 1
    bucket_size = math.ceil(len(array) / max_buckets)
    buckets = np.pad(array, (0, -len(array) % bucket_size), constant_values=np.nan).reshape(-1, bucket_size)
    bucket_starts = bucket_size * np.arange(len(buckets))
    lowest = bucket_starts + np.where(np.isnan(buckets), np.inf, buckets).argmin(axis=1)
    highest = bucket_starts + np.where(np.isnan(buckets), -np.inf, buckets).argmax(axis=1)
    is_kept = np.zeros(len(array), dtype=bool)
    is_kept[np.minimum(np.concatenate([[0, len(array) - 1], lowest, highest]), len(array) - 1)] = True
    return np.flatnonzero(is_kept)


def parse_int_parameter(text: str, name: str, minimum: int = 0) -> int:
    """Converts a parameter to a whole number. Raises `ConfigError` if it is not one."""
    if not text.isascii() or not text.isdigit() or len(text) > 12 or int(text) < minimum:
        raise ConfigError(f"{name}={text!r} must be a whole number from {minimum} on")
    return int(text)
