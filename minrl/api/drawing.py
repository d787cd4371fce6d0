"""The methods of `Study` that draw curves and figures."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from html import escape
from typing import Any

import pandas as pd
import plotly.graph_objects as go

from minrl.analysis.compare.user_names import find_variant, find_variants, logged_metric, narrowed
from minrl.analysis.figures import WITH_BASELINE, all_figures
from minrl.analysis.figures.metrics import metric_panels
from minrl.analysis.figures.needs import Figure
from minrl.analysis.figures.printing import check_width
from minrl.analysis.figures.style import is_built_in
from minrl.analysis.measures.curves import curves as curves_of
from minrl.analysis.publication.figure_folder import FORMATS, draw, folders_of, write
from minrl.analysis.runs import slices
from minrl.analysis.runs.drafts import settled
from minrl.analysis.runs.pool import pool as pool_runs
from minrl.analysis.runs.pool import with_one_seed
from minrl.api.arguments import PathLike, optional_path, several, x_axis_named
from minrl.api.shown import Html, NoFigure
from minrl.api.study_runs import StudyRuns
from minrl.core.errors import ConfigError
from minrl.trainer.config import defaults


def curves(study: StudyRuns, metric: str, x: str = "step", window: int = 1) -> pd.DataFrame:
    """The numbers behind a metric's curves: one row for each point and x.

    Columns: point, key (text), x (steps, tokens or seconds), mean, low, high (mean, lowest and highest value over
    seeds, in the metric's unit), seeds (number of runs in this row).

    metric: any logged metric.
    x: step, generated_tokens, trained_tokens or wall_time.
    window: the number of steps for a centred running mean.

    Raises `ConfigError` for an unknown metric or x.
    """
    return curves_of(study._pooled, logged_metric(study._pooled, metric), x_axis_named(x), window)


def figure(
    study: StudyRuns,
    name: str,
    variants: str | Collection[str] | None = None,
    x: str = "step",
    at: Mapping[str, Any] | None = None,
    against: str | None = None,
) -> go.Figure | Html:
    """A figure of `minrl figures`, or the curves of any logged metric, with mean and range over seeds.

    name: the figure or metric.
    variants: only these variants; by default all.
    x: as in `curves`.
    at: only runs at these values of axes, such as ``{"rollout.n": 4}``.
    against: the baseline of "result", "differences", "scores" and "difficulty"; by default grpo, or else the first
    variant.

    Returns a plotly figure, with axes in the metric's unit. So that a notebook also runs with other runs, it only
    warns about built-in variants and axes that the runs lack. If they lack what the figure needs, it returns a line
    with the reason, whose `write_html` and `show` raise `ConfigError`.

    Raises `ConfigError` for an unknown name, variant, setting, x or baseline, and if `against` is given for another
    figure.
    """
    against = against and find_variant(study._sources, against)
    known = all_figures(against)
    if name not in known:
        name = logged_metric(study._pooled, name, list(known))
    if against is not None and name not in WITH_BASELINE:
        raise ConfigError(f"against={against!r} is for {', '.join(WITH_BASELINE)}, not for {name!r}: leave it out")
    axis = x_axis_named(x)
    labels = find_variants(study._sources, variants)
    study._pooled.check([label for label in labels or () if not is_built_in(label)])
    slices.check_settings(study._pooled, [key for key in at or () if key not in defaults()])
    if labels and against:
        labels = [*labels, against]
    try:
        runs = narrowed(study._pooled, labels, at or {})
    except ConfigError as error:
        return NoFigure(escape(f"No {name}: {error}.", quote=False))
    if name not in known:
        return metric_panels(runs, axis, [name]).figure
    chosen = known[name]
    drawing = chosen(runs, axis) if isinstance(chosen, Figure) else chosen(runs)
    if drawing is None:
        return NoFigure(escape(f"No {name}: {known[name].missing(runs)}.", quote=False))
    return drawing.figure


def figures(
    study: StudyRuns,
    *,
    variants: str | Sequence[str] | None = None,
    against: str | None = None,
    x: str = "step",
    at: Mapping[str, Any] | None = None,
    metrics: str | Sequence[str] = (),
    accept_differences: bool = False,
) -> dict[str, go.Figure]:
    """All figures that these runs allow, by name. Logs which are left out.

    metrics: adds the figure "metrics" with their curves. "result" shows the first next to the main result.
    The other arguments are as in `figure` and `compare`.
    Raises `ConfigError` for an unknown name, and for runs that differ in more than their variants.
    """
    runs = pool_runs(study._sources, accept_differences)
    chosen = None if variants is None else several(variants)
    drawn = draw(runs, chosen, against, x_axis_named(x), at or {}, several(metrics), accept_differences)
    if drawn.left_out:
        study._notes.add(f"no {', '.join(drawn.left_out)}: figure(NAME) gives the reason")
    return {drawing.name: drawing.figure for drawing in drawn.drawings}


def save_figures(
    study: StudyRuns,
    out: PathLike | None = None,
    *,
    variants: str | Sequence[str] | None = None,
    against: str | None = None,
    x: str = "step",
    at: Mapping[str, Any] | None = None,
    metrics: str | Sequence[str] = (),
    accept_differences: bool = False,
    pool: bool = False,
    formats: str | Sequence[str] = (),
    width: int | str | None = None,
) -> list[dict[str, Any]]:
    """Writes the figures as HTML and CSV, with tables and index.html, like `minrl figures`.

    out: by default figures/ in the sweep's folder. Each sweep gets its own folder, unless `pool` is set.
    formats: any of png, svg and pdf. They need Chrome or Chromium.
    width: in pixels; or "column" (3.25 in) or "page" (6.75 in), which writes PDF files for a paper.
    The other arguments and the errors are as in `figures`.

    Returns for each folder: sweep, page, figures, findings, pictures (the formats written), files, notes,
    left_out.
    """
    formats = several(formats)
    chosen = None if variants is None else several(variants)
    check_width(width)
    if isinstance(width, str):
        settled(study._sources, "a figure for a paper")
    if unknown := [each for each in formats if each not in FORMATS]:
        raise ConfigError(f"unknown format {unknown[0]!r}: choose from {', '.join(FORMATS)}")
    sweeps = [pool_runs(study._sources, accept_differences)] if pool else list(map(with_one_seed, study._sources))
    # All are drawn before the first file is written, so that an unknown variant or metric leaves no files.
    drawn = [
        draw(it, chosen, against, x_axis_named(x), at or {}, several(metrics), accept_differences) for it in sweeps
    ]
    folders = folders_of(sweeps, study._named.runs_dir, optional_path(out))
    return [write(each, folder, formats, width) for each, folder in zip(drawn, folders, strict=True)]
