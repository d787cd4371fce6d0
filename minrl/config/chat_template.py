"""Reads `model.chat_template` and `model.response_template`.

A configuration holds the template's text, not its path. So an edit makes another trial, and no later command or
other machine needs the file.
"""

import json

from minrl.core.errors import ConfigError
from minrl.core.files import parse_user_path

CHAT_TEMPLATE_KEY = "model.chat_template"
RESPONSE_TEMPLATE_KEY = "model.response_template"
TEMPLATE_NAMES = frozenset(("chat_template", "response_template"))  # among `ModelConfig.template_arguments`


def read_template_setting(value: str) -> str:
    """The text of a template that is given as a path or as text. Raises `ConfigError` for an unusable file."""
    if _is_jinja(value):
        return value
    where = f"{CHAT_TEMPLATE_KEY}={value}"
    text = _read_file(CHAT_TEMPLATE_KEY, value, "a Jinja template")
    if value.endswith((".json", ".yaml", ".yml", ".py")) or not _is_jinja(text):
        raise ConfigError(f"{where} is not a Jinja template: save the template alone, in a .jinja file")
    if "${" in text:
        raise ConfigError(f'{where}: a setting cannot contain ${{. Write this dollar sign as {{{{ "$" }}}}')
    return text


def read_response_template_setting(value: str) -> str:
    """The JSON of a template that is given as a path or as text. Raises `ConfigError` for an unusable file."""
    where = RESPONSE_TEMPLATE_KEY if value.startswith("{") else f"{RESPONSE_TEMPLATE_KEY}={value}"
    try:
        template = json.loads(value if value.startswith("{") else _read_file(RESPONSE_TEMPLATE_KEY, value, "JSON"))
    except json.JSONDecodeError as error:
        raise ConfigError(f"{where} is not JSON ({error})") from error
    if not isinstance(template, dict) or "fields" not in template:
        raise ConfigError(f"{where} is not a response template: save an object with `start_anchor` and `fields`")
    return json.dumps(template).replace("${", "\\u0024{")


def _read_file(key: str, value: str, content: str) -> str:
    try:
        return parse_user_path(value, key).read_text(encoding="utf-8-sig")
    except OSError as error:
        raise ConfigError(f"{key}={value} cannot be read ({error.strerror}): give a file with {content}") from error
    except UnicodeDecodeError as error:
        raise ConfigError(f"{key}={value} cannot be read: save it as UTF-8") from error


def _is_jinja(text: str) -> bool:
    return "{{" in text or "{%" in text
