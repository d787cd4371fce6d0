"""The command `minrl claims`."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from minrl.cli.notes import PrintedNotes
from minrl.cli.option_groups import options_to_kwargs, with_option_groups
from minrl.cli.options import LocationOptions, make_out_option
from minrl.cli.result_options import AsJson, RunSelectionFlags
from minrl.cli.sources import FoldedImportOptions, SourcesArgument, build_runs_request
from minrl.core.commands import format_cli_command
from minrl.core.terminal import open_console

if TYPE_CHECKING:
    from minrl.analysis.claims.verdicts import ClaimVerdict
    from minrl.api.claim_tests import ClaimResults

Out = Annotated[Path | None, make_out_option("Output folder; default: in claims/ of the runs folder.")]
Check = Annotated[
    str | None,
    typer.Option(metavar="FILE", help="Check this claims file before training: which trials does it need?"),
]
Details = Annotated[
    bool, typer.Option("--details", help="Print every test of each claim, with its notes, and the files.")
]


@dataclass(frozen=True)
class ClaimOptions:
    """Which claims to test."""

    claims: Annotated[
        str | None,
        typer.Option(
            help="Claims file, or name of a built-in one; default: the one with the sweep's name, or the 17 claims of "
            "arXiv 2504.11343."
        ),
    ] = None
    evaluation: Annotated[
        str | None,
        typer.Option(metavar="NAME", help="Test on this added benchmark; default: the planned one."),
    ] = None
    about: Annotated[
        str | None,
        typer.Option(
            help="Scope of verdicts: [bold]bases[/] (these base models) or [bold]recipe[/] (any base model trained "
            "the same way). Default: recipe if there are enough base models."
        ),
    ] = None
    confirm: Annotated[
        str | None,
        typer.Option(
            metavar="CLAIMS",
            help="Test only these claims, e.g. 3,6, without correction for the others. Valid only if you chose them "
            "before you trained these runs.",
        ),
    ] = None


@with_option_groups
def claims_command(
    sweeps: SourcesArgument = (),  # type: ignore[assignment]  # typer passes a list; checking a file needs no sweeps
    out: Out = None,
    *,
    claims: ClaimOptions,
    check: Check = None,
    selection: RunSelectionFlags,
    details: Details = False,
    as_json: AsJson = False,
    location: LocationOptions,
    reading: FoldedImportOptions,
) -> None:
    """Test claims about methods on your runs.

    [bold]minrl claims ablations_asdiv.zip[/]                  claims of arXiv 2504.11343
    [bold]minrl claims my_ablation --claims mine.yaml[/]       your claims
    [bold]minrl claims results/ --claims mine.yaml[/]          on logs of another trainer
    [bold]minrl claims papers.zip:negative_samples[/]          claims of the paper that this sweep tests
    [bold]minrl claims my_ablation.yaml --check mine.yaml[/]   does the sweep have the trials for them?

    Prints yes, no or unclear for each tested claim. --details and the files
    claims.html, .md, .csv and .json have every test, and the full verdicts.
    """
    from minrl.analysis.publication.verdicts.terminal import render_next_step, render_verdict_overview
    from minrl.api.commands import ClaimsRequest, print_trials_for_claims, run_claims
    from minrl.api.json_files import format_result_json

    runs = build_runs_request("claims", sweeps, location, reading.to_read_options())
    request = ClaimsRequest(runs=runs, out=out, as_json=as_json, **options_to_kwargs(claims, selection))
    if check is not None:
        print_trials_for_claims(check, request)
        return
    is_brief = not (as_json or details)
    console = open_console()
    with PrintedNotes(are_held=is_brief, to_stderr=as_json) as notes:
        results, incomplete_lines = run_claims(request, notes)
        verdicts = _add_location_to_commands(results.verdicts, location)
        if as_json:
            typer.echo(format_result_json(results), nl=False)
        elif details:
            _print_details(results, verdicts)
        else:
            console.print(render_verdict_overview(verdicts, console.width), soft_wrap=True)
        for line in incomplete_lines:
            notes.add(line)
    details_hint = "More: --details" if is_brief else ""
    if not as_json and (next_step := render_next_step(verdicts, details_hint)):
        console.print(next_step, soft_wrap=True)
    paths = results.save(out)
    if not is_brief or out is not None:
        _print_paths(paths, to_stderr=as_json)


def _add_location_to_commands(verdicts: Sequence[ClaimVerdict], location: LocationOptions) -> list[ClaimVerdict]:
    """Adds the user's runs folder and MLflow store to the commands that the verdicts suggest."""
    from minrl.analysis.claims.commands import CommandSequence, SuggestedCommand

    def add_location(commands: CommandSequence) -> CommandSequence:
        steps = [
            SuggestedCommand(
                format_cli_command(line.removeprefix("minrl "), location.runs_dir, location.tracking_uri), seconds
            )
            for line, seconds in commands.steps
        ]
        return CommandSequence(steps, commands.before)

    return [
        replace(verdict, more_seeds=add_location(verdict.more_seeds)) if verdict.more_seeds else verdict
        for verdict in verdicts
    ]


def _print_details(results: ClaimResults, with_location: Sequence[ClaimVerdict]) -> None:
    from minrl.analysis.claims.sensitivity import build_sensitivity_tables
    from minrl.analysis.publication.verdicts.terminal import format_verdict_legend, render_verdict_table

    console = open_console()
    console.print(results.catalogue.title, style="bold")
    console.print(render_verdict_table(with_location, console.width), "", crop=False)
    for table in build_sensitivity_tables(results.verdicts, results.catalogue):
        console.print(table, "", sep="\n")
    console.print(format_verdict_legend(results.verdicts), style="dim")


def _print_paths(paths: Sequence[Path], to_stderr: bool) -> None:
    """Prints the paths on one line on a terminal, and one per line otherwise."""
    first, *others = paths
    short = f"{first} (also {', '.join(path.suffix for path in others)})"
    typer.echo(short if sys.stdout.isatty() else "\n".join(map(str, paths)), err=to_stderr)
