"""The command `minrl stop`."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from minrl.cli.options import RunsDir, StoredSweep

DEFAULT_STOP_REASON = "requested by the user"


def stop_command(
    sweep: Annotated[str, typer.Argument(help="Name of the sweep.")],
    trial: Annotated[str | None, typer.Option(metavar="NAME", help="Stop only this trial, e.g. grpo-seed0.")] = None,
    reason: Annotated[str, typer.Option(metavar="TEXT", help="Shown next to the stopped trial.")] = DEFAULT_STOP_REASON,
    undo: Annotated[bool, typer.Option("--undo", help="Let a stopped trial continue.")] = False,
    runs_dir: RunsDir = Path("runs"),
    address: Annotated[
        str | None,
        typer.Option(envvar="RAY_ADDRESS", help="Ray cluster of a submitted sweep, e.g. http://HEAD:8265."),
    ] = None,
    storage: StoredSweep = None,
) -> None:
    """Stop one trial, or a submitted sweep.

    [bold]minrl stop my_ablation --trial grpo-seed0[/]
    [bold]minrl stop my_ablation --trial grpo-seed0 --undo[/]
    [bold]minrl stop my_ablation[/]                               all its workers
    [bold]minrl stop my_ablation --address http://head:8265[/]    the whole sweep

    A stopped trial finishes its step, and its model is saved and evaluated. It
    starts again only with --undo. The other trials continue.

    A stopped sweep saves checkpoints: submit it again, or start workers again, to
    resume. To stop `minrl sweep` on this machine, press Ctrl-C where it runs.
    """
    from minrl.core.errors import ConfigError
    from minrl.core.terminal import open_console
    from minrl.sweeps.planning.ledger import list_sweep_names, read_ledger
    from minrl.sweeps.running.repair.stopping_trial import find_trial, stop_trial, undo_trial_stop
    from minrl.sweeps.storage.presence import stop_workers
    from minrl.sweeps.storage.shared_folder import open_shared_sweep_folder

    console = open_console()
    if trial is None and undo:
        raise ConfigError("--undo needs --trial NAME")
    if storage is not None:
        address = None
    if trial is None and address is None:
        num_workers = stop_workers(open_shared_sweep_folder(sweep, runs_dir, storage))
        if not num_workers:
            raise ConfigError(
                f"{sweep} has no workers. Add --trial NAME to stop one trial, or --address to stop a submitted sweep. "
                "To stop a sweep on this machine, press Ctrl-C where it runs"
            )
        subject = "1 worker ends after its" if num_workers == 1 else f"{num_workers} workers end after their"
        console.print(f"{subject} current step: run `minrl work` again to resume")
        return
    if address is not None and (trial is None or sweep not in list_sweep_names(runs_dir)):
        from minrl.sweeps.ray_tune.clusters.jobs import (
            connect_to_job_server,
            get_newest_job,
            run_command_on_cluster,
            stop_job,
        )

        client = connect_to_job_server(address)
        if trial is not None:
            options = ["--trial", trial, "--reason", reason]
            if undo:
                options.append("--undo")
            raise typer.Exit(run_command_on_cluster(client, "stop", sweep, options, console))
        stop_job(client, get_newest_job(client, sweep).submission_id, console)
        console.print(f"{sweep} is stopped: the same `minrl submit` continues it")
        return
    assert trial is not None
    shared_folder = open_shared_sweep_folder(sweep, runs_dir, storage)
    row = find_trial(read_ledger(shared_folder.path), trial)
    with shared_folder.edit_trial_folder(row.path):
        message = undo_trial_stop(row) if undo else stop_trial(row, reason)
    console.print(message, soft_wrap=True)
