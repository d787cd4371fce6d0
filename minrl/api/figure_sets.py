"""The methods of `Study` that draw several figures, and write them to a folder."""

from collections.abc import Mapping, Sequence
from typing import Any

import plotly.graph_objects as go

from minrl.analysis.figures.fitting import parse_appearance
from minrl.analysis.figures.printing import check_figure_width
from minrl.analysis.publication.figure_folder import (
    ALL_FIGURES,
    IMAGE_FORMATS,
    choose_output_folders,
    draw_sweep_figures,
    write_figure_folder,
)
from minrl.analysis.runs.drafts import require_no_open_questions
from minrl.analysis.runs.pool import align_single_run_seeds, pool_sweeps
from minrl.api.arguments import PathLike, as_string_list, optional_output_path, parse_x_axis
from minrl.api.study_runs import StudyRuns
from minrl.core.errors import ConfigError


def figures(
    study: StudyRuns,
    *,
    variants: str | Sequence[str] | None = None,
    against: str | None = None,
    x: str = "step",
    at: Mapping[str, Any] | None = None,
    metrics: str | Sequence[str] = (),
    accept_differences: bool = False,
    labels: Mapping[str, str] | None = None,
    colors: Mapping[str, str] | None = None,
    order: str | Sequence[str] = (),
    window: int | None = None,
) -> dict[str, go.Figure]:
    """Draws all figures that these runs allow, and logs which ones are left out.

    Args:
        variants: The variants to include. Defaults to all.
        against: The baseline. Defaults to grpo, or else the first variant of the sweep file.
        x: The x axis: "step", "generated_tokens", "trained_tokens" or "wall_time".
        at: Selects runs by the values of axes, such as ``{"rollout.n": 4}``.
        metrics: Adds the figure "metrics" with their curves. "result" shows the first next to the main result.
        accept_differences: Allows runs that differ in their evaluation, or in settings that the sweep does not vary.
        labels: Names for variants, as in `Study.figure`.
        colors: Colours for variants, as in `Study.figure`.
        order: The variants that come first.
        window: The number of logged values in running means, as in `Study.figure`.

    Returns:
        The Plotly figures by name.

    Raises:
        ConfigError: If a name is unknown, or runs differ in more than their variants.
    """
    runs = pool_sweeps(study._sources, accept_differences)
    variant_names = None if variants is None else as_string_list(variants)
    appearance = parse_appearance([runs], labels, colors, as_string_list(order), window)
    metric_names = as_string_list(metrics)
    figure_set = draw_sweep_figures(
        runs,
        variant_names,
        against,
        parse_x_axis(x),
        at or {},
        metric_names,
        accept_differences,
        appearance,
        [ALL_FIGURES],
    )
    if figure_set.left_out:
        study._notes.add(f"no {', '.join(figure_set.left_out)}: figure(NAME) gives the reason")
    return {drawing.name: drawing.figure for drawing in figure_set.drawings}


def save_figures(
    study: StudyRuns,
    out: PathLike | None = None,
    *,
    figure: str | Sequence[str] = (),
    variants: str | Sequence[str] | None = None,
    against: str | None = None,
    x: str = "step",
    at: Mapping[str, Any] | None = None,
    metrics: str | Sequence[str] = (),
    accept_differences: bool = False,
    pool: bool = False,
    formats: str | Sequence[str] = (),
    width: int | str | None = None,
    labels: Mapping[str, str] | None = None,
    colors: Mapping[str, str] | None = None,
    order: str | Sequence[str] = (),
    window: int | None = None,
) -> list[dict[str, Any]]:
    """Writes the figures as HTML and CSV, with tables and index.html, like ``minrl figures``.

    Args:
        out: The output folder. Defaults to figures/ in the sweep's folder.
        figure: The names of the figures to draw, or "all". Defaults to the few that fit the sweep.
        variants: The variants to include. Defaults to all.
        against: The baseline. Defaults to grpo, or else the first variant of the sweep file.
        x: The x axis: "step", "generated_tokens", "trained_tokens" or "wall_time".
        at: Selects runs by the values of axes, such as ``{"rollout.n": 4}``.
        metrics: Further metrics to draw, as in `Study.figures`.
        accept_differences: Allows runs that differ in their evaluation, or in settings that the sweep does not vary.
        pool: Whether to draw all sweeps together. Otherwise each gets its own folder.
        formats: Any of "png", "svg" and "pdf". They need Chrome or Chromium.
        width: The width in pixels. "column" (3.25 in) and "page" (6.75 in) write PDF files for a paper.
        labels: Names for variants, as in `Study.figure`.
        colors: Colours for variants, as in `Study.figure`.
        order: The variants that come first.
        window: The number of logged values in running means, as in `Study.figure`.

    Returns:
        One dict per folder, with the keys sweep, page, figures, others (further figures that the runs allow), findings,
        pictures (the formats written), files, notes and left_out.

    Raises:
        ConfigError: If a format or the width is invalid. The errors of `Study.figures` also apply.
    """
    formats = as_string_list(formats)
    variant_names = None if variants is None else as_string_list(variants)
    check_figure_width(width)
    if isinstance(width, str):
        require_no_open_questions(study._sources, "a figure for a paper")
    if unknown := [name for name in formats if name not in IMAGE_FORMATS]:
        raise ConfigError(f"unknown format {unknown[0]!r}: choose from {', '.join(IMAGE_FORMATS)}")
    sweeps = (
        [pool_sweeps(study._sources, accept_differences)] if pool else list(map(align_single_run_seeds, study._sources))
    )
    appearance = parse_appearance(sweeps, labels, colors, as_string_list(order), window)
    # All are drawn before the first file is written, so that an unknown variant or metric leaves no files.
    figure_sets = [
        draw_sweep_figures(
            runs,
            variant_names,
            against,
            parse_x_axis(x),
            at or {},
            as_string_list(metrics),
            accept_differences,
            appearance,
            as_string_list(figure),
        )
        for runs in sweeps
    ]
    folders = choose_output_folders(sweeps, study._named.runs_dir, optional_output_path(out))
    return [
        write_figure_folder(figure_set, folder, formats, width)
        for figure_set, folder in zip(figure_sets, folders, strict=True)
    ]
