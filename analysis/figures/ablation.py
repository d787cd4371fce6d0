"""Draws reward, KL and entropy of all variants side by side, smoothed, as in the paper's figure 4."""

from __future__ import annotations

from dataclasses import replace

from minrl.analysis.figures.canvas import Drawing, Heading
from minrl.analysis.figures.findings import levels
from minrl.analysis.figures.panels import (
    ACCURACY,
    ENTROPY,
    MEASURED_ON,
    SMOOTHED,
    SMOOTHING,
    curve_panels,
    kl_panel,
    names_of_levels,
)
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs

# The paper's reward axis is (1 + mean of the -1/+1 reward) / 2, which equals the share correct.
REWARD = replace(ACCURACY, title="Reward (training accuracy)")


def ablation(runs: Runs, x: XAxis) -> Drawing:
    """Three panels against `x`. They are smoothed, because seven raw curves per panel would be unreadable."""
    heading = Heading("Reward, KL and entropy of every variant", levels(runs, names_of_levels(runs)))
    panels = [REWARD, kl_panel(runs), ENTROPY]
    return curve_panels("ablation", runs, x, panels, 3, [SMOOTHED, MEASURED_ON], heading, SMOOTHING)
