"""The command `minrl figures`. Heavy packages are imported only when it runs."""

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
from minrl.cli.result_options import AsJson, At, Png, warn_if_incomplete
from minrl.cli.sources import Sweeps, found_sources, read_runs, with_reading_options
from minrl.core.errors import ConfigError
from minrl.core.files import output_path
from minrl.core.values import plural

if TYPE_CHECKING:
    from minrl.analysis.figures.canvas import Drawing
    from minrl.analysis.opening import ReadOptions
    from minrl.analysis.runs import Runs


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
    against: Annotated[
        str | None,
        typer.Option(
            metavar="VARIANT",
            help="Baseline of the differences; default: grpo, or the first variant of the file.",
            show_default=False,
        ),
    ] = None,
    at: At = None,
    metric: Annotated[
        list[str] | None,
        typer.Option(
            help="Also draw this metric, e.g. [bold]actor/grad_norm[/]; repeatable.",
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
        int | None,
        typer.Option(min=100, max=10_000, help="Width of pictures in pixels; default: 2160.", show_default=False),
    ] = None,
    as_json: AsJson = False,
    runs_dir: RunsDir = Path("runs"),
    tracking_uri: TrackingUri = None,
    *,
    reading: ReadOptions,
) -> None:
    """Draw curves and differences of a sweep as HTML, CSV and PNG.

    [bold]minrl figures quickstart --against reinforce[/]
    [bold]minrl figures positive_only --x generated_tokens --variants raftpp,grpo[/]
    [bold]minrl figures results/[/]
    [bold]minrl figures toy.zip --metric actor/grad_norm[/]

    Open index.html to see all figures. They also work while a sweep runs:

    differences: each variant minus the baseline, run by run. Look at this first.

    learning_curves, seed_curves: accuracy, held-out accuracy, entropy and KL, as
    mean and range over seeds, or with every seed.

    seed_spread: their standard deviation between seeds, step by step. Also a table.

    ablation, overlay: all variants, smoothed; accuracy with entropy or KL.

    group_composition: shares of groups that are all wrong, mixed and all correct.

    paper_figure_1 to 4: in the form of arXiv 2504.11343, with its curves.

    effects: the effect of each setting, with intervals. divergence: failed runs.

    sensitivity: final accuracy against the learning rate, or another axis.

    frontier, entropy_accuracy, pass_at_k: accuracy compared with KL, entropy and k.

    scores: final scores and benchmarks of imported runs.

    metrics: those of --metric. late_means, final: tables.
    """
    from minrl.analysis.figures import METRIC_KEYS
    from minrl.analysis.runs import ALL_KEYS
    from minrl.analysis.runs.pool import pool, with_one_seed
    from minrl.analysis.runs.slices import at as slice_at
    from minrl.analysis.runs.slices import read_values
    from minrl.analysis.selection import find_variant

    reading = replace(reading, metrics=tuple(metric or ()))
    sources = found_sources("figures", sweeps, reading, runs_dir, tracking_uri, to_stderr=as_json)
    found = read_runs(sources, ALL_KEYS if metric else METRIC_KEYS)
    for runs in found:
        warn_if_incomplete(runs, to_stderr=as_json)
    found = [pool(found, accept_differences)] if pooled else [*map(with_one_seed, found)]
    if at:
        values = read_values(at)
        found = [slice_at(runs, values) for runs in found]
    # Draw everything before writing the first file, so that an unknown variant or metric leaves no files.
    jobs = []
    for runs in found:
        baseline = against and find_variant([runs], against)
        chosen = _select(runs, variants, baseline)
        jobs.append((chosen, _draw(chosen, x, metric or [], baseline, accept_differences)))
    folders = [_folder(runs, runs_dir, out, several=len(found) > 1) for runs in found]
    for folder in folders:
        if folders.count(folder) > 1:
            raise ConfigError(
                f"the figures of two sweeps would both be written to {folder}: draw one at a time, with --out"
            )
    pictures = [*(["png"] if png else []), *dict.fromkeys(formats or [])]
    written = [
        _write(runs, drawings, folder, x, pictures, width, against) | {"left_out": missing}
        for folder, (runs, (drawings, missing)) in zip(folders, jobs, strict=True)
    ]
    if as_json:
        typer.echo(json.dumps(written, indent=1))
        return
    for each in written:
        _tell(each, bool(pictures))


def _tell(written: Mapping[str, Any], asked_for_pictures: bool) -> None:
    """Prints the results of `_write`."""
    from minrl.analysis.figures.files import NO_BROWSER

    if said := next(filter(None, written["findings"].values()), ""):
        typer.echo(f"{said}.")
    pictures = " and picture" if written["pictures"] else ""
    tables = sum(file.endswith(".md") for file in written["files"])
    typer.echo(f"{plural(len(written['figures']), 'figure')}, each as page, numbers{pictures}; {tables} tables")
    typer.echo(f"look at {written['page']}")
    if asked_for_pictures and not written["pictures"]:
        typer.echo(NO_BROWSER)
    for name, why in written["left_out"].items():
        typer.echo(f"no {name}: {why}")


def _select(runs: Runs, variants: str | None, against: str | None) -> Runs:
    from minrl.analysis.selection import find_variant

    if variants is None:
        return runs
    labels = [find_variant([runs], label.strip()) for label in variants.split(",") if label.strip()]
    if not labels:
        raise ConfigError(f"--variants {variants!r} names none: write it like --variants raftpp,grpo")
    if against is not None and against not in labels:
        raise ConfigError(f"--against {against} is not among --variants {variants}: add it there")
    return runs.select(labels)


def _draw(
    runs: Runs, x: XAxis, metric: list[str], against: str | None, accept_differences: bool
) -> tuple[list[Drawing], dict[str, str]]:
    from minrl.analysis.figures import draw_all
    from minrl.analysis.figures.metrics import metric_panels
    from minrl.analysis.runs.comparability import check_comparable, studied
    from minrl.analysis.selection import find_metric

    check_comparable(runs, studied([runs]), accept_differences)
    extra = [metric_panels(runs, x, [find_metric(runs, name) for name in metric])] if metric else []
    drawings, missing = draw_all(runs, x, against=against)
    return [*drawings, *extra], missing


def _write(
    runs: Runs,
    drawings: list[Drawing],
    folder: Path,
    x: XAxis,
    pictures: list[str],
    width: int | None,
    against: str | None,
) -> dict[str, Any]:
    """Writes figures, tables and their index page. Returns their names and paths for `--json`."""
    from minrl.analysis.figures import FIGURES, SUMMARIES
    from minrl.analysis.figures.files import browser, write_drawings
    from minrl.analysis.figures.index import write_index
    from minrl.analysis.runs.names import name_columns
    from minrl.analysis.tables.final import final_markdown, final_table, with_names
    from minrl.analysis.tables.late import late_report
    from minrl.analysis.tables.spread import spread_markdown
    from minrl.core.files import write_atomically
    from minrl.core.text_table import to_csv

    pictures = pictures if pictures and browser() is not None else []
    files = write_drawings(drawings, folder, "" if x is XAxis.step else f"_by_{x}", pictures, width)
    markdown, table = late_report(runs)
    of = name_columns(runs.runs)
    tables = {
        "late_means.md": markdown,
        "late_means.csv": to_csv(table.assign(**of)),
        "final.md": final_markdown(runs, against=against if against in set(runs.runs["variant"]) else None),
        "final.csv": to_csv(with_names(final_table(runs), runs)),
    }
    if spread := spread_markdown(runs):
        tables["seed_spread.md"] = spread
    for name, content in tables.items():
        write_atomically(folder / name, content.encode())
    page = write_index(folder, runs.sweep, [*FIGURES, *SUMMARIES])
    return {
        "sweep": runs.sweep,
        "page": str(page),
        "figures": [drawing.name for drawing in drawings],
        "findings": {drawing.name: drawing.heading.finding for drawing in drawings},
        "pictures": pictures,
        "files": [str(file) for file in (*files, *(folder / name for name in tables))],
    }


def _folder(runs: Runs, runs_dir: Path, out: Path | None, several: bool) -> Path:
    """The output folder. Figures of an archive do not overwrite those of a sweep with the same name."""
    from minrl.analysis.runs import is_imported

    if out is not None:
        return out / runs.sweep if several else out
    archive = [Path(runs.source).stem] if runs.source.endswith(".zip") and not is_imported(runs) else []
    return Path(runs_dir, *archive, runs.sweep, "figures")
