"""Defines the panels of the page and their order: first those that compare variants, then training health."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any

from minrl.analysis.figures.panels import ACCURACY, ENTROPY, KL, KL_K1, Panel, compared, held_out, studied_panels
from minrl.analysis.measures.benchmarks import find_benchmark_metrics
from minrl.analysis.measures.endpoints import PASS_PREFIX
from minrl.analysis.runs import Runs, is_imported
from minrl.analysis.runs.scoring import describe_scored_sample
from minrl.core import keys

GROUPS = (
    Panel(keys.GROUP_MIXED, "Groups with right and wrong", "share of groups"),
    Panel(keys.GROUP_ALL_CORRECT, "Groups all correct", "share of groups"),
    Panel(keys.BATCH_KEPT, "Responses trained on", "share kept"),
)
GRADIENT = Panel(keys.ACTOR_GRAD_NORM, "Gradient norm", "before clipping")
CLIPPED = Panel(keys.ACTOR_PG_CLIPFRAC, "Clipped tokens", "share of trained tokens")
CUT_OFF = Panel(keys.RESPONSE_LENGTH_CLIP_RATIO, "Responses cut off", "share of responses")
LENGTH = Panel(keys.RESPONSE_LENGTH_MEAN, "Response length", "tokens")
LENGTHS = (
    Panel(f"{keys.RESPONSE_LENGTH_CORRECT}/mean", "Length of correct responses", "tokens"),
    Panel(f"{keys.RESPONSE_LENGTH_WRONG}/mean", "Length of wrong responses", "tokens"),
    CUT_OFF,
    Panel(keys.VERIFY_UNPARSABLE, "Responses without an answer", "share of responses"),
    Panel(keys.VERIFY_TIMEOUT, "Checks that ran out of time", "share of responses"),
)
EPISODES = (
    Panel(keys.EPISODE_TURNS, "Turns", "in an episode"),
    Panel(keys.EPISODE_TOOL_CALLS, "Calls of tools", "in an episode"),
    Panel(keys.EPISODE_MALFORMED_CALLS, "Malformed calls", "in an episode"),
)
EPISODE_FAULTS = (
    Panel(keys.EPISODE_OUT_OF_TURNS, "Episodes out of turns", "share of episodes"),
    Panel(keys.EPISODE_REJECTED_CALLS, "Calls that a tool rejected", "in an episode"),
    Panel(keys.EPISODE_TOOL_CRASHES, "Crashes of tools", "in an episode"),
    Panel(keys.EPISODE_TOOL_TIMEOUTS, "Calls that ran out of time", "in an episode"),
)
UPDATES = (
    GRADIENT,
    CLIPPED,
    Panel(keys.ACTOR_RATIO_MAX, "Largest ratio of a token", "new to old probability"),
    Panel(keys.ACTOR_RATIO_MIN, "Smallest ratio of a token", "new to old probability"),
    Panel(keys.BATCH_ADVANTAGE_MAX, "Largest advantage", "of a response"),
    Panel(keys.BATCH_ADVANTAGE_MIN, "Smallest advantage", "of a response"),
    Panel(keys.ACTOR_PPO_KL, "How far a step's updates move the policy", "nats per token"),
    Panel(keys.BATCH_EMPTY_UPDATES, "Updates with nothing to train on", "mini-batches a step"),
)
GAP = (
    Panel(
        keys.SYNC_LOGPROB_DIFF_MEAN,
        "Difference in log-probability between sampler and trainer",
        "nats, mean over tokens",
    ),
    Panel(keys.SYNC_LOGPROB_DIFF_MAX, "The same, of the worst token", "nats"),
)
MACHINE = (
    Panel(keys.PERF_TOKENS_PER_S, "Speed", "sampled tokens per second"),
    Panel(keys.PERF_PEAK_MEMORY, "Most memory so far", "GiB"),
)

Sections = Mapping[str, Sequence[Panel | None]]


def sections(runs: Runs, logged: Collection[str]) -> list[dict[str, Any]]:
    """Groups the panels into sections, first those that compare variants. Imported runs show their table's metrics."""
    if is_imported(runs):
        main_panels = [] if runs.has_one_step else compared(runs)
        others = [panel for panel in studied_panels(runs) if main_panels and panel not in main_panels]
        benchmark_keys = find_benchmark_metrics(runs).values()
        standard_panels = [panel for panel in (_pass_at(logged), LENGTH, *GROUPS) if main_panels and panel]
        included_keys = {panel.key for panel in (*main_panels, *others)}
        panels_by_title: Sections = {
            "Main metrics": main_panels,
            "Benchmarks": [panel for panel in others if panel.key in benchmark_keys],
            "Other metrics": [
                *(panel for panel in others if panel.key not in benchmark_keys),
                *(panel for panel in standard_panels if panel.key not in included_keys),
            ],
        }
        return _told(panels_by_title, logged)
    sample = describe_scored_sample(runs)
    divergence = f"Entropy and divergence, from {sample}" if sample else "Entropy and divergence"
    return _told(
        {
            "Accuracy": (held_out(runs), ACCURACY, _pass_at(logged)),
            divergence: (ENTROPY, KL_K1 if KL_K1.key in logged else KL, LENGTH),
            "Episodes": EPISODES,
            "Groups": GROUPS,
            "Health": (GRADIENT, CLIPPED, CUT_OFF),
        },
        logged,
    )


def health(logged: Collection[str]) -> list[dict[str, Any]]:
    """Panels for finding out why training is unstable or slow."""
    phases = sorted(key for key in logged if key.startswith(f"{keys.TIMING}/"))
    times = [Panel(key, f"Time: {key.rpartition('/')[2].replace('_', ' ')}", "seconds a step") for key in phases]
    parts = sorted(key for key in logged if key.startswith(keys.reward(keys.PART)))
    panels_by_title: Sections = {
        "Parts of the reward": [Panel(key, key.removeprefix(keys.reward(keys.PART)), "mean score") for key in parts],
        "Updates": UPDATES,
        "Responses": LENGTHS,
        "Episodes": EPISODE_FAULTS,
        "Sampler and trainer": GAP,
        "Time and memory": [*times, *MACHINE],
    }
    return _told(panels_by_title, logged)


def _pass_at(logged: Collection[str]) -> Panel | None:
    """pass@k for the largest k."""
    max_k = max((int(key.removeprefix(PASS_PREFIX)) for key in logged if key.startswith(PASS_PREFIX)), default=0)
    return (
        Panel(f"{PASS_PREFIX}{max_k}", f"Solved in {max_k} tries", "share of problems", markers=True) if max_k else None
    )


def _told(panels_by_title: Sections, logged: Collection[str]) -> list[dict[str, Any]]:
    """Sections for JSON, without panels of metrics that were not logged."""
    logged_panels = {
        title: [_panel(panel) for panel in panels if panel and panel.key in logged]
        for title, panels in panels_by_title.items()
    }
    return [{"title": title, "panels": panels} for title, panels in logged_panels.items() if panels]


def _panel(panel: Panel) -> dict[str, Any]:
    return {
        "metric": panel.key,
        "title": panel.title,
        "unit": panel.unit,
        "markers": panel.markers,
        "zero": panel.range_mode == "tozero",
    }
