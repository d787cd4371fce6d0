"""Draws docs/figures/paper_asdiv.png, the study on ASDiv: `PYTHONPATH=. python docs/figures/paper_asdiv.py`."""

from pathlib import Path

import numpy as np
import plotly.graph_objects as go
from layout import GRID, lay_out, save_figure
from plotly.subplots import make_subplots

from benchmarks.all_wrong import ENTROPY, KL, last_quarter_means
from benchmarks.paper_asdiv import ACCURACY, VARIANTS, get_base_score, read_finished_metrics

PANELS = {ACCURACY: "held-out accuracy", ENTROPY: "entropy", KL: "KL to the base"}
COLOURS = ("#D55E00", "#009E73", "#333333", "#CC79A7", "#0072B2", "#999999")
MEAN_BAR = {"symbol": "line-ns", "size": 19, "line": {"color": "#222222", "width": 2.5}}
TITLE = "<b>SmolLM2-135M on ASDiv after 24 steps.</b> Each dot is a seed, and each bar a mean."


def draw_figure() -> go.Figure:
    metrics = read_finished_metrics()
    figure = make_subplots(cols=3, shared_yaxes=True, column_widths=[0.5, 0.25, 0.25], horizontal_spacing=0.04)
    for column, (key, title) in enumerate(PANELS.items(), start=1):
        values = last_quarter_means(metrics, key)
        jitter = np.linspace(-0.18, 0.18, len(values))
        for row, (variant, colour) in enumerate(zip(VARIANTS, COLOURS, strict=True)):
            cell = {"mode": "markers", "row": 1, "col": column}
            dots = {"color": colour, "size": 8, "opacity": 0.6}
            figure.add_scatter(x=values[variant], y=row + jitter, marker=dots, **cell)
            figure.add_scatter(x=[values[variant].mean()], y=[row], marker=MEAN_BAR, **cell)
        figure.update_xaxes(title_text=title, col=column)
    base = get_base_score(metrics, ACCURACY)
    figure.add_vline(base, line={"color": "#555555", "width": 1.5, "dash": "dot"}, opacity=1, row=1, col=1)
    figure.add_annotation(x=base, y=0, text="base model", xanchor="right", showarrow=False, font_size=14, row=1, col=1)
    figure.update_xaxes(gridcolor=GRID, zerolinecolor="#BBBBBB", title_standoff=6, title_font_size=16)
    figure.update_xaxes(tickformat=".0%", col=1)
    rows = {"tickvals": list(range(len(VARIANTS))), "ticktext": list(VARIANTS.values())}
    figure.update_yaxes(range=[len(VARIANTS) - 0.5, -0.5], showgrid=False, zeroline=False, ticklabelstandoff=6, **rows)
    return lay_out(figure, TITLE, height=300, margins={"l": 300, "b": 55})


if __name__ == "__main__":
    save_figure(draw_figure(), Path(__file__).with_suffix(".png"))
