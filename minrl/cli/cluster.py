"""The commands `minrl submit` and `logs`."""

from pathlib import Path
from typing import Annotated, Any

import typer

from minrl.cli.help import PlainHelpCommand, make_typer_app
from minrl.cli.options import RunsDir, StoredSweep, SubmittedAt
from minrl.core.errors import ConfigError

Address = Annotated[
    str | None, typer.Option(envvar="RAY_ADDRESS", help="Job server of the Ray cluster, usually http://HEAD:8265.")
]
SweepName = Annotated[str, typer.Argument(help="Name of the sweep.")]


AFTER_DASHES_KEY = "minrl.after_dashes"  # in the context's `meta`


class SubmitCommand(PlainHelpCommand):
    """Keeps the words after ``--`` apart from minrl's own."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        end = args.index("--") if "--" in args and "--slurm" in args else len(args)
        ctx.meta[AFTER_DASHES_KEY] = args[end + 1 :]
        return super().parse_args(ctx, args[:end])


submit_app = make_typer_app()


@submit_app.command(
    "submit",
    cls=SubmitCommand,
    context_settings={
        "allow_extra_args": True,  # options of `minrl sweep`
        "ignore_unknown_options": True,
    },
)
def submit_command(
    context: typer.Context,
    file: Annotated[str, typer.Argument(help="Sweep file, or name of a built-in sweep.")],
    address: Address = None,
    runs_dir: Annotated[
        str | None,
        typer.Option(metavar="PATH", help="Runs folder that all nodes share; with --slurm, default: the usual one."),
    ] = None,
    wait: Annotated[
        bool | None,
        typer.Option(
            "--wait/--no-wait",
            help="Show the output until the sweep ends; default: only on Ray. Ctrl-C does not stop the sweep.",
        ),
    ] = None,
    requirements: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            exists=True,
            dir_okay=False,
            help="Requirements file with packages to install on Ray's nodes for this sweep.",
        ),
    ] = None,
    slurm: Annotated[
        bool, typer.Option("--slurm", help="Queue Slurm jobs from this login node. Options after -- go to sbatch.")
    ] = False,
) -> None:
    """Run a sweep on Slurm or on a Ray cluster. You may log out afterwards.

    [bold]minrl submit my.yaml --slurm -- --partition=gpu --time=12:00:00[/]
    [bold]minrl submit my.yaml --slurm --dry-run[/]      print the job script
    [bold]minrl submit my.yaml --address http://head:8265 --runs-dir /shared/runs[/]

    The options of `minrl sweep` work, such as --add-seeds 5-9 and --allow-command.
    Submit again to resume, or to change the running sweep.

    Slurm's jobs ask for the resources of a trial, and requeue themselves until the
    sweep has ended. --concurrency sets their number. A Ray cluster gets the sweep
    file, and the Python and YAML files next to it.
    """
    if slurm:
        from minrl.cli.slurm import submit_from_arguments

        source = context.get_parameter_source("address")
        if requirements is not None:
            raise ConfigError("--slurm does not support --requirements: the jobs use this Python environment")
        arguments = [file, *context.args, *([] if runs_dir is None else [f"--runs-dir={runs_dir}"])]
        if source is not None and source.name == "COMMANDLINE":
            arguments.append(f"--address={address}")
        submit_from_arguments(arguments, context.meta[AFTER_DASHES_KEY], bool(wait))
    elif address is None:
        typos = [word for word in context.args if word.startswith("--sl")]
        problem = f"unknown option {typos[0]}" if typos else "no cluster is named"
        raise ConfigError(f"{problem}: add --slurm, or the --address of a Ray cluster")
    elif runs_dir is None:
        raise ConfigError("--address needs --runs-dir: name a folder that all nodes share, such as /shared/runs")
    else:
        from minrl.api.remote_control import submit_to_ray

        if exit_code := submit_to_ray(file, context.args, address, runs_dir, wait is not False, requirements):
            raise typer.Exit(exit_code)


def logs_command(
    sweep: SweepName,
    follow: Annotated[bool, typer.Option("--follow/--no-follow", help="Show new output until the sweep ends.")] = True,
    runs_dir: RunsDir = Path("runs"),
    address: SubmittedAt = None,
    storage: StoredSweep = None,
) -> None:
    """Show the output of a sweep until it ends. Ctrl-C does not stop the sweep.

    [bold]minrl logs my_ablation[/]                              of `minrl sweep`, or of all workers and jobs
    [bold]minrl logs my_ablation --address http://head:8265[/]   of a submitted sweep

    Each trial also has a log.txt in its folder.
    """
    from minrl.api.remote_control import print_logs

    if exit_code := print_logs(sweep, follow, runs_dir, address, storage):
        raise typer.Exit(exit_code)
