"""The command `minrl claims`."""

from __future__ import annotations

import sys
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from minrl.analysis.measures.x_axis import XAxis
from minrl.cli.notes import Notes
from minrl.cli.options import RunsDir, TrackingUri
from minrl.cli.result_options import AsJson, Budget, OnlySeeds, Unpaired, warn_if_incomplete, with_seeds
from minrl.cli.sources import Sweeps, found_sources, read_runs, with_reading_options
from minrl.core.commands import with_commands
from minrl.core.files import output_path

if TYPE_CHECKING:
    from minrl.analysis.imports.opening import ReadOptions


@with_reading_options
def claims_command(
    sweeps: Sweeps = (),  # type: ignore[assignment]  # typer passes a list; checking a file needs no sweeps
    out: Annotated[
        Path | None,
        typer.Option(
            parser=output_path,
            metavar="PATH",
            help="Output folder; default: in claims/ of the runs folder.",
            show_default=False,
        ),
    ] = None,
    claims: Annotated[
        str | None,
        typer.Option(
            help="Claims file, or name of a built-in one; default: the one with the sweep's name, or the 17 claims of "
            "arXiv 2504.11343.",
            show_default=False,
        ),
    ] = None,
    check: Annotated[
        str | None,
        typer.Option(
            metavar="FILE",
            help="Check this claims file before training: which trials does it need?",
            show_default=False,
        ),
    ] = None,
    about: Annotated[
        str | None,
        typer.Option(
            help="Scope of verdicts: [bold]bases[/] (these base models) or [bold]recipe[/] (any base model trained "
            "the same way). Default: recipe if there are enough base models.",
            show_default=False,
        ),
    ] = None,
    budget: Budget = XAxis.step,
    only_seeds: OnlySeeds = None,
    confirm: Annotated[
        str | None,
        typer.Option(
            metavar="CLAIMS",
            help="Test only these claims, e.g. 3,6, without correction for the others. Valid only if you chose them "
            "before you trained these runs.",
            show_default=False,
        ),
    ] = None,
    unpaired: Unpaired = False,
    accept_differences: Annotated[
        bool,
        typer.Option("--accept-differences", help="Allow runs that differ in more than a claim names."),
    ] = False,
    details: Annotated[
        bool, typer.Option("--details", help="Print every test of each claim, with its notes, and the files.")
    ] = False,
    as_json: AsJson = False,
    runs_dir: RunsDir = Path("runs"),
    tracking_uri: TrackingUri = None,
    *,
    reading: ReadOptions,
) -> None:
    """Test claims about methods on your runs.

    [bold]minrl claims paper_ablation positive_only[/]   claims of arXiv 2504.11343
    [bold]minrl claims my_sweep --claims mine.yaml[/]    your own claims
    [bold]minrl claims results/ --claims mine.yaml[/]    on logs of another trainer
    [bold]minrl claims negative_samples[/]               claims of the paper that this sweep tests
    [bold]minrl claims --check mine.yaml[/]              which trials a claims file needs

    Prints yes, no or unclear for each tested claim. --details and the files
    claims.html, .md, .csv and .json have every test, and the full verdicts.
    """
    from minrl.core import keys
    from minrl.core.errors import ConfigError
    from minrl.core.terminal import open_console

    if check is not None and as_json:
        raise ConfigError("--json needs verdicts, and --check makes none: leave one of them out")
    if check is not None and reading != type(reading)():
        raise ConfigError("--check reads no runs: leave out the options for reading runs")
    if check is not None:
        from minrl.sweeps.claims.claimed import print_asked

        print_asked(check, sweeps, runs_dir, open_console())
        return
    if not sweeps:
        raise ConfigError("name the sweeps to test, as in `minrl claims demo`")
    from minrl.analysis.claims.declared import claim_ids
    from minrl.analysis.claims.judge import scope_named, verdicts_on
    from minrl.analysis.claims.reading import find_claims, load_claims
    from minrl.analysis.claims.sensitivity import values_tables
    from minrl.analysis.measures.endpoints import KEY_PATTERNS
    from minrl.analysis.measures.spent import SPENT
    from minrl.analysis.publication.verdicts.files import as_json as verdicts_as_json
    from minrl.analysis.publication.verdicts.files import write
    from minrl.analysis.publication.verdicts.terminal import closing, legend, overview, terminal_table

    if out is not None and out.exists() and not out.is_dir():
        raise ConfigError(f"{out} is a file: give a folder to write to")
    scope = scope_named(about)
    given = None if claims is None else load_claims(find_claims(claims))
    is_brief, console = not (as_json or details), open_console()
    with Notes(are_held=is_brief) as notes:
        say = notes.add
        sources = found_sources("claims", sweeps, reading, runs_dir, tracking_uri, as_json, say, announces=False)
        metrics = (*KEY_PATTERNS, *SPENT, f"{keys.TIMING}/*", *(given.metrics if given else ()))
        found = read_runs(sources, metrics, echo=say)
        # The default file depends on the sweep's name, which an archive or a sweep file contains.
        catalogue = (given or load_claims(find_claims(None, [runs.sweep for runs in found]))).at_budget(budget)
        ids = None if confirm is None else claim_ids(confirm, "--confirm")
        chosen = with_seeds(found, only_seeds)
        verdicts = verdicts_on(chosen, catalogue, accept_differences, scope, ids, unpaired, is_thorough=True)
        here = [
            replace(each, more_seeds=each.more_seeds and with_commands(each.more_seeds, runs_dir, tracking_uri))
            for each in verdicts
        ]
        if is_brief:
            console.print(overview(here, console.width), soft_wrap=True)
    if as_json:
        typer.echo(verdicts_as_json(verdicts), nl=False)
    elif details:
        console.print(catalogue.title, style="bold")
        console.print(terminal_table(here, console.width), "", crop=False)
        for table in values_tables(verdicts, catalogue):
            console.print(table, "", sep="\n")
        console.print(legend(verdicts), style="dim")
    for runs in found:
        warn_if_incomplete(runs, to_stderr=as_json)
    if not as_json and (last := closing(here, "More: --details" * is_brief)):
        console.print(last, soft_wrap=True)
    first, *others = write(verdicts, catalogue.title, out or runs_dir / "claims" / sources.label)
    if is_brief and out is None:
        return
    short = f"{first} (also {', '.join(path.suffix for path in others)})"  # programs get a line for each file
    typer.echo(short if sys.stdout.isatty() else "\n".join(map(str, (first, *others))), err=as_json)
