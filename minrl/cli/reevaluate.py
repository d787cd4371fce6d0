"""The command `minrl reevaluate`."""

from pathlib import Path
from typing import Annotated

import typer

from minrl.cli.options import AllowCode, Offline, Overrides, RunsDir, TrackingUri


def reevaluate_command(
    sweep: Annotated[str, typer.Argument(help="Name of a sweep.")],
    overrides: Overrides = None,
    k: Annotated[int | None, typer.Option(min=2, help="Responses for each problem; default: 64.")] = None,
    problems: Annotated[
        int | None,
        typer.Option(min=1, help="Size of a fixed random sample of the held-out problems; default: all."),
    ] = None,
    greedy: Annotated[bool, typer.Option("--greedy", help="Only one greedy response to each problem.")] = False,
    name: Annotated[str | None, typer.Option(help="Name of the evaluation; default: from its settings.")] = None,
    concurrency: Annotated[
        int | None, typer.Option(min=1, help="Most trials at a time; default: as many as fit.")
    ] = None,
    address: Annotated[str | None, typer.Option(help="Address of a Ray cluster.")] = None,
    storage: Annotated[
        str | None, typer.Option(help="Where the policies are, for a sweep that ran with --storage.")
    ] = None,
    allow_code: AllowCode = None,
    runs_dir: RunsDir = Path("runs"),
    tracking_uri: TrackingUri = None,
    offline: Offline = False,
) -> None:
    """Add a benchmark to the finished trials of a sweep.

    [bold]minrl reevaluate demo[/]                               64 responses to every held-out problem
    [bold]minrl reevaluate my_ablation --k 16 --problems 500[/]
    [bold]minrl reevaluate my_ablation svamp --k 8[/]           a published benchmark, or a file
    [bold]minrl reevaluate demo --greedy[/]                      only the greedy result

    Evaluates the saved models and the base model: nothing is trained, and no
    result is replaced. Settings (key=value) change those of the trials. Seeds
    that you add later get the evaluation, too. Run the command again to resume.

    Exit codes: 0 success, 1 a trial could not be evaluated, 2 invalid input,
    130 after Ctrl-C, 143 after SIGTERM.
    """
    from minrl.api.reevaluating import add_evaluation, build_named_evaluation
    from minrl.api.sweeping import SweepRequest

    request = SweepRequest(
        file=sweep,
        runs_dir=runs_dir,
        tracking_uri=tracking_uri,
        offline=offline,
        concurrency=concurrency,
        address=address,
        storage=storage,
        allow_code=allow_code or (),
    )
    if exit_code := add_evaluation(request, *build_named_evaluation(overrides or (), k, problems, greedy, name)):
        raise typer.Exit(exit_code)
