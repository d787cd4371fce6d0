"""Draws what each variant's loss did to the tokens."""

from dataclasses import replace

from minrl.analysis.figures.canvas import Drawing, FigureHeading
from minrl.analysis.figures.panels import MetricPanel, draw_curve_panels
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.core import keys

WEIGHT_PANELS = (
    MetricPanel(keys.WEIGHT_FOR_RIGHT, "Weight for right responses", "sum in an update"),
    MetricPanel(keys.WEIGHT_AGAINST_WRONG, "Weight against wrong responses", "sum in an update"),
    MetricPanel(keys.WEIGHT_AGAINST_RIGHT, "Weight against right responses", "sum in an update"),
    MetricPanel(keys.WEIGHT_FOR_WRONG, "Weight for wrong responses", "sum in an update"),
    MetricPanel(keys.WEIGHT_NONE, "Tokens without a gradient", "share of all tokens"),
    MetricPanel(keys.WEIGHT_BLOCKED, "Clipped or masked tokens", "share"),
    MetricPanel(keys.WEIGHT_LONG_TO_SHORT, "Long / short responses", "ratio of a token's weight"),
)
_DEFINITION = (
    "A token's weight is minus the derivative of the loss by its log-probability. Tokens without a gradient include "
    "dropped ones and those without an advantage. The clipped share counts only tokens with an advantage"
)


def draw_token_weights(runs: Runs, x: XAxis) -> Drawing:
    panels = [replace(panel, shows_outliers=True) for panel in WEIGHT_PANELS if panel.key in runs.logged]
    heading = FigureHeading(
        "What the loss did", "Weight “for” makes tokens more likely, and weight “against” less likely"
    )
    drawing = draw_curve_panels("token_weights", runs, x, panels, 2, [_DEFINITION], heading)
    # The sums share a range. Otherwise the tiny weights of a KL loss would fill their panels.
    sums = drawing.data[drawing.data["key"].isin(keys.WEIGHT_SUMS)]
    top = 1.05 * sums[["mean", "high"]].max().max()
    for (row, column), panel in zip(drawing.grid.cells, panels, strict=False):
        if panel.key in keys.WEIGHT_SUMS and top > 0:
            drawing.grid.update_yaxes(range=[0, top], row=row, col=column)
    return drawing
