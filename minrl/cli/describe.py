"""The command `minrl describe`."""

from __future__ import annotations

import json
from enum import StrEnum
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from minrl.cli.sources import with_reading_options
from minrl.core.errors import ConfigError
from minrl.core.files import output_path

if TYPE_CHECKING:
    from minrl.analysis.imports.opening import ReadOptions


class Kind(StrEnum):
    """The files that have a JSON schema."""

    study = "study"
    sweep = "sweep"


@with_reading_options
def describe_command(
    sources: Annotated[
        list[str], typer.Argument(metavar="SOURCE...", help="Files or folders of logged runs.", show_default=False)
    ] = (),  # type: ignore[assignment]  # typer passes a list; a schema needs no sources
    out: Annotated[
        Path | None,
        typer.Option(
            parser=output_path, metavar="PATH", help="Default: study.yaml next to the files.", show_default=False
        ),
    ] = None,
    force: Annotated[bool, typer.Option("--force", help="Replace the study file.")] = False,
    schema: Annotated[
        Kind | None,
        typer.Option(help="Print the JSON schema of study files or sweep files, for editors.", show_default=False),
    ] = None,
    *,
    reading: ReadOptions,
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
        from minrl.analysis.imports.study_file.description import schema as of_studies
        from minrl.sweeps.spec_schema import schema as of_sweeps

        typer.echo(json.dumps(of_studies() if schema is Kind.study else of_sweeps(), indent=1))
        return
    from minrl.analysis.imports.reading import describe

    typer.echo("\n".join(describe(sources, reading, out, force)[1]))
