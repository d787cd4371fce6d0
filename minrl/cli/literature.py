"""The command `minrl literature`."""

from pathlib import Path
from typing import Annotated

import typer

from minrl.cli.notes import PrintedNotes
from minrl.cli.option_groups import with_option_groups
from minrl.cli.options import LocationOptions, make_out_option
from minrl.cli.sources import FoldedImportOptions, SourcesArgument, build_runs_request


@with_option_groups
def literature_command(
    sweeps: SourcesArgument,
    out: Annotated[Path | None, make_out_option("Output folder; default: claims/ in the runs folder.")] = None,
    *,
    location: LocationOptions,
    reading: FoldedImportOptions,
) -> None:
    """Compare claims of eleven papers with your runs, on one page.

    [bold]minrl literature tuned.zip recipe.zip papers.zip methods.zip[/]   on included runs

    Each paper's claims are tested as in `minrl claims`. Claims that disagree
    with each other are listed together. If you also give tuned sweeps, such as
    ranking_tuned, their verdicts replace the untuned ones. Custom sweeps are
    used only if you give no built-in one; they test all claims about their
    variants.
    """
    from minrl.api.literature import write_literature_pages

    runs = build_runs_request("literature", sweeps, location, reading.to_read_options())
    for path in write_literature_pages(runs, out, PrintedNotes()):
        typer.echo(path)
