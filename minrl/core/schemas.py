"""Checks sweep, claims and study files against their JSON schemas, and explains the first mistake in one line.

A schema's ``title`` describes its valid values, and completes the sentence "KEY must be ...". A mistake is reported at
the innermost value that has a title. Use a list of types instead of ``anyOf``, which would hide that place.
"""

import math
from collections.abc import Callable, Mapping, Sequence
from functools import cache
from typing import Any

from minrl.core.errors import ConfigError, did_you_mean

Schema = dict[str, Any]
KeyPath = Sequence[Any]  # the keys and list positions that lead to a value
DIALECT = "http://json-schema.org/draft-07/schema#"
_ORDER_OF_MISTAKES = {"additionalProperties": 0, "required": 1}  # a missing key may only be misspelt


def mapping_with_keys(keys: Mapping[str, Schema], required: Sequence[str] = ()) -> Schema:
    """The schema of a mapping that has no other keys."""
    return {
        "title": f"a mapping with keys such as {', '.join(required or list(keys)[:2])}",
        "type": "object",
        "properties": dict(keys),
        "required": list(required),
        "additionalProperties": False,
    }


def one_of(values: Sequence[str | None]) -> Schema:
    return {"title": f"one of {', '.join(filter(None, values))}", "enum": list(values)}


def join_keys(path: KeyPath) -> str:
    return ".".join(map(str, path))


def check_schema(content: Any, schema: Schema, describe_place: Callable[[KeyPath], str] = join_keys) -> None:
    """Raises `ConfigError` unless the content of a file fits its schema."""
    errors = _validator_class()(schema).iter_errors(content)
    error = min(errors, key=lambda error: _ORDER_OF_MISTAKES.get(error.validator, 2), default=None)
    if error is None:
        return
    path = list(error.path)
    prefix = f"{describe_place(path)}: " if path else ""
    if error.validator == "additionalProperties":
        known = list(error.schema["properties"])
        key = next(key for key in error.instance if key not in known)
        raise ConfigError(f"{prefix}unknown key {key!r}{did_you_mean(str(key), known)}; known: {', '.join(known)}")
    if error.validator == "required":
        key = next(key for key in error.validator_value if key not in error.instance)
        title = error.schema["properties"][key].get("title")
        raise ConfigError(f"{prefix}{key} is missing: add {title or f'the line `{key}: ...`'}")
    place, title, value = _find_innermost_title(content, schema, path)
    raise ConfigError(f"{describe_place(place) or 'the file'} must be {title}, not {value!r}{_suggest_repair(error)}")


def _find_innermost_title(content: Any, schema: Schema, path: KeyPath) -> tuple[KeyPath, str, Any]:
    """The last place on the path that has a title, with that title and its value."""
    innermost = path[:0], schema["title"], content
    for depth, key in enumerate(path, start=1):
        if isinstance(content, list):
            schema = schema["items"]
        else:
            schema = schema.get("properties", {}).get(key, schema.get("additionalProperties"))
        content = content[key]
        if "title" in schema:
            innermost = path[:depth], schema["title"], content
    return innermost


def _suggest_repair(error: Any) -> str:
    if error.validator == "enum":
        return did_you_mean(str(error.instance), [str(value) for value in error.validator_value if value])
    if error.validator == "type" and "string" in error.validator_value and isinstance(error.instance, dict):
        return "; a text that begins with a brace needs quotes"
    return ""


@cache
def _validator_class() -> Any:
    """Unlike in JSON, 1.0 is no integer here. NaN and infinity, which YAML can write, are no numbers."""
    from jsonschema import Draft7Validator, validators  # only here, because most commands read no such file

    types = Draft7Validator.TYPE_CHECKER.redefine_many(
        {
            "integer": lambda _, value: type(value) is int,
            "number": lambda _, value: type(value) is int or (isinstance(value, float) and math.isfinite(value)),
        }
    )
    return validators.extend(Draft7Validator, type_checker=types)
