"""Draws what each kind of response contributes to the updates of the variants (`minrl explain`)."""

from itertools import chain
from textwrap import wrap

import pandas as pd

from minrl.analysis.figures.canvas import (
    ROW_LABEL_MARGIN,
    Drawing,
    FigureHeading,
    add_legend,
    join_plotly_lines,
    make_subplot_grid,
)
from minrl.analysis.figures.grid import PlotlyDict, make_bar_trace, make_scatter_trace
from minrl.analysis.figures.style import (
    BLUE,
    ORANGE,
    SKY,
    TEXT_COLOUR,
    VERMILLION,
    SeriesStyle,
    assign_series_styles,
    find_requested_position,
)
from minrl.analysis.runs import Runs
from minrl.analysis.runs.explanation import (
    ALL_RESPONSES,
    ENTROPY,
    LENGTH,
    SHARE,
    Explanation,
    find_explanation_file,
    read_explanation,
)
from minrl.core.values import join_truncated

_PANELS = {
    SHARE: ("Share of the update", "%"),
    LENGTH: ("Push on response length", "% per step"),
    ENTROPY: ("Push on entropy", "% per step"),
}
_COLOURS = (VERMILLION, ORANGE, SKY, BLUE)  # from the worst kind to the best
_TOTAL_STYLE = SeriesStyle("whole update", TEXT_COLOUR, "solid")
_ROW_HEIGHT, _LABEL_CHARS = 38, 24  # pixels of a row, and letters in a line of its name


def updates_skip_reason(runs: Runs) -> str | None:
    """Why there is nothing to draw; None if `minrl explain` has run."""
    return None if find_explanation_file(runs) else f"it needs `minrl explain {runs.sweep}`"


def draw_saved_explanation(runs: Runs) -> Drawing:
    file = find_explanation_file(runs)
    assert file is not None
    return draw_update_contributions(read_explanation(file))


def draw_update_contributions(explanation: Explanation) -> Drawing:
    """One row for each variant. The bars of the kinds add up to the whole update."""
    total = sum(explanation.responses.values())
    variants = {name: explanation.variants[name] for name in sorted(explanation.variants, key=find_requested_position)}
    kind_styles = {
        kind: SeriesStyle(f"{kind} ({count / total:.0%})", colour, "solid")
        for (kind, count), colour in zip(explanation.responses.items(), _COLOURS, strict=True)
    }
    caption = (
        f"All variants get the same {explanation.where}; the legend has the share of each kind. A push is the "
        f"first-order effect of one step with Adam's scaling. Lines are 95% intervals over {explanation.batches} "
        "batches. A run moves less, so compare the rows."
    )
    if hidden := {name: variant["not_shown"] for name, variant in variants.items() if variant["not_shown"]}:
        caption += f" *Not shown: {join_truncated(list(dict.fromkeys(chain.from_iterable(hidden.values()))), 5)}."
    titles = [title for title, _ in _PANELS.values()]
    legend_names = [style.name for style in (*kind_styles.values(), _TOTAL_STYLE)]
    heading = FigureHeading("Which responses do the work?", explanation.sentence)
    height = max(120, _ROW_HEIGHT * len(variants))
    grid: PlotlyDict = {"left": ROW_LABEL_MARGIN, "shared_x": False, "shared_yaxes": True, "horizontal_spacing": 0.03}
    figure = make_subplot_grid(titles, len(_PANELS), height, legend_names, caption, heading, **grid)
    data = explanation.table[explanation.table["quantity"].isin(list(_PANELS))]
    data = data.sort_values("variant", key=lambda names: names.map(find_requested_position), kind="stable")
    for column, (quantity, (_, unit)) in enumerate(_PANELS.items(), start=1):
        for kind, rows in data[data["quantity"] == quantity].groupby("kind", sort=False):
            if kind != ALL_RESPONSES:
                figure.add_trace(_make_contribution_bars(rows, str(kind), kind_styles[str(kind)]), 1, column)
        figure.add_trace(
            _make_total_markers(data[(data["quantity"] == quantity) & (data["kind"] == ALL_RESPONSES)]), 1, column
        )
        figure.update_xaxes(title_text=unit, zeroline=True, zerolinecolor=TEXT_COLOUR, row=1, col=column)
    figure.update_layout(barmode="relative", bargap=0.3)
    variant_styles = assign_series_styles(list(variants))
    names = []
    for name in variants:
        label = variant_styles[name].name
        if name in hidden:
            label += "*"
        names.append(join_plotly_lines(wrap(label, _LABEL_CHARS)))
    figure.update_yaxes(
        tickvals=list(range(len(names))), ticktext=names, range=[len(names) - 0.5, -0.5], showgrid=False
    )
    add_legend(figure, kind_styles | {ALL_RESPONSES: _TOTAL_STYLE}, areas=True)
    return Drawing("updates", figure, data.reset_index(drop=True))


def _build_trace_data(rows: pd.DataFrame) -> PlotlyDict:
    """Returns the coordinates and hover text of a trace, in percent. `rows` has one row per variant, in order."""
    return {
        "x": 100 * rows["value"],
        "y": list(range(len(rows))),
        "customdata": 100 * rows["half_width"],
        "showlegend": False,
        "hovertemplate": "%{x:.2f} ± %{customdata:.2f}",
    }


def _make_contribution_bars(rows: pd.DataFrame, kind: str, style: SeriesStyle) -> PlotlyDict:
    return make_bar_trace(
        **_build_trace_data(rows), orientation="h", marker={"color": style.colour}, name=kind, legendgroup=kind
    )


def _make_total_markers(rows: pd.DataFrame) -> PlotlyDict:
    error = {"array": 100 * rows["half_width"], "color": TEXT_COLOUR, "thickness": 1.5, "width": 3}
    marker = {"color": TEXT_COLOUR, "size": 8, "symbol": "square", "line": {"color": "white", "width": 1}}
    return make_scatter_trace(
        **_build_trace_data(rows),
        mode="markers",
        marker=marker,
        error_x=error,
        name=_TOTAL_STYLE.name,
        legendgroup=ALL_RESPONSES,
    )
