"""The command `minrl literature`."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from minrl.cli.options import RunsDir, TrackingUri
from minrl.cli.sources import Sweeps, found_sources, read_runs, with_reading_options
from minrl.core.files import output_path

if TYPE_CHECKING:
    from minrl.analysis.imports.opening import ReadOptions


@with_reading_options
def literature_command(
    sweeps: Sweeps,
    out: Annotated[
        Path | None,
        typer.Option(parser=output_path, metavar="PATH", help="Output folder; default: claims/ in the runs folder."),
    ] = None,
    runs_dir: RunsDir = Path("runs"),
    tracking_uri: TrackingUri = None,
    *,
    reading: ReadOptions,
) -> None:
    """Compare claims of eleven papers with your runs, on one page.

    [bold]minrl literature paper_ablation positive_only no_ratio minimal_recipe[/]

    Each paper's claims are tested as in `minrl claims`. Claims that disagree
    with each other are listed together. If you also give tuned sweeps, such as
    ranking_tuned, their verdicts replace the untuned ones. Custom sweeps are
    used only if you give no built-in one; they test all claims about their
    variants.
    """
    from minrl.analysis.claims.literature import judge_literature
    from minrl.analysis.measures.endpoints import KEY_PATTERNS
    from minrl.analysis.measures.spent import SPENT
    from minrl.analysis.publication.verdicts.literature import literature_html, literature_markdown
    from minrl.analysis.runs.drafts import settled
    from minrl.core.errors import ConfigError
    from minrl.core.files import write_atomically

    if out is not None and out.exists() and not out.is_dir():
        raise ConfigError(f"{out} is a file: give a folder to write to")
    sources = found_sources("literature", sweeps, reading, runs_dir, tracking_uri, announces=False)
    judged = judge_literature(settled(read_runs(sources, (*KEY_PATTERNS, *SPENT)), "a verdict"))
    folder = out or runs_dir / "claims"
    folder.mkdir(parents=True, exist_ok=True)
    for path, text in (
        (folder / "literature.html", literature_html(judged)),
        (folder / "literature.md", literature_markdown(judged)),
    ):
        write_atomically(path, text)
        typer.echo(str(path))
