"""`minrl dashboard`: serves the dashboard until Ctrl-C."""

from dataclasses import replace
from pathlib import Path

from minrl.api.notes import NoteLogger
from minrl.api.runs_request import RunsRequest, report_how_files_were_read, report_import_warnings
from minrl.core.keys import SINGLE
from minrl.core.terminal import open_console
from minrl.dashboards.documents.session import DashboardSession
from minrl.dashboards.server import make_dashboard_app
from minrl.dashboards.serving import listen_on_free_port, serve_with_token
from minrl.sweeps.planning.ledger import find_newest_sweep, list_sweep_names

DEFAULT_PORT = 8800


def serve_dashboard(runs: RunsRequest, port: int | None, notes: NoteLogger) -> None:
    """Prints the address. If `runs` names no source, the dashboard shows the default sweep."""
    if not runs.names:
        runs = replace(runs, names=[find_default_sweep(runs.runs_dir)])
    sources = runs.find(notes)
    report_how_files_were_read(sources, notes)
    session = DashboardSession(sources, runs.runs_dir, runs.tracking_uri)
    report_import_warnings(session.static_runs, notes)
    session.require_sweeps()

    def announce(address: str) -> None:
        open_console().print(f"{session.title} is shown at {address} (Ctrl-C ends it)", soft_wrap=True)

    with listen_on_free_port(port, DEFAULT_PORT) as listener:
        serve_with_token(make_dashboard_app(session), listener, announce)


def find_default_sweep(runs_dir: Path) -> str:
    """The newest sweep, or the trials of `minrl train` if there is no sweep."""
    if not list_sweep_names(runs_dir) and (runs_dir / SINGLE).is_dir():
        return SINGLE
    return find_newest_sweep(runs_dir)
