"""Draws docs/figures/width.png from the built-in runs: `python docs/figures/width.py`. Needs Chrome or Chromium."""

from pathlib import Path

import numpy as np
import plotly.graph_objects as go
from layout import GRID, lay_out
from scipy.stats import t

from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.figures.images import ImageRequest, render_images
from minrl.analysis.runs.archive import read_archive

ROOT = Path(__file__).parents[2]
SWEEP, AGAINST = "clipping", "grpo"
COLOURS = {5: "#D55E00", 10: "#0072B2", 20: "#009E73"}  # by number of seeds, each with its own base model
RESPONSES = np.array([4, 8, 16, 32, 64, 128, 256])


def variances() -> tuple[float, float]:
    """Of the difference of one pair of runs: what stays, and what one response to each problem adds."""
    [runs] = read_archive(ROOT / "analysis" / "shipped" / "papers.zip", SWEEP)
    comparisons = Comparisons([runs])
    found = [comparisons.width(str(of), AGAINST) for of in runs.runs["variant"].unique() if of != AGAINST]
    widths = [width for width in found if width is not None]
    pairs = runs.runs["seed"].nunique()
    stays = np.mean([pairs * (width.parts.total - width.parts.responses) for width in widths])
    noise = np.mean([pairs * width.parts.responses * width.responses for width in widths])
    return float(stays), float(noise)


def figure() -> go.Figure:
    """Half of the 95% interval of a difference in accuracy, in percentage points, by responses to each problem."""
    stays, noise = variances()
    drawn = go.Figure()
    for seeds, colour in COLOURS.items():
        factor = 100 * t.ppf(0.975, seeds - 1) / np.sqrt(seeds)
        half = factor * np.sqrt(stays + noise / RESPONSES)
        drawn.add_scatter(x=RESPONSES, y=half, mode="lines+markers", line={"color": colour, "width": 3})
        drawn.add_scatter(
            x=RESPONSES[[0, -1]],
            y=[factor * np.sqrt(stays)] * 2,
            mode="lines",
            line={"color": colour, "width": 1.5, "dash": "dot"},
        )
        drawn.add_annotation(
            x=np.log10(RESPONSES[-1]),
            y=half[-1],
            text=f"<b>{seeds} seeds</b>",
            font_color=colour,
            showarrow=False,
            xanchor="left",
            xshift=10,
        )
    drawn.update_xaxes(
        type="log",
        title_text="responses to each of 96 problems",
        tickvals=RESPONSES,
        range=[np.log10(3.6), np.log10(460)],
        gridcolor=GRID,
    )
    drawn.update_yaxes(title_text="± percentage points", rangemode="tozero", gridcolor=GRID)
    title = "<b>Half of the 95% interval</b> of a difference in accuracy; dotted: without evaluation noise"
    return lay_out(drawn, title, height=400, margins={"l": 75, "b": 60})


if __name__ == "__main__":
    [png] = render_images([ImageRequest(figure().to_dict(), "png", 2)])
    (ROOT / "docs" / "figures" / "width.png").write_bytes(png)
