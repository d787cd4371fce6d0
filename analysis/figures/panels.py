"""Draws panels with curves of one metric each, which most figures use."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice

import numpy as np
import pandas as pd

from minrl.analysis.figures.appearance import escape_label, get_appearance
from minrl.analysis.figures.canvas import (
    Drawing,
    FigureHeading,
    add_legend,
    configure_shared_x_axis,
    make_series_trace,
    make_subplot_grid,
)
from minrl.analysis.figures.caption import build_caption
from minrl.analysis.figures.grid import PlotlyDict, SubplotGrid, make_scatter_trace
from minrl.analysis.figures.ranges import add_off_axis_arrows, find_metric_axis_limits, pad_axis_range
from minrl.analysis.figures.style import SeriesStyle, assign_escaped_styles
from minrl.analysis.figures.units import choose_display_unit
from minrl.analysis.measures.benchmarks import BENCHMARK_MEAN, find_benchmark_metrics
from minrl.analysis.measures.curves import compute_mean_curves
from minrl.analysis.measures.endpoints import HELD_OUT_PREFIX, choose_runs_measure, get_endpoint
from minrl.analysis.measures.headlines import choose_headline_endpoints, choose_table_endpoints
from minrl.analysis.measures.outcomes import describe_final_evaluation, find_held_out_keys
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.runs.scoring import describe_scored_sample
from minrl.analysis.statistics.means import Array
from minrl.core import keys

ACCURACY_UNIT = "share correct"
SCORE_UNIT = "mean score"
Curve = Mapping[str, Array]  # x, mean, low, high and seeds [steps]


@dataclass(frozen=True)
class MetricPanel:
    """One metric with its title and unit.

    markers: for a metric that is measured only every few steps. points: shows only these grid cells, if set.
    shows_outliers: the axis includes outlying runs, because the reader looks for them.
    """

    key: str
    title: str
    unit: str
    markers: bool = False
    points: tuple[str, ...] | None = None
    shows_outliers: bool = False

    @property
    def range_mode(self) -> str:
        """Entropy and KL start at zero. For accuracy this would only compress the curves."""
        return "normal" if self.unit in (ACCURACY_UNIT, SCORE_UNIT, "") else "tozero"


ACCURACY_PANEL = MetricPanel(keys.REWARD_ACCURACY, "Training accuracy", ACCURACY_UNIT)
SCORE_PANEL = MetricPanel(keys.REWARD_SCORE, "Training score", SCORE_UNIT)
ENTROPY_PANEL = MetricPanel(keys.ROLLOUT_ENTROPY, "Entropy", "nats per token")
KL_K3_PANEL = MetricPanel(keys.ROLLOUT_KL_K3, "KL to the base", "nats per token (k3)")
# Figures show k1, as claims do, because a single spike of k3 in one run can dominate a mean over ten. k3 is only for
# runs without k1, and for the paper's own curves.
KL_K1_PANEL = MetricPanel(keys.ROLLOUT_KL_K1, KL_K3_PANEL.title, "nats per token (k1)")
# Names of these metrics in findings.
METRIC_DESCRIPTIONS = {
    ACCURACY_PANEL.key: "training accuracy",
    SCORE_PANEL.key: "training score",
    ENTROPY_PANEL.key: "entropy",
    KL_K3_PANEL.key: "KL to the base",
}
_BAND_HOVER = "  (%{customdata[0]:.4g} to %{customdata[1]:.4g}, seeds: %{customdata[2]})"
MAX_COMPARISON_PANELS = 4  # panels side by side
MAX_SPARSE_STEPS = 20  # a curve with at most so many values gets markers, and is not smoothed
_MIN_DENSE_SHARE = 0.5  # share of the steps; a metric that is logged less often gets markers
MAX_BANDS = 4  # curves with bands in a panel; more bands would merge into a grey block
SMOOTHING_WINDOW = 5  # steps, for figures whose raw curves would be unreadable
LATE_MEAN_TEXT = "the mean over the last quarter of the steps"


def describe_measured_responses(runs: Runs) -> str:
    """For captions: the responses on which the metrics of training were measured."""
    title = choose_training_panel(runs).title
    if sample := describe_scored_sample(runs):
        return f"{title} is over all responses, before any filter. {sample}"
    return f"{title}, entropy and KL are over all sampled responses, before any filter"


def choose_smoothing_window(runs: Runs, by_default: bool = True, panels: Sequence[MetricPanel] = ()) -> tuple[int, str]:
    """The window of running means, and the note for the caption. A window as long as the runs would flatten them.

    by_default: whether the figure is smoothed if the user sets no window.
    panels: if one has markers, the note says that it is not smoothed.
    """
    window = get_appearance().window
    if window == 1:
        return 1, "Curves are not smoothed"
    exception = ", except for curves with markers" if any(panel.markers for panel in panels) else ""
    if window is not None:
        note = f"Each run's curve is a centred running mean over {window} logged values{exception}"
        return window, f"{note}; tests use the raw values"
    if not by_default:
        return 1, ""
    if runs.metrics["step"].max() <= SMOOTHING_WINDOW:
        return 1, "Curves are not smoothed"
    return SMOOTHING_WINDOW, f"Every seed's curve is a centred running mean over {SMOOTHING_WINDOW} steps{exception}"


def draw_curve_panels(
    name: str,
    runs: Runs,
    x: XAxis,
    panels: Sequence[MetricPanel],
    columns: int,
    notes: Sequence[str],
    heading: FigureHeading,
    is_smoothed: bool = False,
    smooth_markers: bool = False,
) -> Drawing:
    """Draws one line per grid cell in each panel, with a band over seeds, and one legend for all panels.

    is_smoothed: also if the user sets no window. smooth_markers: the window applies to panels with markers, too.
    """
    styles = get_series_styles(runs)
    window, smoothing_note = choose_smoothing_window(runs, is_smoothed, [] if smooth_markers else panels)
    tables = []
    for panel in panels:
        table = compute_mean_curves(runs, panel.key, x, 1 if panel.markers and not smooth_markers else window)
        tables.append(table if panel.points is None else table[table["point"].isin(panel.points)])
    titles = [escape_label(panel.title) for panel in panels]
    legend_names = [style.name for style in styles.values()]
    figure = make_subplot_grid(
        titles, columns, 270, legend_names, build_curves_caption(runs, tables, smoothing_note, *notes), heading
    )
    for (row, column), panel, table in zip(figure.cells, panels, tables, strict=False):
        add_metric_panel(figure, runs, table, panel, row, column)
    data = pd.concat(tables, ignore_index=True).drop_duplicates(ignore_index=True)
    configure_shared_x_axis(figure, data, x.label)
    add_legend(figure, styles)
    return Drawing(
        name,
        figure,
        data,
        tuple(compute_mean_curves(runs, key, x, window) for key in list_unplotted_kl_keys(runs, panels)),
    )


def _has_bands(table: pd.DataFrame) -> bool:
    """Whether a panel with this table from `compute_mean_curves` has few enough curves for bands."""
    return table["point"].nunique() <= MAX_BANDS


def build_curves_caption(runs: Runs, tables: Sequence[pd.DataFrame], *notes: str) -> str:
    """`build_caption` for panels with these tables from `compute_mean_curves`.

    It explains their bands, or how to get them.
    """
    if any(not _has_bands(table) and (table["seeds"] > 1).any() for table in tables):
        choice = "variants or values of axes" if runs.axes else "variants"
        notes = (f"Panels with more than {MAX_BANDS} curves have no bands: to see them, draw fewer {choice}", *notes)
    return build_caption(runs, *notes, band=any(_has_bands(table) for table in tables if not table.empty))


def add_metric_panel(
    figure: SubplotGrid, runs: Runs, table: pd.DataFrame, panel: MetricPanel, row: int, column: int, bands: bool = True
) -> None:
    """Draws `table`, the curves of the panel's metric. The y range ignores outlying runs."""
    styles = get_series_styles(runs)
    unit = choose_display_unit(runs, panel.key, panel.unit)
    add_curves(figure, unit.convert_table(table), styles, row, column, panel.markers, bands)
    figure.update_yaxes(title_text=unit.name, rangemode=panel.range_mode, row=row, col=column)
    if not (bands and _has_bands(table)):
        table = table.assign(low=table["mean"], high=table["mean"])
    if not panel.shows_outliers and (limits := find_metric_axis_limits(runs, panel.key, table)):
        y_range = unit.convert_range(pad_axis_range(limits, panel.range_mode == "tozero"))
        figure.update_yaxes(range=y_range, row=row, col=column)
        add_off_axis_arrows(figure, unit.convert_table(table), styles, y_range, row, column)


def get_series_styles(runs: Runs) -> dict[str, SeriesStyle]:
    """Returns the style of each selected grid cell, in the order of the legend. Names are escaped for HTML."""
    selected = set(runs.selected_cells)
    return {series: style for series, style in assign_escaped_styles(runs.points).items() if series in selected}


def choose_training_panel(runs: Runs) -> MetricPanel:
    """The panel of the training accuracy, or of the training score if the runs' result is a score."""
    return ACCURACY_PANEL if choose_runs_measure(runs).is_share else SCORE_PANEL


def make_held_out_panel(runs: Runs) -> MetricPanel | None:
    """Makes the panel of average@k over all held-out problems, for the largest k; None if nothing was evaluated."""
    key, k = find_held_out_keys(runs).get(keys.VAL_ALL, ("", 0))
    if not key:
        return None
    measure = choose_runs_measure(runs)
    title = f"{measure.name.capitalize()} during training (average@{k})"
    return MetricPanel(key, title, choose_training_panel(runs).unit, markers=True)


def describe_score_source(key: str) -> str:
    """For captions: how the held-out accuracy that `minrl compare` tests comes from the metric `key`."""
    return describe_final_evaluation(key) if key.startswith(keys.AFTER_TRAINING) else LATE_MEAN_TEXT


def choose_kl_panel(runs: Runs) -> MetricPanel:
    """Chooses the k1 estimator, as comparisons and claims do, unless more variants logged k3. TRL has no k1."""
    if KL_K1_PANEL.key not in runs.logged:
        return KL_K3_PANEL
    with_k1, with_k3 = (
        runs.metrics["point"][runs.metrics["key"] == panel.key].nunique() for panel in (KL_K1_PANEL, KL_K3_PANEL)
    )
    return KL_K3_PANEL if with_k3 > with_k1 else KL_K1_PANEL


def list_unplotted_kl_keys(runs: Runs, panels: Sequence[MetricPanel]) -> list[str]:
    """The key of k3 if the panels show KL by k1. CSV files hold both, because users' scripts read either."""
    return [KL_K3_PANEL.key] if KL_K1_PANEL in panels and KL_K3_PANEL.key in runs.logged else []


def get_metric_descriptions(runs: Runs) -> dict[str, str]:
    """The names of accuracy, entropy and KL in findings, by metric."""
    descriptions = {key: METRIC_DESCRIPTIONS[key] for key in (choose_training_panel(runs).key, ENTROPY_PANEL.key)}
    return descriptions | {choose_kl_panel(runs).key: METRIC_DESCRIPTIONS[KL_K3_PANEL.key]}


def select_comparison_panels(runs: Runs) -> list[MetricPanel]:
    """The logged metrics for comparing variants: held-out accuracy, training accuracy, entropy and KL.

    Other trainers have the first of their `list_result_panels`, with the mean in place of the benchmarks.
    Metrics that only one variant has are left out.
    """
    if not runs.has_standard_metrics:
        benchmark_keys = find_benchmark_metrics(runs).values() if BENCHMARK_MEAN in runs.logged else ()
        panels = [panel for panel in list_result_panels(runs) if panel.key not in benchmark_keys]
        metric_keys, variants = runs.metrics["key"], runs.metrics["variant"]
        shared = (panel for panel in panels if variants[metric_keys == panel.key].nunique() > 1)
        return list(islice(shared, MAX_COMPARISON_PANELS)) or panels[:MAX_COMPARISON_PANELS]
    return _list_standard_panels(runs)


def list_result_panels(runs: Runs) -> list[MetricPanel]:
    """Panels for the metrics that `minrl compare` shows for any trainer. The headline comes first."""
    standard = {panel.key: panel for panel in _list_standard_panels(runs)}
    main_keys = [get_endpoint(name, choose_runs_measure(runs)).key for name in choose_headline_endpoints(runs)]
    other_keys = [get_endpoint(name, choose_runs_measure(runs)).key for name in choose_table_endpoints(runs)]
    held_out_panel = make_held_out_panel(runs)
    main_keys = [held_out_panel.key if held_out_panel and key == HELD_OUT_PREFIX else key for key in main_keys]
    ordered = dict.fromkeys([*main_keys, *find_benchmark_metrics(runs).values(), *standard, *other_keys])
    return [standard.get(key) or make_metric_panel(runs, key) for key in ordered if key in runs.logged]


def make_metric_panel(runs: Runs, key: str) -> MetricPanel:
    """A panel for any metric, with the name that its benchmark or its trainer gives it."""
    sets = find_benchmark_metrics(runs)
    titles = {metric: name for name, metric in (*runs.declared.names.items(), *sets.items())}
    titles[BENCHMARK_MEAN] = f"Mean of {len(sets)} benchmarks"
    steps = runs.metrics["step"]
    logged_steps = steps[runs.metrics["key"] == key].nunique()
    is_sparse = bool(logged_steps < _MIN_DENSE_SHARE * steps.nunique() or logged_steps <= MAX_SPARSE_STEPS)
    return MetricPanel(key, titles.get(key, key), "", markers=is_sparse)


def _list_standard_panels(runs: Runs) -> list[MetricPanel]:
    held_out_panel = make_held_out_panel(runs)
    panels = (choose_training_panel(runs), ENTROPY_PANEL, choose_kl_panel(runs))
    logged = [panel for panel in panels if panel.key in runs.logged]
    if held_out_panel:
        return [held_out_panel, *logged]
    return logged


def add_curves(
    figure: SubplotGrid,
    data: pd.DataFrame,
    styles: Mapping[str, SeriesStyle],
    row: int,
    column: int,
    markers: bool,
    bands: bool = True,
) -> None:
    """Draws a line for each series of `styles` in `data`, a table of mean curves, and bands if there are few.

    Bands are drawn first, so that they do not cover lines.
    """
    series_curves = split_curves_by_series(data, styles)
    if bands and _has_bands(data):
        for series, curve in series_curves.items():
            banded = {name: values[~np.isnan(curve["low"])] for name, values in curve.items()}
            if (banded["seeds"] > 1).any():
                figure.add_trace(_make_band_trace(banded, styles[series].to_rgba(0.16), series), row, column)
    if not bands:  # a solid line would cover a dashed one on the same path
        series_curves = dict(sorted(series_curves.items(), key=lambda item: styles[item[0]].dash != "solid"))
    for series, curve in series_curves.items():
        figure.add_trace(make_mean_line_trace(curve, styles[series], series, styles[series].dash, markers), row, column)


def split_curves_by_series(data: pd.DataFrame, order: Iterable[str]) -> dict[str, Curve]:
    """Splits a table of mean curves into arrays for each series. They are much faster to index than a data frame."""
    row_series = data["point"].to_numpy()
    columns = {name: data[name].to_numpy(dtype=float) for name in ("x", "mean", "low", "high", "seeds")}
    masks = {series: row_series == series for series in order}
    return {
        series: {name: values[mask] for name, values in columns.items()} for series, mask in masks.items() if mask.any()
    }


def make_mean_line_trace(curve: Curve, style: SeriesStyle, series: str, dash: str, markers: bool = False) -> PlotlyDict:
    """Makes the trace of one series' mean over seeds. Hovering shows the band's limits and the number of seeds."""
    hover = "%{y:.4g}"
    if curve["seeds"].max() > 1:
        hover += _BAND_HOVER
    return make_series_trace(
        style,
        series,
        x=curve["x"],
        y=curve["mean"],
        customdata=np.column_stack([curve["low"], curve["high"], curve["seeds"]]),
        cliponaxis=False,
        hovertemplate=hover,
        **make_line_options(style, dash, markers),
    )


def make_line_options(style: SeriesStyle, dash: str, markers: bool) -> PlotlyDict:
    """The properties of a trace that draw it as a curve."""
    line = {"color": style.colour, "dash": dash, "width": 1.9}
    marker = {"size": 6, "symbol": style.symbol}
    return {"mode": "lines+markers" if markers else "lines", "line": line, "marker": marker}


def _make_band_trace(curve: Curve, colour: str, series: str) -> PlotlyDict:
    return make_scatter_trace(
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
