"""The command `minrl import`."""

from pathlib import Path
from typing import Annotated

import typer

from minrl.cli.notes import PrintedNotes
from minrl.cli.option_groups import with_option_groups
from minrl.cli.options import RunsDir
from minrl.cli.sources import LogImportOptions


@with_option_groups
def import_command(
    sources: Annotated[
        list[str],
        typer.Argument(
            metavar="SOURCE...", help="Files or folders of logged runs, an MLflow server, or a project of W&B."
        ),
    ],
    name: Annotated[str | None, typer.Option(help="Name of the study; default: the source's.")] = None,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Show what was found, and write nothing.")] = False,
    force: Annotated[bool, typer.Option("--force", help="Replace a study of this name.")] = False,
    runs_dir: RunsDir = Path("runs"),
    *,
    reading: LogImportOptions,
) -> None:
    """Keep runs of other trainers as a study under a name.

    [bold]minrl import wandb/ --name my_study[/]                                 the folder that W&B wrote
    [bold]minrl import outputs/ --name my_study --dry-run[/]                     TRL: trainer_state.json in each folder
    [bold]minrl import http://localhost:5000 --experiment gsm8k --name gsm8k[/]  an MLflow server
    [bold]minrl import wandb:my_team/gsm8k --name gsm8k[/]                       a project on W&B's server
    [bold]minrl import long.csv --variant algo --seed seed --name my_study[/]    a table

    All commands on results read the same sources without an import. An imported
    study opens faster, and no longer needs its files or the reading options.
    """
    from minrl.api.importing import import_and_report

    import_and_report(sources, reading.to_read_options(), name, runs_dir, force, dry_run, PrintedNotes())
