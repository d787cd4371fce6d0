"""The command `minrl describe`."""

import json
from enum import StrEnum
from pathlib import Path
from typing import Annotated

import typer

from minrl.cli.option_groups import with_option_groups
from minrl.cli.options import make_out_option
from minrl.cli.sources import LogImportOptions
from minrl.core.errors import ConfigError


class SchemaKind(StrEnum):
    """The files that have a JSON schema."""

    study = "study"
    sweep = "sweep"


@with_option_groups
def describe_command(
    sources: Annotated[list[str], typer.Argument(metavar="SOURCE...", help="Files or folders of logged runs.")] = (),  # type: ignore[assignment]  # typer passes a list; a schema needs no sources
    out: Annotated[Path | None, make_out_option("Default: study.yaml next to the files.")] = None,
    force: Annotated[bool, typer.Option("--force", help="Replace the study file.")] = False,
    schema: Annotated[
        SchemaKind | None,
        typer.Option(help="Print a JSON schema for editors: study or sweep."),
    ] = None,
    *,
    reading: LogImportOptions,
) -> None:
    """Save how minrl reads your files as a study file, which you can edit.

    [bold]minrl describe results/[/]                  writes results/study.yaml
    [bold]minrl describe scores.csv --variant arm[/]  options become keys of the file
    [bold]minrl describe --schema study[/]

    All commands on results then read the folder as its study.yaml describes.
    """
    if (schema is None) == (not sources):
        raise ConfigError("name files or a folder, as in `minrl describe results/`, or give only --schema")
    if schema is not None:
        from minrl.analysis.imports.study_file.description import build_study_file_schema
        from minrl.sweeps.file.schema import build_sweep_schema

        typer.echo(
            json.dumps(build_study_file_schema() if schema is SchemaKind.study else build_sweep_schema(), indent=1)
        )
        return
    from minrl.analysis.imports.read_files import write_detected_study_file

    typer.echo("\n".join(write_detected_study_file(sources, reading.to_read_options(), out, force)[1]))
