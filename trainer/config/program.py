"""A training command that runs instead of minrl's trainer. Imports without torch."""

from __future__ import annotations

import os
import re
import shlex
import string
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path

from trainer.config.choices import OPERATIONAL
from trainer.config.shell import HOLE, Place, Quotes
from trainer.config.shell_code import places_of
from trainer.errors import ConfigError, nearest

OWN_FIELDS = ("seed", "dir", "variant")  # available to every command
NO_FIELD = "write $NAME for an environment variable, and {{ or }} for a brace"
LONGEST_COMMAND = 128 * 1024 - 1  # bytes: Linux's limit for one argument
_PLAIN = re.compile(r"[\w@%+=:,./-]+")  # values that mean the same in all quotes
_TEXT_FORM = re.compile(r"(.?[<>^])?\d{0,3}(\.\d{1,3})?s?")  # formats that Python has for text
_VARIABLE = {Quotes.none: '"{}"', Quotes.single: "'\"{}\"'", Quotes.double: "{}", Quotes.document: "{}"}


@dataclass
class ProgramConfig:
    """Your trainer instead of minrl's. Only a sweep file's keys `command`, `resume` and `metrics` set these."""

    command: str | None = None
    """The command that trains, with its settings in braces."""
    resume: str | None = field(default=None, metadata=OPERATIONAL)
    """The command that continues an interrupted trial."""
    metrics: str | None = field(default=None, metadata=OPERATIONAL)
    """Kind of the logs that it writes, and where."""
    folder: str = field(default=".", metadata=OPERATIONAL)
    """Where it runs: the folder of the sweep file."""
    values: dict[str, str] = field(default_factory=dict)
    """The settings that the command names."""


@dataclass(frozen=True)
class Placeholder:
    """A name in braces, its format (``{seed:0>3}``), and its place in the shell's syntax."""

    name: str
    form: str
    place: Place


@cache
def _parsed(command: str) -> tuple[list[str], list[Placeholder]]:
    """The characters of the command for the shell, with one for each placeholder, and the placeholders."""
    if HOLE in command:
        raise ConfigError(f"{command!r} contains a NUL character: remove it")
    try:
        parts = list(string.Formatter().parse(command))
    except ValueError as error:
        raise ConfigError(f"{command!r}: {error}; {NO_FIELD}") from None
    named = [(name, form or "") for _, name, form, _ in parts if name is not None]
    for name, form in named:
        if not name.isidentifier() or not _TEXT_FORM.fullmatch(form):
            raise ConfigError(f"{command!r}: {{{name}{':' if form else ''}{form}}} is no setting's name; {NO_FIELD}")
    text = "".join(before + ("" if name is None else HOLE) for before, name, _, _ in parts)
    try:
        places, edits = places_of(text)
    except RecursionError:
        raise ConfigError(f"{command!r} is nested too deeply: move it into a script") from None
    characters = [edits.get(at, character) for at, character in enumerate(text)]
    return characters, [Placeholder(name, form, place) for (name, form), place in zip(named, places, strict=True)]


def placeholders(command: str) -> list[Placeholder]:
    """The names in braces, in order. Raises `ConfigError` for braces without a name."""
    return _parsed(command)[1]


def fields_of(command: str) -> list[str]:
    """The names of `placeholders`."""
    return [each.name for each in placeholders(command)]


def check_fields(command: str, values: Mapping[str, str]) -> None:
    """Raises `ConfigError` if a command names a setting that has no value."""
    known = [*values, *OWN_FIELDS]
    for name in fields_of(command):
        if name not in known:
            raise ConfigError(
                f"the command names {{{name}}}, which has no value{nearest(name, known)}; known: {', '.join(known)}"
            )


def filled(command: str, values: Mapping[str, str]) -> str:
    """The command for a shell, which passes each value unchanged, whatever quotes are around its placeholder.

    Plain values are written in place. Others are assigned to variables first, because a shell does not parse what a
    variable contains: ``minrl_note='a b'; train "${minrl_note}"``.

    Raises `ConfigError` for a value that no program can receive, or that would be read as code.
    """
    template, found = _parsed(command)
    characters = list(template)
    variables: dict[str, str] = {}  # by their text
    for each in found:
        place, text = each.place, _text(each, values[each.name])
        if place.quotes is Quotes.comment:
            characters[place.at] = f"{{{each.name}}}"
        elif _PLAIN.fullmatch(text) and not place.joins and place.quotes is not Quotes.document:
            characters[place.at] = text
        else:
            name = f"minrl_{each.name}"
            name = name if name.isascii() and name not in variables.values() else f"minrl{len(variables)}"
            characters[place.at] = _VARIABLE[place.quotes].format(f"${{{variables.setdefault(text, name)}}}")
    line = "".join([*(f"{name}={shlex.quote(text)}; " for text, name in variables.items()), *characters])
    if (size := len(os.fsencode(line))) > LONGEST_COMMAND:
        raise ConfigError(
            f"the command has {size:,} bytes with its values, more than {LONGEST_COMMAND:,}: pass long texts as files"
        )
    return line


def _text(placeholder: Placeholder, value: str) -> str:
    """What the first shell must put in the placeholder's place."""
    name, place, text = placeholder.name, placeholder.place, format(value, placeholder.form)
    if HOLE in text:
        raise ConfigError(f"{name}={text!r} contains a NUL character, which no program can receive: remove it")
    if place.parser is not None and not _PLAIN.fullmatch(text):
        raise ConfigError(
            f"{name}={text!r} would be read as code by {place.parser}: use only letters, digits and _.,:/=+-@% "
            f"there, or pass {{{name}}} as an argument to a script"
        )
    return text if place.inner is None else _quoted(text, place.inner)


def _quoted(text: str, place: Place) -> str:
    """The text for a place in the script of ``sh -c``, which may run where the variables of the first shell are not."""
    if place.quotes is Quotes.comment:
        return ""
    if place.inner is not None:
        text = _quoted(text, place.inner)
    if _PLAIN.fullmatch(text) and not place.joins:
        return text
    around = {Quotes.single: "'", Quotes.double: '"'}.get(place.quotes, "")
    return around + "'" + text.replace("'", "'\\''") + "'" + around


def scripts(program: ProgramConfig) -> dict[str, Path]:
    """The files in the program's folder that its command names, by name: ``train.py`` of ``python train.py``."""
    try:
        words = shlex.split(program.command or "")
    except ValueError:  # the shell will report a missing quote
        words = (program.command or "").split()
    places = {word: Path(program.folder, word) for word in words if "{" not in word}
    return {word: place for word, place in sorted(places.items()) if place.is_file() and not Path(word).is_absolute()}
