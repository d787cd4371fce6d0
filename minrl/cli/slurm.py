"""`minrl submit --slurm`: reads the options of `minrl sweep`, which `minrl submit` only passes on to a Ray cluster."""

from collections.abc import Sequence
from typing import Annotated

import typer

from minrl.api.sweeping import SweepRequest, submit_slurm_sweep
from minrl.cli.help import make_typer_app
from minrl.cli.option_groups import options_to_kwargs, with_option_groups
from minrl.cli.options import (
    DryRun,
    LocationOptions,
    PermissionOptions,
    ReportingOptions,
    SchedulingOptions,
    SweepOverrideOptions,
    SweepSettings,
)
from minrl.cli.sweep import ExtraSeedOptions, SweepOptions
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.terminal import open_console
from minrl.sweeps.file.changes import SweepChanges
from minrl.sweeps.progress.logs import follow_logs
from minrl.sweeps.running.activity import wait_for_runners, watch_sweep_activity
from minrl.sweeps.running.submission import Submission
from minrl.sweeps.storage.shared_folder import SharedFolder


def submit_from_arguments(arguments: Sequence[str], sbatch_options: Sequence[str], waits: bool) -> None:
    """arguments: as after `minrl sweep`. waits: whether to show the jobs' output, and to exit as `minrl sweep` does."""
    app = make_typer_app()
    app.command(context_settings={"ignore_unknown_options": True})(_submit_command)
    command = typer.main.get_command(app)
    with command.make_context("minrl submit", list(arguments), obj=sbatch_options) as context:
        submission: Submission | None = command.invoke(context)
    if waits and submission is not None:
        shared, console = SharedFolder(submission.sweep_dir), open_console()
        for text in follow_logs(shared, watch_sweep_activity(shared)):
            console.print(text, end="", soft_wrap=True)
        raise typer.Exit(wait_for_runners(shared, submission.choices.selection))


@with_option_groups
def _submit_command(
    context: typer.Context,
    file: Annotated[str, typer.Argument()],
    settings: SweepSettings = None,
    dry_run: DryRun = False,
    *,
    changing: SweepOverrideOptions,
    options: SweepOptions,
    more_seeds: ExtraSeedOptions,
    scheduling: SchedulingOptions,
    location: LocationOptions,
    reporting: ReportingOptions,
    consent: PermissionOptions,
) -> Submission | None:
    for word in (file, *(settings or ())):
        if word.startswith("-"):
            name = word.partition("=")[0]
            known = [flag for option in context.command.params for flag in option.opts if flag[:6] == name[:6]]
            advice = ": write the options of sbatch after --, as in `minrl submit FILE --slurm -- --time=8:00:00`"
            raise ConfigError(f"unknown option {name}{did_you_mean(name, known) or advice}")
    changes = SweepChanges.from_options(settings, changing.scale, changing.seeds, changing.variants)
    values = options_to_kwargs(options, more_seeds, scheduling, location, reporting, consent)
    request = SweepRequest(file=file, changes=changes, may_ask=True, **values)
    submission = submit_slurm_sweep(request, context.obj, dry_run)
    return None if dry_run else submission
