"""The command `minrl ui`, which opens MLflow's own interface."""

from pathlib import Path
from typing import Annotated

import typer

from minrl.cli.options import RunsDir, TrackingUri


def ui_command(
    sweep: Annotated[
        str | None, typer.Argument(help="Name of a sweep, its file, or an archive; default: the newest sweep.")
    ] = None,
    runs_dir: RunsDir = Path("runs"),
    tracking_uri: TrackingUri = None,
    port: Annotated[
        int | None, typer.Option(min=1, max=65535, help="Port; default: 5000 or the next free one.")
    ] = None,
) -> None:
    """Open a sweep in MLflow's own interface.

    [bold]minrl ui[/]                       the newest sweep
    [bold]minrl ui demo[/]                  another one
    [bold]minrl ui ablations_asdiv.zip[/]   an included study

    Open the printed address, which has your token. MLflow's Python client takes
    it from MLFLOW_TRACKING_TOKEN. Ctrl-C stops the server.
    """
    from minrl.api.mlflow_ui import show_in_mlflow

    show_in_mlflow(sweep, runs_dir, tracking_uri, port)
