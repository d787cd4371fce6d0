"""The command `minrl report`, which writes the dashboard to a file."""

from pathlib import Path
from typing import Annotated

import typer

from minrl.cli.notes import PrintedNotes
from minrl.cli.option_groups import with_option_groups
from minrl.cli.options import LocationOptions, make_out_option
from minrl.cli.result_options import MainResultOptions
from minrl.cli.sources import FoldedImportOptions, SourcesArgument, build_runs_request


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
    from minrl.api.reporting import write_report

    metrics = main_result.metric or ()
    runs = build_runs_request("report", sweeps, location, reading.to_read_options(metrics))
    write_report(runs, out, main_result.against, metrics, main_result.accept_differences, log, PrintedNotes())
