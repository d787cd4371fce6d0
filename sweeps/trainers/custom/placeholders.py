"""Finds the placeholders of a command, and fills them so that the shell passes each value unchanged."""

import os
import re
import shlex
import string
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from functools import cache, lru_cache
from pathlib import Path

from minrl.config.schema import ProgramConfig
from minrl.core.code_copy import (
    source_exists,
)
from minrl.core.errors import ConfigError, did_you_mean
from minrl.sweeps.trainers.custom.shell import PLACEHOLDER_CHAR, PlaceholderSlot, QuoteContext
from minrl.sweeps.trainers.custom.shell_code import analyze_placeholders

BUILT_IN_PLACEHOLDERS = ("seed", "dir", "variant")  # available to every command
PORT, RESULTS = "port", "results"  # available too, unless the sweep file gives them a value; the second for `evaluate`
BRACE_ADVICE = "write $NAME for an environment variable, and {{ or }} for a brace"
MAX_COMMAND_BYTES = 128 * 1024 - 1  # bytes: Linux's limit for one argument
_SHELL_SAFE = re.compile(r"[\w@%+=:,./-]+")  # values that mean the same in all quotes
_TEXT_FORMAT = re.compile(r"(.?[<>^])?\d{0,3}(\.\d{1,3})?s?")  # formats that Python has for text
_NUMBER_FORMAT = re.compile(r"\+?\d{0,3}(d|(\.\d{1,2})?[eEfFgG])")
_ARGUMENT_LIST = re.compile(r"args\[(.*)\]", re.DOTALL)  # a list of arguments as a value
_VARIABLE_QUOTING = {
    QuoteContext.none: '"{}"',
    QuoteContext.single: "'\"{}\"'",
    QuoteContext.double: "{}",
    QuoteContext.document: "{}",
}


@dataclass(frozen=True)
class Placeholder:
    """A name in braces, its format (``{seed:0>3}``), and its place in the shell's syntax."""

    name: str
    form: str
    place: PlaceholderSlot


@cache
def _parse_command(command: str) -> tuple[list[str], list[Placeholder]]:
    """Splits a command into its characters and its placeholders. Each placeholder counts as one character."""
    if PLACEHOLDER_CHAR in command:
        raise ConfigError(f"{command!r} contains a NUL character: remove it")
    try:
        parts = list(string.Formatter().parse(command))
    except ValueError as error:
        raise ConfigError(f"{command!r}: {error}; {BRACE_ADVICE}") from None
    names_and_formats = [(name, form or "") for _, name, form, _ in parts if name is not None]
    for name, form in names_and_formats:
        if not name.isidentifier() or not (_TEXT_FORMAT.fullmatch(form) or _NUMBER_FORMAT.fullmatch(form)):
            raise ConfigError(
                f"{command!r}: {{{name}{':' if form else ''}{form}}} is no setting's name; {BRACE_ADVICE}"
            )
    text = "".join(literal + ("" if name is None else PLACEHOLDER_CHAR) for literal, name, _, _ in parts)
    try:
        slots, edits = analyze_placeholders(text)
    except RecursionError:
        raise ConfigError(f"{command!r} is nested too deeply: move it into a script") from None
    characters = [edits.get(index, character) for index, character in enumerate(text)]
    return characters, [
        Placeholder(name, form, slot) for (name, form), slot in zip(names_and_formats, slots, strict=True)
    ]


def list_command_placeholders(command: str) -> list[Placeholder]:
    """The names in braces, in order. Raises `ConfigError` for braces without a name."""
    return _parse_command(command)[1]


def list_placeholder_names(command: str) -> list[str]:
    """The names of `list_command_placeholders`."""
    return [placeholder.name for placeholder in list_command_placeholders(command)]


def check_placeholder_names(command: str, values: Collection[str]) -> None:
    """Raises `ConfigError` if a command names a setting that has no value."""
    known = list(dict.fromkeys([*values, *BUILT_IN_PLACEHOLDERS, PORT]))
    for name in list_placeholder_names(command):
        if name not in known:
            raise ConfigError(
                f"the command names {{{name}}}, which has no value{did_you_mean(name, known)}; known: "
                f"{', '.join(known)}"
            )


def fill_placeholders(command: str, values: Mapping[str, str]) -> str:
    """The command for a shell, which passes each value unchanged, whatever quotes are around its placeholder.

    Plain values are written in place. Others are assigned to variables first, because a shell does not parse what a
    variable contains: ``minrl_note='a b'; train "${minrl_note}"``.

    Raises `ConfigError` for a value that no program can receive, or that would be read as code.
    """
    template, placeholders = _parse_command(command)
    characters = list(template)
    variables: dict[str, str] = {}  # by their text
    for placeholder in placeholders:
        slot = placeholder.place
        texts = format_placeholder_value(placeholder.name, values[placeholder.name], placeholder.form)
        is_list = _ARGUMENT_LIST.fullmatch(values[placeholder.name]) is not None and not (slot.joins or slot.escaped)
        if is_list and slot.quotes is QuoteContext.none and slot.inner is None:
            characters[slot.at] = shlex.join(_check_and_quote_value(placeholder, text) for text in texts)
            continue
        is_split = is_list and slot.inner is not None and slot.inner.quotes is QuoteContext.none
        text = " ".join(
            _check_and_quote_value(placeholder, text) for text in (texts if is_split else [" ".join(texts)])
        )
        if slot.quotes is QuoteContext.comment:
            characters[slot.at] = f"{{{placeholder.name}}}"
        elif _SHELL_SAFE.fullmatch(text) and not slot.joins and slot.quotes is not QuoteContext.document:
            characters[slot.at] = text
        else:
            name = f"minrl_{placeholder.name}"
            name = name if name.isascii() and name not in variables.values() else f"minrl{len(variables)}"
            characters[slot.at] = _VARIABLE_QUOTING[slot.quotes].format(f"${{{variables.setdefault(text, name)}}}")
    line = "".join([*(f"{name}={shlex.quote(text)}; " for text, name in variables.items()), *characters])
    if (size := len(os.fsencode(line))) > MAX_COMMAND_BYTES:
        raise ConfigError(
            f"the command has {size:,} bytes with its values, more than {MAX_COMMAND_BYTES:,}: pass long texts as files"
        )
    return line


def encode_argument_list(words: Iterable[str]) -> str:
    """The value that stands for these arguments: ``args[0.75 0.25]``."""
    return f"args[{shlex.join(words)}]"


def format_placeholder_value(name: str, value: str, format_spec: str = "") -> list[str]:
    """The value in this format, or each word of a list. Raises `ConfigError` if the format needs a number."""
    list_match = _ARGUMENT_LIST.fullmatch(value)
    try:
        words = [value] if list_match is None else shlex.split(list_match[1])
        if not _NUMBER_FORMAT.fullmatch(format_spec):
            return [format(word, format_spec) for word in words]
        return [format(int(word) if format_spec.endswith("d") else float(word), format_spec) for word in words]
    except ValueError:
        if format_spec.endswith("d"):
            expected = "a whole number"
        elif format_spec:
            expected = "a number"
        else:
            expected = "a list without an open quote"
        placeholder = f"{name}:{format_spec}" if format_spec else name
        raise ConfigError(f"{name}={value!r} must be {expected} for {{{placeholder}}}") from None


def _check_and_quote_value(placeholder: Placeholder, text: str) -> str:
    """The text that the outer shell substitutes for a placeholder. Raises `ConfigError` for an unsafe value."""
    name, slot = placeholder.name, placeholder.place
    if PLACEHOLDER_CHAR in text:
        raise ConfigError(f"{name}={text!r} contains a NUL character, which no program can receive: remove it")
    if slot.parser is not None and not _SHELL_SAFE.fullmatch(text):
        raise ConfigError(
            f"{name}={text!r} would be read as code by {slot.parser}: use only letters, digits and _.,:/=+-@% "
            f"there, or pass {{{name}}} as an argument to a script"
        )
    return text if slot.inner is None else _quote_for_inner_shell(text, slot.inner)


def _quote_for_inner_shell(text: str, slot: PlaceholderSlot) -> str:
    """Quotes a value inside the script of ``sh -c``, which may not see the variables of the outer shell."""
    if slot.quotes is QuoteContext.comment:
        return ""
    if slot.inner is not None:
        text = _quote_for_inner_shell(text, slot.inner)
    if _SHELL_SAFE.fullmatch(text) and not slot.joins:
        return text
    quote = {QuoteContext.single: "'", QuoteContext.double: '"'}.get(slot.quotes, "")
    return quote + "'" + text.replace("'", "'\\''") + "'" + quote


def find_command_files(program: ProgramConfig) -> dict[str, Path]:
    """The files in the program's folder that its command names, by name: ``train.py`` of ``python train.py``."""
    paths = {
        word: Path(program.folder, word)
        for word in split_command_without_outputs(program.command or "")
        if "{" not in word
    }
    return {word: path for word, path in sorted(paths.items()) if source_exists(path) and not Path(word).is_absolute()}


@lru_cache(maxsize=4096)  # each check of a trial's files asks for them
def split_command_without_outputs(command: str) -> tuple[str, ...]:
    """The words of a command, without the files to which ``>`` or `tee` write its output."""
    try:
        words = shlex.split(command)
    except ValueError:  # the shell will report a missing quote
        words = command.split()
    padded = ["", "", *words]
    return tuple(
        word
        for word, second_last, last in zip(words, padded, padded[1:], strict=False)
        if not re.fullmatch(r"[\d&]?>>?|\|?tee", last) and (second_last.lstrip("|"), last) != ("tee", "-a")
    )
