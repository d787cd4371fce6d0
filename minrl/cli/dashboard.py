"""The command `minrl dashboard`."""

from typing import Annotated

import typer

from minrl.cli.notes import PrintedNotes
from minrl.cli.option_groups import with_option_groups
from minrl.cli.options import LocationOptions
from minrl.cli.sources import FoldedImportOptions, build_runs_request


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
    from minrl.api.dashboard import serve_dashboard

    runs = build_runs_request("dashboard", sweeps or (), location, reading.to_read_options())
    serve_dashboard(runs, port, PrintedNotes())
