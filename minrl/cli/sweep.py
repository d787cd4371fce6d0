"""The command `minrl sweep`."""

from dataclasses import dataclass
from typing import Annotated, ClassVar

import typer

from minrl.cli.option_groups import options_to_kwargs, with_option_groups
from minrl.cli.options import (
    AcceptEdit,
    DryRun,
    DryRunDetails,
    Follow,
    LocationOptions,
    PermissionOptions,
    ReportingOptions,
    Retrain,
    SchedulingOptions,
    SweepOverrideOptions,
    SweepSettings,
    check_details_option,
)
from minrl.core.errors import ConfigError
from minrl.core.terminal import open_console

SweepFileArgument = Annotated[
    str | None,
    typer.Argument(
        help="Sweep file, built-in sweep, or name of a sweep to resume; without it, lists the built-in sweeps."
    ),
]
Rehearse = Annotated[
    bool, typer.Option("--rehearse", help="Run a smoke test: find late failures, and measure time and memory.")
]


@dataclass(frozen=True)
class SweepOptions:
    """The options that only this command has."""

    detach: Annotated[
        bool, typer.Option("--detach", help="Return after the checks, and run in the background, also after a logout.")
    ] = False
    keep_code: Annotated[
        bool | None,
        typer.Option(
            "--keep-code/--no-keep-code",
            help="Keep variants on their submitted code after you have edited it, until --no-keep-code.",
        ),
    ] = None
    machine: Annotated[
        str | None,
        typer.Option(
            metavar="GPUS",
            help="With --dry-run: plan for these GPUs instead of this machine, e.g. 8xH100. Two computers: 2x8xH100.",
        ),
    ] = None
    retrain: Retrain = False
    accept_edit: AcceptEdit = None
    follow: Follow = None


@dataclass(frozen=True)
class ExtraSeedOptions:
    """Seeds beyond those of the file."""

    heading: ClassVar[str] = "More seeds"
    add_seeds: Annotated[
        str | None, typer.Option(metavar="SEEDS", help="Add seeds to those of the file, e.g. 5-9 or 5,7.")
    ] = None
    confirm: Annotated[
        str | None,
        typer.Option(
            metavar="CLAIMS",
            help="Train the added seeds as a separate sweep that tests only these claims, e.g. 3,6. "
            "FILE may then be an archive.",
        ),
    ] = None
    until_decided: Annotated[
        str | None,
        typer.Option(
            metavar="CLAIMS",
            help="Add two seeds at a time until these claims are decided, e.g. 4 or 2,4. Needs --max-seeds.",
        ),
    ] = None
    max_seeds: Annotated[int | None, typer.Option(min=2, metavar="N", help="Most seeds for --until-decided.")] = None
    claims: Annotated[
        str | None,
        typer.Option(metavar="FILE", help="Claims file for --confirm and --until-decided, as in `minrl claims`."),
    ] = None


@with_option_groups
def sweep_command(
    file: SweepFileArgument = None,
    settings: SweepSettings = None,
    dry_run: DryRun = False,
    details: DryRunDetails = False,
    rehearse: Rehearse = False,
    *,
    changing: SweepOverrideOptions,
    options: SweepOptions,
    more_seeds: ExtraSeedOptions,
    scheduling: SchedulingOptions,
    location: LocationOptions,
    reporting: ReportingOptions,
    consent: PermissionOptions,
) -> None:
    """Train every variant of a sweep file with every seed.

    [bold]minrl sweep demo[/]                                     run a built-in sweep
    [bold]minrl sweep my_ablation.yaml --dry-run[/]               list the trials and their time
    [bold]minrl sweep my_ablation.yaml --dry-run --details[/]     also memory, power and a prompt
    [bold]minrl sweep my_ablation.yaml --dry-run --machine 8xH100[/]
    [bold]minrl sweep my_ablation.yaml --rehearse[/]              a smoke test on this machine
    [bold]minrl sweep paper --seeds 0-2 trainer.steps=20[/]       change a sweep without editing it
    [bold]minrl sweep paper_ablation --add-seeds 10-14[/]         train five more seeds
    [bold]minrl sweep clipping --add-seeds 10-19 --confirm 4[/]   test claim 4 on new seeds
    [bold]minrl sweep clipping --until-decided 4 --max-seeds 15[/]

    Run the same command again to resume after Ctrl-C, a crash or a used-up
    budget. Finished trials are skipped. A failed trial does not stop the others.
    With the sweep's name instead of its file, your later edits do not apply.

    To change a sweep, edit its file and run the command again, also while it runs.
    On an existing sweep, --seeds and --variants only choose what runs now.
    In a terminal, minrl asks before it trains finished trials again.

    Exit codes: 0 success, 1 a trial or the rehearsal failed, 2 invalid input,
    130 after Ctrl-C, 143 after SIGTERM or `minrl stop`.
    """
    from minrl.api.sweeping import SweepRequest, run_rehearsal, run_sweep
    from minrl.sweeps.file.changes import SweepChanges

    check_details_option(details, dry_run)
    if file is None:
        print_built_in_sweeps()
        return
    changes = SweepChanges.from_options(settings, changing.scale, changing.seeds, changing.variants)
    values = options_to_kwargs(options, more_seeds, scheduling, location, reporting, consent)
    request = SweepRequest(file=file, changes=changes, waits=False, may_ask=True, **values)
    if rehearse and dry_run:
        raise ConfigError("--dry-run trains nothing, and --rehearse trains a little: give one of them")
    if rehearse and request.detach:
        raise ConfigError("--rehearse cannot run in the background: leave out --detach")
    if rehearse:
        raise typer.Exit(0 if run_rehearsal(request).passed else 1)
    if dry_run:
        from minrl.api.dry_run import DryRunner
        from minrl.sweeps.run import submit

        submit(request.build_submission(), DryRunner(open_console(), request.machine, details))
        return
    _, exit_code = run_sweep(request)
    if exit_code:
        raise typer.Exit(exit_code)


def print_built_in_sweeps() -> None:
    from rich.text import Text

    from minrl.sweeps.file.spec import STARTER_SWEEPS, find_sweep_file, list_built_in_sweeps, read_sweep_description

    console = open_console()
    for name in list_built_in_sweeps():
        console.print(
            Text.assemble((f"{name:18}", "bold"), " ", read_sweep_description(find_sweep_file(name))), soft_wrap=True
        )
        if name == STARTER_SWEEPS[-1]:
            console.print("\nMore sweeps:")
