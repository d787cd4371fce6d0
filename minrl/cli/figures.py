"""The command `minrl figures`."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import replace
from enum import StrEnum
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from minrl.analysis.measures.x_axis import XAxis
from minrl.cli.options import RunsDir, TrackingUri
from minrl.cli.result_options import AsJson, At, Baseline, Png, warn_if_incomplete
from minrl.cli.sources import Sweeps, announce_draft, found_sources, read_runs, with_reading_options
from minrl.core.errors import ConfigError
from minrl.core.files import output_path
from minrl.core.values import plural

if TYPE_CHECKING:
    from minrl.analysis.imports.opening import ReadOptions


class Sharp(StrEnum):
    """Vector formats."""

    svg = "svg"
    pdf = "pdf"


@with_reading_options
def figures_command(
    sweeps: Sweeps,
    out: Annotated[
        Path | None,
        typer.Option(
            parser=output_path,
            metavar="PATH",
            help="Output folder; default: figures/ in the sweep's folder.",
            show_default=False,
        ),
    ] = None,
    x: Annotated[XAxis, typer.Option("--x", help="Horizontal axis.")] = XAxis.step,
    variants: Annotated[
        str | None, typer.Option(help="Draw only these variants, e.g. [bold]raftpp,grpo[/].", show_default=False)
    ] = None,
    against: Baseline = None,
    at: At = None,
    metric: Annotated[
        list[str] | None,
        typer.Option(
            help="Draw this metric, e.g. [bold]actor/grad_norm[/]; repeatable. The first one is the main result.",
            show_default=False,
        ),
    ] = None,
    pooled: Annotated[bool, typer.Option("--pool", help="Draw several sweeps as one.")] = False,
    accept_differences: Annotated[
        bool,
        typer.Option("--accept-differences", help="Allow runs that differ in more than their variants."),
    ] = False,
    png: Png = True,
    formats: Annotated[
        list[Sharp] | None,
        typer.Option(
            "--format",
            help="Also write this format, for a paper: pdf or svg; repeatable.",
            show_default=False,
        ),
    ] = None,
    width: Annotated[
        str | None,
        typer.Option(
            metavar="column|page|PIXELS",
            help="Write PDFs for a paper's column (3.25 in) or page (6.75 in). Or the width of pictures in pixels; "
            "default: 2160.",
            show_default=False,
        ),
    ] = None,
    as_json: AsJson = False,
    runs_dir: RunsDir = Path("runs"),
    tracking_uri: TrackingUri = None,
    *,
    reading: ReadOptions,
) -> None:
    """Draw the result and the curves of a sweep as HTML, CSV and PNG.

    [bold]minrl figures demo --against reinforce[/]
    [bold]minrl figures positive_only --x generated_tokens --variants raftpp,grpo[/]
    [bold]minrl figures results/ --width column[/]
    [bold]minrl figures toy.zip --metric actor/grad_norm[/]

    Open index.html to see all figures. They also work while a sweep runs:

    result: a dot for each run, and the difference from the baseline. Start here.

    differences: each variant minus the baseline during training, run by run.

    learning_curves, seed_curves: accuracy, held-out accuracy, entropy and KL, as
    mean and range over seeds, or with every seed.

    seed_spread: their standard deviation between seeds, step by step. Also a table.

    ablation, overlay: all variants, smoothed; accuracy with entropy or KL.

    group_composition: shares of groups that are all wrong, mixed and all correct.

    paper_figure_1 to 4: in the form of arXiv 2504.11343, with its curves.

    updates: which responses do the work, after `minrl explain`.

    effects: the effect of each setting, with intervals. divergence: failed runs.

    sensitivity: final accuracy against the learning rate, or another axis.

    difficulty: each variant minus the baseline, against the share of all-wrong groups.

    frontier, entropy_accuracy, pass_at_k: accuracy compared with KL, entropy and k.

    scores: final scores and benchmarks of imported runs.

    metrics: those of --metric. late_means, final: tables.
    """
    from minrl.analysis.figures import METRIC_KEYS
    from minrl.analysis.figures.printing import check_width
    from minrl.analysis.runs import ALL_KEYS
    from minrl.analysis.runs.slices import read_values
    from minrl.api.study import Study

    labels = None if variants is None else [label.strip() for label in variants.split(",") if label.strip()]
    if labels == []:
        raise ConfigError(f"--variants {variants!r} names none: write it like --variants raftpp,grpo")
    check_width(size := int(width) if width and width.isdecimal() else width)
    reading = replace(reading, metrics=tuple(metric or ()))
    sources = found_sources("figures", sweeps, reading, runs_dir, tracking_uri, to_stderr=as_json)
    found = read_runs(sources, ALL_KEYS if metric else METRIC_KEYS)
    announce_draft(found[: len(found) - len(sources.others)], as_json)
    for runs in found:
        warn_if_incomplete(runs, to_stderr=as_json)
    pictures = [*(["png"] if png else []), *map(str, formats or [])]
    written = Study(found, named=sources).save_figures(
        out,
        variants=labels,
        against=against,
        x=x,
        at=read_values(at or []),
        metrics=metric or (),
        pool=pooled,
        accept_differences=accept_differences,
        formats=pictures,
        width=size,
    )
    if as_json:
        typer.echo(json.dumps(written, indent=1))
        return
    for each in written:
        _tell(each, bool(pictures) or isinstance(size, str))


def _tell(written: Mapping[str, Any], asked_for_pictures: bool) -> None:
    """Prints the results of `Study.save_figures`."""
    from minrl.analysis.figures.files import NO_BROWSER

    if said := next(filter(None, written["findings"].values()), ""):
        typer.echo(f"{said}.")
    pictures = " and picture" if written["pictures"] else ""
    tables = sum(file.endswith(".md") for file in written["files"])
    typer.echo(f"{plural(len(written['figures']), 'figure')}, each as page, numbers{pictures}; {tables} tables")
    typer.echo(f"look at {written['page']}")
    if asked_for_pictures and not written["pictures"]:
        typer.echo(NO_BROWSER)
    if first := next((file for file in written["files"] if file.endswith(".pdf")), None):
        typer.echo(f"PDF files: {first} and the others in its folder")
    for line in written["notes"]:
        typer.echo(line)
    for name, why in written["left_out"].items():
        typer.echo(f"no {name}: {why}")
