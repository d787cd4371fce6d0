"""Draws the figures of a sweep, and writes them to a folder with its tables and an index page."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from minrl.analysis.compare.user_names import apply_user_choices, find_metric, find_variant, find_variants
from minrl.analysis.figures import (
    SUMMARIES,
    choose_default_figures,
    draw_all_figures,
    get_figure_definitions,
    list_possible_figures,
)
from minrl.analysis.figures.appearance import Appearance, use_appearance
from minrl.analysis.figures.canvas import Drawing
from minrl.analysis.figures.files import find_browser, write_drawings
from minrl.analysis.figures.fitting import fit_drawing
from minrl.analysis.figures.metrics import draw_metric_curves
from minrl.analysis.figures.page import write_index_page
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.publication.tables.final import add_model_and_task_columns, render_final_scores_markdown
from minrl.analysis.publication.tables.final_scores import compute_final_scores
from minrl.analysis.publication.tables.late import build_late_means_report
from minrl.analysis.publication.tables.spread import render_seed_spread_markdown
from minrl.analysis.runs import Runs, slices
from minrl.analysis.runs.comparability import check_comparable, list_varied_settings
from minrl.analysis.runs.setups import build_setup_columns
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.outputs import write_output
from minrl.core.text_table import frame_to_csv

IMAGE_FORMATS = ("png", "svg", "pdf")
ALL_FIGURES = "all"


@dataclass(frozen=True)
class DrawnFigures:
    """The figures of some runs. left_out: why requested ones cannot be drawn, by name."""

    runs: Runs
    x: XAxis
    against: str | None
    drawings: Sequence[Drawing]
    left_out: Mapping[str, str]


def draw_sweep_figures(
    runs: Runs,
    variants: Sequence[str] | None,
    against: str | None,
    x: XAxis,
    axis_values: Mapping[str, Any],
    metrics: Sequence[str],
    accept_differences: bool,
    appearance: Appearance,
    names: Sequence[str],
) -> DrawnFigures:
    """Selects the runs and draws the figures with these `names`: without any, the few that fit the sweep.

    Raises `ConfigError` for an unknown figure, variant, setting or metric, and for runs that cannot be compared.
    """
    known = [ALL_FIGURES, *get_figure_definitions()]
    for name in names:
        if name not in known:
            raise ConfigError(f"unknown figure {name!r}{did_you_mean(name, known)}: choose from {', '.join(known)}")
        if name in SUMMARIES and x is not XAxis.step:
            raise ConfigError(f"the figure {name} has no x axis: draw it without x={x}")
    runs = slices.select_by_settings(runs, axis_values) if axis_values else runs
    against = against and find_variant([runs], against)
    labels = find_variants([runs], variants)
    if labels is not None:
        if against is not None and against not in labels:
            raise ConfigError(f"--against {against} is not among --variants {','.join(labels)}: add it there")
        runs = replace(runs.select(labels), all_variants=runs)
    check_comparable(runs, list_varied_settings([runs]), accept_differences)
    with use_appearance(appearance):
        metric_drawings = (
            [draw_metric_curves(runs, x, [find_metric(runs, name) for name in metrics])] if metrics else []
        )
        [runs] = apply_user_choices([runs], None, metrics, accept_differences)
        chosen = names or [name for name in choose_default_figures(runs) if x is XAxis.step or name not in SUMMARIES]
        drawings, skip_reasons = draw_all_figures(runs, x, against, None if ALL_FIGURES in names else chosen)
    drawings = [fit_drawing(drawing) if appearance.is_fitted else drawing for drawing in (*drawings, *metric_drawings)]
    return DrawnFigures(runs, x, against, drawings, skip_reasons)


def choose_output_folders(sweeps: Sequence[Runs], runs_dir: Path, out: Path | None) -> list[Path]:
    """Returns a folder for each sweep. An archive's figures do not overwrite those of a sweep with the same name."""
    folders = []
    for runs in sweeps:
        archive = [Path(runs.source).stem] if runs.source.endswith(".zip") and runs.are_trials else []
        if out is None:
            folder = Path(runs_dir, *archive, runs.sweep, "figures")
        elif len(sweeps) > 1:
            folder = out / runs.sweep
        else:
            folder = out
        if folder in folders:
            raise ConfigError(
                f"the figures of two sweeps would both be written to {folder}: draw one at a time, with --out"
            )
        folders.append(folder)
    return folders


def write_figure_folder(
    drawn: DrawnFigures, folder: Path, formats: Sequence[str], width: int | str | None
) -> dict[str, Any]:
    """Writes figures, tables and their index page, and pictures if there is a browser. Returns names and paths."""
    runs, drawings = drawn.runs, drawn.drawings
    if isinstance(width, str) and set(formats) <= {"png"}:
        formats = [*formats, "pdf"]
    pictures = list(dict.fromkeys(formats)) if formats and find_browser() is not None else []
    suffix = "" if drawn.x is XAxis.step else f"_by_{drawn.x}"
    figures_by_size_note: dict[str, list[str]] = {}
    files = write_drawings(
        drawings,
        folder,
        suffix,
        pictures,
        width,
        lambda name, text: figures_by_size_note.setdefault(text, []).append(name),
    )
    markdown, table = build_late_means_report(runs)
    against = drawn.against if drawn.against in set(runs.runs["variant"]) else None
    tables = {
        "late_means.md": markdown,
        "late_means.csv": frame_to_csv(table.assign(**build_setup_columns(runs.runs))),
        "final.md": render_final_scores_markdown(runs, against=against),
        "final.csv": frame_to_csv(add_model_and_task_columns(compute_final_scores(runs), runs)),
    }
    if spread := render_seed_spread_markdown(runs):
        tables["seed_spread.md"] = spread
    for name, content in tables.items():
        write_output(folder / name, content.encode())
    names = [drawing.name for drawing in drawings]
    return {
        "sweep": runs.sweep,
        "page": str(write_index_page(folder, runs.sweep, list(get_figure_definitions()))),
        "figures": names,
        "others": [name for name in list_possible_figures(runs) if name not in names],
        "findings": {drawing.name: drawing.heading.finding for drawing in drawings},
        "pictures": pictures,
        "files": [str(file) for file in (*files, *(folder / name for name in tables))],
        "notes": [f"{', '.join(names)}: {text}" for text, names in figures_by_size_note.items()],
        "left_out": dict(drawn.left_out),
    }
