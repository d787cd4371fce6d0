"""Rejects words such as ``None`` and ``no`` without quotes. They look like values, but would be read as text."""

from minrl.core.errors import ConfigError

BARE_WORDS = {"none": "null", "nil": "null", "no": "false", "off": "false", "yes": "true", "on": "true"}


def reject_bare_word(value: str, where: str) -> None:
    """Raises `ConfigError` if `value`, which was written without quotes, is one of `BARE_WORDS`."""
    if (meant := BARE_WORDS.get(value.lower())) is not None:
        raise ConfigError(f"{where}: {value} would be read as text. Write {meant}, or '{value}' in quotes for the text")
