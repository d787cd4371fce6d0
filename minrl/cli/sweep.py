"""The command `minrl sweep`."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from minrl.cli import options
from minrl.cli.options import AllowCode, AllowCommand, Notify, Offline, RunsDir, TrackingUri

if TYPE_CHECKING:
    pass


def sweep_command(
    file: Annotated[
        str | None,
        typer.Argument(help="Sweep file, or name of a built-in sweep; without it, lists the built-in sweeps."),
    ] = None,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="List the trials, their memory and time, and what this machine lacks.")
    ] = False,
    machine: Annotated[
        str | None,
        typer.Option(
            metavar="8xH100",
            help="With --dry-run: plan for these GPUs instead of this machine. Two computers: 2x8xH100.",
            show_default=False,
        ),
    ] = None,
    add_seeds: Annotated[str | None, typer.Option(help="Add seeds to those of the file, e.g. 5-9 or 5,7.")] = None,
    confirm: Annotated[
        str | None,
        typer.Option(
            metavar="CLAIMS",
            help="Train the added seeds as a separate sweep that tests only these claims, e.g. 3,6. "
            "FILE may then be an archive.",
        ),
    ] = None,
    until_decided: Annotated[
        str | None,
        typer.Option(
            metavar="CLAIMS",
            help="Add two seeds at a time until these claims are decided, e.g. 4 or 2,4. Needs --max-seeds.",
        ),
    ] = None,
    max_seeds: Annotated[int | None, typer.Option(min=2, help="Most seeds for --until-decided.")] = None,
    claims: Annotated[
        str | None,
        typer.Option(help="Claims file for --confirm and --until-decided, as in `minrl claims`.", show_default=False),
    ] = None,
    concurrency: Annotated[
        int | None, typer.Option(min=1, help="Most trials at a time; default: as many as fit.")
    ] = None,
    address: Annotated[
        str | None,
        typer.Option(
            help="Address of a Ray cluster that includes this machine. From other machines, use `minrl submit`."
        ),
    ] = None,
    storage: options.Storage = None,
    runs_dir: RunsDir = Path("runs"),
    tracking_uri: TrackingUri = None,
    offline: Offline = False,
    reuse_stale: Annotated[
        bool, typer.Option("--reuse-stale", hidden=True, help="No effect: finished trials are always kept.")
    ] = False,
    rerun_changed: Annotated[
        bool,
        typer.Option(
            "--rerun-changed",
            help="Train trials again if an earlier version of minrl computed other results; keeps their records.",
        ),
    ] = False,
    notify: Notify = None,
    allow_code: AllowCode = None,
    allow_command: AllowCommand = False,
    reuse: options.Reuse = None,
) -> None:
    """Train every variant of a sweep file with every seed.

    [bold]minrl sweep demo[/]                                     run a built-in sweep
    [bold]minrl sweep my_ablation.yaml --dry-run[/]               list the trials and what they need
    [bold]minrl sweep my_ablation.yaml --dry-run --machine 8xH100[/]
    [bold]minrl sweep paper_ablation --add-seeds 10-14[/]         train five more seeds
    [bold]minrl sweep clipping --add-seeds 10-19 --confirm 4[/]   test claim 4 on new seeds
    [bold]minrl sweep clipping --until-decided 4 --max-seeds 15[/]

    Run the same command again to resume after Ctrl-C, a crash or a used-up
    budget. Finished trials are skipped. A failed trial does not stop the others.

    Exit codes: 0 success, 1 a trial failed, 2 invalid input, 130 after Ctrl-C,
    143 after SIGTERM.
    """
    from rich.text import Text

    from minrl.api.sweeping import SweepRequest, run_sweep
    from minrl.core.errors import ConfigError
    from minrl.core.terminal import open_console
    from minrl.sweeps.spec import find_spec, shipped_specs, what_for

    console = open_console()
    if file is None:
        for name in shipped_specs():
            line = Text.assemble((f"{name:18}", "bold"), " ", what_for(find_spec(name)))
            console.print(line, soft_wrap=True)
        return
    request = SweepRequest(
        file=file,
        runs_dir=runs_dir,
        tracking_uri=tracking_uri,
        offline=offline,
        add_seeds=add_seeds,
        confirm=confirm,
        until_decided=until_decided,
        max_seeds=max_seeds,
        claims=claims,
        concurrency=concurrency,
        address=address,
        storage=storage,
        rerun_changed=rerun_changed,
        notify=notify,
        allow_code=allow_code or (),
        allow_command=allow_command,
        reuse=reuse or (),
    )
    if dry_run:
        from minrl.cli.dry_run import print_plan

        print_plan(request.submission(), console, machine)
        return
    if machine is not None:
        raise ConfigError("--machine needs --dry-run: it plans a sweep for another machine")
    _, code = run_sweep(request)
    if code:
        raise typer.Exit(code)
