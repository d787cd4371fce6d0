"""Figures for a paper: the user's labels, colours, order, smoothing and size, with all text readable."""

import re
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import plotly.graph_objects as go
import pytest

from minrl.api.study import Study
from minrl.core import keys
from minrl.core.errors import ConfigError
from tests.analysis.conftest import SCORE, Planted
from tests.analysis.figures.text_boxes import find_text_faults, open_plot_page
from tests.analysis.single import imported

LONG = "Ours: rejection sampling with importance weights, <i>clipping</i> and $5 or $6"


@pytest.fixture
def study(planted: Planted) -> Study:
    runs = planted({"grpo": {}, "raftpp": {SCORE: 0.05}, "reinforce": {}}, seeds=range(3), noise=0.01)
    jitter = np.random.default_rng(0).uniform(0.95, 1.05, len(runs.metrics))
    return Study([replace(runs, metrics=runs.metrics.assign(value=jitter * runs.metrics["value"]))])


@pytest.fixture(scope="module")
def page() -> Iterator[Any]:
    with open_plot_page() as opened:
        yield opened


def draw(study: Study, name: str, **options: Any) -> go.Figure:
    figure = study.figure(name, **options)
    assert isinstance(figure, go.Figure)
    return figure


def read_legend(figure: go.Figure) -> dict[str, str]:
    return {trace.name: trace.line.color for trace in figure.data if trace.showlegend is not False}


def test_every_figure_has_the_label_as_text_and_the_colour(study: Study) -> None:
    figures = study.figures(labels={"raftpp": "<i>$A$"}, colors={"raftpp": "#123456"})
    assert len(figures) > 10
    del figures["paper_figure_4"]  # it has no RAFT++
    for name, figure in figures.items():
        figure.layout.meta = None  # plain text, which Plotly does not show
        content = str(figure.to_dict())
        assert "&lt;i&gt;&#36;A&#36;" in content, name
        assert "<i>" not in content, name
        assert "#123456" in content or name == "group_composition", name
        assert "RAFT++" not in content or name == "paper_figure_1", name  # the paper's own runs keep their name
        assert "raftpp" not in [trace.name for trace in figure.data], name


def test_options_apply_to_one_call_and_colours_stay_distinct(study: Study) -> None:
    default = read_legend(draw(study, SCORE))
    legend = read_legend(draw(study, SCORE, order=["reinforce", "grpo"], colors={"raftpp": default["grpo"]}))
    assert list(legend) == ["reinforce", "grpo", "raftpp"]
    assert legend["raftpp"] == default["grpo"]
    assert len(set(legend.values())) == 3
    assert read_legend(draw(study, SCORE)) == default


def test_the_order_of_rows_does_not_change_the_baseline() -> None:
    study = Study([imported({"a": {"accuracy": 0.5}, "b": {"accuracy": 0.6}, "c": {"accuracy": 0.4}})])
    figure = draw(study, "result", order=["c", "a"])
    assert figure.layout.yaxis.ticktext == ("c", "a", "b")
    assert figure.layout.meta == draw(study, "result").layout.meta


@pytest.mark.parametrize("name", [SCORE, "learning_curves", "differences", "overlay", "seed_curves", "seed_spread"])
def test_smoothing_is_in_the_caption_and_changes_no_finding(study: Study, name: str) -> None:
    raw, smooth = (draw(study, name, window=window) for window in (1, 3))
    assert [str(trace.y) for trace in raw.data] != [str(trace.y) for trace in smooth.data]
    assert "not smoothed" in raw.layout.meta["caption"]
    assert "running mean over 3 logged values" in smooth.layout.meta["caption"]
    assert raw.layout.meta["finding"] == smooth.layout.meta["finding"] != ""


def test_a_smoothed_accuracy_is_the_curve_in_percent(study: Study) -> None:
    figure = draw(study, keys.REWARD_ACCURACY, variants="grpo", window=3)
    [line] = figure.select_traces({"name": "grpo", "showlegend": False})
    curve = study.curves(keys.REWARD_ACCURACY, window=3).query("point == 'grpo'")
    assert list(line.y) == pytest.approx(list(100 * curve["mean"]))


@pytest.mark.parametrize(("key", "logged", "shown"), [("accuracy", 0.5, 50), ("accuracy", 50, 50), ("loss", 0.5, 0.5)])
def test_only_shares_of_correct_answers_are_scaled(key: str, logged: float, shown: float) -> None:
    study = Study([imported({"a": {key: logged}, "b": {key: logged}})])
    [dots] = draw(study, "result").select_traces({"name": "runs"})
    assert list(dots.x) == list(draw(study, "scores").data[0].x) == [shown, shown]


def test_saved_figures_have_the_labels_and_their_tables_the_variants(tmp_path: Path) -> None:
    Study([imported({"a": {"accuracy": 0.5}, "b": {"accuracy": 0.6}})]).save_figures(tmp_path, labels={"b": "Ours"})
    assert "Ours" in (tmp_path / "result.html").read_text()
    assert pd.read_csv(tmp_path / "result.csv").set_index("variant")["value"].to_dict() == {"a": 0.5, "b": 0.6}


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"labels": {"raftp": "Ours"}}, "unknown variant 'raftp' in labels"),
        ({"colors": {"ppo": "red"}}, "unknown variant 'ppo' in colors"),
        ({"order": ["Ours"]}, "unknown variant 'Ours' in order"),
        ({"colors": {"grpo": "bleu"}}, "unknown colour 'bleu'"),
        ({"labels": ["Ours"]}, "must be a dict"),
        ({"labels": {"raftpp": "grpo"}}, "would both be called 'grpo'"),
        ({"window": 0.9}, "window=0.9 must be a whole number"),
        ({"name": "result", "window": 3}, "not for 'result'"),
        ({"width": 3.25}, "width=3.25 must be"),
        ({"height": 50}, "height=50 is too small"),
    ],
)
def test_a_wrong_option_is_named(study: Study, options: dict[str, Any], message: str) -> None:
    with pytest.raises(ConfigError, match=re.escape(message)):
        study.figure(**{"name": SCORE, **options})


@pytest.mark.long
@pytest.mark.parametrize("name", ["result", "learning_curves", "differences", "effects"])
def test_no_text_is_overprinted_or_cut_off(study: Study, page: Any, name: str) -> None:
    for width, pixels, height in (("column", 312, None), (600, 600, 800), (1400, 1400, None)):
        figure = draw(study, name, labels={"raftpp": LONG}, title=LONG, caption=True, width=width, height=height)
        assert find_text_faults(page, figure) == []
        assert figure.layout.width == pixels
        assert height in (None, figure.layout.height)
        assert "..." not in page.text_content("#plot")


@pytest.mark.long
def test_the_check_finds_the_faults_of_a_figure_that_plotly_has_resized(study: Study, page: Any) -> None:
    faults = find_text_faults(page, draw(study, "learning_curves").update_layout(title=LONG, width=312))
    assert any("overlaps" in fault for fault in faults)
    assert any("is cut off" in fault for fault in faults)
