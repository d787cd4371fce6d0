"""Draws the result against each setting that a sweep varies, such as the learning rate, with a line per variant."""

from typing import Any

import numpy as np
import pandas as pd

from minrl.analysis.compare.choosing import find_best_values
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.figures.canvas import (
    TITLED_ROW_GAP,
    Drawing,
    FigureHeading,
    add_legend,
    make_series_trace,
    make_subplot_grid,
)
from minrl.analysis.figures.caption import build_caption
from minrl.analysis.figures.grid import PlotlyDict
from minrl.analysis.figures.panels import (
    ACCURACY_PANEL,
    choose_training_panel,
    describe_score_source,
    make_held_out_panel,
)
from minrl.analysis.figures.style import SeriesStyle, assign_escaped_styles
from minrl.analysis.figures.units import choose_display_unit
from minrl.analysis.measures.endpoints import Endpoint, choose_runs_measure
from minrl.analysis.measures.histories import RunHistories
from minrl.analysis.measures.outcomes import (
    compute_late_means,
    find_end_accuracy_key,
    list_base_seed_per_run,
)
from minrl.analysis.runs import Runs
from minrl.analysis.runs.axis_rules import are_numbers, list_tunable_axes
from minrl.analysis.runs.frames import format_setting_value, mask_unused_axis, to_python_scalar
from minrl.analysis.runs.slices import find_averaged_axes
from minrl.analysis.statistics.intervals import t_interval
from minrl.core import keys

_DODGE_STEP = 0.012  # distance between the variants' intervals at one value, as a share of the panel
_MAX_DODGE_WIDTH = 0.25  # largest width of the intervals at one value, as a share of the distance between values


def draw_setting_sensitivity(runs: Runs) -> Drawing:
    """One panel per axis. Its values are evenly spaced, so that a grid of learning rates looks as on a log scale."""
    styles = assign_escaped_styles(tuple(dict.fromkeys(map(str, runs.runs["variant"]))))
    axes = _list_sorted_axes(runs)
    comparisons = Comparisons([runs], checks=False).at_all_values()
    chosen = (
        comparisons.endpoints.define(comparisons.endpoints.resolve(runs.main_metrics[0])) if runs.main_metrics else None
    )
    table = _compute_score_by_setting(runs, chosen)
    held_out_panel = make_held_out_panel(runs)
    key = find_end_accuracy_key(runs, held_out_panel.key) if held_out_panel else ""
    measure, training_panel = choose_runs_measure(runs), choose_training_panel(runs)
    unit = choose_display_unit(runs, training_panel.key, training_panel.unit)
    subject = measure.name.capitalize() if held_out_panel else training_panel.title
    metric_note = f"{subject}: {describe_score_source(key)}"
    if chosen is not None:
        subject = metric_note = f"{chosen.label[:1].upper()}{chosen.label[1:]}"
        unit = choose_display_unit(runs, chosen.key, chosen.unit)
    best = find_best_values(comparisons.endpoints, tunable) if (tunable := list_tunable_axes(runs)) else None
    has_intervals = bool(table["high"].notna().any())
    intervals = "Vertical lines are 95% t intervals of the mean, which include differences between base models"
    note = f"{metric_note}. {intervals if has_intervals else 'There are too few seeds for intervals'}"
    if best is not None:
        note += f". Rings mark each variant's best value by {best.endpoint.label}"
    if any(mask_unused_axis(runs.runs, axis).any() for axis in axes):
        note += ". A variant that does not use a setting has the same runs at all of its values"
    heading = FigureHeading(f"Does the order of the variants depend on {' or '.join(axes)}?")
    legend_names = [style.name for style in styles.values()]
    text = build_caption(runs, note, band=False)
    columns = min(2, len(axes))
    title = subject if held_out_panel or chosen else f"{subject}, late"
    figure = make_subplot_grid(
        [title] * len(axes), columns, 300, legend_names, text, heading, shared_x=False, row_gap=TITLED_ROW_GAP
    )
    for (axis, values), (row, column) in zip(axes.items(), figure.cells, strict=False):
        names = list(map(format_setting_value, values))
        dodge_step = min(_DODGE_STEP * len(names), _MAX_DODGE_WIDTH / len(styles)) if has_intervals else 0
        for index, (variant, style) in enumerate(styles.items()):
            subset = unit.convert_table(
                table[(table["axis"] == axis) & (table["variant"] == variant)], ("mean", "low", "high")
            )
            shift = (index - (len(styles) - 1) / 2) * dodge_step
            figure.add_trace(
                _make_error_bar_trace(
                    variant, subset, [names.index(value) + shift for value in subset["value"]], style
                ),
                row,
                column,
            )
            best_values = best.by_variant[variant].values if best and variant in best.by_variant else {}
            if axis in best_values:
                value = format_setting_value(best_values[axis])
                means = subset.loc[subset["value"] == value, "mean"].tolist()
                figure.add_trace(_make_ring_trace(variant, names.index(value) + shift, means, style), row, column)
        figure.update_xaxes(title_text=axis, tickvals=list(range(len(names))), ticktext=names, row=row, col=column)
        figure.update_yaxes(title_text=unit.name if column == 1 else None, row=row, col=column)
    add_legend(figure, styles)
    return Drawing("sensitivity", figure, table)


def _list_sorted_axes(runs: Runs) -> dict[str, list[Any]]:
    axes = {axis: list(map(to_python_scalar, values)) for axis, values in find_averaged_axes(runs).items()}
    return {axis: sorted(values) if are_numbers(values) else values for axis, values in axes.items()}


def _make_ring_trace(variant: str, x: float, means: list[float], style: SeriesStyle) -> PlotlyDict:
    marker = {"symbol": "circle-open", "size": 17, "color": style.colour, "line": {"width": 2}}
    return make_series_trace(
        style, variant, x=[x] * len(means), y=means, mode="markers", marker=marker, hoverinfo="skip"
    )


def _make_error_bar_trace(variant: str, subset: pd.DataFrame, x: list[float], style: SeriesStyle) -> PlotlyDict:
    return make_series_trace(
        style,
        variant,
        x=x,
        y=subset["mean"],
        error_y={"array": subset["high"] - subset["mean"], "width": 0, "thickness": 1.6},
        customdata=subset[["value", "low", "high", "n"]],
        mode="lines+markers",
        line={"color": style.colour, "dash": style.dash, "width": 2},
        marker={"symbol": style.symbol, "size": 8, "color": style.colour},
        hovertemplate=f"{style.name}, %{{customdata[0]}}: %{{y:.2f}}  (%{{customdata[1]:.2f}} to "
        "%{customdata[2]:.2f}, n = %{customdata[3]})<extra></extra>",
    )


def _compute_score_by_setting(runs: Runs, chosen: Endpoint | None) -> pd.DataFrame:
    """Columns axis, value, variant (text), mean, low, high, n (seeds). chosen: replaces the accuracy."""
    if chosen is not None:
        final = RunHistories(runs).measure(chosen).where(runs.runs["state"].isin(keys.ENDED).to_numpy(dtype=bool))
    elif held_out_panel := make_held_out_panel(runs):
        final = compute_late_means(runs, find_end_accuracy_key(runs, held_out_panel.key))
    else:
        final = compute_late_means(runs, choose_training_panel(runs).key)
    table = runs.runs[["variant", "seed", *runs.axes]].assign(
        base=list_base_seed_per_run(runs), accuracy=np.asarray(final)
    )
    rows = []
    for axis, values in _list_sorted_axes(runs).items():
        value_labels, is_unused = table[axis].map(format_setting_value), mask_unused_axis(runs.runs, axis)
        for variant in dict.fromkeys(table["variant"]):
            for value in map(format_setting_value, values):
                is_selected = (table["variant"] == variant) & ((value_labels == value) | is_unused)
                subset = table[is_selected].dropna(subset=["accuracy"])
                units = subset.groupby(["base", "seed"])["accuracy"].mean()
                if len(units):
                    mean, low, high, n = t_interval(units.tolist(), bases=units.index.get_level_values("base").tolist())
                    cell = {"axis": axis, "value": value, "variant": str(variant)}
                    rows.append(cell | {"mean": mean, "low": low, "high": high, "n": n})
    return pd.DataFrame(rows)


def sensitivity_skip_reason(runs: Runs) -> str | None:
    """Why there is nothing to draw; None if a variant has runs at several values of an axis."""
    if not find_averaged_axes(runs):
        return "the sweep varies no setting besides its variants: add axes, such as optim.lr"
    if not runs.main_metrics and make_held_out_panel(runs) is None and ACCURACY_PANEL.key not in runs.logged:
        return f"no run has logged {ACCURACY_PANEL.key}"
    return None
