"""The command `minrl stop`."""

from __future__ import annotations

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
    from minrl.core.errors import ConfigError
    from minrl.core.terminal import open_console
    from minrl.sweeps.planning.ledger import list_sweep_names
    from minrl.sweeps.running.repair.stopping_trial import stop_sweeps, stop_trials
    from minrl.sweeps.storage.shared_folder import open_shared_sweep_folder

    names = list(dict.fromkeys(sweep))
    trials = trial or []
    labels = [label.strip() for text in variants or () for label in text.split(",")]
    if undo and not (trials or labels):
        raise ConfigError("--undo needs --trial NAME or --variants NAMES")
    has_folders = bool(trials or labels) and set(names) <= set(list_sweep_names(runs_dir))
    if address is not None and storage is None and not has_folders:
        options = [*(f"--trial={name}" for name in trials), *(f"--variants={label}" for label in labels)]
        if options:
            options += [f"--reason={reason}", *(["--undo"] if undo else [])]
        raise typer.Exit(_stop_on_cluster(address, names, options))
    folders = [open_shared_sweep_folder(name, runs_dir, storage) for name in names]
    messages = stop_trials(folders, trials, labels, reason, undo) if trials or labels else stop_sweeps(folders)
    for message in messages:
        open_console().print(message, soft_wrap=True)


def _stop_on_cluster(address: str, sweeps: list[str], options: list[str]) -> int:
    """Stops the sweeps' jobs, or passes the `options` that name trials to the cluster. Returns the exit code."""
    from minrl.core.terminal import open_console
    from minrl.sweeps.ray_tune.clusters.jobs import (
        connect_to_job_server,
        get_newest_job,
        run_command_on_cluster,
        stop_job,
    )

    console, client = open_console(), connect_to_job_server(address)
    jobs = {sweep: get_newest_job(client, sweep) for sweep in sweeps}
    if options:
        return max(run_command_on_cluster(client, "stop", sweep, options, console) for sweep in sweeps)
    for sweep, job in jobs.items():
        stop_job(client, job.submission_id, console)
        console.print(f"{sweep} is stopped: the same `minrl submit` continues it")
    return 0
