"""A printed difference is that of the printed means, or its view says that it is corrected. A p fits its interval."""

import re
from dataclasses import replace

import numpy as np
import pandas as pd
import pytest

from minrl.analysis.compare.brief import describe_result
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.difference import format_p_value
from minrl.analysis.figures.result_data import build_result_figure_data
from minrl.analysis.publication.methods import build_methods_paragraph
from minrl.analysis.publication.paper_table import build_paper_table
from minrl.analysis.publication.results import PublicationResults
from minrl.api.opening import open_study
from minrl.api.study import Study
from minrl.core import keys
from minrl.core.run_score import format_percent
from tests.analysis.compare.test_best_values import LR, make_runs
from tests.written_sweep import write_sweep

CORRECTED = re.compile(r"corrected for (luck|this choice)")


def add_metric(runs, key, measure):
    """measure: gives its values from those of the score."""
    metrics = runs.metrics.astype({"key": str})
    scores = metrics[metrics["key"] == runs.logged[-1]]
    added = pd.concat([metrics, scores.assign(key=key, value=measure(scores["value"]))], ignore_index=True)
    return replace(runs, metrics=added.astype({"key": "category"}))


def draw_study(seed):
    rng = np.random.default_rng(seed)
    rates, num_seeds = [1, 3, 9][: 1 + seed % 3], rng.integers(3, 7)
    levels = {"grpo": 0.4, "mine": 0.4 + rng.uniform(-0.1, 0.1)}
    cells = [(name, {LR: rate}, rng.normal(levels[name], 0.03, num_seeds)) for name in levels for rate in rates]
    return add_metric(make_runs(cells), keys.REWARD_ACCURACY, lambda scores: scores / 2)


def is_difference(effect, mean, baseline):
    """Each of the three texts is rounded to a tenth."""
    return abs(float(effect) - float(mean.rstrip("%")) + float(baseline.rstrip("%"))) < 0.151


@pytest.mark.parametrize("seed", range(9))
def test_a_difference_is_that_of_its_means_or_is_marked(seed):
    comparisons = Comparisons([draw_study(seed)])
    brief = describe_result(comparisons, "grpo")  # the terminal, the dashboard, MLflow and notebooks lay it out
    views = [(column.title, column.cells["mine"], column.cells["grpo"]) for column in brief.columns]
    figure = build_result_figure_data(comparisons, "grpo", for_paper=True)
    rows = {row.label: row.cell for row in figure.panels[0].rows}
    views.append((figure.key, rows["mine"], rows["grpo"]))
    texts = [(words, cell.effect, cell.mean, baseline.mean) for words, cell, baseline in views]
    table = build_paper_table(results := PublicationResults(comparisons, "grpo"))
    baseline, cell = (row.cells[0] for row in table.rows[-2:])
    texts.append((table.caption, cell.difference, cell.level, baseline.level))
    assert len(texts) == 4
    for words, *numbers in texts:
        assert is_difference(*numbers) or CORRECTED.search(words), (words, numbers)
    assert not CORRECTED.search(texts[1][0])  # the training accuracy has chosen nothing
    assert bool(CORRECTED.search(texts[0][0])) == bool(comparisons.difference("mine", "grpo", "score").luck)
    assert "may lie beyond" not in build_methods_paragraph(results) + table.caption

    for endpoint in ("score", "accuracy_late"):
        difference = comparisons.difference("mine", "grpo", endpoint)
        own, _, raised = format_p_value(difference).partition(" ")
        assert (float(own) < 0.05) == (difference.low * difference.high > 0)
        assert bool(raised) == (f"{difference.p:.2g}" != own)


def test_a_score_of_zero_gets_no_luck_and_a_remark():
    runs = add_metric(draw_study(2), keys.REWARD_ACCURACY.replace("reward", "other"), lambda scores: 0 * scores)
    assert Comparisons([runs]).difference("mine", "grpo", "score").luck
    assert Comparisons([runs]).difference("mine", "grpo", "other/accuracy").effect == 0
    assert "has 0%" not in repr(describe_result(Comparisons([runs]), "grpo"))
    zero = replace(runs, metrics=runs.metrics.assign(value=0.0))
    assert "and so has the base model: check the grader" in repr(describe_result(Comparisons([zero]), "grpo"))


@pytest.mark.parametrize("wrong_sign", [False, True])
def test_a_loss_with_the_wrong_sign_gets_a_remark(wrong_sign):
    runs = draw_study(0)
    large = (keys.WEIGHT_AGAINST_RIGHT, keys.WEIGHT_FOR_WRONG)
    for key in keys.WEIGHT_SUMS:
        runs = add_metric(
            runs, key, lambda scores, key=key: 0 * scores + (0.2 if (key in large) == wrong_sign else 3e-6)
        )
    assert ("check its sign" in repr(describe_result(Comparisons([runs]), "grpo"))) == wrong_sign


def test_the_mean_of_benchmarks_has_one_p_however_it_is_asked_for(tmp_path):
    rng = np.random.default_rng(0)
    rows = [
        {"method": method, "seed": seed, "benchmark": benchmark, "accuracy": rng.normal(0.4 + gain, 0.02)}
        for method, gain in (("grpo", 0), ("mine", 0.015), ("other", 0))
        for seed in range(5)
        for benchmark in ("gsm8k", "math500", "aime24", "amc23")
    ]
    pd.DataFrame(rows).to_csv(tmp_path / "scores.csv", index=False)
    study: Study = open_study(tmp_path / "scores.csv", tmp_path / "runs")
    tables = [study.table("grpo"), study.table("grpo", of="mine"), study.table("grpo", metrics="mean")]
    p_values = [table.frame.query("of == 'mine'")["p"].iloc[0] for table in tables]
    p_values += list(study.benchmarks("grpo").query("point == 'mine' and set == 'mean'")["p"])
    assert p_values == pytest.approx([2 * study.compare("mine", "grpo", "mean").p] * 4)


def test_ties_are_rounded_alike_however_they_were_calculated():
    assert {format_percent(share) for share in (0.5025, 0.5025 + 1e-16, 0.5025 - 1e-16)} == {"50.2%"}
    assert [format_percent(share) for share in (0.0625, 0.0635, 0.06251)] == ["6.2%", "6.4%", "6.3%"]


def test_the_figure_and_the_methods_have_what_the_sweep_file_has(tmp_path):
    shared = [
        "rollout.refresh_every=17",
        "optim.weight_decay=0.37",
        "trainer.checkpoint_every=123",
        "rollout=transformers",
    ]
    variants = {"grpo": ["algorithm=grpo", *shared], "raft": ["algorithm=raft", *shared]}
    write_sweep(tmp_path, variants, evaluations={"cold": ["evaluation.temperature=0.5"]})
    study = open_study("mine", tmp_path)
    figure = build_result_figure_data(study.table().comparisons, "grpo", for_paper=True)
    assert [panel.title for panel in figure.panels[1:]] == ["cold"]
    methods = study.publication("grpo").methods()
    assert re.search(r"refresh_every\W+17", methods)
    assert re.search(r"weight_decay\W+0.37", methods)
    assert re.search(r"Rollout preset\W+transformers", methods)
    assert "checkpoint" not in methods


@pytest.mark.parametrize(("reason", "verdict"), [("rollout/entropy fell below 0.1", "better"), ("too slow", "")])
def test_only_a_stop_rule_speaks_against_a_value(reason, verdict):
    high, low = [0.5, 0.51, 0.49], [0.401, 0.412, 0.39]
    runs = make_runs([("grpo", {LR: 1}, low), ("grpo", {LR: 3}, high), ("mine", {LR: 3}, high)])
    table = runs.runs.copy()
    table.loc[table["run_id"] == "3", ["state", "finish_reason"]] = "stopped", reason
    [row] = Study([replace(runs, runs=table)]).table("grpo").columns[0].ranked
    assert row.verdict == verdict
