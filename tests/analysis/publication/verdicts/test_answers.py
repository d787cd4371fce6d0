"""`Study.answer` on runs with planted effects, with the claims files of the paper's sweeps."""

import re
from dataclasses import replace
from html import unescape

import pytest

from minrl import ConfigError, Study, open_study
from tests.analysis.conftest import ACCURACY, KL, SCORE, Planted

PAIRS = {
    "positive_only": ("raftpp", "grpo"),
    "filtering": ("reinforce_remove_all_wrong", "reinforce"),
    "normalization": ("reinforce_rej_std", "reinforce_rej"),
}
both_sweeps = pytest.mark.parametrize("sweep", ["paper", "paper_small"])


def answer_with_effect(planted: Planted, question: str, effect: float, **options: object) -> str:
    variant, baseline = PAIRS[question]
    runs = planted(
        {baseline: {SCORE: 0.2}, variant: {SCORE: 0.2 + effect, ACCURACY: effect}, "grpo": {SCORE: 0.2}}, **options
    )
    return unescape(Study([runs]).answer(question).html)


def headline(html: str) -> str:
    return re.findall("<b>(.*?)</b>", html)[0]


@pytest.mark.parametrize(
    ("question", "effect", "words"),
    [
        ("positive_only", 0.05, "is enough, and even beats GRPO."),
        ("positive_only", 0.0, "is enough to match GRPO."),
        ("positive_only", -0.05, "falls short of GRPO."),
        ("filtering", 0.05, ", dropping all-wrong groups raises"),
        ("filtering", -0.05, ", dropping all-wrong groups lowers"),
        ("normalization", 0.05, ", dividing by the standard deviation raises"),
        ("normalization", 0.0, "deviation makes no relevant difference."),
    ],
)
def test_the_answer_follows_the_effect(planted, question, effect, words):
    for sweep in ["planted"] if question == "positive_only" else ["planted", "paper"]:
        assert words in headline(answer_with_effect(planted, question, effect, sweep=sweep))


@pytest.mark.parametrize(
    ("question", "gains", "words"),
    [
        ("positive_only", {"raftpp": 0.18}, "alone gives more than 75% of GRPO's gain."),
        ("positive_only", {"raftpp": 0.1}, "alone gives less than 75% of GRPO's gain."),
        ("positive_only", {"raftpp": 0.17, "shuffled_rewards": 0.17}, "but is not shown to beat shuffled rewards"),
        ("positive_only", {"raftpp": -0.1, "grpo": -0.1}, "No gain from training is shown"),
        ("filtering", {"reinforce": 0.1, "reinforce_remove_all_wrong": 0.2}, "more than 50% of GRPO's lead over"),
        ("filtering", {"reinforce": 0.3, "reinforce_remove_all_wrong": 0.3}, "there is no lead"),
        ("normalization", {"reinforce_rej": 0.2}, "without any normalization gives more than 90%"),
    ],
)
def test_the_answer_follows_the_share(planted, question, gains, words):
    runs = planted({variant: {SCORE: gain} for variant, gain in ({"grpo": 0.2} | gains).items()}, sweep="paper_small")
    assert words in unescape(headline(Study([runs]).answer(question).html))


@pytest.mark.parametrize("question", PAIRS)
@pytest.mark.parametrize("options", [{"noise": 0.1, "seeds": range(3)}, {"seeds": [0]}], ids=["noisy", "one seed"])
def test_weak_evidence_gives_no_answer(planted, question, options):
    assert "it is unclear whether" in headline(answer_with_effect(planted, question, 0.02, sweep="paper", **options))


def test_the_answer_agrees_with_the_table_near_the_margin(planted):
    words = set()
    for thousandths in range(34, 66, 2):
        html = answer_with_effect(planted, "positive_only", -thousandths / 1000, sweep="paper_small", noise=0.006)
        [word] = re.findall(r">(\w+)</span></td><td class=n>1<", html)
        words.add(word)
        assert ("gives more than" in headline(html)) == (word == "yes")
        assert word != "no" or "gives less than" in headline(html)
    assert words == {"yes", "unclear", "no"}


@both_sweeps
def test_missing_variants_are_named(planted, sweep):
    html = Study([planted({"grpo": {SCORE: 0.2}, "reinforce": {}}, sweep=sweep)]).answer("filtering").html
    assert headline(html) == "These runs cannot answer this question."
    assert re.search(r"all-wrong groups: not tested \([^)]*reinforce_remove_all_wrong", html)


@both_sweeps
def test_runs_that_learned_nothing_give_no_answer(planted, sweep):
    runs = planted({variant: {} for pair in PAIRS.values() for variant in pair}, sweep=sweep)
    metrics = runs.metrics.assign(value=runs.metrics["value"].mask(runs.metrics["key"] == KL, 1e-5))
    study = Study([replace(runs, metrics=metrics)])
    for question in PAIRS:
        assert "has moved from the base model" in headline(study.answer(question).html)


def test_each_group_size_gets_its_own_answer(planted):
    sweeps = [
        planted({"reinforce_rej": {}, "reinforce_rej_std": {ACCURACY: gain}}, sweep=f"n{n}", axes={"rollout.n": n})
        for n, gain in ((4, 0.0), (16, 0.05))
    ]
    answer = headline(Study(sweeps).answer("normalization").html)
    assert "makes no relevant difference at rollout.n = 4" in answer
    assert "raises training accuracy at rollout.n = 16" in answer


def test_runs_with_averaged_weights_get_an_answer(tmp_path):
    html = open_study("hard_word_problems.zip", tmp_path).answer("positive_only").html
    assert re.search("<li>[^<]* points of [^<]*averaged", html)


def test_an_unknown_question_is_rejected(planted):
    with pytest.raises(ConfigError, match="unknown question 'filter': choose one of positive_only, filtering"):
        Study([planted({"grpo": {}})]).answer("filter")
