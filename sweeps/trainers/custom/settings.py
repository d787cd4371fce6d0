"""The settings of a custom trainer in `variants`, `overrides` and `axes`. Each value keeps its spelling."""

import json
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

from minrl.core.errors import ConfigError
from minrl.core.values import UnquotedScalar, format_scalar, is_lossless_to_format, parse_scalar, quote_if_reformatted
from minrl.sweeps.grid.sweep_grid import Scalar
from minrl.sweeps.trainers.custom.placeholders import (
    encode_argument_list,
)

EXAMPLE = "e.g. variants: {grpo: {loss_type: grpo}}"


def parse_command_settings(content: Mapping[str, Any]) -> dict[str, Any]:
    """Parses `variants`, `overrides`, `axes` and `search` of a sweep file that was read as text (`read_yaml`).

    The variants' settings become overrides: ``[loss_type=grpo]``. All values keep their spelling.
    """
    variants = content["variants"]
    if isinstance(variants, dict):
        variants = {label: _parse_settings(settings, f"variants.{label}") for label, settings in variants.items()}
    axes = {key: _encode_axes(_null_to_none(content.get(key)), key) for key in ("axes", "search")}
    return {"variants": variants, "overrides": _parse_settings(content.get("overrides"), "overrides"), **axes}


def _encode_axes(content: Any, key_path: str) -> Any:
    """Encodes the values of all axes, also of a variant's own. The schema checks the rest."""
    if isinstance(content, dict):
        return {key: _encode_axes(entry, f"{key_path}.{key}") for key, entry in content.items()}
    return [_encode_argument(value, key_path) for value in content] if isinstance(content, list) else content


class NumberSetting(str):
    """A setting such as ``lr=1e-6`` whose value is a number, a boolean or null. Its spelling makes no other trial."""


def format_command_setting(name: str, value: object) -> str:
    """Returns ``name=value``, and keeps the value's spelling."""
    is_number = not isinstance(value, str) or (isinstance(value, UnquotedScalar) and is_lossless_to_format(value))
    setting = f"{name}={value if isinstance(value, str) else format_scalar(value)}"
    return NumberSetting(setting) if is_number else setting


def _null_to_none(value: Any) -> Any:
    return None if isinstance(value, UnquotedScalar) and parse_scalar(value) is None else value


def _parse_settings(settings: Any, key_path: str) -> list[Any]:
    if _null_to_none(settings) is None:
        return []
    if isinstance(settings, list):  # a number in it is no setting
        return [parse_scalar(entry) if isinstance(entry, UnquotedScalar) else entry for entry in settings]
    if not isinstance(settings, dict):
        raise ConfigError(f"{key_path} must map the command's settings to values, {EXAMPLE}, not {settings!r}")
    return [
        format_command_setting(name, _encode_argument(value, f"{key_path}.{name}")) for name, value in settings.items()
    ]


def _encode_argument(value: Any, key_path: str) -> Any:
    """Encodes a value for the command: a list as several arguments, and a mapping as one JSON argument."""
    if isinstance(value, dict):
        return json.dumps(_parse_nested_scalars(value), ensure_ascii=False, default=str)
    if not isinstance(value, list):
        return value
    if any(isinstance(element, list) for element in value):
        raise ConfigError(f"{key_path} has a list inside a list: write the inner one in quotes")
    return encode_argument_list(str(_encode_argument(element, key_path)) for element in value)


def _parse_nested_scalars(node: Any) -> Any:
    if isinstance(node, dict):
        return {str(key): _parse_nested_scalars(value) for key, value in node.items()}
    if isinstance(node, list):
        return list(map(_parse_nested_scalars, node))
    return parse_scalar(node) if isinstance(node, UnquotedScalar) else node


def label_axis_values(values: Sequence[Scalar]) -> list[tuple[Scalar, Scalar]]:
    """Returns a pair for each value of an axis: what the command gets, and its label in names and records.

    Numbers that differ only in their spelling count as text here, so that they are different trials.
    """
    texts = {value for value in values if isinstance(value, str)}
    spelling_counts = Counter(map(format_scalar, texts))
    ambiguous = {text for text in texts if spelling_counts[format_scalar(text)] > 1 and format_scalar(text) != text}
    pairs: list[tuple[Scalar, Scalar]] = []
    for value in values:
        if not isinstance(value, str):
            pairs.append((value, value))
        elif isinstance(value, UnquotedScalar) and value not in ambiguous and is_lossless_to_format(value):
            pairs.append((value, parse_scalar(value)))
        else:
            name = quote_if_reformatted(str(value))
            while name in {quote_if_reformatted(other) for other in texts - {value}} and (
                name == value or value[0] == "'"
            ):
                name = f"'{name}'"
            pairs.append((str(value), name))
    return pairs
