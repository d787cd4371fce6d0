"""`minrl submit --slurm`: reads the options of `minrl sweep`, which `minrl submit` only passes on to a Ray cluster."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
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
from minrl.sweeps.file.changes import SweepChanges


def submit_from_arguments(arguments: Sequence[str], sbatch_options: Sequence[str]) -> Path | None:
    """arguments: as after `minrl sweep`. Returns the sweep's folder; None after a dry run."""
    app = make_typer_app()
    app.command(context_settings={"ignore_unknown_options": True})(_submit_command)
    command = typer.main.get_command(app)
    with command.make_context("minrl submit", list(arguments), obj=sbatch_options) as context:
        sweep_dir: Path | None = command.invoke(context)
    return sweep_dir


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
) -> Path | None:
    for word in (file, *(settings or ())):
        if word.startswith("-"):
            name = word.partition("=")[0]
            known = [flag for option in context.command.params for flag in option.opts if flag[:4] == name[:4]]
            raise ConfigError(
                f"unknown option {name}{did_you_mean(name, known)}: write the options of sbatch after --, "
                "as in `minrl submit FILE --slurm -- --time=8:00:00`"
            )
    changes = SweepChanges.from_options(settings, changing.scale, changing.seeds, changing.variants)
    values = options_to_kwargs(options, more_seeds, scheduling, location, reporting, consent)
    name = submit_slurm_sweep(SweepRequest(file=file, changes=changes, may_ask=True, **values), context.obj, dry_run)
    return None if dry_run else location.runs_dir / name
