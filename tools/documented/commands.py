"""Every command with its summary, as `minrl --help` has them."""

from collections.abc import Iterator
from typing import Any

import click
import typer

import minrl
from minrl.cli.main import COMMANDS
from tools.documented.texts import format_table


def format_reference() -> str:
    return format_table(
        ("Command", "Use"),
        [(f"`minrl {name}`", _get_command_summary(name, command)) for name, command in iter_commands()],
    )


def _get_command_summary(name: str, command: Any) -> str:
    """The summary in `minrl --help`. A subcommand such as ``data prepare`` gets the first line of its help."""
    return COMMANDS[name][2] if name in COMMANDS else str(command.help).partition("\n")[0]


def iter_commands() -> Iterator[tuple[str, Any]]:
    """Yields the full name of each command, such as ``data prepare``, with its Click command."""
    yield from _walk_subcommands(typer.main.get_command(minrl.app), "")


def _walk_subcommands(command: Any, name: str) -> Iterator[tuple[str, Any]]:
    if not hasattr(command, "list_commands"):
        yield name, command
        return
    context = click.Context(command)
    for subcommand in command.list_commands(context):
        yield from _walk_subcommands(command.resolve_command(context, [subcommand])[1], f"{name} {subcommand}".strip())
