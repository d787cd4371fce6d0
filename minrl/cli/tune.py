"""The command `minrl tune`."""

from typing import Annotated

import typer

from minrl.cli.option_groups import options_to_kwargs, with_option_groups
from minrl.cli.options import (
    DryRun,
    DryRunDetails,
    LocationOptions,
    PermissionOptions,
    SchedulingOptions,
    check_details_option,
)


@with_option_groups
def tune_command(
    file: Annotated[str, typer.Argument(help="Sweep file, or name of a built-in sweep.")],
    over: Annotated[
        list[str] | None,
        typer.Option(
            metavar="SETTING=VALUES",
            help="Values of a setting, e.g. optim.lr=1e-4,3e-4; repeatable for all combinations. Default: a third, one "
            "and three times the learning rate.",
        ),
    ] = None,
    seeds: Annotated[str | None, typer.Option(help="Further seeds, which come before those of the file.")] = None,
    metric: Annotated[
        str | None,
        typer.Option(help="Metric to choose by, e.g. pass@k. Default: the main result."),
    ] = None,
    dry_run: DryRun = False,
    details: DryRunDetails = False,
    *,
    scheduling: SchedulingOptions,
    location: LocationOptions,
    consent: PermissionOptions,
) -> None:
    """Find the best learning rate for each variant of a sweep file.

    [bold]minrl tune my_ablation.yaml[/]
    [bold]minrl tune my_ablation.yaml --over optim.lr=1e-4,3e-4,1e-3 --seeds 1000-1004[/]

    Writes my_ablation_tuned.yaml, which is the file with the key `search`, and
    runs it. Values that lose get no more seeds. If the best value is at an end of
    the list, up to two more are added there. For a built-in sweep, it also copies
    the Python modules that the sweep names.

    Run the same command again to resume. Exit codes are those of `minrl sweep`.
    """
    from minrl.api.sweeping import SweepRequest
    from minrl.api.tuning import run_tuning
    from minrl.extras.tuning.search import parse_tuning_values

    check_details_option(details, dry_run)
    request = SweepRequest(file=file, may_ask=True, **options_to_kwargs(scheduling, location, consent))
    values = parse_tuning_values(over) if over else None
    *_, exit_code = run_tuning(request, values, seeds, metric, dry_run, details)
    if exit_code:
        raise typer.Exit(exit_code)
