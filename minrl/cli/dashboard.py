"""The command `minrl dashboard`."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from minrl.cli.notes import PrintedNotes
from minrl.cli.option_groups import with_option_groups
from minrl.cli.options import LocationOptions
from minrl.cli.sources import FoldedImportOptions, find_and_report_sources

DEFAULT_PORT = 8800


@with_option_groups
def dashboard_command(
    sweeps: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[SOURCE]...",
            help="Sources as in `minrl compare`; default: the newest sweep.",
        ),
    ] = None,
    port: Annotated[
        int | None, typer.Option(min=1, max=65535, help="Port; default: 8800 or the next free one.")
    ] = None,
    *,
    location: LocationOptions,
    reading: FoldedImportOptions,
) -> None:
    """Show sweeps in the browser, during and after training.

    [bold]minrl dashboard[/]          the newest sweep
    [bold]minrl dashboard demo[/]     one sweep, or several together
    [bold]minrl dashboard single[/]   trials of `minrl train`

    Open the printed address, which has your token. Ctrl-C stops the
    dashboard, not the training. `minrl report` writes the same page to a file.
    """
    from minrl.api.runs_request import report_import_warnings
    from minrl.core.terminal import open_console
    from minrl.dashboards.documents.session import DashboardSession
    from minrl.dashboards.server import make_dashboard_app
    from minrl.dashboards.serving import listen_on_free_port, serve_with_token

    runs_dir, tracking_uri = location.runs_dir, location.tracking_uri
    sources = find_and_report_sources(
        "dashboard", sweeps or [_find_default_sweep(runs_dir)], reading.to_read_options(), runs_dir, tracking_uri
    )
    session = DashboardSession(sources, runs_dir, tracking_uri)
    report_import_warnings(session.static_runs, PrintedNotes())
    console = open_console()
    session.require_sweeps()
    with listen_on_free_port(port, DEFAULT_PORT) as listener:
        serve_with_token(
            make_dashboard_app(session),
            listener,
            lambda address: console.print(f"{session.title} is shown at {address} (Ctrl-C ends it)", soft_wrap=True),
        )


def _find_default_sweep(runs_dir: Path) -> str:
    """The newest sweep, or the trials of `minrl train` if there is no sweep."""
    from minrl.core.keys import SINGLE
    from minrl.sweeps.planning.ledger import find_newest_sweep, list_sweep_names

    return SINGLE if not list_sweep_names(runs_dir) and (runs_dir / SINGLE).is_dir() else find_newest_sweep(runs_dir)
