"""What lets figures stand next to the paper's: all curves, no crossing from noise, and one meaning for a colour."""

from typing import Any

import pytest

from minrl import Study, open_study
from minrl.analysis.figures.composition import LAYER_STYLES
from minrl.analysis.figures.evaluations import has_chance_crossing
from minrl.analysis.figures.paper_figures import FIGURE_4_VARIANTS
from minrl.analysis.figures.style import NAMED_COLOURS, NEUTRAL_COLOUR
from minrl.analysis.measures.x_axis import XAxis
from tests.analysis.conftest import SCORE, Planted
from tests.analysis.simulated_sweeps import simulate_built_in_sweep


@pytest.fixture(scope="module")
def asdiv() -> Study:
    return open_study("paper_asdiv.zip")


def _list_traces(figure: Any, axis: str) -> list[Any]:
    return [trace for trace in figure.data if (trace.xaxis or "x") == axis and trace.x[0] is not None]


def test_figure_4_has_no_bands_and_all_curves_of_the_paper_under_any_label() -> None:
    figure = Study([simulate_built_in_sweep("demo")]).figure("paper_figure_4")
    assert not any(trace.fill for trace in figure.data)
    own, paper = ({trace.legendgroup: trace.line.color for trace in _list_traces(figure, axis)} for axis in ("x", "x4"))
    assert own.keys() == {"reinforce", "without_all_wrong"}
    assert len(set(paper.values())) == len(FIGURE_4_VARIANTS)
    assert own.items() <= paper.items()
    assert sum("paper only" in trace.name for trace in figure.data if trace.x[0] is None) == 5


@pytest.mark.parametrize("name", ["paper_figure_1", "paper_figure_3"])
def test_evaluations_that_cross_by_chance_are_dots_with_intervals(asdiv: Study, name: str) -> None:
    accuracies = [trace for trace in _list_traces(asdiv.figure(name), "x") if (trace.yaxis or "y") == "y"]
    assert accuracies
    assert all(trace.mode == "markers" and min(trace.error_y.array) > 0 for trace in accuracies)


@pytest.mark.parametrize(("late_lead", "is_chance"), [(0.05, False), (-0.0001, True), (-0.05, False)])
def test_only_a_crossing_that_the_runs_do_not_show_is_chance(
    planted: Planted, late_lead: float, is_chance: bool
) -> None:
    runs = planted({"grpo": {}, "raftpp": {}}, noise=0.0)
    metrics = runs.metrics
    lead = (metrics["step"] > 0) * (
        0.05 + (metrics["step"] == 20) * (late_lead - 0.05) + 0.002 * (metrics["seed"] - 4.5)
    )
    runs = runs.replace_metrics(metrics.assign(value=metrics["value"] + lead * (metrics["variant"] == "raftpp")))
    assert has_chance_crossing(runs, SCORE, XAxis.step) is is_chance


def test_a_colour_means_the_same_variant_in_the_result_and_in_the_curves(asdiv: Study) -> None:
    variants = ["grpo", "reinforce", "reinforce_rej"]
    curves = {trace.name: trace.line.color for trace in asdiv.figure("learning_curves").data if trace.x[0] is None}
    [dots] = [trace for trace in asdiv.figure("result", variants).data if trace.name == "runs"]
    assert [curves[text.partition(",")[0]] for text in dots.hovertext] == list(dots.marker.color)
    assert {NEUTRAL_COLOUR, *(style.colour for style in LAYER_STYLES.values())}.isdisjoint(NAMED_COLOURS.values())
