"""Draws runs as figures. `FIGURES` and `SUMMARIES` list all of them, each with what it needs from the runs.

A figure is a function that returns a `Drawing`: Plotly's dictionaries, and a table of the values that it shows. The
shared parts are `grid` (axes), `canvas` (layout), `style` (colours), `caption` and `findings` (texts), `panels`
(curves), `dots` and `ranges`. `files` saves drawings. Tables, and the folder of `minrl figures`, are in `publication`.
"""

from collections.abc import Collection, Mapping
from dataclasses import replace
from functools import partial

from minrl.analysis.figures.canvas import Drawing
from minrl.analysis.figures.composition import draw_group_composition
from minrl.analysis.figures.differences import difference_skip_reason, draw_difference_curves
from minrl.analysis.figures.difficulty import difficulty_skip_reason, draw_effect_by_difficulty
from minrl.analysis.figures.divergence import draw_failure_rates
from minrl.analysis.figures.effects import draw_effects_forest_plot, effects_skip_reason
from minrl.analysis.figures.metrics import curves_skip_reason, draw_ablation_curves, draw_learning_curves
from minrl.analysis.figures.needs import (
    CurveFigure,
    FigureRequirements,
    SummaryFigure,
    find_preset_labels,
    pool_runs_for_figures,
)
from minrl.analysis.figures.overlay import PAPER_PAIR, draw_dual_axis_overlay, overlay_skip_reason
from minrl.analysis.figures.panels import choose_kl_panel
from minrl.analysis.figures.paper_figures import (
    FIGURE_2_VARIANTS,
    FIGURE_4_VARIANTS,
    draw_paper_figure_1,
    draw_paper_figure_2,
    draw_paper_figure_3,
    draw_paper_figure_4,
)
from minrl.analysis.figures.passk import draw_pass_at_k, pass_at_k_skip_reason
from minrl.analysis.figures.plane import draw_accuracy_vs_entropy, draw_accuracy_vs_kl
from minrl.analysis.figures.result import draw_result_figure, result_skip_reason
from minrl.analysis.figures.scores import draw_score_bars, scores_skip_reason
from minrl.analysis.figures.sensitivity import draw_setting_sensitivity, sensitivity_skip_reason
from minrl.analysis.figures.spaghetti import draw_seed_curves
from minrl.analysis.figures.spread import draw_seed_spread, seed_spread_skip_reason
from minrl.analysis.figures.token_weights import draw_token_weights
from minrl.analysis.figures.updates import draw_saved_explanation, updates_skip_reason
from minrl.analysis.measures.outcomes import has_single_runs
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.core import keys
from minrl.core.guessed_verdicts import GUESSED_KEYS
from minrl.core.terminal import with_progress_bar

# Metrics that the figures need, as patterns for `analysis.runs.load.load_sweep_runs`.
METRIC_KEYS = (
    "reward/accuracy",
    *GUESSED_KEYS,
    keys.REWARD_SCORE,
    f"*/*/{keys.SCORE}",
    f"*/{keys.VAL_ALL}/greedy_*",
    f"*/{keys.VAL_ALL}/{keys.CUT_OFF}",
    keys.RESPONSE_LENGTH_CLIP_RATIO,
    "averaged/*/pass_at_*",
    "base_final/*/pass_at_*",
    "rollout/*",
    "group/*",
    "token_weight/*",
    "perf/*",
    "val/*/average_at_*",
    "val/*/pass_at_*",
    "final/*/average_at_*",
    "final/*/pass_at_*",
    keys.final_key(keys.VAL_ALL, keys.PROBLEMS),
    keys.BATCH_FURTHER_PROMPTS,
    "averaged/*/average_at_*",
    "base_final/*/average_at_*",
    keys.AVERAGE_POWER,
    f"{keys.EVALUATIONS}/*",
    keys.BATCH_EXTRA_RESPONSES,
    keys.BATCH_EXTRA_UPDATES,
    keys.BATCH_EMPTY_UPDATES,
    keys.BATCH_OTHER_PROBLEMS,
)

_HELD_OUT_PATTERN = "val/all/average_at_*"
_TRAINING_KEYS = (keys.REWARD_ACCURACY, keys.ROLLOUT_ENTROPY, "rollout/kl_k[13]")

# Figures that are drawn against an x. Each is called with runs and x, and returns None if `missing(runs)` gives a
# reason.
FIGURES: Mapping[str, CurveFigure] = {
    "differences": CurveFigure(draw_difference_curves, difference_skip_reason),
    "learning_curves": CurveFigure(draw_learning_curves, curves_skip_reason),
    "ablation": CurveFigure(draw_ablation_curves, FigureRequirements((keys.REWARD_ACCURACY,))),
    "overlay": CurveFigure(draw_dual_axis_overlay, overlay_skip_reason),
    "group_composition": CurveFigure(draw_group_composition, FigureRequirements(("group/*",), verdicts=True)),
    "token_weights": CurveFigure(draw_token_weights, FigureRequirements(("token_weight/*",), verdicts=True)),
    "seed_curves": CurveFigure(draw_seed_curves, FigureRequirements((keys.REWARD_ACCURACY,))),
    "seed_spread": CurveFigure(draw_seed_spread, seed_spread_skip_reason),
    "paper_figure_1": CurveFigure(
        draw_paper_figure_1,
        FigureRequirements((_HELD_OUT_PATTERN,), ("raft", "raftpp", "grpo"), axes=False, verdicts=True),
    ),
    "paper_figure_2": CurveFigure(
        draw_paper_figure_2,
        FigureRequirements(_TRAINING_KEYS[:2], FIGURE_2_VARIANTS, least=3, axes=False, verdicts=True),
    ),
    "paper_figure_3": CurveFigure(
        draw_paper_figure_3, FigureRequirements(_TRAINING_KEYS, PAPER_PAIR, axes=False, verdicts=True)
    ),
    "paper_figure_4": CurveFigure(
        draw_paper_figure_4, FigureRequirements(_TRAINING_KEYS, FIGURE_4_VARIANTS, axes=False, verdicts=True)
    ),
}

# Figures of final results, which are called with runs only.
SUMMARIES: Mapping[str, SummaryFigure] = {
    "result": SummaryFigure(draw_result_figure, result_skip_reason),
    "scores": SummaryFigure(draw_score_bars, scores_skip_reason),
    "updates": SummaryFigure(draw_saved_explanation, updates_skip_reason),
    "effects": SummaryFigure(draw_effects_forest_plot, effects_skip_reason),
    "sensitivity": SummaryFigure(draw_setting_sensitivity, sensitivity_skip_reason),
    "difficulty": SummaryFigure(draw_effect_by_difficulty, difficulty_skip_reason),
    "frontier": SummaryFigure(draw_accuracy_vs_kl, FigureRequirements((keys.REWARD_ACCURACY, "rollout/kl_*"))),
    "entropy_accuracy": SummaryFigure(
        draw_accuracy_vs_entropy, FigureRequirements((keys.REWARD_ACCURACY, keys.ROLLOUT_ENTROPY))
    ),
    "pass_at_k": SummaryFigure(draw_pass_at_k, pass_at_k_skip_reason),
    "divergence": SummaryFigure(draw_failure_rates, FigureRequirements((keys.REWARD_ACCURACY,), verdicts=True)),
}

FIGURES_WITH_BASELINE = ("result", "differences", "scores", "difficulty")
MIN_PAPER_METHODS = 5  # a sweep with so many methods of arXiv 2504.11343 is about that paper


def get_figure_definitions(against: str | None = None) -> dict[str, CurveFigure | SummaryFigure]:
    """`FIGURES` and `SUMMARIES` in the order in which they are shown, with the variant `against` as their baseline.

    None stands for the default baseline. If the runs lack this variant, drawing raises `ConfigError`.
    """
    figures: dict[str, CurveFigure | SummaryFigure] = {**FIGURES, **SUMMARIES}
    for name in figures.keys() & FIGURES_WITH_BASELINE:
        figure = figures[name]
        needs = partial(difference_skip_reason, against=against) if name == "differences" else figure.needs
        figures[name] = replace(figure, draw=partial(figure.draw, against=against), needs=needs)
    return dict(sorted(figures.items(), key=lambda item: item[0] != "result"))


def is_figure_applicable(name: str, runs: Runs) -> bool:
    """Whether a figure is meant for such runs. Most are made for the metrics of minrl's trainer, and for seeds."""
    if name == "difficulty" and not runs.axes:
        return False
    if name == "updates":
        return updates_skip_reason(runs) is None
    if name == "token_weights":
        return keys.WEIGHT_NONE in runs.logged
    if runs.has_standard_metrics:
        return name != "scores"
    if name in ("result", "scores", "sensitivity", "difficulty"):
        return SUMMARIES[name].skip_reason(runs) is None
    if runs.has_one_step:
        return name == "effects" and not has_single_runs(runs) and SUMMARIES[name].skip_reason(runs) is None
    if name in ("differences", "learning_curves"):
        return True
    if has_single_runs(runs) and name not in ("overlay", "ablation", "group_composition"):
        return False
    if name in ("overlay", "ablation", "seed_curves") and not {*_TRAINING_KEYS[:2], choose_kl_panel(runs).key} <= set(
        runs.logged
    ):
        return False
    return (FIGURES[name] if name in FIGURES else SUMMARIES[name]).skip_reason(runs) is None


def choose_default_figures(runs: Runs) -> list[str]:
    """The result and its curves, and the figures that the design of the sweep calls for, if they can be drawn."""
    runs = pool_runs_for_figures(runs)
    names = ["result", "differences", "learning_curves", "scores", "sensitivity", "updates"]
    if len(find_preset_labels(runs, ("raft", "raftpp", *FIGURE_4_VARIANTS))) >= MIN_PAPER_METHODS:
        names += [name for name in FIGURES if name.startswith("paper_")]
    return [name for name in list_possible_figures(runs) if name in names]


def list_possible_figures(runs: Runs) -> list[str]:
    """The names of all figures that these runs can show."""
    runs = pool_runs_for_figures(runs)
    figures = get_figure_definitions().items()
    return [name for name, figure in figures if is_figure_applicable(name, runs) and not figure.skip_reason(runs)]


def draw_all_figures(
    runs: Runs, x: XAxis, against: str | None = None, names: Collection[str] | None = None
) -> tuple[list[Drawing], dict[str, str]]:
    """Draws the figures with these `names`. Returns them, and a reason for each that cannot be drawn, by name.

    Without names, it tries all that are meant for such runs (`is_figure_applicable`), and `SUMMARIES` only if x is the
    step. `against` is as in `get_figure_definitions`.
    """
    runs = pool_runs_for_figures(runs)  # only once, so that the figures need not pool the runs again
    figures = get_figure_definitions(against)
    if names is None:
        names = [name for name in figures if is_figure_applicable(name, runs) and (x is XAxis.step or name in FIGURES)]
    figures = {name: figure for name, figure in figures.items() if name in names}
    drawings = {
        name: figure(runs, x) if isinstance(figure, CurveFigure) else figure(runs)
        for name, figure in with_progress_bar(figures.items(), "drawing figures")
    }
    skip_reasons = {
        name: figures[name].skip_reason(runs) or "" for name, drawing in drawings.items() if drawing is None
    }
    return [drawing for drawing in drawings.values() if drawing is not None], skip_reasons
