"""The commands `minrl submit` and `logs`."""

from __future__ import annotations

from pathlib import Path, PurePosixPath
from typing import Annotated

import typer

from minrl.cli.help import PlainHelpCommand, make_typer_app
from minrl.cli.options import RunsDir, StoredSweep, SubmittedAt

Address = Annotated[
    str, typer.Option(envvar="RAY_ADDRESS", help="Job server of the Ray cluster, usually http://HEAD:8265.")
]
SweepName = Annotated[str, typer.Argument(help="Name of the sweep.")]


submit_app = make_typer_app()


@submit_app.command(
    "submit",
    cls=PlainHelpCommand,
    context_settings={
        "allow_extra_args": True,  # options for `minrl sweep`, which reads them on the cluster
        "ignore_unknown_options": True,
    },
)
def submit_command(
    context: typer.Context,
    file: Annotated[str, typer.Argument(help="Sweep file, or name of a built-in sweep.")],
    address: Address,
    runs_dir: Annotated[str, typer.Option(metavar="PATH", help="Runs folder that all nodes share.")],
    wait: Annotated[
        bool,
        typer.Option("--wait/--no-wait", help="Show the output until the sweep ends. Ctrl-C does not stop the sweep."),
    ] = True,
    requirements: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            exists=True,
            dir_okay=False,
            help="Requirements file with packages to install on the nodes for this sweep.",
        ),
    ] = None,
) -> None:
    """Run a sweep on a Ray cluster. This machine may be switched off afterwards.

    [bold]minrl submit my.yaml --address http://head:8265 --runs-dir /shared/runs[/]

    Sends the sweep file and the Python and YAML files next to it. All options of
    `minrl sweep` work, for example --add-seeds 5-9. Submit again to resume, or to
    change the running sweep.
    """
    from minrl.core.errors import ConfigError
    from minrl.core.terminal import open_console
    from minrl.sweeps.file.spec import SPECS_DIR, find_sweep_file, load_spec
    from minrl.sweeps.other_trainers.consent import ALLOW_COMMAND, confirm_command
    from minrl.sweeps.ray_tune.clusters.jobs import connect_to_job_server, stream_job_logs, submit_job

    if not PurePosixPath(runs_dir).is_absolute():
        raise ConfigError(f"--runs-dir {runs_dir} is a path on the cluster's nodes: write it from /, as /shared/runs")
    path = find_sweep_file(file)
    spec, built_in = load_spec(path), path.parent == SPECS_DIR
    options = [option for option in context.args if option != "--detach"]  # the cluster would end such a process
    wait = wait and "--detach" not in context.args
    if spec.program is not None and not built_in and ALLOW_COMMAND not in options:
        confirm_command(spec)  # here, because the cluster has no terminal
        options = [*options, ALLOW_COMMAND]
    console, client = open_console(), connect_to_job_server(address)
    job = submit_job(client, spec, None if built_in else path, runs_dir, options, requirements)
    console.print(f"{spec.name} runs at {address} as {job}", soft_wrap=True)
    exit_code = stream_job_logs(client, job, console) if wait else None
    if exit_code is None:
        message = f"it continues there: `minrl logs {spec.name} --address {address}` follows it, `minrl stop` ends it"
        console.print(message, soft_wrap=True)
    elif exit_code:
        raise typer.Exit(exit_code)


def logs_command(
    sweep: SweepName,
    follow: Annotated[bool, typer.Option("--follow/--no-follow", help="Show new output until the sweep ends.")] = True,
    runs_dir: RunsDir = Path("runs"),
    address: SubmittedAt = None,
    storage: StoredSweep = None,
) -> None:
    """Show the output of a sweep until it ends. Ctrl-C does not stop the sweep.

    [bold]minrl logs my_ablation[/]                              of `minrl sweep`, or of all workers
    [bold]minrl logs my_ablation --address http://head:8265[/]   of a submitted sweep

    Each trial also has a log.txt in its folder.
    """
    from contextlib import suppress

    from minrl.core.terminal import open_console
    from minrl.sweeps.progress.logs import follow_logs
    from minrl.sweeps.running.repair.leftovers import is_sweep_running
    from minrl.sweeps.storage.shared_folder import open_shared_sweep_folder

    console = open_console()
    if address is not None and storage is None:
        from minrl.sweeps.ray_tune.clusters.jobs import connect_to_job_server, get_newest_job, stream_job_logs

        client = connect_to_job_server(address)
        job = get_newest_job(client, sweep).submission_id
        if not follow:
            console.print(client.get_job_logs(job), end="", soft_wrap=True)
        elif exit_code := stream_job_logs(client, job, console):
            raise typer.Exit(exit_code)
        return
    shared = open_shared_sweep_folder(sweep, runs_dir, storage)
    with suppress(KeyboardInterrupt):
        for text in follow_logs(shared, lambda: follow and is_sweep_running(shared)):
            console.print(text, end="", soft_wrap=True)
