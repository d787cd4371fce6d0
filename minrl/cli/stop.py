"""The command `minrl stop`."""

from pathlib import Path
from typing import Annotated

import typer

from minrl.cli.options import RunsDir, StoredSweep, SubmittedAt

DEFAULT_STOP_REASON = "requested by the user"


def stop_command(
    sweep: Annotated[list[str], typer.Argument(help="Names of sweeps.")],
    trial: Annotated[
        list[str] | None, typer.Option(metavar="NAME", help="Stop only this trial, e.g. grpo-seed0; repeatable.")
    ] = None,
    variants: Annotated[
        list[str] | None,
        typer.Option("--variants", "--variant", metavar="NAMES", help="Stop only these variants, e.g. grpo,raftpp."),
    ] = None,
    reason: Annotated[str, typer.Option(metavar="TEXT", help="Shown next to the stopped trial.")] = DEFAULT_STOP_REASON,
    undo: Annotated[bool, typer.Option("--undo", help="Let stopped trials continue.")] = False,
    runs_dir: RunsDir = Path("runs"),
    address: SubmittedAt = None,
    storage: StoredSweep = None,
) -> None:
    """Stop sweeps, variants or trials.

    [bold]minrl stop my_ablation[/]                               the sweep, or all its workers
    [bold]minrl stop my_ablation --address http://head:8265[/]    a submitted sweep
    [bold]minrl stop my_ablation --variants fast --trial grpo-seed0[/]
    [bold]minrl stop my_ablation --trial grpo-seed0 --undo[/]

    A stopped sweep saves checkpoints: run it again to resume.

    A stopped trial finishes its step, and its model is saved and evaluated. It
    starts again only with --undo, and comparisons count it as failed. To drop a
    variant without that, remove it from the file and run the sweep again.
    """
    from minrl.api.remote_control import stop_sweeps_or_trials

    labels = [label.strip() for text in variants or () for label in text.split(",")]
    if exit_code := stop_sweeps_or_trials(sweep, trial or [], labels, reason, undo, runs_dir, address, storage):
        raise typer.Exit(exit_code)
