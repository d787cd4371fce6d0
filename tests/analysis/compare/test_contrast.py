"""Two variants of a user's own, as `minrl compare` tells of them."""

from __future__ import annotations

import math
import re
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import numpy as np
import pytest

from minrl.analysis.compare.ablation import measure_ablation
from minrl.analysis.compare.baseline_table import compare_with_baseline
from minrl.analysis.compare.comparisons import Comparisons, compare_variants
from minrl.analysis.compare.contrast import (
    TABLE_ROWS,
    compare_at_all_endpoints,
    summarize_contrast,
)
from minrl.analysis.compare.ranking import rank_variants
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.runs.source import open_source
from minrl.core.errors import ConfigError
from tests.analysis.conftest import ACCURACY, ENTROPY, KL, SCORE

if TYPE_CHECKING:
    from tests.analysis.conftest import Planted


def summary(runs: Runs, of: str = "mine", against: str = "grpo") -> str:
    comparisons = Comparisons([runs], [of, against])
    return summarize_contrast(comparisons, compare_at_all_endpoints(comparisons, of, against))


def test_every_row_equals_a_separate_comparison(planted: Planted) -> None:
    runs = planted({"grpo": {}, "mine": {SCORE: 0.05, KL: 0.2}}, range(5))
    by_endpoint = compare_at_all_endpoints(Comparisons([runs], ["mine", "grpo"]), "mine", "grpo")
    assert (next(iter(by_endpoint)), set(by_endpoint)) == ("end_score", set(TABLE_ROWS))
    for name, each in by_endpoint.items():
        alone = compare_variants([runs], "mine", "grpo", name)
        assert (each.effect, each.low, each.high, each.p, each.n) == (
            alone.effect, alone.low, alone.high, alone.p, alone.n,
        )  # fmt: skip


def test_what_was_logged_too_late_for_an_early_mean_has_a_reason(planted: Planted) -> None:
    runs = planted({"grpo": {}, "mine": {}}, range(3))
    metrics = runs.metrics[(runs.metrics["key"] == ACCURACY) & (runs.metrics["step"] > 5)]
    late = Runs("s", runs.runs, metrics.reset_index(drop=True), (), runs.points)
    by_endpoint = compare_at_all_endpoints(Comparisons([late]), "mine", "grpo")
    assert {name: each.n for name, each in by_endpoint.items()} == {"accuracy_late": 3, "accuracy_early": 0}
    assert by_endpoint["accuracy_early"].mark == "3 not measured"
    nothing = Runs("s", runs.runs, runs.metrics.iloc[:0], (), runs.points)
    with pytest.raises(ConfigError, match="mine and grpo cannot be compared in early held-out accuracy: no seed has"):
        compare_at_all_endpoints(Comparisons([nothing]), "mine", "grpo")


def test_the_sentence_says_which_is_above_by_how_much_and_what_else_is_apart(planted: Planted) -> None:
    runs = planted({"grpo": {}, "mine": {SCORE: 0.05, ENTROPY: -0.1}}, range(6), noise=0.0)
    assert summary(runs) == (
        "mine is better than grpo by 5.0 points in late held-out accuracy (6 seeds). With mine, late entropy is lower."
    )
    assert summary(runs, "grpo", "mine").startswith("grpo is worse than mine by 5.0 points")


def test_a_sentence_names_its_budget_once() -> None:
    runs = open_source("papers.zip:learning_rate", Path("nowhere"))
    comparisons = Comparisons([runs], ["raftpp", "grpo"]).at_budget(XAxis.generated_tokens)
    text = summarize_contrast(comparisons, compare_at_all_endpoints(comparisons, "raftpp", "grpo"))
    assert ". With raftpp, " in text
    assert text.count("at equal generated tokens") == 1


def test_the_summary_separates_no_significant_difference_from_too_few_pairs(planted: Planted) -> None:
    runs = planted({"grpo": {}, "mine": {}}, range(5))
    assert summary(runs).startswith("5 seeds cannot tell mine from grpo in late held-out accuracy")
    for seeds in ([0], [0, 1]):  # two that agree would make a t test sure
        few = planted({"grpo": {}, "mine": {SCORE: 0.5}}, seeds, noise=0.0)
        assert re.search("may be chance|too few for a test", summary(few))
        assert not rank_variants(Comparisons([few]), "grpo", "score")[0].is_clear


def test_the_standardised_effect_is_the_mean_over_the_spread_of_differences(planted: Planted) -> None:
    difference = compare_variants([planted({"grpo": {}, "mine": {SCORE: 0.05}}, range(5))], "mine", "grpo")
    differences = difference.units["difference"].to_numpy()
    assert difference.standardised == pytest.approx(differences.mean() / np.std(differences, ddof=1))
    same = compare_variants([planted({"grpo": {}, "mine": {SCORE: -0.05}}, range(3), noise=0.0)], "mine", "grpo")
    assert same.standardised == -math.inf
    assert math.isnan(compare_variants([planted({"grpo": {}, "mine": {}}, [0])], "mine", "grpo").standardised)


@pytest.fixture
def three(planted: Planted) -> Runs:
    """`fast` clips at 0.28, the two others at 0.2."""
    runs = planted({"grpo": {}, "slow": {SCORE: -0.01}, "fast": {SCORE: 0.1}}, range(6))
    clips = [0.28 if variant == "fast" else 0.2 for variant in runs.runs["variant"]]
    return Runs("s", runs.runs.assign(**{"algorithm.clip_ratio_high": clips}), runs.metrics, (), runs.points)


def test_one_changed_setting_is_no_ablation_but_the_details_have_it(three: Runs) -> None:
    state = three.runs["state"].mask(three.runs["variant"] == "slow", "running")
    comparisons = Comparisons([replace(three, runs=three.runs.assign(state=state))])
    [main, *_] = compare_with_baseline(comparisons, "grpo")
    assert measure_ablation(comparisons, main) is None
    columns = measure_ablation(comparisons, main, any_pairs=True).columns
    assert list(zip(columns["variant"], columns["baseline"], strict=True)) == [("fast", "grpo"), ("slow", "fast")]
    assert (columns["change"][0], columns["effect"][1]) == ("clip_ratio_high=0.28", "no test")
