"""The commands `minrl status` and `minrl note`."""

from pathlib import Path
from typing import Annotated

import typer

from minrl.cli.options import RunsDir, StoredSweep, TrackingUri


def status_command(
    sweep: Annotated[str | None, typer.Argument(help="Name of a sweep, or an archive; default: all.")] = None,
    trials: Annotated[bool, typer.Option("--trials", help="Show each trial, with entropy, KL and time left.")] = False,
    watch: Annotated[
        bool, typer.Option("--watch", help="Update until the sweep ends. Ctrl-C does not stop the sweep.")
    ] = False,
    as_json: Annotated[bool, typer.Option("--json", help="Print trials as JSON.")] = False,
    runs_dir: RunsDir = Path("runs"),
    address: Annotated[
        str | None, typer.Option(help="Ray cluster of a submitted sweep, e.g. http://HEAD:8265.")
    ] = None,
    storage: StoredSweep = None,
    tracking_uri: TrackingUri = None,
) -> None:
    """Show which trials are planned, running, done or failed.

    [bold]minrl status[/]                 all sweeps with their notes, newest first
    [bold]minrl status demo[/]            variants x seeds
    [bold]minrl status demo --trials[/]   one line for each trial and submission
    [bold]minrl status demo --watch[/]    updates while the sweep runs

    With --storage, the records of the trials are first copied to the runs folder.
    A sweep that the runs folder lacks is read from --tracking-uri.
    """
    from minrl.api.status import StatusRequest, print_status

    request = StatusRequest(sweep, trials, watch, as_json, runs_dir, address, storage, tracking_uri)
    if exit_code := print_status(request):
        raise typer.Exit(exit_code)


def note_command(
    sweep: Annotated[str, typer.Argument(help="Name of a sweep.")],
    text: Annotated[str | None, typer.Argument(help="Text of the note; without it, shows the notes.")] = None,
    runs_dir: RunsDir = Path("runs"),
    tracking_uri: TrackingUri = None,
) -> None:
    """Add a note to a sweep, or show its notes.

    [bold]minrl note demo "Reinforce drifts after 20 steps"[/]
    [bold]minrl note demo[/]

    `minrl status`, the dashboard and MLflow show notes. They are in notes.md in
    the sweep's folder, which you can edit.
    """
    from minrl.sweeps.planning.ledger import require_sweep
    from minrl.sweeps.progress.history import add_note, read_notes, send_notes_to_mlflow

    folder = runs_dir / require_sweep(sweep, runs_dir)
    if text is not None:
        add_note(folder, text)
        send_notes_to_mlflow(folder, tracking_uri)
    for note in read_notes(folder):
        print(note)
