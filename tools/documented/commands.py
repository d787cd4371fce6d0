"""Every command with its arguments and options, as `--help` has them."""

from __future__ import annotations

import re
from collections.abc import Iterator
from enum import StrEnum
from pathlib import Path
from typing import Any

import click
import typer

import minrl
from tools.documented.texts import table

EXAMPLE = re.compile(r"\[bold\](minrl .*?)\[/\](.*)", re.DOTALL)


def reference() -> str:
    return "\n\n".join(_section(name, command) for name, command in commands())


def commands() -> Iterator[tuple[str, Any]]:
    """``data prepare``, and the command behind it."""
    yield from _walk(typer.main.get_command(minrl.app), "")


def _walk(command: Any, name: str) -> Iterator[tuple[str, Any]]:
    if not hasattr(command, "list_commands"):
        yield name, command
        return
    context = click.Context(command)
    for each in command.list_commands(context):
        yield from _walk(command.resolve_command(context, [each])[1], f"{name} {each}".strip())


def _section(name: str, command: Any) -> str:
    about = "\n\n".join(map(_paragraph, re.split(r"\n\s*\n", command.help or "")))
    rows = [_row(each) for each in command.params if not getattr(each, "hidden", False)]
    return f"## minrl {name}\n\n{about}\n\n{table(('Argument or option', 'Default', 'Meaning'), rows)}"


def _paragraph(text: str) -> str:
    """Lines of examples as a block of code, with what stands behind each as a comment."""
    lines = [found for line in re.split(r"\n(?=\[bold\])", text) if (found := EXAMPLE.fullmatch(line.strip()))]
    if not lines:
        return _plain(" ".join(text.split()))
    written = [" ".join(line[1].split()) for line in lines]
    width = max(map(len, written))
    told = [f"{line:{width}}   # {' '.join(found[2].split())}" for line, found in zip(written, lines, strict=True)]
    return "```bash\n" + "\n".join(line.removesuffix("# ").rstrip() for line in told) + "\n```"


def _plain(text: str) -> str:
    """Rich's marks as those of Markdown."""
    parts = re.split(r"\[bold\](.*?)\[/(?:bold)?\]", text)  # every other one is marked
    return "".join(f"`{part}`" if place % 2 else part.replace("<", "&lt;") for place, part in enumerate(parts))


def _row(option: Any) -> tuple[str, str, str]:
    if option.param_type_name == "argument":
        shown = option.metavar or option.name.upper()
    else:
        shown = ", ".join([*option.opts, *option.secondary_opts])
        if not option.is_flag:
            shown += f" {option.metavar or _value(option.type_descriptor.annotation)}"
    told = _plain(" ".join((getattr(option, "help", None) or "").split()))
    if option.envvar:
        told += f" Or set `{option.envvar}`."
    return f"`{shown}`", _default(option), told


def _value(kind: Any) -> str:
    if isinstance(kind, type) and issubclass(kind, StrEnum):
        return "|".join(kind)
    return {int: "NUMBER", float: "NUMBER", Path: "PATH"}.get(kind, "TEXT")


def _default(option: Any) -> str:
    value = option.default
    if value is None or value is False or value is True or callable(value) or option.required:
        return "required" if option.required else ""
    return f"`{value}`" if isinstance(value, str | int | float | Path) else ""
