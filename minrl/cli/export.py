"""The command `minrl export`."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from minrl.cli.options import RunsDir, TrackingUri
from minrl.cli.result_options import warn_if_incomplete
from minrl.cli.sources import found_sources, read_runs, with_reading_options
from minrl.core.errors import ConfigError
from minrl.core.files import local_path

if TYPE_CHECKING:
    from minrl.analysis.imports.opening import ReadOptions


@with_reading_options
def export_command(
    given: Annotated[
        list[str],
        typer.Argument(
            metavar="SOURCE... FILE",
            help="Sources as in `minrl compare`, then the archive to write, [bold]<name>.zip[/].",
            show_default=False,
        ),
    ],
    keys: Annotated[
        str | None,
        typer.Option(
            help="Metrics to include, as patterns: [bold]'rollout/*,reward/*'[/]; default: all but timing_s/*.",
            show_default=False,
        ),
    ] = None,
    samples: Annotated[
        bool, typer.Option("--samples", help="Include responses, which makes the archive much larger.")
    ] = False,
    force: Annotated[bool, typer.Option("--force", help="Replace the archive if it exists.")] = False,
    runs_dir: RunsDir = Path("runs"),
    tracking_uri: TrackingUri = None,
    *,
    reading: ReadOptions,
) -> None:
    """Write sweeps to one archive, to share or keep.

    [bold]minrl export demo demo.zip[/]
    [bold]minrl export paper_ablation positive_only toy.zip[/]

    Commands accept the archive in place of a sweep. It has the settings and
    metrics of all trials as Parquet, package versions, commits and checksums.
    """
    from minrl.analysis.runs import ALL_KEYS
    from minrl.analysis.runs.archive import ENDING
    from minrl.api.study import Study, check_archive

    *sources, last = given
    target = local_path(last, "FILE")
    if target.suffix != ENDING or not sources:
        example = " ".join([*given, f"{Path(given[0]).stem}{ENDING}"])
        raise ConfigError(f"the archive to write is named last: minrl export {example}")
    check_archive(target, force)  # before the runs are read
    patterns = None if keys is None else [each.strip() for each in keys.split(",") if each.strip()]
    named = found_sources("export", sources, reading, runs_dir, tracking_uri)
    found = read_runs(named, ALL_KEYS, environments=True)
    manifest = Study(found).export(target, keys=patterns, samples=samples, force=force)
    for runs in found:
        warn_if_incomplete(runs)
    for entry in manifest["sweeps"]:
        typer.echo(f"{entry['name']}: {entry['trials']} trials, {entry['points']:,} points")
    typer.echo(f"{target} ({target.stat().st_size / 1e6:.2f} MB)")
