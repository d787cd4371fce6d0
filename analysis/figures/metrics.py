"""Draws figures with one metric in each panel: `learning_curves`, `ablation`, and the metrics that a user names."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from minrl.analysis.figures.canvas import Drawing, Heading
from minrl.analysis.figures.differences import reference
from minrl.analysis.figures.findings import by_variant, levels, mean_by_point, means_of, remarks, when_ended, written
from minrl.analysis.figures.needs import Needs
from minrl.analysis.figures.panels import (
    ACCURACY,
    ENTROPY,
    curve_panels,
    describe_measured,
    held_out,
    kl_panel,
    metric_panel,
    names_of_levels,
    smoothing,
    studied_panels,
)
from minrl.analysis.measures.benchmarks import with_benchmark_mean
from minrl.analysis.measures.endpoints import HELD_OUT_PREFIX, get_endpoint
from minrl.analysis.measures.lookup import resolve_metric_name
from minrl.analysis.measures.metric_words import map_imported_metric_names
from minrl.analysis.measures.outcomes import compute_late_means, read_step_0_values
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs, is_imported
from minrl.analysis.runs.scoring import list_scored_sample_notes
from minrl.core.errors import ConfigError, nearest

# The paper's reward axis is (1 + mean of the -1/+1 reward) / 2, which equals the share correct.
REWARD = replace(ACCURACY, title="Reward (training accuracy)")


def learning_curves(runs: Runs, x: XAxis) -> Drawing:
    """Training accuracy, held-out accuracy if there is one, entropy and KL. Imported runs have their own metrics."""
    if is_imported(runs):
        panels = studied_panels(runs)
        first_metric = {panels[0].key: panels[0].title} if panels else {}
        findings = [levels(runs, first_metric), *remarks(runs, reference(runs))]
        columns = 3 if len(panels) > 4 and not any(panel.unit for panel in panels) else min(2, len(panels))
        heading = Heading("Learning curves", ". ".join(filter(None, findings)))
        return curve_panels("learning_curves", runs, x, panels, columns, [], heading)
    panels = [ACCURACY]
    if held_out_panel := held_out(runs):
        panels.append(held_out_panel)
    panels += [ENTROPY, kl_panel(runs)]
    heading = Heading("Learning curves", _held_out_change(runs))
    return curve_panels("learning_curves", runs, x, panels, 2, [describe_measured(runs)], heading)


def no_curves(runs: Runs) -> str | None:
    """Why there are no learning curves; None if there are."""
    return None if is_imported(runs) and studied_panels(runs) else Needs((ACCURACY.key,))(runs)


@when_ended
def _held_out_change(runs: Runs) -> str:
    """How much held-out accuracy has changed."""
    held_out_panel = held_out(runs)
    if held_out_panel is None:
        return levels(runs, {ACCURACY.key: "training accuracy"})
    before = read_step_0_values(runs, held_out_panel.key).dropna()
    after = compute_late_means(runs, held_out_panel.key)
    if before.empty or after.isna().all():
        return ""
    last = by_variant(runs, mean_by_point(runs, after))
    return f"Held-out accuracy: {written(before.mean())[0]} before training, late in training {last} ({means_of(runs)})"


def ablation(runs: Runs, x: XAxis) -> Drawing:
    """Reward, KL and entropy, as in the paper's figure 4. Smoothed, because seven raw curves would be unreadable."""
    heading = Heading("Reward, KL and entropy of every variant", levels(runs, names_of_levels(runs)))
    panels = [REWARD, kl_panel(runs), ENTROPY]
    window, smoothing_note = smoothing(runs)
    return curve_panels("ablation", runs, x, panels, 3, [smoothing_note, describe_measured(runs)], heading, window)


def metric_panels(runs: Runs, x: XAxis, metric_keys: Sequence[str]) -> Drawing:
    """One panel per metric. Raises `ConfigError`, with similar names, for a metric that no run has logged."""
    runs = with_benchmark_mean(runs)
    logged = runs.logged
    metric_keys = [key if key in logged else _key_of(runs, key) for key in metric_keys]
    for key in metric_keys:
        if key not in logged:
            suggestion = nearest(key, logged, most=3)
            sections = ", ".join(sorted({f"{name.partition('/')[0]}/*" for name in logged}))
            raise ConfigError(f"sweep {runs.sweep!r} has logged no metric {key!r}{suggestion}; it has {sections}")
    panels = [metric_panel(runs, key) for key in metric_keys]
    heading = Heading("Logged metrics", levels(runs, {panel.key: panel.title for panel in panels}))
    notes = list_scored_sample_notes(runs) if any(panel.key.startswith("rollout/") for panel in panels) else []
    return curve_panels("metrics", runs, x, panels, min(2, len(panels)), notes, heading)


def _key_of(runs: Runs, name: str) -> str:
    """The metric for a name that `minrl compare --metric` accepts, or `name` itself."""
    key = get_endpoint(resolve_metric_name(name, runs, map_imported_metric_names([runs]))).key
    if key == HELD_OUT_PREFIX and (held_out_panel := held_out(runs)):
        return held_out_panel.key
    return key if key in runs.logged else name
