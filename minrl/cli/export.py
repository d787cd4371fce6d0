"""The command `minrl export`."""

from typing import Annotated

import typer

from minrl.cli.notes import PrintedNotes
from minrl.cli.option_groups import with_option_groups
from minrl.cli.options import LocationOptions
from minrl.cli.sources import FoldedImportOptions, build_runs_request


@with_option_groups
def export_command(
    given: Annotated[
        list[str],
        typer.Argument(
            metavar="SOURCE... FILE",
            help="Sources as in `minrl compare`, then the archive to write, [bold]<name>.zip[/].",
        ),
    ],
    keys: Annotated[
        str | None,
        typer.Option(
            help="Metrics to include, as patterns: [bold]'rollout/*,reward/*'[/]; default: all but timing_s/*."
        ),
    ] = None,
    samples: Annotated[
        bool, typer.Option("--samples", help="Include responses, which makes the archive much larger.")
    ] = False,
    logs: Annotated[bool, typer.Option("--logs", help="Include the trials' logs, which may hold secrets.")] = False,
    code: Annotated[bool, typer.Option("--code", help="Include the submitted code, which may hold secrets.")] = False,
    weights: Annotated[
        bool,
        typer.Option("--weights", help="Include the models of the compared trials, so that others can evaluate them."),
    ] = False,
    force: Annotated[bool, typer.Option("--force", help="Replace the archive if it exists.")] = False,
    *,
    location: LocationOptions,
    reading: FoldedImportOptions,
) -> None:
    """Write sweeps to one archive, to share or keep.

    [bold]minrl export demo demo.zip[/]
    [bold]minrl export demo my_ablation both.zip[/]

    Commands accept the archive in place of a sweep. It has the settings and
    metrics of all trials as Parquet, package versions, commits and checksums.
    """
    from minrl.api.exporting import export_and_report

    *sources, archive_name = given
    patterns = None if keys is None else [pattern.strip() for pattern in keys.split(",") if pattern.strip()]
    runs = build_runs_request("export", sources, location, reading.to_read_options())
    export_and_report(
        runs,
        archive_name,
        patterns,
        PrintedNotes(),
        samples=samples,
        logs=logs,
        code=code,
        weights=weights,
        force=force,
    )
