"""Draws figures with one metric in each panel: `draw_learning_curves`, `draw_ablation_curves`, and the metrics that
a user names.
"""

from collections.abc import Sequence
from dataclasses import replace

from minrl.analysis.figures.appearance import use_display_names
from minrl.analysis.figures.canvas import Drawing, FigureHeading
from minrl.analysis.figures.differences import choose_baseline
from minrl.analysis.figures.findings import (
    PERCENT_FORMAT,
    describe_averaging,
    describe_late_means,
    empty_while_running,
    format_values_or_range,
    list_comparison_notes,
    mean_by_grid_cell,
)
from minrl.analysis.figures.needs import FigureRequirements
from minrl.analysis.figures.panels import (
    ACCURACY_PANEL,
    ENTROPY_PANEL,
    choose_kl_panel,
    choose_training_panel,
    describe_measured_responses,
    draw_curve_panels,
    get_metric_descriptions,
    list_result_panels,
    make_held_out_panel,
    make_metric_panel,
)
from minrl.analysis.measures.benchmarks import with_benchmark_mean
from minrl.analysis.measures.endpoints import HELD_OUT_PREFIX, choose_runs_measure, get_endpoint
from minrl.analysis.measures.lookup import resolve_metric_name
from minrl.analysis.measures.outcomes import compute_late_means, read_step_0_values
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.runs.scoring import list_scored_sample_notes
from minrl.core.errors import ConfigError, did_you_mean

# The paper's reward axis is (1 + mean of the -1/+1 reward) / 2, which equals the share correct.
REWARD_PANEL = replace(ACCURACY_PANEL, title="Reward (training accuracy)")


def draw_learning_curves(runs: Runs, x: XAxis) -> Drawing:
    """Training accuracy, held-out accuracy if there is one, entropy and KL. Other trainers have their own metrics."""
    if not runs.has_standard_metrics:
        panels = list_result_panels(runs)
        first_metric = {panels[0].key: panels[0].title} if panels else {}
        findings = [describe_late_means(runs, first_metric), *list_comparison_notes(runs, choose_baseline(runs))]
        columns = 3 if len(panels) > 4 and not any(panel.unit for panel in panels) else min(2, len(panels))
        heading = FigureHeading("Learning curves", ". ".join(filter(None, findings)))
        return draw_curve_panels("learning_curves", runs, x, panels, columns, [], heading)
    panels = [choose_training_panel(runs)]
    if held_out_panel := make_held_out_panel(runs):
        panels.append(held_out_panel)
    panels += [ENTROPY_PANEL, choose_kl_panel(runs)]
    heading = FigureHeading("Learning curves", _describe_held_out_change(runs))
    return draw_curve_panels("learning_curves", runs, x, panels, 2, [describe_measured_responses(runs)], heading)


def curves_skip_reason(runs: Runs) -> str | None:
    """Why there are no learning curves; None if there are."""
    if not runs.has_standard_metrics and list_result_panels(runs):
        return None
    return FigureRequirements((ACCURACY_PANEL.key,))(runs)


@empty_while_running
def _describe_held_out_change(runs: Runs) -> str:
    """How much held-out accuracy has changed."""
    held_out_panel, measure = make_held_out_panel(runs), choose_runs_measure(runs)
    if held_out_panel is None:
        return describe_late_means(runs, {measure.training_key: measure.training_name})
    before = read_step_0_values(runs, held_out_panel.key).dropna()
    after = compute_late_means(runs, held_out_panel.key)
    if before.empty or after.isna().all():
        return ""
    means, first = mean_by_grid_cell(runs, after), measure.format(before.mean())
    if measure.is_share:
        last = format_values_or_range(runs, 100 * means, PERCENT_FORMAT)
    else:
        last = format_values_or_range(runs, means, "")
    return f"Held-out curve: {first} before training, late in training {last} ({describe_averaging(runs)})"


def draw_ablation_curves(runs: Runs, x: XAxis) -> Drawing:
    """Reward, KL and entropy, as in the paper's figure 4. Smoothed, because seven raw curves would be unreadable."""
    heading = FigureHeading(
        "Reward, KL and entropy of every variant", describe_late_means(runs, get_metric_descriptions(runs))
    )
    reward_panel = REWARD_PANEL if choose_runs_measure(runs).is_share else choose_training_panel(runs)
    panels = [reward_panel, choose_kl_panel(runs), ENTROPY_PANEL]
    return draw_curve_panels(
        "ablation", runs, x, panels, 3, [describe_measured_responses(runs)], heading, is_smoothed=True
    )


def draw_metric_curves(runs: Runs, x: XAxis, metric_keys: Sequence[str]) -> Drawing:
    """One panel per metric. Raises `ConfigError`, with similar names, for a metric that no run has logged."""
    runs = with_benchmark_mean(runs)
    logged = runs.logged
    metric_keys = [key if key in logged else _resolve_metric_key(runs, key) for key in metric_keys]
    for key in metric_keys:
        if key not in logged:
            suggestion = did_you_mean(key, logged, most=3)
            sections = ", ".join(sorted({f"{name.partition('/')[0]}/*" for name in logged}))
            raise ConfigError(f"sweep {runs.sweep!r} has logged no metric {key!r}{suggestion}; it has {sections}")
    panels = [make_metric_panel(runs, key) for key in metric_keys]
    notes = list_scored_sample_notes(runs) if any(panel.key.startswith("rollout/") for panel in panels) else []
    with use_display_names(runs.display_names):
        finding = describe_late_means(runs, {panel.key: panel.title for panel in panels})
        heading = FigureHeading("Logged metrics", finding)
        return draw_curve_panels("metrics", runs, x, panels, min(2, len(panels)), notes, heading, smooth_markers=True)


def _resolve_metric_key(runs: Runs, name: str) -> str:
    """The metric for a name that `minrl compare --metric` accepts, or `name` itself."""
    resolved = resolve_metric_name(name, runs)
    key = get_endpoint(resolved, choose_runs_measure(runs)).key
    if key == HELD_OUT_PREFIX and (held_out_panel := make_held_out_panel(runs)):
        return held_out_panel.key
    return key if key in runs.logged else name
