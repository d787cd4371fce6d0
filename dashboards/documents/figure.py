"""The figures of `minrl figures`, in Plotly's format."""

import json
from typing import Any

from plotly.io import to_json

from minrl.analysis.figures import FIGURES, SUMMARIES, is_figure_applicable
from minrl.analysis.figures.appearance import Appearance, use_appearance
from minrl.analysis.figures.needs import CurveFigure, SummaryFigure
from minrl.analysis.measures.endpoints import choose_runs_measure
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.core.errors import ConfigError, did_you_mean
from minrl.dashboards.documents.session import DashboardSession

# Only figures that show something else than curves, which have their own views.
FIGURE_TITLES = {
    "updates": "Which responses do the work",
    "effects": "What one part does",
    "sensitivity": "Sensitivity to a setting",
    "difficulty": "Differences by difficulty",
    "frontier": "{measure} for divergence",
    "entropy_accuracy": "{measure} for entropy",
    "pass_at_k": "Solved in k tries",
    "group_composition": "What groups are made of",
}


def list_applicable_figures(runs: Runs) -> list[str]:
    """The figures of `FIGURE_TITLES` that are meant for these runs."""
    return [name for name in FIGURE_TITLES if is_figure_applicable(name, runs)]


def figure(session: DashboardSession, name: str | None = None) -> dict[str, Any]:
    """One figure in Plotly's format: data, layout.

    Without a name, figures: name, title, missing (why it cannot be drawn).
    """
    runs = session.get_snapshot().runs
    figures: dict[str, CurveFigure | SummaryFigure] = {**FIGURES, **SUMMARIES}
    if name is None:
        return {
            "figures": [
                {
                    "name": figure_id,
                    "title": FIGURE_TITLES[figure_id].format(measure=choose_runs_measure(runs).word.capitalize()),
                    "missing": figures[figure_id].skip_reason(runs),
                }
                for figure_id in list_applicable_figures(runs)
            ]
        }
    if name not in FIGURE_TITLES:
        raise ConfigError(f"there is no figure {name!r} here{did_you_mean(name, list(FIGURE_TITLES))}")
    with use_appearance(Appearance(is_fitted=True)):  # the page wraps long names
        drawing = FIGURES[name](runs, XAxis.step) if name in FIGURES else SUMMARIES[name](runs)
    if drawing is None:
        raise ConfigError(f"no {name}: {figures[name].skip_reason(runs)}")
    spec: dict[str, Any] = json.loads(to_json(drawing.grid.spec, validate=False))  # validation takes longer
    return spec
