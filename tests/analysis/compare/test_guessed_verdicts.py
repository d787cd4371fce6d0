"""Without a rule for "correct", tables, claims and figures show mean scores, and none in percent or points."""

import re
from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest

import minrl
from minrl.analysis.claims.evaluate import evaluate_claims
from minrl.analysis.compare.baseline_table import compare_with_baseline
from minrl.analysis.compare.brief import build_brief
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.figures import draw_all_figures
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.publication.tables.late import build_late_means_report
from minrl.analysis.runs.archive import read_archive
from minrl.core import keys


@pytest.fixture(scope="module")
def runs():
    return read_archive(Path(minrl.__file__).parent / "analysis" / "shipped" / "word_problems.zip")[0]


def with_marks(runs):
    """Adds a score of ten times each accuracy, and the sign that the verdicts are guessed."""
    metrics = runs.metrics.astype({"key": str})
    scores = metrics.assign(key=metrics["key"].str.replace(r"/(accuracy|average_at_\d+)$", "/score", regex=True))
    scores = scores[(scores["key"] != metrics["key"]) & ~scores["key"].str.contains(keys.LEVEL)]
    both = pd.concat([metrics, scores.assign(value=10 * scores["value"])], ignore_index=True)
    return replace(runs, metrics=both.astype({"key": "category"}), unread=(keys.REWARD_GUESSED_VERDICTS,))


def show_comparison(runs):
    comparisons = Comparisons([runs])
    brief = build_brief(comparisons, compare_with_baseline(comparisons, "grpo"))
    return [brief.answer, *brief.body, build_late_means_report(runs)[0]]


def show_claims(runs):
    return [finding.request.words for verdict in evaluate_claims([runs]) for finding in verdict.findings]


def show_figures(runs):
    return [drawing.spec for drawing in draw_all_figures(runs, XAxis.step)[0]]


@pytest.mark.parametrize("show", [show_comparison, show_claims, pytest.param(show_figures, marks=pytest.mark.long)])
def test_only_right_answers_are_called_accuracy(runs, show):
    pattern = r"(?<![\w/])[Aa]ccuracy\b|\d points|\bpercent\b"

    def find_labels(runs):
        text = str(show(runs))
        labels = {text[max(0, word.start() - 40) : word.end() + 20] for word in re.finditer(pattern, text)}
        return [label for label in labels if "Paper" not in label]

    assert find_labels(runs)
    assert not find_labels(with_marks(runs))


def test_claims_read_the_scores_and_name_the_k_of_pass_at_k(runs):
    def list_effects(runs):
        findings = (finding for verdict in evaluate_claims([runs]) for finding in verdict.findings if finding.measured)
        return [finding.effect for finding in findings if finding.request.endpoint.endswith("score")]

    effects = list_effects(runs)
    assert effects
    assert list_effects(with_marks(runs)) == pytest.approx([10 * effect for effect in effects])
    passes = [words for words in show_claims(runs) if "pass@" in words]
    assert passes
    assert all(re.search(r"pass@\d", words) for words in passes)
