"""Prints help and usage errors as plain text: a heading for each group of options, without boxes or type names."""

from __future__ import annotations

import inspect
import textwrap
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any

import typer
from typer.core import TyperArgument, TyperCommand, TyperGroup

if TYPE_CHECKING:
    from rich.console import Console

HELP_FLAGS = ["-h", "--help"]
LOGS_HEADING = "Reading runs of other tools"
LOGS_HELP_FLAG = "--help-logs"
_MAX_LINE_WIDTH = 100  # characters of a line
_MAX_NAME_LENGTH = 28  # a longer one gets its own line


class PlainHelpCommand(TyperCommand):
    """A command with minrl's help."""

    def format_help(self, ctx: Any, formatter: Any) -> None:
        print_help(self, ctx)


class PlainHelpGroup(TyperGroup):
    """A group of commands with minrl's help."""

    def format_help(self, ctx: Any, formatter: Any) -> None:
        print_help(self, ctx)


def make_typer_app(group: type[PlainHelpGroup] = PlainHelpGroup, **options: Any) -> typer.Typer:
    """An empty Typer application. Give each of its commands ``cls=Command``."""
    return typer.Typer(
        cls=group,
        add_completion=False,
        no_args_is_help=True,
        rich_markup_mode="rich",
        pretty_exceptions_enable=False,
        # Without color, `typer.echo` removes escape sequences from text in a pipe, before `guarded` can show them.
        context_settings={"help_option_names": HELP_FLAGS, "color": True},
        **options,
    )


def print_help(command: Any, context: Any, shows_logs: bool = False) -> None:
    """Prints the summary, usage and examples, then the commands, arguments and options under their headings.

    shows_logs: also prints the options that a command with `LOGS_HELP_FLAG` shows only on request.
    """
    from minrl.core.terminal import open_console  # here, as packages are imported when a command runs

    console = open_console(markup=True)
    console.width = min(console.width, _MAX_LINE_WIDTH)
    summary, _, details = inspect.cleandoc(command.help or "").partition("\n\n")
    console.print(summary)
    console.print(f"\n[bold]Usage:[/] {format_usage(command, context)}")
    for paragraph in filter(None, details.split("\n\n")):
        if paragraph.startswith("[bold]minrl "):
            paragraph = f"[bold]Examples:[/]\n{textwrap.indent(paragraph, '  ')}"
        console.print(f"\n{paragraph}", soft_wrap=True)
    sections: dict[str, list[tuple[str, str]]] = {}
    for heading, name, text in _list_help_entries(command, context):
        sections.setdefault(heading, []).append((name, text))
    if not shows_logs and any(LOGS_HELP_FLAG in parameter.opts for parameter in command.params):
        del sections[LOGS_HEADING]
    for heading, rows in sections.items():
        console.print(f"\n[bold]{heading}:[/]")
        _print_rows(console, rows)
    if command.epilog:
        console.print(f"\n{command.epilog}")


def format_usage(command: Any, context: Any) -> str:
    """Returns the usage line, such as ``minrl sweep [OPTIONS] [FILE] [SETTINGS]...``."""
    words = [context.command_path, "[OPTIONS]"]
    words += [_format_argument_name(parameter) for parameter in command.params if isinstance(parameter, TyperArgument)]
    if isinstance(command, TyperGroup):
        words.append("<COMMAND>")
    return " ".join(words)


def _list_help_entries(command: Any, context: Any) -> Iterator[tuple[str, str, str]]:
    """The heading, name and text of everything that help lists."""
    if isinstance(command, TyperGroup):
        for name in command.list_commands(context):
            subcommand = command.commands[name]
            yield (
                _get_help_heading(subcommand, "Commands"),
                name,
                inspect.cleandoc(subcommand.help or "").partition("\n")[0],
            )
    visible = [parameter for parameter in command.get_params(context) if not parameter.hidden]
    for argument in visible:
        if isinstance(argument, TyperArgument):
            yield "Arguments", _format_argument_name(argument), argument.help or ""
    options = [parameter for parameter in visible if not isinstance(parameter, TyperArgument)]
    options.sort(key=lambda option: _get_help_heading(option, "") != "")  # the command's own options come first
    for option in options:
        yield _get_help_heading(option, "Options"), _format_option_flags(option), _format_option_help(option)


def _get_help_heading(entry: Any, default: str) -> str:
    heading = getattr(entry, "rich_help_panel", None)
    return heading if isinstance(heading, str) else default


def _format_argument_name(argument: Any) -> str:
    name = (argument.metavar or argument.name.upper()).removesuffix("...")
    name = f"<{name}>" if argument.required else f"[{name}]"
    return f"{name}..." if argument.nargs == -1 else name


def _format_option_flags(option: Any) -> str:
    flags = ", ".join([*sorted(option.opts, key=len), *option.secondary_opts])
    if option.is_flag:
        return flags
    value = option.metavar or option.opts[0].lstrip("-").replace("-", "_").upper()
    return f"{flags} <{value}>"


def _format_option_help(option: Any) -> str:
    parts = [option.help or ""]
    if option.required:
        parts.append(r"\[required]")
    elif not option.is_flag and option.default not in (None, (), [], ""):
        parts.append(rf"\[default: {option.default}]")
    if option.envvar:
        parts.append(rf"\[env: {option.envvar}]")
    return " ".join(parts)


def _print_rows(console: Console, rows: Sequence[tuple[str, str]]) -> None:
    """Prints names on the left, and their wrapped help texts on the right."""
    from rich.text import Text  # as in `print_help`

    indent = 4 + max((len(name) for name, _ in rows if len(name) <= _MAX_NAME_LENGTH), default=_MAX_NAME_LENGTH)
    for name, text in rows:
        start = Text(f"  {name}", "bold")
        if len(name) > _MAX_NAME_LENGTH:
            console.print(start)
            start = Text()
        for line in Text.from_markup(text, emoji=False).wrap(console, max(console.width - indent, 20)):
            line.rstrip()
            console.print(Text.assemble(start, " " * (indent - len(start)), line), soft_wrap=True)
            start = Text()
