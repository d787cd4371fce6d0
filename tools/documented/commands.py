"""Every command with its summary, as `minrl --help` has them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import click
import typer

import minrl
from minrl.cli.main import COMMANDS
from tools.documented.texts import table


def reference() -> str:
    return table(("Command", "Use"), [(f"`minrl {name}`", _summary(name, command)) for name, command in commands()])


def _summary(name: str, command: Any) -> str:
    """The summary in `minrl --help`. A subcommand such as ``data prepare`` gets the first line of its help."""
    return COMMANDS[name][2] if name in COMMANDS else str(command.help).partition("\n")[0]


def commands() -> Iterator[tuple[str, Any]]:
    """Yields the full name of each command, such as ``data prepare``, with its Click command."""
    yield from _walk(typer.main.get_command(minrl.app), "")


def _walk(command: Any, name: str) -> Iterator[tuple[str, Any]]:
    if not hasattr(command, "list_commands"):
        yield name, command
        return
    context = click.Context(command)
    for subcommand in command.list_commands(context):
        yield from _walk(command.resolve_command(context, [subcommand])[1], f"{name} {subcommand}".strip())
