"""Reads the numbers that custom code returns, which may be NumPy's or PyTorch's."""

import math
from typing import Any


def to_float_or_nan(value: Any) -> float:
    """A number, a truth value, or an array or tensor with one element as a float. NaN for anything else."""
    if isinstance(value, str | bytes):
        return math.nan
    try:
        scalar = value.item() if hasattr(value, "item") else value
        return math.nan if isinstance(scalar, str | bytes) else float(scalar)
    except TypeError, ValueError, RuntimeError, OverflowError:
        return math.nan


def is_finite_number(value: Any) -> bool:
    return math.isfinite(to_float_or_nan(value))


def truncate_for_message(text: str) -> str:
    """The start of a response or of a result, for messages."""
    return text if len(text) <= 60 else f"{text[:60]}..."
