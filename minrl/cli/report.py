"""The command `minrl report`, which writes the dashboard to a file."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from minrl.cli.options import RunsDir, TrackingUri
from minrl.cli.result_options import Baseline
from minrl.cli.sources import Sweeps, announce_draft, found_sources, warn_of_imports, with_reading_options
from minrl.core.files import output_path
from minrl.core.installation import require_full

if TYPE_CHECKING:
    from minrl.analysis.imports.opening import ReadOptions


@with_reading_options
def report_command(
    sweeps: Sweeps,
    out: Annotated[
        Path | None,
        typer.Option(
            parser=output_path,
            metavar="PATH",
            help="Output file; default: in reports/ of the runs folder.",
            show_default=False,
        ),
    ] = None,
    log: Annotated[
        bool, typer.Option("--log", help="Also store the page, and the output of `minrl figures`, in MLflow.")
    ] = False,
    accept_differences: Annotated[
        bool,
        typer.Option("--accept-differences", help="Allow runs that differ in more than a claim names."),
    ] = False,
    against: Baseline = None,
    metric: Annotated[
        list[str] | None,
        typer.Option(help="Compare this metric; repeatable. The first one is the main result.", show_default=False),
    ] = None,
    runs_dir: RunsDir = Path("runs"),
    tracking_uri: TrackingUri = None,
    *,
    reading: ReadOptions,
) -> None:
    """Write the dashboard of one or more sweeps as one HTML file.

    [bold]minrl report demo[/]
    [bold]minrl report results/ --against old --metric reward[/]
    [bold]minrl report paper_ablation positive_only --out both.html[/]

    Several sources are pooled. The file opens without a network.
    """
    from minrl.core.errors import ConfigError
    from minrl.dashboards.documents.session import Session
    from minrl.dashboards.report import report_file, write_page

    if log:
        require_full("minrl report --log")
    sources = found_sources("report", sweeps, replace(reading, metrics=tuple(metric or ())), runs_dir, tracking_uri)
    shown = Session(sources, runs_dir, tracking_uri, accept_differences, against, metric or ())
    if log and len(shown.stored) < len(sweeps):
        raise ConfigError("--log: archives and files have no run in MLflow; name sweeps alone, or leave --log out")
    announce_draft(shown.fixed[: len(shown.fixed) - len(sources.others)])
    warn_of_imports(shown.fixed)
    path = report_file(shown, out)
    write_page(shown, path)
    typer.echo(str(path))
    if log:
        from minrl.trainer.tracking.parent import attach  # only here, because importing MLflow takes seconds

        for sweep in shown.stored:
            attach(shown.tracking_uri, sweep, [path])
            attach(shown.tracking_uri, sweep, sorted((runs_dir / sweep / "figures").glob("*.png")), "figures")
