"""All variants beside one: only what is clear after Holm's correction is named."""

from pathlib import Path

import pandas as pd
import pytest

from minrl.analysis.compare.baseline_table import compare_with_baseline
from minrl.analysis.compare.brief import describe_answer
from minrl.analysis.compare.comparisons import Comparisons, PairedDifference, compare_variants
from minrl.analysis.compare.ranking import AdjustedDifference, rank_variants
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs.source import open_source
from minrl.api.opening import BUILT_IN_ARCHIVE
from tests.analysis.single import imported

NAMES = {"a": "RAFT", "b": "RAFT++", "c": "PPO", "grpo": "GRPO"}


def ranked(of: str, effect: float, p: float) -> AdjustedDifference:
    units = pd.DataFrame({"base": ["0"], "seed": [0], "difference": [effect]})
    difference = PairedDifference(
        of=of,
        against="grpo",
        endpoint="late accuracy",
        unit="share",
        budget=XAxis.step,
        effect=effect,
        low=effect,
        high=effect,
        p=p,
        n=5,
        units=units,
        left_out=(),
    )
    return AdjustedDifference(difference, p)


@pytest.mark.parametrize(
    ("gains", "expected"),
    [
        ({"a": 0}, "5 seeds cannot tell a from grpo;"),
        ({"a": 0, "b": 0}, "5 seeds cannot tell any variant from grpo;"),
        ({"a": 0, "b": 0, "few": 0.3}, "5 seeds cannot tell any tested variant from grpo;"),
        ({"a": 0, "few": 0.3}, "5 seeds cannot tell a from grpo;"),
        ({"a": 0.2, "b": 0, "few": 0.3}, "a is better than grpo by 20.0 points (5 seeds)."),
        ({"a": 0.2, "b": -0.1}, "a is better than grpo by 20.0 points; b is worse than grpo by 10.0 points (5 seeds)."),
    ],
)
def test_the_answer_is_only_about_tested_differences(gains: dict[str, float], expected: str) -> None:
    noise = [0.01, -0.01, 0.02, -0.02, 0]
    scores = {("grpo", seed): {"accuracy": 0.4} for seed in range(5)}
    for name, gain in gains.items():
        seeds = range(2 if name == "few" else 5)
        scores |= {(name, seed): {"accuracy": 0.4 + gain + noise[seed]} for seed in seeds}
    assert describe_answer(compare_with_baseline(Comparisons([imported(scores)]), "grpo")).startswith(expected)


def test_a_ranking_keeps_each_difference_and_corrects_p_for_all() -> None:
    runs = [open_source(f"{BUILT_IN_ARCHIVE}:paper_ablation", Path("nowhere"))]
    rows = rank_variants(Comparisons(runs), "grpo", "kl_late")
    alone = {each.difference.of: compare_variants(runs, each.difference.of, "grpo", "kl_late") for each in rows}
    assert len(rows) == 6
    assert [each.difference.effect for each in rows] == sorted((each.effect for each in alone.values()), reverse=True)
    smallest = min(rows, key=lambda each: each.p)
    assert smallest.p == pytest.approx(6 * alone[smallest.difference.of].p)
    assert all(each.p >= alone[each.difference.of].p for each in rows)
