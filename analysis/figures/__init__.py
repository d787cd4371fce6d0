"""Draws runs as figures. `FIGURES` and `SUMMARIES` list all of them, each with what it needs from the runs.

A figure is a function that returns a `Drawing`: Plotly's dictionaries, and a table of the values that it shows. The
shared parts are `grid` (axes), `canvas` (layout), `style` (colours), `caption` and `findings` (texts), `panels`
(curves), `dots` and `ranges`. `files` saves drawings. Tables, and the folder of `minrl figures`, are in `publication`.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from functools import partial

from minrl.analysis.figures.canvas import Drawing
from minrl.analysis.figures.composition import composition
from minrl.analysis.figures.differences import differences, no_difference
from minrl.analysis.figures.difficulty import difficulty, no_difficulty
from minrl.analysis.figures.divergence import divergence
from minrl.analysis.figures.effects import effects, no_effect
from minrl.analysis.figures.metrics import ablation, learning_curves, no_curves
from minrl.analysis.figures.needs import Figure, Needs, Summary, prepared
from minrl.analysis.figures.overlay import PAPER_PAIR, overlay, too_many
from minrl.analysis.figures.panels import kl_panel
from minrl.analysis.figures.paper_figures import (
    FIGURE_2_VARIANTS,
    FIGURE_4_VARIANTS,
    paper_figure_1,
    paper_figure_2,
    paper_figure_3,
    paper_figure_4,
)
from minrl.analysis.figures.passk import pass_at_k, unsolved
from minrl.analysis.figures.plane import frontier, trajectories
from minrl.analysis.figures.result import no_result, result
from minrl.analysis.figures.scores import no_scores, scores
from minrl.analysis.figures.sensitivity import no_axis, sensitivity
from minrl.analysis.figures.spaghetti import spaghetti
from minrl.analysis.figures.spread import seed_spread, too_few
from minrl.analysis.figures.updates import not_explained, updates
from minrl.analysis.measures.outcomes import has_single_runs
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs, is_imported
from minrl.core import keys
from minrl.core.terminal import followed

# Metrics that the figures need, as patterns for `analysis.runs.load.load_sweep_runs`.
METRIC_KEYS = (
    "reward/accuracy",
    "rollout/*",
    "group/*",
    "perf/*",
    "val/*/average_at_*",
    "val/*/pass_at_*",
    "final/*/average_at_*",
    "final/*/pass_at_*",
    keys.final(keys.VAL_ALL, keys.PROBLEMS),
    keys.BATCH_FURTHER_PROMPTS,
    "averaged/*/average_at_*",
    "base_final/*/average_at_*",
    keys.AVERAGE_POWER,
    keys.BATCH_EXTRA_RESPONSES,
    keys.BATCH_EXTRA_UPDATES,
    keys.BATCH_OTHER_PROBLEMS,
)

_HELD_OUT = "val/all/average_at_*"
_TRAINING = (keys.REWARD_ACCURACY, keys.ROLLOUT_ENTROPY, "rollout/kl_k[13]")

# Figures that are drawn against an x. Each is called with runs and x, and returns None if `missing(runs)` gives a
# reason.
FIGURES: Mapping[str, Figure] = {
    "differences": Figure(differences, no_difference),
    "learning_curves": Figure(learning_curves, no_curves),
    "ablation": Figure(ablation, Needs((keys.REWARD_ACCURACY,))),
    "overlay": Figure(overlay, too_many),
    "group_composition": Figure(composition, Needs(("group/*",))),
    "seed_curves": Figure(spaghetti, Needs((keys.REWARD_ACCURACY,))),
    "seed_spread": Figure(seed_spread, too_few),
    "paper_figure_1": Figure(paper_figure_1, Needs((_HELD_OUT,), ("raft", "raftpp", "grpo"), axes=False)),
    "paper_figure_2": Figure(paper_figure_2, Needs(_TRAINING[:2], FIGURE_2_VARIANTS, least=3, axes=False)),
    "paper_figure_3": Figure(paper_figure_3, Needs(_TRAINING, PAPER_PAIR, axes=False)),
    "paper_figure_4": Figure(paper_figure_4, Needs(_TRAINING, FIGURE_4_VARIANTS, axes=False)),
}

# Figures of final results, which are called with runs only.
SUMMARIES: Mapping[str, Summary] = {
    "result": Summary(result, no_result),
    "scores": Summary(scores, no_scores),
    "updates": Summary(updates, not_explained),
    "effects": Summary(effects, no_effect),
    "sensitivity": Summary(sensitivity, no_axis),
    "difficulty": Summary(difficulty, no_difficulty),
    "frontier": Summary(frontier, Needs((keys.REWARD_ACCURACY, "rollout/kl_*"))),
    "entropy_accuracy": Summary(trajectories, Needs((keys.REWARD_ACCURACY, keys.ROLLOUT_ENTROPY))),
    "pass_at_k": Summary(pass_at_k, unsolved),
    "divergence": Summary(divergence, Needs((keys.REWARD_ACCURACY,))),
}

WITH_BASELINE = ("result", "differences", "scores", "difficulty")


def all_figures(against: str | None = None) -> dict[str, Figure | Summary]:
    """`FIGURES` and `SUMMARIES` in the order in which they are shown, with the variant `against` as their baseline.

    None stands for the default baseline. If the runs lack this variant, drawing raises `ConfigError`.
    """
    figures: dict[str, Figure | Summary] = {**FIGURES, **SUMMARIES}
    for name in figures.keys() & WITH_BASELINE:
        figure = figures[name]
        needs = partial(no_difference, against=against) if name == "differences" else figure.needs
        figures[name] = replace(figure, draw=partial(figure.draw, against=against), needs=needs)
    return dict(sorted(figures.items(), key=lambda item: item[0] != "result"))


def suits(name: str, runs: Runs) -> bool:
    """Whether a figure is meant for such runs. Most are made for the metrics of minrl's trainer, and for seeds."""
    if name == "difficulty" and not runs.axes:
        return False
    if name == "updates":
        return not_explained(runs) is None
    if not is_imported(runs):
        return name != "scores"
    if name in ("result", "scores", "sensitivity", "difficulty"):
        return SUMMARIES[name].skip_reason(runs) is None
    if runs.has_one_step:
        return name == "effects" and not has_single_runs(runs) and SUMMARIES[name].skip_reason(runs) is None
    if name in ("differences", "learning_curves"):
        return True
    if has_single_runs(runs) and name not in ("overlay", "ablation", "group_composition"):
        return False
    if name in ("overlay", "ablation", "seed_curves") and not {*_TRAINING[:2], kl_panel(runs).key} <= set(runs.logged):
        return False
    return (FIGURES[name] if name in FIGURES else SUMMARIES[name]).skip_reason(runs) is None


def draw_all(runs: Runs, x: XAxis, against: str | None = None) -> tuple[list[Drawing], dict[str, str]]:
    """Draws all figures that are possible for these runs. Returns them, and a reason for each of the others, by name.

    `SUMMARIES` are drawn only if x is the step. Figures that are not meant for such runs (`suits`) are in neither
    result. `against` is as in `all_figures`.
    """
    runs = prepared(runs)  # only once, so that the figures need not pool the runs again
    figures = {
        name: figure for name, figure in all_figures(against).items() if x is XAxis.step or isinstance(figure, Figure)
    }
    drawings = {
        name: figure(runs, x) if isinstance(figure, Figure) else figure(runs)
        for name, figure in followed(figures.items(), "drawing figures")
        if suits(name, runs)
    }
    skip_reasons = {
        name: figures[name].skip_reason(runs) or "" for name, drawing in drawings.items() if drawing is None
    }
    return [drawing for drawing in drawings.values() if drawing is not None], skip_reasons
