"""The methods of `Study` that compute curves, and draw one figure."""

import sys
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Any

import pandas as pd
import plotly.graph_objects as go

from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.curves import average_difference_curves, pair_runs_with_baseline, subtract_paired_curves
from minrl.analysis.compare.user_names import find_variant, find_variants, require_logged_metric, select_variants_at
from minrl.analysis.figures import FIGURES_WITH_BASELINE, SUMMARIES, get_figure_definitions
from minrl.analysis.figures.appearance import use_appearance
from minrl.analysis.figures.canvas import Drawing
from minrl.analysis.figures.differences import choose_baseline
from minrl.analysis.figures.fitting import fit_drawing, parse_appearance
from minrl.analysis.figures.metrics import draw_metric_curves
from minrl.analysis.figures.needs import CurveFigure
from minrl.analysis.figures.style import is_built_in_variant
from minrl.analysis.measures.benchmarks import BENCHMARK_MEAN
from minrl.analysis.measures.curves import compute_mean_curves
from minrl.analysis.runs import slices
from minrl.api.arguments import as_string_list, parse_x_axis
from minrl.api.shown import Html, NoFigure
from minrl.api.study_runs import StudyRuns
from minrl.config import default_settings
from minrl.core.errors import ConfigError

NOTEBOOK_WIDTH = 820  # pixels; it fits JupyterLab with its file browser in a window of 1280


def curves(study: StudyRuns, metric: str, x: str = "step", window: int = 1, against: str | None = None) -> pd.DataFrame:
    """Computes a metric's curves as numbers, for custom plots.

    Args:
        metric: Any logged metric.
        x: The x axis: "step", "generated_tokens", "trained_tokens" or "wall_time".
        window: The number of steps in a centred running mean.
        against: A variant to subtract, run by run. low and high are then the 95% interval at each x. Along a learning
            rate, each variant has only its best value, as in `compare`.

    Returns:
        One row per curve and x value, with these columns.

        - point, key: the variant with its values of the axes, and the metric.
        - x: steps, tokens or seconds.
        - mean, low, high: the mean, minimum and maximum over seeds, in the metric's unit.
        - seeds: the number of runs in this row.

    Raises:
        ConfigError: If the metric, the x axis or the variant is unknown.

    Example:
        >>> list(study.curves("rollout/entropy", window=5).columns)
        ['point', 'key', 'x', 'mean', 'low', 'high', 'seeds']
    """
    runs = study._pooled
    if not runs.are_trials and (against is not None or metric == BENCHMARK_MEAN):
        # These have the base model and the mean of benchmarks.
        runs = Comparisons(study._sources, warns=True).at_all_values().runs
    key, axis = require_logged_metric(runs, metric), parse_x_axis(x)
    if against is None:
        return compute_mean_curves(runs, key, axis, window)
    pairs = pair_runs_with_baseline(runs, choose_baseline(runs, find_variant(study._sources, against)))
    return average_difference_curves(subtract_paired_curves(runs, pairs, key, axis, window), runs.looks)


def figure(
    study: StudyRuns,
    name: str,
    variants: str | Collection[str] | None = None,
    x: str = "step",
    at: Mapping[str, Any] | None = None,
    against: str | None = None,
    *,
    labels: Mapping[str, str] | None = None,
    colors: Mapping[str, str] | None = None,
    order: str | Sequence[str] = (),
    window: int | None = None,
    title: str | None = None,
    caption: bool | None = None,
    width: int | str | None = None,
    height: int | None = None,
) -> go.Figure | Html:
    """Draws a figure of ``minrl figures``, or a metric's curves with their mean and range over seeds.

    Built-in variants and axes that the runs lack only cause a warning, so a notebook also works with other runs.

    Args:
        name: The name of a figure, or any logged metric.
        variants: The variants to include. Defaults to all.
        x: The x axis: "step", "generated_tokens", "trained_tokens" or "wall_time".
        at: Selects runs by the values of axes, such as ``{"rollout.n": 4}``.
        against: The baseline of "result", "differences", "scores" and "difficulty". Defaults to grpo, or else the first
            variant.
        labels: Names for variants as plain text, such as ``{"raftpp": "Ours"}``.
        colors: Colours for variants, such as ``{"raftpp": "#0072B2", "grpo": "grey"}``.
        order: The variants that come first in legends and rows.
        window: The number of logged values in a centred running mean of each curve. 1 turns smoothing off. Curves
            with markers are smoothed only if ``name`` is a metric.
        title: Replaces the title. "" removes it.
        caption: Whether to show the finding, the caption and the default title. Defaults to True, except for the
            widths "column" and "page".
        width: "column" (3.25 in), "page" (6.75 in), or at least 300 pixels. An inch has 96 pixels. The default
            is 820 in a notebook, and otherwise 1080.
        height: The height in pixels. By default, it follows from the content.

    Returns:
        A Plotly figure, with accuracies in percent. If the runs lack what it needs, the result is a placeholder
        that displays the reason. Its ``show`` and ``write_html`` raise `ConfigError`.

    Raises:
        ConfigError: If a name, variant, colour, setting or x axis is unknown, the size is too small, or the figure has
            no use for ``against`` or ``window``.

    Example:
        >>> figure = study.figure("rollout/entropy", ["raftpp", "grpo"])
        >>> figure.write_html("entropy.html")
    """
    against = against and find_variant(study._sources, against)
    figures_by_name = get_figure_definitions(against)
    if name not in figures_by_name:
        name = require_logged_metric(study._pooled, name, list(figures_by_name))
    _check_figure_options(name, against, window)
    axis = parse_x_axis(x)
    appearance = parse_appearance([study._pooled], labels, colors, as_string_list(order), window)
    if width is None and "ipykernel" in sys.modules:
        width = NOTEBOOK_WIDTH
    if any(option is not None for option in (title, caption, width, height)):
        appearance = replace(appearance, is_fitted=True)
    selected = _find_drawn_variants(study, variants, against)
    slices.require_recorded_settings(study._pooled, [key for key in at or () if key not in default_settings()])
    try:
        runs = select_variants_at(study._pooled, selected, at or {})
    except ConfigError as error:
        return NoFigure.from_reason(name, error)
    definition = figures_by_name.get(name)
    drawing: Drawing | None
    with use_appearance(appearance):
        if definition is None:
            drawing = draw_metric_curves(runs, axis, [name])
        else:
            drawing = definition(runs, axis) if isinstance(definition, CurveFigure) else definition(runs)
        if drawing is None:
            return NoFigure.from_reason(name, figures_by_name[name].skip_reason(runs))
    if appearance.is_fitted:
        drawing = fit_drawing(drawing, width, height, title, caption)
    return drawing.figure


def _check_figure_options(name: str, against: str | None, window: int | None) -> None:
    """Raises `ConfigError` for an option that this figure does not use."""
    if against is not None and name not in FIGURES_WITH_BASELINE:
        raise ConfigError(
            f"against={against!r} is for {', '.join(FIGURES_WITH_BASELINE)}, not for {name!r}: leave it out"
        )
    if window is not None and name in SUMMARIES:
        raise ConfigError(f"window={window!r} is for curves over training, not for {name!r}: leave it out")


def _find_drawn_variants(
    study: StudyRuns, variants: str | Collection[str] | None, against: str | None
) -> list[str] | None:
    """The labels, with the baseline; None for all. Raises `ConfigError` for an unknown one that is not built in."""
    selected = find_variants(study._sources, variants)
    study._pooled.check_variants([label for label in selected or () if not is_built_in_variant(label)])
    return [*selected, against] if selected and against else selected
