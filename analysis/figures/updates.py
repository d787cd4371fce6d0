"""Draws what each kind of response contributes to the updates of the variants (`minrl explain`)."""

from __future__ import annotations

from itertools import chain
from textwrap import wrap

import pandas as pd

from minrl.analysis.figures.canvas import NAMES, Drawing, Heading, add_legend, sheet
from minrl.analysis.figures.grid import Spec, bar, scatter
from minrl.analysis.figures.style import BLUE, INK, ORANGE, SKY, VERMILLION, Look, looks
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
from minrl.core.values import few

_PANELS = {
    SHARE: ("Share of the update", "%"),
    LENGTH: ("Push on response length", "% per step"),
    ENTROPY: ("Push on entropy", "% per step"),
}
_COLOURS = (VERMILLION, ORANGE, SKY, BLUE)  # from the worst kind to the best
_TOTAL = Look("whole update", INK, "solid")
_ROW, _LETTERS = 38, 24  # pixels of a row, and letters in a line of its name


def not_explained(runs: Runs) -> str | None:
    """Why there is nothing to draw; None if `minrl explain` has run."""
    return None if find_explanation_file(runs) else f"it needs `minrl explain {runs.sweep}`"


def updates(runs: Runs) -> Drawing:
    file = find_explanation_file(runs)
    assert file is not None
    return updates_drawing(read_explanation(file))


def updates_drawing(explanation: Explanation) -> Drawing:
    """One row for each variant. The bars of the kinds add up to the whole update."""
    total = sum(explanation.responses.values())
    variants = explanation.variants
    kind_styles = {
        kind: Look(f"{kind} ({count / total:.0%})", colour, "solid")
        for (kind, count), colour in zip(explanation.responses.items(), _COLOURS, strict=True)
    }
    caption = (
        f"All variants get the same {explanation.where}; the legend has the share of each kind. A push is the "
        f"first-order effect of one step with Adam's scaling. Lines are 95% intervals over {explanation.batches} "
        "batches. A run moves less, so compare the rows."
    )
    if hidden := {name: variant["not_shown"] for name, variant in variants.items() if variant["not_shown"]}:
        caption += f" *Not shown: {few(list(dict.fromkeys(chain.from_iterable(hidden.values()))), 5)}."
    titles = [title for title, _ in _PANELS.values()]
    legend_names = [style.name for style in (*kind_styles.values(), _TOTAL)]
    heading = Heading("Which responses do the work?", explanation.sentence)
    height = max(120, _ROW * len(variants))
    grid: Spec = {"left": NAMES, "shared_x": False, "shared_yaxes": True, "horizontal_spacing": 0.03}
    figure = sheet(titles, len(_PANELS), height, legend_names, caption, heading, **grid)
    data = explanation.table[explanation.table["quantity"].isin(list(_PANELS))]
    for column, (quantity, (_, unit)) in enumerate(_PANELS.items(), start=1):
        for kind, rows in data[data["quantity"] == quantity].groupby("kind", sort=False):
            if kind != ALL_RESPONSES:
                figure.add_trace(_bars(rows, str(kind), kind_styles[str(kind)]), 1, column)
        figure.add_trace(_marks(data[(data["quantity"] == quantity) & (data["kind"] == ALL_RESPONSES)]), 1, column)
        figure.update_xaxes(title_text=unit, zeroline=True, zerolinecolor=INK, row=1, col=column)
    figure.update_layout(barmode="relative", bargap=0.3)
    variant_styles = looks(list(variants))
    names = []
    for name in variants:
        label = variant_styles[name].name
        if name in hidden:
            label += "*"
        names.append("<br>".join(wrap(label, _LETTERS)))
    figure.update_yaxes(
        tickvals=list(range(len(names))), ticktext=names, range=[len(names) - 0.5, -0.5], showgrid=False
    )
    add_legend(figure, kind_styles | {ALL_RESPONSES: _TOTAL}, areas=True)
    return Drawing("updates", figure, data.reset_index(drop=True))


def _places(rows: pd.DataFrame) -> Spec:
    """Returns the coordinates and hover text of a trace, in percent. `rows` has one row per variant, in order."""
    return {
        "x": 100 * rows["value"],
        "y": list(range(len(rows))),
        "customdata": 100 * rows["half_width"],
        "showlegend": False,
        "hovertemplate": "%{x:.2f} ± %{customdata:.2f}",
    }


def _bars(rows: pd.DataFrame, kind: str, style: Look) -> Spec:
    return bar(**_places(rows), orientation="h", marker={"color": style.colour}, name=kind, legendgroup=kind)


def _marks(rows: pd.DataFrame) -> Spec:
    error = {"array": 100 * rows["half_width"], "color": INK, "thickness": 1.5, "width": 3}
    marker = {"color": INK, "size": 8, "symbol": "square", "line": {"color": "white", "width": 1}}
    return scatter(
        **_places(rows), mode="markers", marker=marker, error_x=error, name=_TOTAL.name, legendgroup=ALL_RESPONSES
    )
