"""The command `minrl import`. Heavy packages are imported only when it runs."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from trainer.cli.options import RunsDir
from trainer.commands import command
from trainer.errors import ConfigError
from trainer.terminal import progress_bar


def import_command(
    sources: Annotated[
        list[str],
        typer.Argument(
            metavar="SOURCE...",
            help="Files or folders of logged runs, an MLflow server, or a project of W&B.",
            show_default=False,
        ),
    ],
    name: Annotated[
        str | None, typer.Option(help="Name of the study; default: the source's.", show_default=False)
    ] = None,
    variant: Annotated[
        str | None, typer.Option(metavar="NAME", help="Column, parameter or tag with the variant.", show_default=False)
    ] = None,
    seed: Annotated[
        str | None, typer.Option(metavar="NAME", help="Column, parameter or tag with the seed.", show_default=False)
    ] = None,
    pattern: Annotated[
        str | None,
        typer.Option(
            help="How runs are named: [bold]'{variant}-s{seed}'[/]; {any} stands for the rest.", show_default=False
        ),
    ] = None,
    axis: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME", help="Setting that varies in every variant; repeatable.", show_default=False),
    ] = None,
    step: Annotated[
        str | None, typer.Option(metavar="COLUMN", help="Column with the step, in a table.", show_default=False)
    ] = None,
    until: Annotated[
        int | None, typer.Option(metavar="STEP", help="Leave out later steps.", min=0, show_default=False)
    ] = None,
    newest: Annotated[
        bool, typer.Option("--newest", help="Of several runs with one variant and seed, take the newest.")
    ] = False,
    one_seed: Annotated[
        bool, typer.Option("--one-seed", help="Accept runs of a single seed, whose curves cannot be compared.")
    ] = False,
    experiment: Annotated[
        str | None, typer.Option(help="Experiment of an MLflow store with several.", show_default=False)
    ] = None,
    kind: Annotated[
        str | None,
        typer.Option(
            help="What to read in a folder with several kinds of files: mlflow, wandb, trainer_state, tensorboard, "
            "jsonl, table or console.",
            show_default=False,
        ),
    ] = None,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Show what was found, and write nothing.")] = False,
    force: Annotated[bool, typer.Option("--force", help="Replace a study of this name.")] = False,
    runs_dir: RunsDir = Path("runs"),
) -> None:
    """Import runs of other trainers as a study, which all commands on results can read.

    [bold]minrl import wandb/ --name my_study[/]                                 the folder that W&B wrote
    [bold]minrl import outputs/ --name my_study --dry-run[/]                     TRL: trainer_state.json in each folder
    [bold]minrl import http://localhost:5000 --experiment gsm8k --name gsm8k[/]  an MLflow server
    [bold]minrl import wandb:my_team/gsm8k --name gsm8k[/]                       a project on W&B's server
    [bold]minrl import long.csv --variant algo --seed seed --name my_study[/]    a table

    Also reads TensorBoard folders, verl's JSON lines and console logs, and exported charts.
    """
    from analysis.imports.assemble import Wanted, assemble
    from analysis.imports.cells import Asked
    from analysis.imports.columns import Columns
    from analysis.imports.shown import cells_table, metric_lines
    from analysis.imports.sources import KINDS, Options, read_source
    from analysis.imports.writing import check_name, write
    from trainer.terminal import open_console

    if kind is not None and kind not in KINDS:
        raise ConfigError(f"--kind {kind} is unknown: choose one of {', '.join(KINDS)}")
    title = name or _default_name(sources)
    target = check_name(title, runs_dir, force or dry_run)
    asked = Asked(variant, seed, pattern)
    with progress_bar("reading runs") as progress:
        options = Options(kind, experiment, Columns(asked, step), progress)
        runs = [run for source in sources for run in read_source(source, options)]
    study, warnings = assemble(title, runs, Wanted(asked, tuple(axis or ()), until, newest, one_seed))
    console = open_console(highlight=False)
    console.print(cells_table(study.cells))
    for line in metric_lines(study):
        console.print(line, soft_wrap=True)
    for line in warnings:
        typer.echo(f"warning: {line}", err=True)
    if dry_run:
        console.print("Dry run: nothing was written.")
        return
    write(study, target)
    console.print(f"Imported as {title}. Next: {command(f'compare {title}', runs_dir)}", soft_wrap=True)


def _default_name(sources: list[str]) -> str:
    stem = Path(sources[0].rstrip("/")).resolve().stem
    if len(sources) > 1 or "://" in sources[0]:
        raise ConfigError("name the study with --name")
    return stem
