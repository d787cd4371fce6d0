"""Imported studies with one run for each variant, and metrics with any name."""

import re
from dataclasses import replace
from pathlib import Path

import pytest

from minrl.analysis.compare import comparing
from minrl.analysis.compare.baseline_table import compare_with_baseline
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.notes import ComparisonNote, NoteKind
from minrl.analysis.figures import draw_all_figures
from minrl.analysis.figures.differences import choose_baseline
from minrl.analysis.measures.headlines import choose_headline_endpoints
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.publication.details import print_all_differences, print_pair_details
from minrl.analysis.publication.tables.final import render_final_scores_markdown
from minrl.analysis.publication.tables.late import build_late_means_report
from minrl.analysis.runs import Runs
from minrl.api.compare_output import write_difference_figure
from minrl.core.errors import ConfigError
from minrl.dashboards.documents import build_document
from minrl.dashboards.documents.session import DashboardSession, RunsSnapshot
from tests.analysis.single import imported

OF_SEEDS = re.compile(r"interval|Holm|\bpairs?\b|\bseeds? \d|\d seeds?\b|±|significant", re.IGNORECASE)


def curves() -> Runs:
    def run(gain: float) -> dict:
        steps = range(1, 9)
        return {"eval_acc": {4: 40, 8: 50 + 5 * gain}, "kl_div": {step: 1e-6 * (1 + gain) for step in steps}}

    return imported({"ours": run(1), "Baseline": run(0) | {"aux_loss": {8: 1.0}}})


def final() -> Runs:
    return imported({"ours": {"accuracy": 55}, "Baseline": {"accuracy": 50}})


def shown(runs: Runs, folder: Path, monkeypatch: pytest.MonkeyPatch) -> DashboardSession:
    page, seen = DashboardSession(["study.zip"], folder), RunsSnapshot((runs,), 1)
    monkeypatch.setattr(page, "get_snapshot", lambda: seen)
    return page


@pytest.mark.parametrize("runs", [curves(), final()])
def test_every_view_has_the_difference_and_one_limit(runs: Runs, capsys, tmp_path: Path, monkeypatch) -> None:
    print_all_differences(every := Comparisons([runs]), compare_with_baseline(every, "Baseline"), False, False)
    summary = build_document(shown(runs, tmp_path, monkeypatch), "summary", {})
    drawings, missing = draw_all_figures(runs, XAxis.step)
    texts = [
        " ".join(capsys.readouterr().out.split()),
        str([*drawings[0].figure.layout.meta.values(), *(trace.text for trace in drawings[0].figure.data)]),
        str([[*each.figure.layout.meta.values()] for each in drawings[1:]]),
    ]
    assert summary["columns"][0]["cells"]["ours"]["text"] == "+5.0"
    assert summary["answer"].startswith("With one run each")
    for text in texts:
        assert "+5.0" in text
        assert text.count("With one run each") == 1
        assert not OF_SEEDS.search(text)
        assert not (runs.has_one_step and "late" in text.lower())
    assert not OF_SEEDS.search(render_final_scores_markdown(runs) + build_late_means_report(runs)[0])
    assert not missing


def test_figures_have_the_metrics_of_the_runs_and_no_empty_panel(tmp_path: Path, capsys) -> None:
    drawn = {each.name: set(each.data["key"]) for each in draw_all_figures(curves(), XAxis.step)[0]}
    assert drawn.pop("result") == {"eval_acc"}
    assert drawn == {"differences": {"eval_acc", "kl_div"}, "learning_curves": {"eval_acc", "kl_div", "aux_loss"}}
    assert [each.name for each in draw_all_figures(final(), XAxis.step)[0]] == ["result", "scores"]
    two = Comparisons([curves()], ["ours", "Baseline"])
    print_pair_details(two, compare_with_baseline(two, "Baseline"), markdown=False)
    write_difference_figure(two, "Baseline", tmp_path, png=False)
    assert (tmp_path / "differences.html").is_file()
    assert "\N{MULTIPLICATION SIGN}2.00" in capsys.readouterr().out


def test_remarks_of_comparisons_reach_figures_tables_and_the_page(tmp_path: Path, monkeypatch) -> None:
    usual = comparing.compute_unit_differences
    remarks = (ComparisonNote(NoteKind.steps, ["ours"], "up to step 77", "compared"),)
    monkeypatch.setattr(comparing, "compute_unit_differences", lambda *args: replace(usual(*args), remarks=remarks))
    runs = curves()
    texts = [each.heading.finding for each in draw_all_figures(runs, XAxis.step)[0]]
    texts += [
        render_final_scores_markdown(runs),
        build_late_means_report(runs)[0],
        *build_document(shown(runs, tmp_path, monkeypatch), "summary", {})["mind"][:1],
    ]
    assert [text.count("to step 77") for text in texts] == [1] * 6


@pytest.mark.parametrize(
    ("variants", "base", "baseline"),
    [
        (["dapo", "grpo", "ppo_Vanilla", "qwen"], "qwen", "ppo_Vanilla"),
        (["a_baseline_v2", "CONTROL", "grpo"], None, "CONTROL"),
        (["dapo", "GRPO", "no_baseline", "reinforce_pp_baseline", "uncontrolled", "qwen"], "qwen", "GRPO"),
        (["Qwen2.5-1.5B-DAPO", "Qwen2.5-1.5B-Dr.GRPO", "Qwen2.5-1.5B-GRPO", "base"], "base", "Qwen2.5-1.5B-GRPO"),
        (["algo=dapo", "algo=grpo"], None, "algo=grpo"),
        (["clipped_grpo_qwen", "grpo_qwen"], None, "grpo_qwen"),
        (["alpha", "my_grpo"], None, "alpha"),
        (["alpha", "qwen"], "qwen", "qwen"),
        (["alpha", "beta"], None, "alpha"),
    ],
)
def test_the_default_baseline(variants: list[str], base: str | None, baseline: str) -> None:
    assert choose_baseline(imported({name: {"acc": 0.5} for name in variants}, base=base)) == baseline


@pytest.mark.parametrize(
    ("metrics", "headline"),
    [
        ({"num_correct": 40, "n_correct": 4, "total_correct": 9, "reward": 1}, "reward"),
        ({"correct": 812, "reward": 1}, "reward"),
        ({"correct": 0.8, "reward": 1}, "correct"),
        ({"correct": 80, "accuracy": 80}, "accuracy"),
        ({"best_acc": 1, "baseline_acc": 1, "delta_acc": 1, "acc_improvement": 1, "final_acc": 1}, "final_acc"),
        ({"best_val_acc": 1, "train_acc": 1}, "train_acc"),
        ({"best_val_acc": 1, "reward": 1}, "best_val_acc"),
        ({"test_accuracy_algebra": 1, "acc_level_3": 1, "accuracy": 1}, "accuracy"),
        ({"hard.pass_rate": 1, "easy.pass_rate": 1, "overall_pass_rate": 1}, "overall_pass_rate"),
        ({"pass@16": 1, "pass@4": 1, "pass@8": 1}, "pass@4"),
        ({"pass_at_1": 1, "pass_at_10": 1}, "pass_at_1"),
        ({"val_acc": 1, "test_acc": 1}, "test_acc"),
        ({"GSM8K": 70, "MATH": 40, "Average": 55}, "Average"),
    ],
)
def test_one_headline(metrics: dict[str, float], headline: str) -> None:
    assert choose_headline_endpoints(imported({"a": metrics, "b": metrics})) == [headline]


def test_common_words_find_their_metric_or_list_the_candidates() -> None:
    wanted = {"accuracy": "eval_acc", "reward": "mean_reward", "KL": "KL_div", "length": "avg_response_length"}
    others = ["reward/accuracy", "reward_std", "kl_coef", "prompt_length", "max_length", "entropy_a", "entropy_b"]
    metrics = dict.fromkeys([*wanted.values(), *others], 0.5)
    comparisons = Comparisons([imported({"a": metrics, "b": metrics})])
    assert {word: comparisons.endpoints.resolve(word) for word in wanted} == wanted
    with pytest.raises(ConfigError, match=r"entropy_a, entropy_b$"):
        comparisons.endpoints.resolve("entropy")
    with pytest.raises(ConfigError, match=r"accuracy$"):
        Comparisons([final()]).endpoints.resolve("length")
