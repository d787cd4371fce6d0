"""Reads `model.chat_template`.

A configuration holds the template's text, not its path. So an edit makes another trial, and no later command or
other machine needs the file.
"""

from minrl.core.errors import ConfigError
from minrl.core.files import parse_user_path

CHAT_TEMPLATE_KEY = "model.chat_template"


def read_template_setting(value: str) -> str:
    """The text of a template that is given as a path or as text. Raises `ConfigError` for an unusable file."""
    if _is_jinja(value):
        return value
    where = f"{CHAT_TEMPLATE_KEY}={value}"
    path = parse_user_path(value, CHAT_TEMPLATE_KEY)
    try:
        text = path.read_text(encoding="utf-8-sig")
    except OSError as error:
        raise ConfigError(f"{where} cannot be read ({error.strerror}): give a file with a Jinja template") from error
    except UnicodeDecodeError as error:
        raise ConfigError(f"{where} cannot be read: save it as UTF-8") from error
    if path.suffix in (".json", ".yaml", ".yml", ".py") or not _is_jinja(text):
        raise ConfigError(f"{where} is not a Jinja template: save the template alone, in a .jinja file")
    if "${" in text:
        raise ConfigError(f'{where}: a setting cannot contain ${{. Write this dollar sign as {{{{ "$" }}}}')
    return text


def _is_jinja(text: str) -> bool:
    return "{{" in text or "{%" in text
