"""Draws final accuracy against each setting that a sweep varies, such as the learning rate, with a line per variant."""

from __future__ import annotations

import numpy as np
import pandas as pd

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
from minrl.analysis.measures.endpoints import choose_runs_measure
from minrl.analysis.measures.outcomes import (
    compute_late_means,
    find_end_accuracy_key,
    list_base_seed_per_run,
)
from minrl.analysis.runs import Runs
from minrl.analysis.runs.frames import format_setting_value
from minrl.analysis.runs.slices import find_averaged_axes
from minrl.analysis.statistics.intervals import t_interval

_DODGE_STEP = 0.012  # distance between the variants' intervals at one value, as a share of the panel
_MAX_DODGE_WIDTH = 0.25  # largest width of the intervals at one value, as a share of the distance between values


def draw_setting_sensitivity(runs: Runs) -> Drawing:
    """One panel per axis. Its values are evenly spaced, so that a grid of learning rates looks as on a log scale."""
    styles = assign_escaped_styles(tuple(dict.fromkeys(map(str, runs.runs["variant"]))))
    axes = find_averaged_axes(runs)
    table = _compute_accuracy_by_setting(runs)
    held_out_panel = make_held_out_panel(runs)
    key = find_end_accuracy_key(runs, held_out_panel.key) if held_out_panel else ""
    measure, training_panel = choose_runs_measure(runs), choose_training_panel(runs)
    unit = choose_display_unit(runs, training_panel.key, training_panel.unit)
    subject = measure.name.capitalize() if held_out_panel else training_panel.title
    metric_note = f"{subject}: {describe_score_source(key)}"
    has_intervals = bool(table["high"].notna().any())
    intervals = "Vertical lines are 95% t intervals of the mean, which include differences between base models"
    note = f"{metric_note}. {intervals if has_intervals else 'There are too few seeds for intervals'}"
    heading = FigureHeading(f"Does the order of the variants depend on {' or '.join(axes)}?")
    legend_names = [style.name for style in styles.values()]
    text = build_caption(runs, note, band=False)
    columns = min(2, len(axes))
    title = subject if held_out_panel else f"{subject}, late"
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
        figure.update_xaxes(title_text=axis, tickvals=list(range(len(names))), ticktext=names, row=row, col=column)
        figure.update_yaxes(title_text=unit.name if column == 1 else None, row=row, col=column)
    add_legend(figure, styles)
    return Drawing("sensitivity", figure, table)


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


def _compute_accuracy_by_setting(runs: Runs) -> pd.DataFrame:
    """Columns axis, value, variant (text), mean, low, high (accuracy), n (seeds)."""
    held_out_panel = make_held_out_panel(runs)
    final = compute_late_means(
        runs, find_end_accuracy_key(runs, held_out_panel.key) if held_out_panel else choose_training_panel(runs).key
    )
    table = runs.runs[["variant", "seed", *runs.axes]].assign(
        base=list_base_seed_per_run(runs), accuracy=np.asarray(final)
    )
    rows = []
    for axis, values in find_averaged_axes(runs).items():
        value_labels = table[axis].map(format_setting_value)
        for variant in dict.fromkeys(table["variant"]):
            for value in map(format_setting_value, values):
                subset = table[(table["variant"] == variant) & (value_labels == value)].dropna(subset=["accuracy"])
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
    if make_held_out_panel(runs) is None and ACCURACY_PANEL.key not in runs.logged:
        return f"no run has logged {ACCURACY_PANEL.key}"
    return None
