"""The common look of the manual's own figures."""

import io
from pathlib import Path

import PIL.Image
import plotly.graph_objects as go

from minrl.analysis.figures.images import ImageRequest, render_images

GRID = "#E6E6E6"


def lay_out(figure: go.Figure, title: str, height: int, margins: dict[str, int]) -> go.Figure:
    """Sets title, fonts and size. `margins` are those on the left and at the bottom, as Plotly names them."""
    return figure.update_layout(
        title={"text": title},
        title_x=0.01,
        title_font_size=18,
        font={"family": "Helvetica, Arial, Liberation Sans, DejaVu Sans, sans-serif", "size": 16, "color": "#222222"},
        template="none",
        showlegend=False,
        width=1000,
        height=height,
        margin={"r": 10, "t": 45, **margins},
    )


def save_figure(figure: go.Figure, file: Path) -> None:
    """Writes a PNG with few colours, which keeps it small. Needs Chrome or Chromium."""
    [png] = render_images([ImageRequest(figure.to_dict(), "png", 1.6)])
    picture = PIL.Image.open(io.BytesIO(png)).convert("RGB")
    picture.quantize(128, PIL.Image.Quantize.FASTOCTREE).save(file, optimize=True)
