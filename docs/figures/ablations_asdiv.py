"""Draws the figures of the study of the three ablations: `PYTHONPATH=. python docs/figures/ablations_asdiv.py`."""

from pathlib import Path

import numpy as np
import plotly.graph_objects as go
from layout import GRID, lay_out, save_figure
from plotly.subplots import make_subplots

from benchmarks.ablations_asdiv import (
    ACCURACY,
    ARCHIVE,
    ENTROPY,
    GREEDY,
    VARIANTS,
    get_base_score,
    last_quarter_means,
    read_study_metrics,
)
from minrl import open_study
from minrl.analysis.figures.style import BLUE, GREEN, GREY, VERMILLION

FOLDER = Path(__file__).parent
PANELS = {ACCURACY: "held-out accuracy, sampled", GREEDY: "held-out accuracy, greedy", ENTROPY: "entropy"}
COLOURS = {"grpo": VERMILLION, "raftpp": GREEN, "reinforce": BLUE}  # also of their variants with other settings
LONG_RUNS = {"grpo_long": "grpo", "raftpp_long": "raftpp"}
MEAN_BAR = {"symbol": "line-ns", "size": 17, "line": {"color": "#222222", "width": 2.5}}
BASE_LINE = {"color": "#555555", "width": 1.5, "dash": "dot"}
TITLE = "<b>SmolLM2-135M on ASDiv, 24 steps.</b> Accuracy of averaged weights. Dots are seeds, bars are means."
LABELS = VARIANTS | {  # the paper's labels for these need its text
    "reinforce_remove_all_wrong": "Reinforce without all-wrong problems",
    "reinforce_remove_all_correct": "Reinforce without all-correct problems",
    "reinforce_rej": "Reinforce-Rej (without both)",
    "reinforce_rej_std": "Reinforce-Rej, divided by std",
    "reinforce_mean_zero": "Reinforce, mean subtracted",
}


def draw_overview() -> go.Figure:
    metrics = read_study_metrics()
    figure = make_subplots(cols=3, shared_yaxes=True, column_widths=[0.4, 0.36, 0.24], horizontal_spacing=0.06)
    for column, (key, title) in enumerate(PANELS.items(), start=1):
        values = last_quarter_means(metrics, key)
        jitter = np.linspace(-0.18, 0.18, len(values))
        cell = {"row": 1, "col": column}
        for row, variant in enumerate(VARIANTS):
            dots = {"color": COLOURS.get(variant.split("_")[0], GREY), "size": 8, "opacity": 0.6}
            figure.add_scatter(x=values[variant], y=row + jitter, mode="markers", marker=dots, **cell)
            figure.add_scatter(x=[values[variant].mean()], y=[row], mode="markers", marker=MEAN_BAR, **cell)
        figure.update_xaxes(title_text=title, col=column)
        if key != ENTROPY:
            base = get_base_score(metrics, key)
            figure.add_vline(base, line=BASE_LINE, opacity=1, **cell)
            figure.add_annotation(x=base, y=-1, text="base model", xanchor="left", showarrow=False, **cell)
            figure.update_xaxes(tickformat=".0%", col=column)
    figure.update_annotations(font_size=14)
    figure.update_xaxes(gridcolor=GRID, zerolinecolor="#BBBBBB", title_standoff=6, title_font_size=16)
    rows = {"tickvals": list(range(len(VARIANTS))), "ticktext": list(LABELS.values())}
    figure.update_yaxes(range=[len(VARIANTS) - 0.5, -1.5], showgrid=False, zeroline=False, ticklabelstandoff=6, **rows)
    return lay_out(figure, TITLE, height=440, margins={"l": 325, "b": 55})


def draw_long_runs() -> go.Figure:
    return open_study(ARCHIVE).figure(
        "paper_figure_3",
        list(LONG_RUNS),
        labels={variant: VARIANTS[variant] for variant in LONG_RUNS},
        colors={variant: COLOURS[method] for variant, method in LONG_RUNS.items()},
    )


if __name__ == "__main__":
    save_figure(draw_overview(), FOLDER / "ablations_asdiv.png")
    save_figure(draw_long_runs(), FOLDER / "real_model" / "ablations_figure_3.png")
    save_figure(open_study(ARCHIVE).figure("paper_figure_4"), FOLDER / "real_model" / "ablations_figure_4.png")
