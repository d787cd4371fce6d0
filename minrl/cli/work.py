"""The command `minrl work`."""

from typing import Annotated

import typer

from minrl.cli.option_groups import options_to_kwargs, with_option_groups
from minrl.cli.options import AcceptEdit, Follow, LocationOptions, PermissionOptions, ReportingOptions, Retrain


@with_option_groups
def work_command(
    file: Annotated[str, typer.Argument(help="Sweep file, built-in sweep, or name of a sweep to resume.")],
    location: LocationOptions,
    reporting: ReportingOptions,
    consent: PermissionOptions,
    accept_edit: AcceptEdit = None,
    retrain: Retrain = False,
    variants: Annotated[str | None, typer.Option(metavar="NAMES", help="With --retrain: only these variants.")] = None,
    seeds: Annotated[str | None, typer.Option(metavar="SEEDS", help="With --retrain: only these seeds.")] = None,
    follow: Follow = None,
) -> None:
    """Train free trials of a sweep, one at a time, next to other workers.

    [bold]minrl work my_ablation.yaml --runs-dir /shared/runs[/]   on each machine, or in each job
    [bold]minrl work my_ablation.yaml --storage s3://bucket/runs[/]

    Start as many workers as you like, at any time, with the same runs folder or storage.
    Each takes the next trial that no other has, and trains it on the CPUs and
    GPUs that it sees. It ends when others train all that is left.

    Ctrl-C or SIGTERM ends a worker after the current step, with a checkpoint.
    Another worker resumes the trial, also if the first one was killed: at once on
    the same machine, after three minutes on another. `minrl stop SWEEP` ends all
    workers.

    Workers that start after a trial has failed train it once more. All workers may
    have --retrain: the trials are trained again only once.

    Storage must support conditional writes, as S3 does. Workers copy only records
    to their runs folders: at the end, `minrl sweep` with the same --storage copies the
    models, too.

    Exit codes: 0 success, 1 a trial failed, 2 invalid input, 130 after Ctrl-C,
    143 after SIGTERM.
    """
    from minrl.api.sweeping import SweepRequest, run_sweep_worker
    from minrl.sweeps.file.changes import SweepChanges

    request = SweepRequest(
        file=file,
        retrain=retrain,
        follow=follow,
        accept_edit=accept_edit or (),
        may_ask=True,
        **options_to_kwargs(location, reporting, consent),
    )
    exit_code = run_sweep_worker(request, SweepChanges.from_options(None, None, None, variants).variants, seeds)
    if exit_code:
        raise typer.Exit(exit_code)
