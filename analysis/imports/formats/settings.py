"""Converts the settings of a run to flat text."""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from minrl.core.errors import ConfigError
from minrl.core.limits import MAX_IMPORTED_YAML_BYTES, LimitError, parse_json
from minrl.core.values import format_scalar, is_lossless_to_format, read_yaml

MAX_SETTING_CHARS = 300  # characters; longer values are texts, not settings
_MODEL_ALIASES = ("model", "model_name", "model_name_or_path", "_name_or_path", "model.path", "model/path")
_MODEL_KEY = "model.path"


def iter_flattened_items(content: dict[Any, Any], prefix: str = "") -> Iterator[tuple[str, Any]]:
    """The values of nested objects with their dotted names: ``("a.b", 1)`` for ``{"a": {"b": 1}}``."""
    for key, value in content.items():
        if isinstance(value, dict):
            yield from iter_flattened_items(value, f"{prefix}{key}.")
        else:
            yield f"{prefix}{key}", value


def flatten_settings(content: Any) -> dict[str, str]:
    """Converts ``{"optim": {"lr": 1e-6}}`` to ``{"optim.lr": "1e-06"}``."""
    items = iter_flattened_items(content) if isinstance(content, dict) else ()
    return {
        name: text
        for name, value in items
        if value is not None and len(text := _format_setting(value)) <= MAX_SETTING_CHARS
    }


def read_settings_file(file: Path) -> dict[str, str]:
    """The settings in a file of JSON or YAML; none if it cannot be read."""
    try:
        if file.suffix.lower() == ".json":
            return flatten_settings(parse_json(file.read_bytes()))
        return flatten_settings(read_yaml(file, max_bytes=MAX_IMPORTED_YAML_BYTES))
    except LimitError as error:
        raise LimitError(f"{file}: {error}") from None
    except ConfigError, ValueError:
        return {}


def _format_setting(value: object) -> str:
    # "1.10" is not 1.1.
    exact = isinstance(value, list) or (isinstance(value, str) and not is_lossless_to_format(value))
    return str(value) if exact else format_scalar(value)


def normalize_model_key(settings: Mapping[str, str]) -> dict[str, str]:
    """Renames the setting with the model to minrl's name, which dashboards and tables use."""
    for key, value in settings.items():
        if key.lower() in _MODEL_ALIASES or key.lower().endswith(("/model/path", ".model.path")):
            return {**{name: text for name, text in settings.items() if name != key}, _MODEL_KEY: value}
    return dict(settings)
