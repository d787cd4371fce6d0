"""The command `minrl figures`."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import Annotated, Any

import typer

from minrl.analysis.measures.x_axis import XAxis
from minrl.cli.notes import PrintedNotes
from minrl.cli.option_groups import options_to_kwargs, with_option_groups
from minrl.cli.options import LocationOptions, make_out_option
from minrl.cli.result_options import AsJson, AtOption, MainResultOptions, Png
from minrl.cli.sources import FoldedImportOptions, SourcesArgument, build_runs_request
from minrl.core.values import pluralize


class VectorFormat(StrEnum):
    svg = "svg"
    pdf = "pdf"


@dataclass(frozen=True)
class FigureOptions:
    """What to draw, and the files to write."""

    out: Annotated[Path | None, make_out_option("Output folder; default: figures/ in the sweep's folder.")] = None
    figure: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME", help="Draw this figure, or [bold]all[/]; repeatable."),
    ] = None
    x: Annotated[XAxis, typer.Option("--x", metavar="AXIS", help=f"Horizontal axis: {', '.join(XAxis)}.")] = XAxis.step
    variants: Annotated[str | None, typer.Option(help="Draw only these variants, e.g. [bold]raftpp,grpo[/].")] = None
    at: AtOption = None
    pool: Annotated[bool, typer.Option("--pool", help="Draw several sweeps as one.")] = False
    png: Png = True
    formats: Annotated[
        list[VectorFormat] | None,
        typer.Option("--format", help="Also write this format, for a paper: pdf or svg; repeatable."),
    ] = None
    width: Annotated[
        str | None,
        typer.Option(
            metavar="column|page|PIXELS",
            help="Write PDFs for a paper's column (3.25 in) or page (6.75 in). Or the width of pictures in pixels; "
            "default: 2160.",
        ),
    ] = None


@with_option_groups
def figures_command(
    sweeps: SourcesArgument,
    *,
    main_result: MainResultOptions,
    options: FigureOptions,
    as_json: AsJson = False,
    location: LocationOptions,
    reading: FoldedImportOptions,
) -> None:
    """Draw the result and the curves of a sweep as HTML, CSV and PNG.

    [bold]minrl figures demo --against reinforce[/]
    [bold]minrl figures tiny.zip:positive_only --x generated_tokens --variants raftpp,grpo[/]
    [bold]minrl figures demo --figure seed_curves --figure frontier[/]
    [bold]minrl figures results/ --width column[/]
    [bold]minrl figures real_model.zip --metric actor/grad_norm[/]

    It draws result, differences and learning_curves, also while a sweep runs. It adds
    sensitivity for a sweep with axes, scores for imported runs, updates after
    `minrl explain`, and the paper's figures for five or more of its methods.
    --figure draws any of these instead. Open index.html to see them.

    result: a dot for each run, and the difference from the baseline. Start here.

    differences: each variant minus the baseline during training, run by run.

    learning_curves, seed_curves: accuracy, held-out accuracy, entropy and KL, as
    mean and range over seeds, or with every seed.

    seed_spread: their standard deviation between seeds, step by step. Also a table.

    ablation, overlay: all variants, smoothed; accuracy with entropy or KL.

    group_composition: shares of groups that are all wrong, mixed and all correct.

    token_weights: what the loss did to the tokens of right and wrong responses.

    paper_figure_1 to 4: in the form of arXiv 2504.11343, with its curves.

    updates: which responses do the work, after `minrl explain`.

    effects: the effect of each setting, with intervals. divergence: failed runs.

    sensitivity: the result by the learning rate, or by another axis.

    difficulty: each variant minus the baseline, against the share of all-wrong groups.

    frontier, entropy_accuracy, pass_at_k: accuracy compared with KL, entropy and k.

    scores: final scores and benchmarks of imported runs.

    metrics: those of --metric. late_means, final: tables.
    """
    from minrl.api.commands import FiguresRequest, run_figures

    runs = build_runs_request("figures", sweeps, location, reading.to_read_options(main_result.metric))
    request = FiguresRequest(runs=runs, **options_to_kwargs(main_result, options))
    folders = run_figures(request, PrintedNotes(to_stderr=as_json))
    if as_json:
        typer.echo(json.dumps(folders, indent=1))
        return
    for manifest in folders:
        _print_saved_figures(manifest, bool(request.picture_formats) or isinstance(request.size, str))


def _print_saved_figures(manifest: Mapping[str, Any], asked_for_pictures: bool) -> None:
    """Prints the results of `Study.save_figures`."""
    from minrl.analysis.figures.files import NO_BROWSER_MESSAGE

    if finding := next(filter(None, manifest["findings"].values()), ""):
        typer.echo(f"{finding}.")
    pictures = " and picture" if manifest["pictures"] else ""
    num_tables = sum(file.endswith(".md") for file in manifest["files"])
    typer.echo(f"{pluralize(len(manifest['figures']), 'figure')}, each as page, numbers{pictures}; {num_tables} tables")
    typer.echo(f"look at {manifest['page']}")
    if asked_for_pictures and not manifest["pictures"]:
        typer.echo(NO_BROWSER_MESSAGE)
    if first_pdf := next((file for file in manifest["files"] if file.endswith(".pdf")), None):
        typer.echo(f"PDF files: {first_pdf} and the others in its folder")
    if manifest["others"]:
        typer.echo(f"more with --figure NAME: {', '.join(manifest['others'])}")
    for line in manifest["notes"]:
        typer.echo(line)
    for name, reason in manifest["left_out"].items():
        typer.echo(f"no {name}: {reason}")
