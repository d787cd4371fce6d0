"""The commands `minrl doctor` and `minrl sync`."""

from pathlib import Path
from typing import Annotated

import typer

from minrl.api.mlflow_pages import write_mlflow_pages
from minrl.cli.options import RunsDir, TrackingUri
from minrl.core.files import parse_runs_dir


def doctor_command(
    runs: Annotated[
        Path | None,
        typer.Argument(parser=parse_runs_dir, metavar="[RUNS]", help="Runs folder."),
    ] = None,
    fix: Annotated[bool, typer.Option("--fix", help="Apply the suggested repairs.")] = False,
    remove_retired: Annotated[
        list[str] | None, typer.Option(metavar="SWEEP", help="Delete the retired trials of this sweep; repeatable.")
    ] = None,
    remove_weights: Annotated[
        str | None, typer.Option(metavar="SWEEP", help="Delete the models and checkpoints of its finished trials.")
    ] = None,
    variant: Annotated[
        list[str] | None, typer.Option(metavar="NAME", help="With --remove-weights: only this variant; repeatable.")
    ] = None,
    runs_dir: RunsDir = Path("runs"),
    tracking_uri: TrackingUri = None,
) -> None:
    """Find corrupted, missing and unfinished files, or free disk space.

    [bold]minrl doctor[/]                         list problems and suggested repairs
    [bold]minrl doctor --fix[/]                   apply the repairs
    [bold]minrl doctor --remove-weights demo[/]   free disk space, and keep the scores

    Reads every file, and compares MLflow's store with the trial folders.
    --fix restores records from their copies, and moves corrupted files aside.
    It deletes only temporary files, and finished trials stay finished.

    Also lists retired trials, which a sweep file no longer has. They are no
    problem, and --fix keeps them.

    --remove-weights and --remove-retired work on a full disk. Without --fix,
    they check no files.

    Exit codes: 0 no problems left, 1 problems found.
    """
    from minrl.api.repairing import run_doctor

    if exit_code := run_doctor(
        runs or runs_dir, tracking_uri, fix, remove_retired or [], remove_weights, variant or []
    ):
        raise typer.Exit(exit_code)


def sync_command(
    sweeps: Annotated[
        list[str] | None, typer.Argument(metavar="[SWEEP]...", help="Sweeps or archives; default: all sweeps.")
    ] = None,
    policy: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME", help="Also store the models of this variant or run in MLflow; repeatable."),
    ] = None,
    runs_dir: RunsDir = Path("runs"),
    tracking_uri: TrackingUri = None,
) -> None:
    """Send missing metrics and files of finished trials to MLflow.

    [bold]minrl sync[/]                                 all sweeps and trials of `minrl train`
    [bold]minrl sync demo[/]                            one sweep
    [bold]minrl sync demo --policy reinforce[/]         also store trained models
    [bold]minrl sync demo --policy reinforce-seed2[/]   or only one

    Use it after MLflow's store was unreachable, lost or restored from a backup.
    Nothing is stored twice.

    Exit codes: 0 complete, 1 something is still missing, 2 invalid input.
    """
    from minrl.core.addresses import default_tracking_uri
    from minrl.core.terminal import open_console
    from minrl.sweeps.running.repair.syncing import sync_to_mlflow

    exit_code = sync_to_mlflow(
        sweeps or (),
        runs_dir,
        tracking_uri or default_tracking_uri(runs_dir),
        open_console(),
        policy or (),
        write_mlflow_pages,
    )
    if exit_code:
        raise typer.Exit(exit_code)
