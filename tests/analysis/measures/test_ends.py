"""Which evaluation `end_score` reads: the one after training if all compared runs have it."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from typing import TYPE_CHECKING

import pandas as pd
import pytest

from analysis.claims.catalogue import Catalogue, Claim, Comparison, Kind
from analysis.claims.files import frame
from analysis.claims.judge import judge
from analysis.compare.beside import beside
from analysis.compare.comparisons import Comparisons, compare
from analysis.compare.contrast import contrast, sentence
from analysis.figures.findings import difference_from
from analysis.runs import Runs
from tests.analysis.conftest import SCORE
from trainer import keys
from trainer.errors import ConfigError

if TYPE_CHECKING:
    from tests.analysis.conftest import Planted

FINAL, PROBLEMS = (keys.final(keys.VAL_ALL, name) for name in (keys.average_at(64), keys.PROBLEMS))


@pytest.fixture
def runs(planted: Planted) -> Runs:
    """`mine` and `far` are 0.05 above `grpo` during training."""
    return planted({"grpo": {}, "mine": {SCORE: 0.05}, "far": {SCORE: 0.05}}, range(4))


def evaluated(runs: Runs, variants: Collection[str], without: Collection[str] = (), problems: int = 96) -> Runs:
    """`runs` where these variants have an evaluation after training: 0.1 above the late one of `mine`, else equal."""
    last = runs.metrics[(runs.metrics["key"] == SCORE) & (runs.metrics["step"] == 20)]
    last = last[last["variant"].isin(variants) & ~last["run_id"].isin(without)]
    final = last.assign(key=FINAL, value=last["value"] + 0.1 * (last["variant"] == "mine"))
    metrics = [runs.metrics, final, last.assign(key=PROBLEMS, value=float(problems))]
    return replace(runs, metrics=pd.concat(metrics, ignore_index=True))


def test_the_evaluation_after_training_is_read_where_both_variants_have_it(runs: Runs) -> None:
    late = compare([runs], "mine", "grpo")
    assert (late.endpoint, late.effect) == ("late held-out accuracy", pytest.approx(0.05, abs=0.01))
    both = evaluated(runs, ["mine", "grpo"])
    final = compare([both], "mine", "grpo")
    assert (final.endpoint, final.effect) == ("final held-out accuracy", pytest.approx(0.15, abs=0.01))
    assert compare([both], "mine", "grpo", "score").effect == late.effect
    assert compare([both], "far", "grpo").endpoint == "late held-out accuracy"


def test_one_run_without_it_or_with_other_problems_is_enough_for_the_late_accuracy(runs: Runs) -> None:
    lacking = evaluated(runs, ["mine", "grpo"], without=["planted-mine-0-2"])
    assert compare([lacking], "mine", "grpo").endpoint == "late held-out accuracy"
    other = evaluated(evaluated(runs, ["mine"], problems=50), ["grpo"])
    assert compare([other], "mine", "grpo").endpoint == "late held-out accuracy"


def test_a_column_reads_one_evaluation_for_all_variants(runs: Runs) -> None:
    all_of_them = beside(Comparisons([evaluated(runs, ["mine", "grpo", "far"])]), "grpo")
    assert [column.endpoint for column in all_of_them][:2] == ["final_score", "accuracy_late"]
    assert "score" not in [column.endpoint for column in all_of_them]
    some = beside(Comparisons([evaluated(runs, ["mine", "grpo"])]), "grpo")
    assert [column.endpoint for column in some][::4] == ["score", "final_score"]
    assert [(each.difference.of, each.difference.n) for each in some[-1].ranked] == [("mine", 4), ("far", 0)]


def test_two_variants_in_detail_are_summed_up_by_it(runs: Runs) -> None:
    found = contrast(Comparisons([evaluated(runs, ["mine", "grpo"])], ["mine", "grpo"]), "mine", "grpo")
    assert sentence(found).startswith("mine is above grpo in final held-out accuracy by 0.1")


def test_each_test_of_a_claim_names_the_evaluation_that_it_read(runs: Runs) -> None:
    tests = [Comparison("end_score", (of,), ("grpo",), Kind.equivalence, relevant=0.01) for of in ("mine", "far")]
    roles = {name: name for name in ("grpo", "mine", "far")}
    catalogue = Catalogue(roles, {}, {"": ""}, (Claim(1, "They are equal.", tuple(tests)),))
    [verdict] = judge([evaluated(runs, ["mine", "grpo"])], catalogue)
    table = frame([verdict])
    assert list(table["endpoint"]) == ["final_score", "score"]
    assert [words.partition(":")[0] for words in table["comparison"]] == [
        "final held-out accuracy",
        "late held-out accuracy",
    ]


def test_the_heading_of_a_figure_names_the_final_evaluation_because_its_curves_do_not_show_it(runs: Runs) -> None:
    assert difference_from(runs, "grpo").startswith("In late held-out accuracy, ")
    heading = difference_from(evaluated(runs, ["grpo", "mine", "far"]), "grpo")
    assert heading.startswith("In final held-out accuracy, mine (+0.1")


def test_sweeps_with_and_without_a_final_evaluation_are_compared_in_late_accuracy(planted: Planted) -> None:
    variants = {"grpo": {}, "mine": {SCORE: 0.05}}
    new = evaluated(planted(variants, range(4), sweep="new", **{"evaluation.final_k": 64}), variants)
    old = planted(variants, range(4, 8), sweep="old", **{"evaluation.final_k": None})
    found = compare([new, old], "mine", "grpo")
    assert (found.endpoint, found.n) == ("late held-out accuracy", 8)
    assert found.effect == pytest.approx(0.05, abs=0.01)


def test_final_evaluations_of_different_sizes_are_rejected(planted: Planted) -> None:
    sweeps = [
        planted({"grpo": {}, "mine": {}}, seeds, sweep=f"k{k}", **{"evaluation.final_k": k})
        for k, seeds in ((8, range(4)), (64, range(4, 8)))
    ]
    with pytest.raises(ConfigError, match=r"evaluation\.final_k"):
        compare(sweeps, "mine", "grpo")
