"""Draws panels with curves of one metric each, which most figures use."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import islice

import numpy as np
import pandas as pd

from minrl.analysis.figures.canvas import Drawing, Heading, add_legend, finish_x, point_trace, sheet
from minrl.analysis.figures.caption import caption
from minrl.analysis.figures.grid import Grid, Spec, scatter
from minrl.analysis.figures.ranges import axis_range, ends_of, mark_beyond
from minrl.analysis.figures.style import Look, looks
from minrl.analysis.measures.benchmarks import BENCHMARK_MEAN, find_benchmark_metrics
from minrl.analysis.measures.curves import compute_mean_curves
from minrl.analysis.measures.endpoints import HELD_OUT_PREFIX, get_endpoint
from minrl.analysis.measures.headlines import choose_headline_endpoints, choose_table_endpoints
from minrl.analysis.measures.metric_words import map_imported_metric_names
from minrl.analysis.measures.outcomes import find_held_out_keys
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs, is_imported
from minrl.analysis.runs.scoring import describe_scored_sample
from minrl.analysis.statistics.means import Array
from minrl.core import keys
from minrl.core.escapes import for_figure

SHARE = "share correct"
Curve = Mapping[str, Array]  # x, mean, low, high and seeds [steps]


@dataclass(frozen=True)
class Panel:
    """One metric with its title and unit.

    markers: for a metric that is measured only every few steps. points: shows only these grid cells, if set.
    """

    key: str
    title: str
    unit: str
    markers: bool = False
    points: tuple[str, ...] | None = None

    @property
    def range_mode(self) -> str:
        """Entropy and KL start at zero. For accuracy this would only compress the curves."""
        return "normal" if self.unit in (SHARE, "") else "tozero"


ACCURACY = Panel(keys.REWARD_ACCURACY, "Training accuracy", SHARE)
ENTROPY = Panel(keys.ROLLOUT_ENTROPY, "Entropy", "nats per token")
KL = Panel(keys.ROLLOUT_KL_K3, "KL to the base", "nats per token (k3)")
# Figures show k1, as claims do, because a single spike of k3 in one run can dominate a mean over ten. k3 is only for
# runs without k1, and for the paper's own curves.
KL_K1 = Panel(keys.ROLLOUT_KL_K1, KL.title, "nats per token (k1)")
# Names of these metrics in findings.
LEVELS = {ACCURACY.key: "training accuracy", ENTROPY.key: "entropy", KL.key: "KL to the base"}
_BAND_HOVER = "  (%{customdata[0]:.4g} to %{customdata[1]:.4g}, seeds: %{customdata[2]})"
MOST_COMPARED = 4  # panels side by side
FEW_STEPS = 20  # a curve with at most so many values gets markers, and is not smoothed
_DENSE = 0.5  # share of the steps; a metric that is logged less often gets markers
MOST_BANDS = 4  # curves with bands in a panel; more bands would merge into a grey block
SMOOTHING = 5  # steps, for figures whose raw curves would be unreadable
LATE = "the mean over the last quarter of the steps"


def describe_measured(runs: Runs) -> str:
    """For captions: the responses on which the metrics of training were measured."""
    if sample := describe_scored_sample(runs):
        return f"Training accuracy is over all responses, before any filter. Entropy and KL come from {sample}"
    return "Training accuracy, entropy and KL are over all sampled responses, before any filter"


def smoothing(runs: Runs) -> tuple[int, str]:
    """The window of running means, and the note for the caption. A window as long as the runs would flatten them."""
    if runs.metrics["step"].max() <= SMOOTHING:
        return 1, "Curves are not smoothed"
    return SMOOTHING, f"Every seed's curve is a centred running mean over {SMOOTHING} steps"


def curve_panels(
    name: str,
    runs: Runs,
    x: XAxis,
    panels: Sequence[Panel],
    columns: int,
    notes: Sequence[str],
    heading: Heading,
    window: int = 1,
) -> Drawing:
    """Draws one line per grid cell in each panel, with a band over seeds, and one legend for all panels."""
    styles = drawn_looks(runs)
    tables = []
    for panel in panels:
        table = compute_mean_curves(runs, panel.key, x, 1 if panel.markers else window)
        tables.append(table if panel.points is None else table[table["point"].isin(panel.points)])
    titles = [for_figure(panel.title) for panel in panels]
    legend_names = [style.name for style in styles.values()]
    figure = sheet(titles, columns, 270, legend_names, curves_caption(runs, tables, *notes), heading)
    for (row, column), panel, table in zip(figure.cells, panels, tables, strict=False):
        add_panel(figure, runs, table, panel, row, column)
    data = pd.concat(tables, ignore_index=True).drop_duplicates(ignore_index=True)
    finish_x(figure, data, x.label)
    add_legend(figure, styles)
    return Drawing(
        name, figure, data, tuple(compute_mean_curves(runs, key, x, window) for key in other_kl(runs, panels))
    )


def _has_bands(table: pd.DataFrame) -> bool:
    """Whether a panel with this table from `compute_mean_curves` has few enough curves for bands."""
    return table["point"].nunique() <= MOST_BANDS


def curves_caption(runs: Runs, tables: Sequence[pd.DataFrame], *notes: str) -> str:
    """`caption` for panels with these tables from `compute_mean_curves`.

    It explains their bands, or how to get them.
    """
    if any(not _has_bands(table) and (table["seeds"] > 1).any() for table in tables):
        choice = f"up to {MOST_BANDS} variants with --variants"
        if runs.axes:
            choice += ", and values of axes with --at"
        notes = (f"Panels with more than {MOST_BANDS} curves have no bands: to see them, choose {choice}", *notes)
    return caption(runs, *notes, band=any(_has_bands(table) for table in tables if not table.empty))


def add_panel(figure: Grid, runs: Runs, table: pd.DataFrame, panel: Panel, row: int, column: int) -> None:
    """Draws `table`, the curves of the panel's metric. The y range ignores outlying runs."""
    styles = drawn_looks(runs)
    add_curves(figure, table, styles, row, column, panel.markers)
    figure.update_yaxes(title_text=panel.unit, rangemode=panel.range_mode, row=row, col=column)
    if not _has_bands(table):
        table = table.assign(low=table["mean"], high=table["mean"])
    if limits := ends_of(runs, panel.key, table):
        y_range = axis_range(limits, panel.range_mode == "tozero")
        figure.update_yaxes(range=y_range, row=row, col=column)
        mark_beyond(figure, table, styles, y_range, row, column)


def drawn_looks(runs: Runs) -> dict[str, Look]:
    """Returns the style of each selected grid cell, in the order of the legend. Names are escaped for HTML."""
    selected = set(runs.selected_cells)
    return {
        series: replace(style, name=for_figure(style.name))
        for series, style in looks(runs.points).items()
        if series in selected
    }


def held_out(runs: Runs) -> Panel | None:
    """Makes the panel of average@k over all held-out problems, for the largest k; None if nothing was evaluated."""
    key, k = find_held_out_keys(runs).get(keys.VAL_ALL, ("", 0))
    return Panel(key, f"Held-out accuracy (average@{k})", SHARE, markers=True) if key else None


def kl_panel(runs: Runs) -> Panel:
    """Chooses the k1 estimator, as comparisons and claims do, unless more variants logged k3. TRL has no k1."""
    if KL_K1.key not in runs.logged:
        return KL
    with_k1, with_k3 = (runs.metrics["point"][runs.metrics["key"] == panel.key].nunique() for panel in (KL_K1, KL))
    return KL if with_k3 > with_k1 else KL_K1


def other_kl(runs: Runs, panels: Sequence[Panel]) -> list[str]:
    """The key of k3 if the panels show KL by k1. CSV files hold both, because users' scripts read either."""
    return [KL.key] if KL_K1 in panels and KL.key in runs.logged else []


def names_of_levels(runs: Runs) -> dict[str, str]:
    """The names of accuracy, entropy and KL in findings, by metric."""
    return {kl_panel(runs).key if key == KL.key else key: name for key, name in LEVELS.items()}


def compared(runs: Runs) -> list[Panel]:
    """The logged metrics for comparing variants: held-out accuracy, training accuracy, entropy and KL.

    Imported runs have the first of their `studied_panels`, with the mean in place of the benchmarks. Metrics that only
    one variant has are left out.
    """
    if is_imported(runs):
        benchmark_keys = find_benchmark_metrics(runs).values() if BENCHMARK_MEAN in runs.logged else ()
        panels = [panel for panel in studied_panels(runs) if panel.key not in benchmark_keys]
        metric_keys, variants = runs.metrics["key"], runs.metrics["variant"]
        shared = (panel for panel in panels if variants[metric_keys == panel.key].nunique() > 1)
        return list(islice(shared, MOST_COMPARED)) or panels[:MOST_COMPARED]
    return _standard_panels(runs)


def studied_panels(runs: Runs) -> list[Panel]:
    """Panels for the metrics that `minrl compare` shows for imported runs. The headline comes first."""
    standard = {panel.key: panel for panel in _standard_panels(runs)}
    main_keys = [get_endpoint(name).key for name in choose_headline_endpoints(runs)]
    other_keys = [get_endpoint(name).key for name in choose_table_endpoints(runs)]
    held_out_panel = held_out(runs)
    main_keys = [held_out_panel.key if held_out_panel and key == HELD_OUT_PREFIX else key for key in main_keys]
    ordered = dict.fromkeys([*main_keys, *find_benchmark_metrics(runs).values(), *standard, *other_keys])
    return [standard.get(key) or metric_panel(runs, key) for key in ordered if key in runs.logged]


def metric_panel(runs: Runs, key: str) -> Panel:
    """A panel for any metric, with the name that its benchmark or its trainer gives it."""
    sets = find_benchmark_metrics(runs)
    titles = {metric: name for name, metric in (*map_imported_metric_names([runs]).items(), *sets.items())}
    titles[BENCHMARK_MEAN] = f"Mean of {len(sets)} benchmarks"
    steps = runs.metrics["step"]
    logged_steps = steps[runs.metrics["key"] == key].nunique()
    is_sparse = bool(logged_steps < _DENSE * steps.nunique() or logged_steps <= FEW_STEPS)
    return Panel(key, titles.get(key, key), "", markers=is_sparse)


def _standard_panels(runs: Runs) -> list[Panel]:
    held_out_panel = held_out(runs)
    logged = [panel for panel in (ACCURACY, ENTROPY, kl_panel(runs)) if panel.key in runs.logged]
    if held_out_panel:
        return [held_out_panel, *logged]
    return logged


def add_curves(
    figure: Grid, data: pd.DataFrame, styles: Mapping[str, Look], row: int, column: int, markers: bool
) -> None:
    """Draws a line for each series of `styles` in `data`, a table of mean curves, and bands if there are few.

    Bands are drawn first, so that they do not cover lines.
    """
    series_curves = curves_by_point(data, styles)
    if _has_bands(data):
        for series, curve in series_curves.items():
            banded = {name: values[~np.isnan(curve["low"])] for name, values in curve.items()}
            if (banded["seeds"] > 1).any():
                figure.add_trace(_band(banded, styles[series].to_rgba(0.16), series), row, column)
    for series, curve in series_curves.items():
        figure.add_trace(curve_line(curve, styles[series], series, styles[series].dash, markers), row, column)


def curves_by_point(data: pd.DataFrame, order: Iterable[str]) -> dict[str, Curve]:
    """Splits a table of mean curves into arrays for each series. They are much faster to index than a data frame."""
    row_series = data["point"].to_numpy()
    columns = {name: data[name].to_numpy(dtype=float) for name in ("x", "mean", "low", "high", "seeds")}
    masks = {series: row_series == series for series in order}
    return {
        series: {name: values[mask] for name, values in columns.items()} for series, mask in masks.items() if mask.any()
    }


def curve_line(curve: Curve, style: Look, series: str, dash: str, markers: bool = False) -> Spec:
    """Makes the trace of one series' mean over seeds. Hovering shows the band's limits and the number of seeds."""
    hover = "%{y:.4g}"
    if curve["seeds"].max() > 1:
        hover += _BAND_HOVER
    return point_trace(
        style,
        series,
        x=curve["x"],
        y=curve["mean"],
        customdata=np.column_stack([curve["low"], curve["high"], curve["seeds"]]),
        cliponaxis=False,
        hovertemplate=hover,
        **line_style(style, dash, markers),
    )


def line_style(style: Look, dash: str, markers: bool) -> Spec:
    """The properties of a trace that draw it as a curve."""
    line = {"color": style.colour, "dash": dash, "width": 1.9}
    marker = {"size": 6, "symbol": style.symbol}
    return {"mode": "lines+markers" if markers else "lines", "line": line, "marker": marker}


def _band(curve: Curve, colour: str, series: str) -> Spec:
    return scatter(
        x=np.concatenate([curve["x"], curve["x"][::-1]]),
        y=np.concatenate([curve["high"], curve["low"][::-1]]),
        fill="toself",
        fillcolor=colour,
        mode="lines",
        line={"width": 0},
        hoverinfo="skip",
        showlegend=False,
        legendgroup=series,
    )
