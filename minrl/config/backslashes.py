r"""Finds settings whose backslashes do not mean what the user wanted.

Between double quotes, YAML and Python read ``\boxed`` as a backspace and "oxed". Hydra does the opposite: it leaves
``\n`` as two characters.
"""

import re

from minrl.core.errors import ConfigError

# The letter after the backslash from which YAML makes each character.
_ESCAPE_LETTERS = {"\a": "a", "\b": "b", "\x1b": "e", "\f": "f", "\v": "v", "\t": "t", "\r": "r", "\n": "n"}
# Tabs and line ends have their uses. They count only before the rest of a usual LaTeX command.
_BROKEN_LATEX_COMMAND = re.compile(
    r"[\a\x08\x1b\f\v][a-zA-Z]*"
    r"|\t(?:ext(?:bf|it|rm|tt)?|imes|heta|frac|riangle)\b"
    r"|\r[a-z]+"
    r"|\n(?:eq|abla|otin)\b"
)
_LITERAL_NEWLINE = re.compile(r"(?<!\\)\\n(?![a-z])")
_DOUBLED_BACKSLASH = re.compile(r"\\(\\(?:boxed|frac|text))")


def find_broken_command(text: str) -> str | None:
    """The name of a LaTeX command whose backslash and first letter have become a control character."""
    match = _BROKEN_LATEX_COMMAND.search(text)
    return None if match is None else _ESCAPE_LETTERS[match[0][0]] + match[0][1:]


def check_no_lost_backslash(override: str) -> None:
    """Raises `ConfigError` if a backslash and a letter of the override have become a control character."""
    key, _, value = override.partition("=")
    command = find_broken_command(value)
    if command is None:
        return
    raise ConfigError(
        f"{key} has a control character where \\{command} was probably meant: between double quotes, write "
        f"\\\\{command}"
    )


def describe_literal_backslash(key: str, text: str) -> str | None:
    """A warning if the model will read a backslash that was meant as an escape."""
    if _LITERAL_NEWLINE.search(text):
        return (
            f"{key} has a backslash and an n, and the model reads both. For a line end, put the setting between "
            "double quotes in a sweep file, or use $'...' in a shell"
        )
    if match := _DOUBLED_BACKSLASH.search(text):
        return f"{key} has {match[0]}, and the model reads both backslashes: write {match[1]}"
    return None
