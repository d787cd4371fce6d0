"""Writes values as overrides, so that they are read back unchanged."""

import re
from typing import Any

from minrl.config.bare_words import BARE_WORDS
from minrl.config.preset_files import PRESET_GROUPS
from minrl.core.values import format_scalar, parse_scalar


class CollectionText(str):
    """A list or mapping on an axis, as an override takes it: ``[1, 0.5]``. Labels need each value as one text."""

    content: list[Any] | dict[str, Any]


def encode_axis_value(value: Any) -> Any:
    """A value of an axis as a scalar."""
    if not isinstance(value, list | dict):
        return value
    text = CollectionText(format_override_value(value))
    text.content = value
    return text


def decode_axis_value(value: Any) -> Any:
    """A value of an axis as the sweep file has it."""
    return value.content if isinstance(value, CollectionText) else value


def format_override(key: str, value: str | float | bool | None) -> str:
    """An axis value as an override. Text is quoted, so that "4" does not become a number, except names of presets."""
    if isinstance(value, CollectionText):
        return f"{key}={value}"
    if not isinstance(value, str) or key in PRESET_GROUPS:
        return f"{key}={format_scalar(value)}"
    escaped = re.sub(r"(\\*)('|$)", lambda match: match[1] * 2 + ("\\'" if match[2] else ""), value)
    return f"{key}='{escaped}'"


def format_override_value(value: Any) -> str:
    """A value as an override takes it. Text stays text, and needs no quotes if it is a name or a path."""
    if isinstance(value, dict):
        return "{" + ", ".join(f"{key}: {format_override_value(item)}" for key, item in value.items()) + "}"
    if isinstance(value, list):
        return f"[{', '.join(map(format_override_value, value))}]"
    is_name = isinstance(value, str) and re.fullmatch(r"[A-Za-z_/][\w./:-]*", value)
    if is_name and parse_scalar(value) == value and value.lower() not in BARE_WORDS:
        return str(value)
    return format_override("", value).removeprefix("=")
