"""The sources of a command on results, and the options for reading runs of other tools."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Sequence
from functools import wraps
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from minrl.core.terminal import progress_bar

if TYPE_CHECKING:
    from minrl.analysis.imports.opening import ReadOptions, Sources
    from minrl.analysis.runs import Runs

Echo = Callable[..., None]  # like `typer.echo`
SOURCES = (
    "Files or folders of logged runs, study files, [bold]wandb:TEAM/PROJECT[/], an MLflow server, names of sweeps or "
    "imported studies, sweep files, or archives ([bold]toy.zip[/], or [bold]toy.zip:demo[/] for one of its sweeps)."
)
Sweeps = Annotated[list[str], typer.Argument(metavar="SOURCE...", help=SOURCES, show_default=False)]


def _option(field: str, flag: str, kind: Any, metavar: str | None, text: str, **more: Any) -> inspect.Parameter:
    panel = "Reading runs of other tools"
    option = typer.Option(flag, metavar=metavar, help=text, show_default=False, rich_help_panel=panel, **more)
    default = False if kind is bool else None
    return inspect.Parameter(field, inspect.Parameter.KEYWORD_ONLY, default=default, annotation=Annotated[kind, option])


_OPTIONS = (  # named like the fields of `ReadOptions`
    _option("variant", "--variant", str | None, "NAME", "Column, key, parameter or tag with the variant."),
    _option("seed", "--seed", str | None, "NAME", "Column, key, parameter or tag with the seed."),
    _option(
        "pattern",
        "--pattern",
        str | None,
        "TEXT",
        "How runs are named: [bold]'{variant}-s{seed}'[/]; {any} stands for the rest.",
    ),
    _option("axes", "--axis", list[str] | None, "NAME", "Setting that varies in every variant; repeatable."),
    _option("step", "--step", str | None, "NAME", "Column or key with the step."),
    _option("until", "--until", int | None, "STEP", "Leave out later steps.", min=0),
    _option("newest", "--newest", bool, None, "Of several runs with one variant and seed, take the newest."),
    _option("experiment", "--experiment", str | None, "NAME", "Experiment of an MLflow store with several."),
    _option(
        "kind",
        "--kind",
        str | None,
        "KIND",
        "Read only this kind of files, such as wandb, trainer_state, tensorboard or table.",
    ),
    _option("accept_draft", "--accept-draft", bool, None, "The reading is right, although the files allow another."),
)


def with_reading_options(command: Callable[..., None]) -> Callable[..., None]:
    """Replaces the parameter `reading` of a command by the options, and passes their values as `ReadOptions`."""

    @wraps(command)
    def call(*arguments: Any, **given: Any) -> None:
        from minrl.analysis.imports.opening import ReadOptions

        values = {option.name: given.pop(option.name, option.default) for option in _OPTIONS}
        command(*arguments, reading=ReadOptions(**values | {"axes": tuple(values["axes"] or ())}), **given)

    hints = inspect.signature(command, eval_str=True, locals={"ReadOptions": None}).parameters
    parameters = [*(each for name, each in hints.items() if name != "reading"), *_OPTIONS]
    call.__signature__ = inspect.Signature(parameters)  # type: ignore[attr-defined]
    call.__annotations__ = {each.name: each.annotation for each in parameters}
    return call


def found_sources(
    command: str,
    given: Sequence[str],
    reading: ReadOptions,
    runs_dir: Path,
    tracking_uri: str | None,
    to_stderr: bool = False,
    echo: Echo = typer.echo,
    announces: bool = True,
) -> Sources:
    """Calls `find_sources`, and prints how the files were read. to_stderr: the standard output is for programs.

    announces: a draft begins with its question. Otherwise the command shows it, or rejects a draft.
    """
    from minrl.analysis.imports.opening import find_sources

    with progress_bar("reading runs") as progress:
        sources = find_sources(given, runs_dir, tracking_uri, reading, command, progress)
    if announces:
        announce_draft(sources.others, to_stderr, echo)
    print_reading(sources.lines, sources.warnings, to_stderr, echo)
    return sources


def read_runs(
    sources: Sources, metric_keys: Sequence[str], environments: bool = False, echo: Echo = typer.echo
) -> list[Runs]:
    """The runs of all sources. Prints the warnings that imported runs keep."""
    with progress_bar("reading runs") as progress:
        found = sources.runs(metric_keys, progress, environments)
    warn_of_imports(found, echo)
    return found


def announce_draft(sources: Sequence[Runs], to_stderr: bool = False, echo: Echo = typer.echo) -> None:
    from minrl.analysis.runs import drafts

    if first := drafts.heading(sources):
        echo("\n".join([*first, *drafts.descriptions(sources), f"Next: {drafts.advice(sources)}.", ""]), err=to_stderr)


def warn_of_imports(sources: Sequence[Runs], echo: Echo = typer.echo) -> None:
    from minrl.analysis.imports.opening import lasting_warnings

    print_reading((), lasting_warnings(sources), echo=echo)


def print_reading(
    lines: Sequence[str], warnings: Sequence[str], to_stderr: bool = False, echo: Echo = typer.echo
) -> None:
    if lines:
        echo("\n".join([*lines, ""]), err=to_stderr)
    for line in warnings:
        echo(f"warning: {line}", err=True)
