"""Defines arguments and output that the commands on results share."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from minrl.analysis.measures.x_axis import BUDGETS, XAxis, budget_named
from minrl.cli.sources import Echo

if TYPE_CHECKING:
    from minrl.analysis.figures.canvas import Drawing
    from minrl.analysis.runs import Runs

At = Annotated[
    list[str] | None,
    typer.Option(
        "--at",
        metavar="KEY=VALUE",
        help="Use only runs with this value of an axis: [bold]--at rollout.n=4[/].",
        show_default=False,
    ),
]
Baseline = Annotated[
    str | None,
    typer.Option(
        metavar="VARIANT",
        help="Baseline of the differences; default: grpo, or the first variant of the file.",
        show_default=False,
    ),
]
OnlySeeds = Annotated[
    str | None,
    typer.Option(
        metavar="SEEDS",
        help="Use only runs of these seeds, e.g. [bold]10-19[/]: those that you trained after an undecided test.",
        show_default=False,
    ),
]
Budget = Annotated[
    XAxis,
    typer.Option(
        "--budget",
        parser=partial(budget_named, place="--budget"),
        metavar="|".join(BUDGETS),
        help="Compare the two runs of a pair at equal steps, tokens, sampled responses or training time.",
    ),
]
Unpaired = Annotated[
    bool,
    typer.Option("--unpaired", help="Use Welch's test with all runs, also those without a partner of the same seed."),
]
Png = Annotated[bool, typer.Option("--png/--no-png", help="Also write PNG files; needs Chrome or Chromium.")]
AsJson = Annotated[bool, typer.Option("--json", help="Print the results as JSON; other output goes to stderr.")]


def with_seeds(sources: Sequence[Runs], seeds: str | None) -> list[Runs]:
    """Keeps only the runs with these seeds (`--only-seeds`). Raises `ConfigError` if there are none."""
    from minrl.analysis.compare.user_names import only_seeds

    if seeds is None:
        return list(sources)
    found, lost = only_seeds(sources, seeds)
    if lost:
        typer.echo(f"warning: --only-seeds {seeds} leaves no run of {', '.join(lost)}", err=True)
    return found


def warn_if_incomplete(runs: Runs, to_stderr: bool = False, echo: Echo = typer.echo) -> None:
    """Prints which trials a sweep still lacks."""
    from minrl.analysis.measures.outcomes import has_single_runs
    from minrl.analysis.runs import is_imported
    from minrl.analysis.runs.completeness import incomplete

    if is_imported(runs) and has_single_runs(runs):  # they have no seeds to name, and each row has its mark
        return
    line = incomplete(runs)
    if line is not None:
        echo(line, err=to_stderr)


def warn_of_system_texts(runs: Runs, echo: Echo = typer.echo) -> None:
    """Warns if the chat templates of the models add different system texts to the same prompts."""
    from minrl.analysis.runs.frames import SYSTEM_TEXT

    if SYSTEM_TEXT not in runs.runs or runs.runs[SYSTEM_TEXT].nunique() < 2:
        return
    variants = runs.runs.groupby(SYSTEM_TEXT)["variant"].unique()
    told = "; ".join(f"{', '.join(names)}: {text!r}" for text, names in variants.items())
    line = f"the models' chat templates add different system texts ({told}): a difference may come from there"
    echo(f"warning: {line}", err=True)


def write_figures(drawings: Sequence[Drawing], folder: Path, suffix: str = "", png: bool = True) -> None:
    """Writes figures and prints the path of each file. Without a browser, prints why there are no PNG files."""
    from minrl.analysis.figures.files import NO_BROWSER, browser, write_drawings

    with_png = png and browser() is not None
    for path in write_drawings(drawings, folder, suffix, ["png"] if with_png else []):
        typer.echo(str(path))
    if png and not with_png:
        typer.echo(NO_BROWSER)
