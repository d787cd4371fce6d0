"""The data of the figure `result` agrees with `minrl compare`, and accounts for every run."""

import json
from dataclasses import asdict, replace

import pytest

from minrl.analysis.compare.baseline_table import compare_with_baseline
from minrl.analysis.compare.brief import describe_answer
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.figures.result_data import ResultFigureData, build_result_figure_data
from minrl.analysis.runs import Runs
from minrl.analysis.runs.pool import pool_sweeps
from tests.analysis.conftest import SCORE, Planted
from tests.analysis.single import imported

THREE = {"grpo": {}, "raftpp": {SCORE: 0.05}, "reinforce": {SCORE: -0.05}}


def result(runs: Runs, against: str = "grpo") -> ResultFigureData:
    content = build_result_figure_data(Comparisons([runs], checks=False), against)
    json.dumps(asdict(content), allow_nan=False)
    return content


def test_rows_have_the_numbers_of_compare(planted: Planted) -> None:
    runs = planted(THREE, seeds=range(5))
    content, column = result(runs), compare_with_baseline(Comparisons([runs]), "grpo")[0]
    [panel] = content.panels
    assert [(row.name, row.side) for row in panel.rows] == [("raftpp", "above"), ("grpo", ""), ("reinforce", "below")]
    above, baseline, below = panel.rows
    for row, ranked in zip((above, below), column.ranked, strict=True):
        expected = ranked.difference
        assert (row.effect, row.low, row.high, row.p) == (expected.effect, expected.low, expected.high, ranked.p)
        assert [dot.seed for dot in row.dots] == [0, 1, 2, 3, 4]
    assert baseline.is_baseline
    assert baseline.mean == pytest.approx(column.level)
    assert f"{content.finding}." == describe_answer([column], names_endpoint=True)


def test_failed_runs_are_marked_and_named(planted: Planted) -> None:
    content = result(planted(THREE, seeds=range(5), stopped={("raftpp", 3): 12}))
    row = next(row for row in content.panels[0].rows if row.label == "raftpp")
    assert [dot.seed for dot in row.dots if dot.kind == "failed"] == [3]
    assert row.mark == "1 diverged"
    assert "raftpp seed 3" in " ".join(content.notes)
    assert "cross" in content.key


def test_collapsed_runs_and_runs_without_a_partner_are_marked() -> None:
    scores = {("grpo", seed): {"accuracy": 0.70 + seed / 100} for seed in range(5)}
    scores |= {("ours", seed): {"accuracy": 0.1 if seed == 2 else 0.75 + seed / 90} for seed in range(6)}
    rows = {row.label: row for row in result(imported(scores)).panels[0].rows}
    assert {dot.seed: dot.kind for dot in rows["ours"].dots if dot.kind != "complete"} == {2: "collapsed", 5: "unused"}


def test_benchmarks_follow_their_mean_and_single_runs_have_no_test() -> None:
    runs = imported(
        {"grpo": {"a": 30.0, "b": 50.0}, "ours": {"a": 28.0, "b": 60.0}}, benchmarks={"AIME": "a", "MATH": "b"}
    )
    mean, first, second = result(runs).panels
    assert [[(row.label, row.mean) for row in panel.rows] for panel in (mean, first, second)] == [
        [("ours", 44.0), ("grpo", 40.0)],
        [("ours", 28.0), ("grpo", 30.0)],
        [("ours", 60.0), ("grpo", 50.0)],
    ]
    assert (mean.rows[0].effect, mean.rows[0].p, mean.rows[0].side) == (4.0, None, "")


def test_one_variant_has_a_row_for_each_value_of_its_axis(planted: Planted) -> None:
    parts = [planted({"grpo": {SCORE: n / 100}}, seeds=range(2), axes={"rollout.n": n}) for n in (4, 8)]
    rows = result(pool_sweeps(parts)).panels[0].rows
    assert [(len(row.dots), row.effect) for row in rows] == [(2, None), (2, None)]
    assert rows[0].name.endswith("n = 8")


def test_running_runs_have_no_dot_and_allow_no_finding(planted: Planted) -> None:
    runs = planted(THREE, seeds=range(4))
    state = runs.runs["state"].mask(runs.runs["variant"] == "raftpp", "running")
    content = result(replace(runs, runs=runs.runs.assign(state=state)))
    last = content.panels[0].rows[-1]
    assert (last.label, last.dots, last.effect, last.mark) == ("raftpp", (), None, "4 not finished")
    assert content.finding.startswith("8 of 12 runs")
