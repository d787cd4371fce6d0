"""Draws curves of any logged metrics."""

from __future__ import annotations

from collections.abc import Sequence

from minrl.analysis.figures.canvas import Drawing, Heading
from minrl.analysis.figures.findings import levels
from minrl.analysis.figures.panels import curve_panels, held_out, metric_panel
from minrl.analysis.measures.benchmarks import with_mean
from minrl.analysis.measures.endpoints import HELD_OUT, endpoint_of
from minrl.analysis.measures.lookup import look_up
from minrl.analysis.measures.metric_words import imported_names
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.core.errors import ConfigError, nearest


def metric_panels(runs: Runs, x: XAxis, metric_keys: Sequence[str]) -> Drawing:
    """One panel per metric. Raises `ConfigError`, with similar names, for a metric that no run has logged."""
    runs = with_mean(runs)
    logged = runs.logged
    metric_keys = [key if key in logged else _key_of(runs, key) for key in metric_keys]
    for key in metric_keys:
        if key not in logged:
            near = nearest(key, logged, most=3)
            sections = ", ".join(sorted({f"{name.partition('/')[0]}/*" for name in logged}))
            raise ConfigError(f"sweep {runs.sweep!r} has logged no metric {key!r}{near}; it has {sections}")
    panels = [metric_panel(runs, key) for key in metric_keys]
    heading = Heading("Logged metrics", levels(runs, {panel.key: panel.title for panel in panels}))
    return curve_panels("metrics", runs, x, panels, min(2, len(panels)), [], heading)


def _key_of(runs: Runs, name: str) -> str:
    """The metric for a name that `minrl compare --metric` accepts, or `name` itself."""
    key = endpoint_of(look_up(name, runs, imported_names([runs]))).key
    if key == HELD_OUT and (evaluated := held_out(runs)):
        return evaluated.key
    return key if key in runs.logged else name
