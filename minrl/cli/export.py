"""The command `minrl export`."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from minrl.cli.notes import PrintedNotes
from minrl.cli.option_groups import with_option_groups
from minrl.cli.options import LocationOptions
from minrl.cli.sources import FoldedImportOptions, find_and_report_sources
from minrl.core.errors import ConfigError
from minrl.core.files import parse_user_path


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
    from minrl.analysis.runs import ALL_KEYS
    from minrl.analysis.runs.archive import ARCHIVE_SUFFIX
    from minrl.api.runs_request import describe_incomplete_sweeps, read_runs
    from minrl.api.study import Study, check_archive_path

    *sources, archive_name = given
    target = parse_user_path(archive_name, "FILE")
    if target.suffix != ARCHIVE_SUFFIX or not sources:
        example = " ".join([*given, f"{Path(given[0]).stem}{ARCHIVE_SUFFIX}"])
        raise ConfigError(f"the archive to write is named last: minrl export {example}")
    check_archive_path(target, force)  # before the runs are read
    patterns = None if keys is None else [pattern.strip() for pattern in keys.split(",") if pattern.strip()]
    resolved_sources = find_and_report_sources(
        "export", sources, reading.to_read_options(), location.runs_dir, location.tracking_uri
    )
    sweeps = read_runs(resolved_sources, ALL_KEYS, PrintedNotes(), environments=True)
    manifest = Study(sweeps).export(target, keys=patterns, samples=samples, force=force, logs=logs, code=code)
    for line in describe_incomplete_sweeps(sweeps):
        typer.echo(line)
    for entry in manifest["sweeps"]:
        typer.echo(f"{entry['name']}: {entry['trials']} trials, {entry['points']:,} points")
    typer.echo(f"{target} ({target.stat().st_size / 1e6:.2f} MB)")
