"""Lets commands read tables of scores in place of sweeps."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from trainer.errors import ConfigError
from trainer.files import local_path

if TYPE_CHECKING:
    from analysis.runs import Runs
    from analysis.runs.load import Progress

VariantName = Annotated[
    str | None,
    typer.Option("--variant", metavar="NAME", help="The column with the variant.", show_default=False),
]
SeedName = Annotated[
    str | None,
    typer.Option("--seed", metavar="NAME", help="The column with the seed.", show_default=False),
]


def open_with_tables(
    given: Sequence[str],
    runs_dir: Path,
    tracking_uri: str | None,
    keys: Sequence[str],
    progress: Progress | None,
    variant: str | None,
    seed: str | None,
    metrics: Sequence[str],
) -> list[Runs]:
    """Like `open_sources`, but names may also be tables."""
    from analysis.imports.assemble import Wanted, assemble
    from analysis.imports.cells import Asked
    from analysis.imports.columns import Columns
    from analysis.imports.sources import read_table
    from analysis.runs.source import open_sources

    asked = Asked(variant, seed)
    tables = [each for each in given if _is_table(Path(each))]
    if (variant or seed) and not tables:
        raise ConfigError("--variant and --seed name the columns of a table: give a table, or use `minrl import` first")
    found: list[Runs] = []
    for each in given:
        if each in tables:
            path = local_path(each, "FILE")
            logged = read_table(path, Columns(asked, metrics=tuple(metrics)))
            study, warnings = assemble(path.stem, logged, Wanted(asked))
            found.append(study.runs())
            for line in warnings:  # the lasting ones are printed as for an imported study
                if line not in study.plan["imported"]["warnings"]:
                    typer.echo(f"warning: {line}", err=True)
        else:
            found += open_sources([each], runs_dir, tracking_uri, keys, progress)
    return found


def _is_table(path: Path) -> bool:
    """Whether the file is a table: by its name, or because it is neither an archive nor a sweep file."""
    from analysis.imports.files import is_table

    return is_table(path) or (path.suffix.lower() not in (".zip", ".yaml", ".yml") and path.is_file())
