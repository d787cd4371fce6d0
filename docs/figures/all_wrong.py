"""Draws docs/figures/all_wrong.png, the study of all-wrong groups: `PYTHONPATH=. python docs/figures/all_wrong.py`.

Needs Chrome or Chromium, as all pictures do.
"""

from pathlib import Path

import numpy as np
import plotly.graph_objects as go
from layout import GRID, lay_out, save_figure
from plotly.subplots import make_subplots

from benchmarks.all_wrong import (
    ACCURACY,
    ARCHIVE,
    LENGTH,
    all_wrong_effect,
    format_points,
    last_quarter_means,
    read_runs_and_metrics,
)

ROWS = {
    "constant": "<b>constant</b><br>over a fixed length",
    "token_mean": "<b>token mean</b><br>over all tokens",
    "per_response": "<b>per response</b><br>over its own length",
}
GROUPS = {"keep": ("with all-wrong groups", "#D55E00", 0.17), "drop": ("without them", "#0072B2", -0.17)}
TITLE = "<b>All-wrong groups cost Reinforce most when each response's loss is divided by its length</b>"
NOTE = "Toy model, about 90% of groups all wrong, after 50 steps. Dots: 10 seeds. Bars: means. ±: 95% interval."


def figure() -> go.Figure:
    _, metrics = read_runs_and_metrics(ARCHIVE)
    accuracy, length = last_quarter_means(metrics, ACCURACY), last_quarter_means(metrics, LENGTH)
    drawn = make_subplots(cols=2, shared_yaxes=True, column_widths=[0.64, 0.36], horizontal_spacing=0.04)
    jitter = np.linspace(-0.07, 0.07, len(accuracy))
    for row, average in enumerate(ROWS):
        for column, values in enumerate((100 * accuracy, length), 1):
            for groups, (name, colour, shift) in GROUPS.items():
                seeds = values[f"{groups}_{average}"]
                dots = {"color": colour, "size": 9, "opacity": 0.65}
                cell = {"mode": "markers", "row": 1, "col": column}
                first = (row, column) == (0, 1)
                drawn.add_scatter(x=seeds, y=row + shift + jitter, marker=dots, name=name, showlegend=first, **cell)
                bar = {"symbol": "line-ns", "size": 19, "line": {"color": "#222222", "width": 2.5}}
                drawn.add_scatter(x=[seeds.mean()], y=[row + shift], marker=bar, showlegend=False, **cell)
        text = f"<b>{format_points(all_wrong_effect(accuracy, average))}</b><br>points"
        drawn.add_annotation(x=44.5, y=row, text=text, showarrow=False, font_color=GROUPS["keep"][1], row=1, col=1)
    for between in (0.5, 1.5):
        drawn.add_hline(between, line={"color": "#BBBBBB", "width": 1})
    drawn.update_xaxes(gridcolor=GRID, zeroline=False, title_standoff=6, title_font_size=16)
    drawn.update_xaxes(title_text="held-out accuracy, %", range=[0, 51], tickvals=[0, 10, 20, 30], col=1)
    drawn.update_xaxes(title_text="late response length, tokens", range=[0, 36], col=2)
    drawn.update_yaxes(tickvals=[0, 1, 2], ticktext=[*ROWS.values()], range=[-0.5, 2.5], showgrid=False, zeroline=False)
    on_paper = {"xref": "paper", "yref": "paper", "showarrow": False}
    drawn.add_annotation(text="Loss average", x=0, y=1.01, xanchor="right", yanchor="bottom", **on_paper)
    drawn.add_annotation(text=NOTE, x=0.38, y=0, yshift=-88, font={"size": 14, "color": "#555555"}, **on_paper)
    lay_out(drawn, TITLE, height=450, margins={"l": 185, "b": 95, "t": 80})
    legend = {"orientation": "h", "x": 0.5, "xanchor": "center", "y": 1, "yanchor": "bottom"}
    return drawn.update_layout(showlegend=True, legend=legend, title_y=0.96)


if __name__ == "__main__":
    save_figure(figure(), Path(__file__).with_suffix(".png"))
