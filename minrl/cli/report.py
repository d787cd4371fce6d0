"""The command `minrl report`, which writes the dashboard to a file."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from minrl.cli.notes import PrintedNotes
from minrl.cli.option_groups import with_option_groups
from minrl.cli.options import LocationOptions, make_out_option
from minrl.cli.result_options import MainResultOptions
from minrl.cli.sources import FoldedImportOptions, SourcesArgument, find_and_report_sources
from minrl.core.installation import require_full_install


@with_option_groups
def report_command(
    sweeps: SourcesArgument,
    out: Annotated[Path | None, make_out_option("Output file; default: in reports/ of the runs folder.")] = None,
    log: Annotated[
        bool, typer.Option("--log", help="Also store the page, and the output of `minrl figures`, in MLflow.")
    ] = False,
    *,
    main_result: MainResultOptions,
    location: LocationOptions,
    reading: FoldedImportOptions,
) -> None:
    """Write the dashboard of one or more sweeps as one HTML file.

    [bold]minrl report demo[/]
    [bold]minrl report results/ --against old --metric reward[/]
    [bold]minrl report tiny.zip:paper_ablation tiny.zip:positive_only --out both.html[/]

    Several sources are pooled. The file opens without a network.
    """
    from minrl.api.runs_request import report_import_warnings
    from minrl.core.errors import ConfigError
    from minrl.dashboards.documents.session import DashboardSession
    from minrl.dashboards.report import choose_report_path, write_html_report

    if log:
        require_full_install("minrl report --log")
    runs_dir = location.runs_dir
    tracking_uri = location.tracking_uri
    metrics = main_result.metric or ()
    sources = find_and_report_sources("report", sweeps, reading.to_read_options(metrics), runs_dir, tracking_uri)
    session = DashboardSession(
        sources, runs_dir, tracking_uri, main_result.accept_differences, main_result.against, metrics
    )
    if log and len(session.live_sweep_names) < len(sweeps):
        raise ConfigError("--log: archives and files have no run in MLflow; name sweeps alone, or leave --log out")
    notes = PrintedNotes()
    notes.add_draft(session.static_runs[: len(session.static_runs) - len(sources.others)])
    report_import_warnings(session.static_runs, notes)
    path = choose_report_path(session, out)
    write_html_report(session, path)
    typer.echo(str(path))
    if log:
        # Imported here, because importing MLflow takes seconds.
        from minrl.trainer.records.tracking.parent import log_sweep_artifacts

        for sweep in session.live_sweep_names:
            log_sweep_artifacts(session.tracking_uri, sweep, [path], sweep_dir=runs_dir / sweep)
            log_sweep_artifacts(
                session.tracking_uri,
                sweep,
                sorted((runs_dir / sweep / "figures").glob("*.png")),
                "figures",
                runs_dir / sweep,
            )
