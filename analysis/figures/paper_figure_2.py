"""Draws the paper's figure 2: the effect of ratio and clipping on RAFT, and of clip-higher on RAFT++'s entropy."""

from __future__ import annotations

from dataclasses import replace

from minrl.analysis.figures.canvas import Drawing, Heading
from minrl.analysis.figures.findings import levels
from minrl.analysis.figures.needs import labels_of
from minrl.analysis.figures.panels import ACCURACY, ENTROPY, MEASURED_ON, SMOOTHED, SMOOTHING, curve_panels
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs

LEFT = ("raft", "raftpp_no_clip", "raftpp")
RIGHT = ("raftpp", "raftpp_clip_higher", "grpo")
VARIANTS = tuple(dict.fromkeys((*LEFT, *RIGHT)))


def paper_figure_2(runs: Runs, x: XAxis) -> Drawing:
    """Reward for the left group, and reward and entropy for the right one."""
    runs = runs.select(list(labels_of(runs, VARIANTS).values()))
    left, right = (tuple(labels_of(runs, group).values()) for group in (LEFT, RIGHT))
    panels = [
        replace(ACCURACY, title="Ratio and clip: reward", points=left),
        replace(ACCURACY, title="Clip-higher: reward", points=right),
        replace(ENTROPY, title="Clip-higher: entropy", points=right),
    ]
    told = levels(runs, {ACCURACY.key: "training accuracy", ENTROPY.key: "entropy"})
    heading = Heading("What ratio and clip do to RAFT (the paper's figure 2)", told)
    return curve_panels("paper_figure_2", runs, x, panels, 3, [SMOOTHED, MEASURED_ON], heading, SMOOTHING)
