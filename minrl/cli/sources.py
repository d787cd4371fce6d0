"""The sources of a command on results, and the options for reading runs of other tools."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, Any

import typer

from minrl.cli.help import LOGS_HEADING, LOGS_HELP_FLAG, print_help
from minrl.cli.option_groups import options_to_kwargs
from minrl.cli.options import LocationOptions

if TYPE_CHECKING:
    from minrl.analysis.runs.read_options import ReadOptions
    from minrl.api.runs_request import RunsRequest

SOURCES_HELP = (
    "Files or folders of logged runs, study files, [bold]wandb:TEAM/PROJECT[/], an MLflow server, names of sweeps or "
    "imported studies, sweep files, or archives ([bold]toy.zip[/], or [bold]toy.zip:demo[/] for one of its sweeps)."
)
SourcesArgument = Annotated[list[str], typer.Argument(metavar="SOURCE...", help=SOURCES_HELP)]


def _make_import_option(flag: str, metavar: str | None, help_text: str, **kwargs: Any) -> Any:
    return typer.Option(flag, metavar=metavar, help=help_text, rich_help_panel=LOGS_HEADING, **kwargs)


@dataclass(frozen=True)
class LogImportOptions:
    """How to read the files of other tools. The fields are named like those of `ReadOptions`."""

    variant: Annotated[
        str | None, _make_import_option("--variant", "NAME", "Column, key, parameter or tag with the variant.")
    ] = None
    seed: Annotated[
        str | None, _make_import_option("--seed", "NAME", "Column, key, parameter or tag with the seed.")
    ] = None
    pattern: Annotated[
        str | None,
        _make_import_option(
            "--pattern", "TEXT", "How runs are named: [bold]'{variant}-s{seed}'[/]; {any} stands for the rest."
        ),
    ] = None
    axes: Annotated[
        list[str] | None, _make_import_option("--axis", "NAME", "Setting that varies in every variant; repeatable.")
    ] = None
    step: Annotated[str | None, _make_import_option("--step", "NAME", "Column or key with the step.")] = None
    until: Annotated[int | None, _make_import_option("--until", "STEP", "Leave out later steps.", min=0)] = None
    newest: Annotated[
        bool, _make_import_option("--newest", None, "Of several runs with one variant and seed, take the newest.")
    ] = False
    experiment: Annotated[
        str | None, _make_import_option("--experiment", "NAME", "Experiment of an MLflow store with several.")
    ] = None
    kind: Annotated[
        str | None,
        _make_import_option(
            "--kind", "KIND", "Read only this kind of files, such as wandb, trainer_state, tensorboard or table."
        ),
    ] = None
    accept_draft: Annotated[
        bool, _make_import_option("--accept-draft", None, "The reading is right, although the files allow another.")
    ] = False

    def to_read_options(self, metrics: Sequence[str] | None = None) -> ReadOptions:
        """Converts these options. The columns in `metrics` (--metric) are read as metrics, whatever their names."""
        from minrl.analysis.runs.read_options import ReadOptions

        options = options_to_kwargs(self)
        options |= {"axes": tuple(self.axes or ()), "metrics": tuple(metrics or ())}
        return ReadOptions(**options)


def _print_help_with_logs(context: typer.Context, is_requested: bool | None) -> None:
    if is_requested:
        print_help(context.command, context, shows_logs=True)
        raise typer.Exit


@dataclass(frozen=True)
class FoldedImportOptions(LogImportOptions):
    """The same options for commands that mostly read sweeps. Their help lists them only on request."""

    help_logs: Annotated[
        bool | None,
        typer.Option(
            LOGS_HELP_FLAG,
            is_eager=True,
            callback=_print_help_with_logs,
            help="Also show the options for reading the logs of other tools.",
        ),
    ] = None


def build_runs_request(
    command: str, names: Sequence[str], location: LocationOptions, options: ReadOptions
) -> RunsRequest:
    from minrl.api.runs_request import RunsRequest

    return RunsRequest(command, names, location.runs_dir, location.tracking_uri, options)
