"""Defines the panels of the page and their order: first those that compare variants, then training health."""

from collections.abc import Collection, Mapping, Sequence
from typing import Any

from minrl.analysis.figures.panels import (
    ENTROPY_PANEL,
    KL_K1_PANEL,
    KL_K3_PANEL,
    MetricPanel,
    choose_training_panel,
    list_result_panels,
    make_held_out_panel,
    select_comparison_panels,
)
from minrl.analysis.figures.token_weights import WEIGHT_PANELS
from minrl.analysis.measures.benchmarks import find_benchmark_metrics
from minrl.analysis.measures.endpoints import METRIC_PREFIX, PASS_PREFIX, choose_runs_measure, get_endpoint
from minrl.analysis.runs import Runs
from minrl.analysis.runs.scoring import describe_scored_sample
from minrl.core import keys

GROUP_PANELS = (
    MetricPanel(keys.GROUP_MIXED, "Groups with right and wrong", "share of groups"),
    MetricPanel(keys.GROUP_ALL_CORRECT, "Groups all correct", "share of groups"),
    MetricPanel(keys.BATCH_KEPT, "Responses trained on", "share kept"),
)
GRAD_NORM_PANEL = MetricPanel(keys.ACTOR_GRAD_NORM, "Gradient norm", "before clipping")
CLIP_FRACTION_PANEL = MetricPanel(keys.ACTOR_PG_CLIPFRAC, "Clipped tokens", "share of trained tokens")
TRUNCATION_PANEL = MetricPanel(keys.RESPONSE_LENGTH_CLIP_RATIO, "Responses cut off", "share of responses")
LENGTH_PANEL = MetricPanel(keys.RESPONSE_LENGTH_MEAN, "Response length", "tokens")
RESPONSE_PANELS = (
    MetricPanel(f"{keys.RESPONSE_LENGTH_CORRECT}/mean", "Length of correct responses", "tokens"),
    MetricPanel(f"{keys.RESPONSE_LENGTH_WRONG}/mean", "Length of wrong responses", "tokens"),
    TRUNCATION_PANEL,
    MetricPanel(keys.VERIFY_UNPARSABLE, "Responses without an answer", "share of responses"),
    MetricPanel(keys.VERIFY_TIMEOUT, "Checks that ran out of time", "share of responses"),
)
EPISODE_PANELS = (
    MetricPanel(keys.EPISODE_TURNS, "Turns", "in an episode"),
    MetricPanel(keys.EPISODE_TOOL_CALLS, "Calls of tools", "in an episode"),
    MetricPanel(keys.EPISODE_MALFORMED_CALLS, "Malformed calls", "in an episode"),
)
EPISODE_FAULT_PANELS = (
    MetricPanel(keys.EPISODE_OUT_OF_TURNS, "Episodes out of turns", "share of episodes"),
    MetricPanel(keys.EPISODE_REJECTED_CALLS, "Calls that a tool rejected", "in an episode"),
    MetricPanel(keys.EPISODE_TOOL_CRASHES, "Crashes of tools", "in an episode"),
    MetricPanel(keys.EPISODE_TOOL_TIMEOUTS, "Calls that ran out of time", "in an episode"),
)
UPDATE_PANELS = (
    GRAD_NORM_PANEL,
    CLIP_FRACTION_PANEL,
    MetricPanel(keys.ACTOR_RATIO_MAX, "Largest ratio of a token", "new to old probability"),
    MetricPanel(keys.ACTOR_RATIO_MIN, "Smallest ratio of a token", "new to old probability"),
    MetricPanel(keys.BATCH_ADVANTAGE_MAX, "Largest advantage", "of a response"),
    MetricPanel(keys.BATCH_ADVANTAGE_MIN, "Smallest advantage", "of a response"),
    MetricPanel(keys.ACTOR_PPO_KL, "How far a step's updates move the policy", "nats per token"),
    MetricPanel(keys.BATCH_EMPTY_UPDATES, "Updates with nothing to train on", "mini-batches a step"),
)
LOGPROB_MISMATCH_PANELS = (
    MetricPanel(
        keys.SYNC_LOGPROB_DIFF_MEAN,
        "Difference in log-probability between sampler and trainer",
        "nats, mean over tokens",
    ),
    MetricPanel(keys.SYNC_LOGPROB_DIFF_MAX, "The same, of the worst token", "nats"),
)
PERFORMANCE_PANELS = (
    MetricPanel(keys.PERF_TOKENS_PER_S, "Speed", "sampled tokens per second"),
    MetricPanel(keys.PERF_PEAK_MEMORY, "Most memory so far", "GiB"),
)

Sections = Mapping[str, Sequence[MetricPanel | None]]


def build_metric_sections(runs: Runs, logged: Collection[str]) -> list[dict[str, Any]]:
    """Groups the panels into sections, first those that compare variants. Without a sweep, those of the table."""
    if not runs.are_trials:
        main_panels = [] if runs.has_one_step else select_comparison_panels(runs)
        others = [panel for panel in list_result_panels(runs) if main_panels and panel not in main_panels]
        benchmark_keys = find_benchmark_metrics(runs).values()
        standard_panels = [
            panel for panel in (_make_pass_at_k_panel(logged), LENGTH_PANEL, *GROUP_PANELS) if main_panels and panel
        ]
        included_keys = {panel.key for panel in (*main_panels, *others)}
        panels_by_title: Sections = {
            "Main metrics": main_panels,
            "Benchmarks": [panel for panel in others if panel.key in benchmark_keys],
            "Other metrics": [
                *(panel for panel in others if panel.key not in benchmark_keys),
                *(panel for panel in standard_panels if panel.key not in included_keys),
            ],
        }
        return _serialize_sections(panels_by_title, logged)
    sample = describe_scored_sample(runs)
    divergence = f"Entropy and divergence. {sample}" if sample else "Entropy and divergence"
    measure = choose_runs_measure(runs)
    pass_panel = _make_pass_at_k_panel(logged) if measure.is_share else None
    return _serialize_sections(
        {
            measure.word.capitalize(): (make_held_out_panel(runs), choose_training_panel(runs), pass_panel),
            divergence: (ENTROPY_PANEL, KL_K1_PANEL if KL_K1_PANEL.key in logged else KL_K3_PANEL, LENGTH_PANEL),
            "Episodes": EPISODE_PANELS,
            "Groups": GROUP_PANELS if measure.is_share else (),
            "Health": (GRAD_NORM_PANEL, CLIP_FRACTION_PANEL, TRUNCATION_PANEL),
        },
        logged,
    )


def build_health_sections(logged: Collection[str]) -> list[dict[str, Any]]:
    """Panels for finding out why training is unstable or slow."""
    phases = sorted(key for key in logged if key.startswith(f"{keys.TIMING}/"))
    times = [MetricPanel(key, f"Time: {key.rpartition('/')[2].replace('_', ' ')}", "seconds a step") for key in phases]
    parts = sorted(key for key in logged if key.startswith(keys.reward_key(keys.PART)))
    panels_by_title: Sections = {
        "Parts of the reward": [
            MetricPanel(key, key.removeprefix(keys.reward_key(keys.PART)), "mean score") for key in parts
        ],
        "What the loss did": WEIGHT_PANELS,
        "Updates": UPDATE_PANELS,
        "Responses": RESPONSE_PANELS,
        "Episodes": EPISODE_FAULT_PANELS,
        "Sampler and trainer": LOGPROB_MISMATCH_PANELS,
        "Time and memory": [*times, *PERFORMANCE_PANELS],
    }
    return _serialize_sections(panels_by_title, logged)


def _make_pass_at_k_panel(logged: Collection[str]) -> MetricPanel | None:
    """pass@k for the largest k."""
    max_k = max((int(key.removeprefix(PASS_PREFIX)) for key in logged if key.startswith(PASS_PREFIX)), default=0)
    return (
        MetricPanel(f"{PASS_PREFIX}{max_k}", f"Solved in {max_k} tries", "share of problems", markers=True)
        if max_k
        else None
    )


def _serialize_sections(panels_by_title: Sections, logged: Collection[str]) -> list[dict[str, Any]]:
    """Sections for JSON, without panels of metrics that were not logged."""
    logged_panels = {
        title: [_panel_to_dict(panel) for panel in panels if panel and panel.key in logged]
        for title, panels in panels_by_title.items()
    }
    return [{"title": title, "panels": panels} for title, panels in logged_panels.items() if panels]


def _panel_to_dict(panel: MetricPanel) -> dict[str, Any]:
    return {
        "metric": panel.key,
        "title": panel.title,
        "unit": panel.unit,
        "percent": get_endpoint(METRIC_PREFIX + panel.key).is_share,  # the page multiplies its curves by 100
        "markers": panel.markers,
        "zero": panel.range_mode == "tozero",
        # The sums share a range. Otherwise the tiny weights of a KL loss would fill their panels.
        **({"range_of": keys.WEIGHT_SUMS} if panel.key in keys.WEIGHT_SUMS else {}),
    }
