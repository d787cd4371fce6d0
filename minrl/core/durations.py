"""Formats durations for display."""


def format_clock(seconds: float) -> str:
    """Formats seconds as ``0:07``, ``12:30`` or ``3:05:00``, for a running timer."""
    minutes, rest = divmod(round(seconds), 60)
    hours, minutes = divmod(minutes, 60)
    return f"{hours}:{minutes:02d}:{rest:02d}" if hours else f"{minutes}:{rest:02d}"


def format_duration(seconds: float | None) -> str:
    """Formats seconds as ``40 s``, ``14 min``, ``2 h 05 min`` or ``4.2 days``. None gives an empty string."""
    if seconds is None:
        return ""
    if seconds < 60:
        return f"{seconds:.0f} s"
    days = seconds / (24 * 3600)
    if days >= 2:
        return f"{days:,.1f} days"
    minutes = round(seconds / 60)
    return f"{minutes // 60} h {minutes % 60:02d} min" if minutes >= 60 else f"{minutes} min"


def format_rough_duration(seconds: float) -> str:
    """Formats a rough estimate, such as the cost of more seeds, as ``50 min``, ``2.5 h`` or ``14 h``."""
    minutes = round(seconds / 60)
    if minutes < 120:
        return f"{minutes or '<1'} min"
    return f"{minutes / 60:.{1 if minutes < 600 else 0}f} h"
