"""The figure `draw_result_figure`: every run, the numbers of `minrl compare`, and its place as the first figure."""

from dataclasses import replace
from pathlib import Path

import plotly.graph_objects as go
import pytest

from minrl.analysis.figures import SUMMARIES
from minrl.analysis.figures.canvas import estimate_text_width, wrap_to_pixel_width
from minrl.analysis.figures.printing import lay_out_for_print
from minrl.analysis.figures.result import draw_result_figure
from minrl.analysis.runs.archive import BUILT_IN_ARCHIVES_DIR, read_archive
from minrl.api.study import Study
from minrl.core.errors import ConfigError
from tests.analysis.conftest import SCORE, Planted
from tests.analysis.single import imported

TWO = {"grpo": {}, "raftpp": {SCORE: 0.05}}


def numbers(figure: go.Figure) -> list[str]:
    return [text for trace in figure.select_traces({"name": "numbers"}) for text in trace.text]


def test_every_run_is_a_dot_in_the_row_of_its_variant(planted: Planted) -> None:
    drawing = draw_result_figure(planted(TWO, seeds=range(10), stopped={("grpo", 4): 12}))
    [dots], axis = drawing.figure.select_traces({"name": "runs"}), drawing.figure.layout.yaxis
    assert list(dots.x) == (100 * drawing.data["value"]).tolist()
    rows = [min((0, 1), key=lambda row: abs(axis.tickvals[row] - y)) for y in dots.y]
    assert rows == [0] * 10 + [1] * 10
    assert axis.ticktext[0] == "raftpp"
    assert "1 diverged" in axis.ticktext[1]
    assert [at for at, symbol in enumerate(dots.marker.symbol) if symbol != "circle"] == [14]
    assert "grpo seed 4" in drawing.figure.layout.meta["caption"]


def test_the_baseline_can_be_chosen(planted: Planted) -> None:
    study = Study([planted(TWO, seeds=range(4))])
    difference = study.compare("grpo", "raftpp")
    expected = f"{100 * difference.effect:+.1f} ({100 * difference.low:.1f} to {100 * difference.high:.1f})*".replace(
        "-", "\N{MINUS SIGN}"
    )
    figure = study.figure("result", against="raftpp")
    assert isinstance(figure, go.Figure)
    assert numbers(figure)[-2:] == ["baseline", expected]
    with pytest.raises(ConfigError, match="learning_curves"):
        study.figure("learning_curves", against="raftpp")


def test_the_tested_accuracy_has_its_plain_name_and_the_table_keeps_the_endpoint() -> None:
    drawing = draw_result_figure(read_archive(BUILT_IN_ARCHIVES_DIR / "word_problems.zip")[0])
    assert drawing.figure.layout.annotations[0].text == "<b>held-out accuracy (%)</b>"
    assert "Held-out accuracy: the final evaluation" in drawing.figure.layout.meta["caption"]
    assert drawing.data["endpoint"].iloc[0] == "final held-out accuracy"


def test_result_is_the_first_figure_and_scores_is_still_drawn(tmp_path: Path) -> None:
    runs = imported({"grpo": {"a": 30.0, "b": 50.0}, "ours": {"a": 28.0, "b": 60.0}}, benchmarks={"A": "a", "B": "b"})
    [written] = Study([runs]).save_figures(tmp_path)
    assert written["figures"] == ["result", "scores"]
    index = (tmp_path / "index.html").read_text()
    assert index.index("result.html") < index.index("scores.html")


def test_names_stay_text_and_long_ones_stay_different() -> None:
    long = "a_very_long_name_" * 6 + "{}" + "_that_goes_on" * 6
    names = ["<b>50%{x}</b>", long.format(1), long.format(2)]
    figure = draw_result_figure(imported({name: {"accuracy": 0.5} for name in names})).figure
    assert len({*figure.layout.yaxis.ticktext}) == 3
    assert "&lt;b&gt;50&#37;{x}&lt;/b&gt;" in figure.layout.yaxis.ticktext
    assert figure.layout.margin.l < figure.layout.width / 3


@pytest.mark.parametrize("values", [(0.0, 0.0), (0.5, 0.5), (1e-7, 3e-7), (-2.0, 1e9), (0.40441, 0.40442)])
def test_the_axis_has_different_ticks_for_any_values(values: tuple[float, float]) -> None:
    axis = draw_result_figure(imported({"a": {"loss": values[0]}, "b": {"loss": values[1]}})).figure.layout.xaxis
    assert axis.range[0] < min(values) <= max(values) < axis.range[1]
    assert len({*axis.ticktext}) == len(axis.ticktext) >= 2


def test_an_accuracy_of_zero_has_no_negative_ticks() -> None:
    axis = draw_result_figure(imported({"a": {"accuracy": 0.0}, "b": {"accuracy": 0.0}})).figure.layout.xaxis
    assert min(axis.tickvals) == 0


@pytest.mark.parametrize("seeds", [2, 5])
def test_a_paper_gets_percent_and_the_csv_keeps_shares(planted: Planted, seeds: int) -> None:
    runs = planted(TWO, seeds=range(seeds), noise=0.01)
    drawing, difference = draw_result_figure(runs), Study([runs]).compare("raftpp", "grpo")
    [part], _ = lay_out_for_print(drawing, "column")
    [dots] = go.Figure(part).select_traces({"name": "runs"})
    assert list(dots.x) == pytest.approx((100 * drawing.data["value"]).tolist())
    assert drawing.data["value"].max() < 1
    tested = f" ± {50 * (difference.high - difference.low):.1f}*"
    spread = tested if difference.is_tested else f"<br>(repeats ± {100 * difference.repeat_range:.1f})"
    assert numbers(go.Figure(part)) == [f"{100 * difference.effect:+.1f}{spread}", "baseline"]


def test_a_narrow_panel_has_two_ticks() -> None:
    scores = {name: dict.fromkeys("abcdef", value) for name, value in (("a_name_" * 9, 11.8), ("grpo", 17.1))}
    [part], _ = lay_out_for_print(
        draw_result_figure(imported(scores, benchmarks={key: key for key in "abcdef"})), "column"
    )
    ticks = [axis["tickvals"] for key, axis in part["layout"].items() if key.startswith("xaxis") and "tickvals" in axis]
    assert len(ticks) == 7
    assert min(map(len, ticks)) == 2


def test_the_result_figure_needs_a_finished_run(planted: Planted) -> None:
    runs = planted(TWO, seeds=[0])
    assert SUMMARIES["result"](replace(runs, runs=runs.runs.assign(state="running"))) is None


def test_wrapped_text_loses_no_letter() -> None:
    text = "Qwen2.5_Math/7B with " + "W" * 40
    lines = wrap_to_pixel_width(text, 100, 10)
    assert "".join(lines).replace(" ", "") == text.replace(" ", "")
    assert max(estimate_text_width(line, 10) for line in lines) <= 100
