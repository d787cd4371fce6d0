"""Draws the paper's curves in separate panels, because they have other steps, another scale and no band."""

from __future__ import annotations

from collections.abc import Mapping

import pandas as pd

from minrl.analysis.figures.grid import Grid, update
from minrl.analysis.figures.panels import curve_line, curves_by_point
from minrl.analysis.figures.paper import ARXIV, LLAMA, QWEN, digitised_curves
from minrl.analysis.figures.style import looks
from minrl.analysis.measures.curves import COLUMNS

SHORT = {QWEN: "Qwen2.5-Math-7B", LLAMA: "LLaMA-3.2-3B"}
RUNS, PAPER = "runs", "paper, digitised"  # values of the column `source` in a drawing's table


def paper_curves(figure: int, model: str, metric: str, labels: Mapping[str, str]) -> pd.DataFrame:
    """Digitised curves in the format of `measures.curves.curves`. The key contains model and metric.

    low and high equal the mean. labels: the user's label for each preset. Only these variants are returned.
    """
    table = digitised_curves(figure)
    table = table[(table["model"] == model) & (table["metric"] == metric) & table["variant"].isin(labels)]
    value = table["value"]
    shown = pd.DataFrame({"point": table["variant"].map(labels), "key": f"{model}: {metric}", "x": table["step"]})
    shown = shown.assign(mean=value, low=value, high=value, seeds=1, source=PAPER)
    return shown[[*COLUMNS, "source"]].astype({"x": "float64"}).reset_index(drop=True)


def paper_note(figure: int) -> str:
    """The note about the paper's panels in a caption."""
    return (
        f'Panels marked "paper": figure {figure} of {ARXIV}, with one run a method and its own steps and scale. A '
        "language model read these curves off the paper's pictures (to about 2% of the axis)"
    )


def add_paper_curves(
    figure: Grid, data: pd.DataFrame, row: int, column: int, dash: str | None = None, **axis: bool
) -> None:
    """Draws thin lines with markers at the digitised points, in the colours of the variants."""
    parts = curves_by_point(data)
    for point, look in looks(sorted(parts)).items():
        line = curve_line(parts[point], look, point, dash or look.dash, markers=True)
        update(line, {"line_width": 1.4, "marker_size": 3.5, "hovertemplate": "%{y:.4g} (paper)"})
        figure.add_trace(line, row, column, **axis)


def finish_paper_row(figure: Grid, row: int, columns: int, data: pd.DataFrame, anchor: str) -> None:
    """Gives the row's x axes a common range and title. `anchor` is the axis of its first panel."""
    figure.update_xaxes(range=[0, 1.02 * data["x"].max()], matches=anchor, showticklabels=True, row=row)
    for column in range(1, columns + 1):
        figure.update_xaxes(title_text="training step (paper)", row=row, col=column)
