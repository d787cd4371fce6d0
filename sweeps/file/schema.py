"""The JSON schema of sweep files, for editors. It checks keys and forms; `spec` also checks what the values mean."""

from __future__ import annotations

from typing import Any

from minrl.sweeps.file.spec import REQUIRED_KEYS, SWEEP_KEYS

_KEYS_BY_JSON_TYPE = {
    "object": ("variants", "axes", "resources", "stop", "tuned", "tags"),
    "array": ("overrides", "priority", "upload"),
    "integer": ("concurrency", "retries"),
    "string": ("scale", "notify"),
}
_JSON_TYPES_BY_KEY = {key: [json_type, "null"] for json_type, keys in _KEYS_BY_JSON_TYPE.items() for key in keys}


def build_sweep_schema() -> dict[str, Any]:
    keys = {
        name: {"description": f"{description} Example: {example}"}
        | ({"type": _JSON_TYPES_BY_KEY[name]} if name in _JSON_TYPES_BY_KEY else {})
        for name, (example, description) in SWEEP_KEYS.items()
    }
    return {
        "$schema": "http://json-schema.org/draft-07/schema#",
        "title": "A sweep file of minrl",
        "type": "object",
        "properties": keys,
        "required": list(REQUIRED_KEYS),
        "additionalProperties": False,
    }
