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
    seeds: Annotated[str, typer.Option(help="Seeds for tuning, which the sweep file must not have.")] = "1000-1001",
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

    Trains every variant with every value, as the sweep my_ablation_tuning. If
    the best value is at an end of the grid, up to two more are added there. The
    metric is measured on training problems that are left out of training.

    Writes my_ablation_tuned.yaml with the best settings of each variant. For a
    built-in sweep, it also copies the Python modules that the sweep names. Run the
    same command again to resume. Exit codes are those of `minrl sweep`.

    A verdict of the tuned sweep holds for the chosen values. To compare methods at
    their best values, write the values under `axes` and run `minrl sweep`.
    """
    from minrl.api.sweeping import SweepRequest
    from minrl.api.tuning import run_tuning
    from minrl.extras.tuning.grid import parse_tuning_values

    check_details_option(details, dry_run)
    request = SweepRequest(file=file, may_ask=True, **options_to_kwargs(scheduling, location, consent))
    values = parse_tuning_values(over) if over else None
    *_, exit_code = run_tuning(request, values, seeds, metric, dry_run, details)
    if exit_code:
        raise typer.Exit(exit_code)
