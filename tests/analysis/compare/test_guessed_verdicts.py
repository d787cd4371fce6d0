"""No table or figure calls a number accuracy if the runs' verdicts are guessed."""

import re
from dataclasses import replace
from pathlib import Path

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
    def find_labels(runs):
        text = str(show(runs))
        labels = {
            text[max(0, word.start() - 40) : word.end() + 20] for word in re.finditer(r"(?<![\w/])[Aa]ccuracy\b", text)
        }
        return [label for label in labels if "Paper" not in label]

    assert find_labels(runs)
    assert not find_labels(replace(runs, unread=(keys.REWARD_GUESSED_VERDICTS,)))
