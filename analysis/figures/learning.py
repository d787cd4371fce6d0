"""Draws accuracy, held-out accuracy, entropy and KL of all variants: the first figure to look at."""

from __future__ import annotations

from minrl.analysis.figures.canvas import Drawing, Heading
from minrl.analysis.figures.differences import reference
from minrl.analysis.figures.findings import by_variant, levels, mean_by_point, means_of, remarks, when_ended, written
from minrl.analysis.figures.needs import Needs
from minrl.analysis.figures.panels import (
    ACCURACY,
    ENTROPY,
    MEASURED_ON,
    curve_panels,
    held_out,
    kl_panel,
    studied_panels,
)
from minrl.analysis.measures.outcomes import base_values, late_by_run
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs, is_imported


def learning_curves(runs: Runs, x: XAxis) -> Drawing:
    """Four panels against `x`, or three if there is no held-out accuracy. Imported runs have their own metrics."""
    if is_imported(runs):
        panels = studied_panels(runs)
        found = [levels(runs, {panel.key: panel.title for panel in panels[:1]}), *remarks(runs, reference(runs))]
        across = 3 if len(panels) > 4 and not any(panel.unit for panel in panels) else min(2, len(panels))
        heading = Heading("Learning curves", ". ".join(filter(None, found)))
        return curve_panels("learning_curves", runs, x, panels, across, [], heading)
    evaluated = held_out(runs)
    panels = [ACCURACY, *([evaluated] if evaluated else []), ENTROPY, kl_panel(runs)]
    heading = Heading("Learning curves", _finding(runs))
    return curve_panels("learning_curves", runs, x, panels, 2, [MEASURED_ON], heading)


def no_curves(runs: Runs) -> str | None:
    """Why there are no learning curves; None if there are."""
    return None if is_imported(runs) and studied_panels(runs) else Needs((ACCURACY.key,))(runs)


@when_ended
def _finding(runs: Runs) -> str:
    """How much held-out accuracy has changed."""
    evaluated = held_out(runs)
    if evaluated is None:
        return levels(runs, {ACCURACY.key: "training accuracy"})
    before, after = base_values(runs, evaluated.key).dropna(), late_by_run(runs, evaluated.key)
    if before.empty or after.isna().all():
        return ""
    last = by_variant(runs, mean_by_point(runs, after))
    return f"Held-out accuracy: {written(before.mean())[0]} before training, late in training {last} ({means_of(runs)})"
