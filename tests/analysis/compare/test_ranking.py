"""All variants beside one: only what is clear after Holm's correction is named."""

from __future__ import annotations

from dataclasses import replace
from math import inf
from pathlib import Path

import pandas as pd
import pytest

from minrl.analysis.compare.baseline_table import EndpointColumn, build_difference_tables
from minrl.analysis.compare.comparisons import Comparisons, PairedDifference, compare_variants
from minrl.analysis.compare.ranking import FEW_RUNS_CAVEAT, AdjustedDifference, rank_variants, summarize_rankings
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs.source import open_source
from minrl.api.opening import BUILT_IN_ARCHIVE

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
    ("rows", "expected"),
    [
        ([ranked("a", 0.02, 0.4)], "RAFT is not clearly different from GRPO."),
        ([ranked("a", 0.02, 0.4), ranked("b", 0.01, 0.05)], "none of 2 variants is clearly different from GRPO."),
        ([ranked("a", 0.02, 0.04)], "RAFT (+0.020) is above GRPO."),
        (
            [ranked("a", 0.02, 0.01), ranked("b", 0.01, 0.01), ranked("c", -0.3, 0.01)],
            "RAFT (+0.020) and RAFT++ (+0.010) are above GRPO, and PPO (-0.300) is below GRPO.",
        ),
        (
            [ranked("a", 0.02, 0.9), ranked("c", -0.3, 0.01)],
            "PPO (-0.300) is below GRPO; 1 more is not clearly different.",
        ),
    ],
)
def test_the_summary_names_only_significant_differences(rows: list[AdjustedDifference], expected: str) -> None:
    assert summarize_rankings([rows], NAMES)[0] == f"In late accuracy, {expected}"


def test_differences_of_few_runs_are_reported_with_a_caveat() -> None:
    equal, lower = (
        replace(each, difference=replace(each.difference, low=-inf, high=inf))
        for each in (ranked("a", 0.0004, 1.0), ranked("c", -0.0256, 1.0))
    )
    assert (
        summarize_rankings([[equal, lower]], NAMES)[0]
        == f"In late accuracy, RAFT is equal to GRPO; PPO (-0.026) is below GRPO. {FEW_RUNS_CAVEAT}."
    )


def test_a_variant_with_too_few_runs_is_not_called_similar() -> None:
    few = ranked("c", 0.3, 1.0)
    few = replace(few, difference=replace(few.difference, low=-inf, high=inf))
    rest = "GRPO; 1 more has too few runs for a test."
    assert (
        summarize_rankings([[few, ranked("a", 0.02, 0.01)]], NAMES)[0]
        == f"In late accuracy, RAFT (+0.020) is above {rest}"
    )
    assert (
        summarize_rankings([[few, ranked("a", 0.02, 0.4)]], NAMES)[0]
        == f"In late accuracy, RAFT is not clearly different from {rest}"
    )


def test_a_table_that_is_split_keeps_the_order_of_its_rows() -> None:
    first = EndpointColumn("late accuracy", 0.3, [ranked("a", 0.02, 0.01), ranked("b", 0.01, 0.01)])
    second = EndpointColumn("late entropy", 0.1, [ranked("b", 0.4, 0.01), ranked("a", 0.2, 0.01)])
    tables = build_difference_tables([first, second], NAMES, most=1)
    assert [[row[0] for row in table.rows] for table in tables] == [["GRPO", "RAFT", "RAFT++"]] * 2


def test_a_ranking_keeps_each_difference_and_corrects_p_for_all() -> None:
    runs = [open_source(f"{BUILT_IN_ARCHIVE}:paper_ablation", Path("nowhere"))]
    rows = rank_variants(Comparisons(runs), "grpo", "kl_late")
    alone = {each.difference.of: compare_variants(runs, each.difference.of, "grpo", "kl_late") for each in rows}
    assert len(rows) == 6
    assert [each.difference.effect for each in rows] == sorted((each.effect for each in alone.values()), reverse=True)
    smallest = min(rows, key=lambda each: each.p)
    assert smallest.p == pytest.approx(6 * alone[smallest.difference.of].p)
    assert all(each.p >= alone[each.difference.of].p for each in rows)
