"""The JSON schema of sweep files, for editors. It checks keys and forms; `spec` also checks what the values mean."""

from __future__ import annotations

from typing import Any

from minrl.sweeps.file.spec import KEYS, REQUIRED

_FORMS = {
    "object": ("variants", "axes", "resources", "stop", "tuned"),
    "array": ("overrides", "priority"),
    "integer": ("concurrency", "retries"),
    "string": ("scale", "notify"),
}
_TYPES = {key: [json_type, "null"] for json_type, keys in _FORMS.items() for key in keys}


def schema() -> dict[str, Any]:
    keys = {
        name: {"description": f"{description} Example: {example}"} | ({"type": _TYPES[name]} if name in _TYPES else {})
        for name, (example, description) in KEYS.items()
    }
    return {
        "$schema": "http://json-schema.org/draft-07/schema#",
        "title": "A sweep file of minrl",
        "type": "object",
        "properties": keys,
        "required": list(REQUIRED),
        "additionalProperties": False,
    }
