"""Which evaluation `end_score` and `steady_score` read: the best one that all compared runs have."""

from __future__ import annotations

import json
import re
from collections.abc import Collection
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import pandas as pd
import pytest

from minrl.analysis.claims.catalogue import Claim, ClaimCatalogue, ComparisonRequest, HypothesisKind
from minrl.analysis.claims.evaluate import evaluate_claims
from minrl.analysis.compare.baseline_table import compare_with_baseline, summarize_row_issues
from minrl.analysis.compare.comparisons import Comparisons, compare_variants
from minrl.analysis.compare.contrast import compare_at_all_endpoints
from minrl.analysis.figures.findings import describe_baseline_differences
from minrl.analysis.measures.outcomes import find_end_accuracy_key
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.publication.verdicts.files import build_claim_tests_frame
from minrl.analysis.runs import Runs
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.extras.gate.baselines import save_baseline
from tests.analysis.compare.test_contrast import summary
from tests.analysis.conftest import SCORE

if TYPE_CHECKING:
    from tests.analysis.conftest import Planted

FINAL, PROBLEMS = (keys.final_key(keys.VAL_ALL, name) for name in (keys.average_at(64), keys.PROBLEMS))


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
    late = compare_variants([runs], "mine", "grpo")
    assert (late.endpoint, late.effect) == ("late held-out accuracy", pytest.approx(0.05, abs=0.01))
    both = evaluated(runs, ["mine", "grpo"])
    final = compare_variants([both], "mine", "grpo")
    assert (final.endpoint, final.effect) == ("final held-out accuracy", pytest.approx(0.15, abs=0.01))
    assert compare_variants([both], "mine", "grpo", "score").effect == late.effect
    assert compare_variants([both], "far", "grpo").endpoint == "late held-out accuracy"


def test_one_missing_or_different_final_evaluation_falls_back_to_late_accuracy(runs: Runs) -> None:
    lacking = evaluated(runs, ["mine", "grpo"], without=["planted-mine-0-2"])
    assert compare_variants([lacking], "mine", "grpo").endpoint == "late held-out accuracy"
    other = evaluated(evaluated(runs, ["mine"], problems=50), ["grpo"])
    assert compare_variants([other], "mine", "grpo").endpoint == "late held-out accuracy"


def test_each_row_of_a_column_reads_the_evaluation_that_its_pair_has(runs: Runs) -> None:
    all_of_them = compare_with_baseline(Comparisons([evaluated(runs, ["mine", "grpo", "far"])]), "grpo")
    assert [column.endpoint for column in all_of_them][:2] == ["final_score", "accuracy_late"]
    assert "score" not in [column.endpoint for column in all_of_them]
    some = compare_with_baseline(Comparisons([evaluated(runs, ["mine", "grpo"])]), "grpo")
    assert {each.difference.of: each.difference.metric for each in some[0].ranked} == {
        "mine": "final_score",
        "far": "score",
    }
    assert "held-out accuracy" in summarize_row_issues(some[:1])[some[0].ranked[1].difference.of], (
        "the heading is that of the other row"
    )
    assert [(each.difference.of, each.difference.n) for each in some[-1].ranked] == [("mine", 4), ("far", 0)]


def test_the_summary_of_two_variants_uses_the_final_evaluation(runs: Runs) -> None:
    text = summary(evaluated(runs, ["mine", "grpo"]))
    assert re.match(r"mine is better than grpo by 1\d\.\d points in held-out acc", text)


def test_each_test_of_a_claim_names_the_evaluation_that_it_read(runs: Runs) -> None:
    tests = [
        ComparisonRequest("end_score", (of,), ("grpo",), HypothesisKind.equivalence, relevant=0.01)
        for of in ("mine", "far")
    ]
    roles = {name: name for name in ("grpo", "mine", "far")}
    catalogue = ClaimCatalogue(roles, {}, {"": ""}, (Claim(1, "They are equal.", tuple(tests)),))
    [verdict] = evaluate_claims([evaluated(runs, ["mine", "grpo"])], catalogue)
    table = build_claim_tests_frame([verdict])
    assert list(table["endpoint"]) == ["final_score", "score"]
    assert [words.partition(":")[0] for words in table["comparison"]] == [
        "final held-out accuracy",
        "late held-out accuracy",
    ]


def test_the_heading_of_a_figure_names_the_final_evaluation_because_its_curves_do_not_show_it(runs: Runs) -> None:
    assert ". Late held-out accuracy, " in describe_baseline_differences(runs, "grpo")
    heading = describe_baseline_differences(evaluated(runs, ["grpo", "mine", "far"]), "grpo")
    assert re.search(r"\. Held-out accuracy, .*mine \+1\d\.", heading)


def test_sweeps_with_and_without_a_final_evaluation_are_compared_in_late_accuracy(planted: Planted) -> None:
    variants = {"grpo": {}, "mine": {SCORE: 0.05}}
    new = evaluated(planted(variants, range(4), sweep="new", **{"evaluation.final_k": 64}), variants)
    old = planted(variants, range(4, 8), sweep="old", **{"evaluation.final_k": None})
    difference = compare_variants([new, old], "mine", "grpo")
    assert (difference.endpoint, difference.n) == ("late held-out accuracy", 8)
    assert difference.effect == pytest.approx(0.05, abs=0.01)


def test_final_evaluations_of_different_sizes_are_rejected(planted: Planted) -> None:
    sweeps = [
        planted({"grpo": {}, "mine": {}}, seeds, sweep=f"k{k}", **{"evaluation.final_k": k})
        for k, seeds in ((8, range(4)), (64, range(4, 8)))
    ]
    with pytest.raises(ConfigError, match=r"evaluation\.final_k"):
        compare_variants(sweeps, "mine", "grpo")


AVERAGED, ALL = keys.averaged_key(keys.VAL_ALL, keys.average_at(64)), ("grpo", "mine", "far")
OF_AVERAGED = "held-out accuracy of averaged weights"


def averaged(runs: Runs, variants: Collection[str] = ALL, power: float = 8.0) -> Runs:
    """`runs` where these variants have averaged weights: 0.2 above the last policy of `mine`, else equal."""
    last = runs.metrics[(runs.metrics["key"] == FINAL) & runs.metrics["variant"].isin(variants)]
    better = last.assign(key=AVERAGED, value=last["value"] + 0.2 * (last["variant"] == "mine"))
    metrics = [runs.metrics, better, last.assign(key=keys.AVERAGE_POWER, value=power)]
    return replace(runs, metrics=pd.concat(metrics, ignore_index=True))


def test_averaged_weights_are_the_default_and_other_endpoints_keep_the_last_policy(runs: Runs) -> None:
    before = evaluated(runs, ALL)
    after = averaged(before)
    for name in ("steady_score", "averaged_score", "accuracy"):
        difference = compare_variants([after], "mine", "grpo", name)
        assert difference.endpoint == compare_variants([after], "mine", "grpo").endpoint == OF_AVERAGED
        assert difference.effect == pytest.approx(compare_variants([before], "mine", "grpo").effect + 0.2)
    for name in ("end_score", "final_score", "score"):
        assert (
            compare_variants([after], "mine", "grpo", name).effect
            == compare_variants([before], "mine", "grpo", name).effect
        )


def test_tables_and_figures_lead_with_averaged_weights(runs: Runs) -> None:
    after = averaged(evaluated(runs, ALL))
    assert [column.endpoint for column in compare_with_baseline(Comparisons([after]), "grpo")][::4] == [
        "averaged_score",
        "final_score",
    ]
    text = summary(after)
    assert re.match(r"mine is better than grpo by 3\d\.\d points in held-out acc", text)
    assert (
        compare_at_all_endpoints(Comparisons([after], ["mine", "grpo"]), "mine", "grpo")["end_score"].endpoint
        == "final held-out accuracy"
    )
    assert re.search(r"\. Held-out accuracy, .*mine \+3\d\.", describe_baseline_differences(after, "grpo"))
    assert find_end_accuracy_key(after, SCORE) == AVERAGED


@pytest.mark.parametrize("power", [None, 4.0], ids=["no average", "another power"])
def test_runs_without_the_same_average_are_compared_by_their_last_policies(runs: Runs, power: float | None) -> None:
    mixed = averaged(evaluated(runs, ALL), ["grpo", "mine"])
    mixed = averaged(mixed, ["far"], power) if power else mixed
    assert compare_variants([mixed], "mine", "grpo").endpoint == OF_AVERAGED
    assert compare_variants([mixed], "far", "grpo").endpoint == "final held-out accuracy"
    ranked = compare_with_baseline(Comparisons([mixed]), "grpo")[0].ranked
    assert {it.difference.of: it.difference.metric for it in ranked} == {"mine": "averaged_score", "far": "final_score"}
    assert find_end_accuracy_key(mixed, SCORE) == FINAL
    rows = compare_at_all_endpoints(Comparisons([mixed], ["far", "grpo"]), "far", "grpo").values()
    assert [each.endpoint for each in rows].count("final held-out accuracy") == 1


def test_sweeps_with_and_without_averaged_weights_are_pooled(planted: Planted) -> None:
    variants = {"grpo": {}, "mine": {}}
    new = evaluated(planted(variants, range(4), sweep="new", **{"evaluation.average_power": 8}), variants)
    old = evaluated(planted(variants, range(4, 8), sweep="old", **{"evaluation.average_power": None}), variants)
    difference = compare_variants([averaged(new), old], "mine", "grpo")
    assert (difference.endpoint, difference.n) == ("final held-out accuracy", 8)


def test_a_claim_reads_averaged_weights_only_if_it_asks_for_them(runs: Runs) -> None:
    names = ("steady_score", "end_score")
    tests = [ComparisonRequest(name, ("mine",), ("grpo",), HypothesisKind.equivalence, relevant=0.01) for name in names]
    catalogue = ClaimCatalogue({name: name for name in ALL}, {}, {"": ""}, (Claim(1, "They are equal.", tuple(tests)),))
    final = evaluated(runs, ALL)
    read = [
        list(build_claim_tests_frame(evaluate_claims([each], catalogue))["endpoint"])
        for each in (averaged(final), final, runs)
    ]
    assert read == [["averaged_score", "final_score"], ["final_score"] * 2, ["score"] * 2]
    assert tests[0].at_budget(XAxis.generated_tokens).endpoint == "score"


def test_a_stored_baseline_keeps_its_averaged_weights(runs: Runs, tmp_path: Path) -> None:
    after = averaged(evaluated(runs, ALL))
    save_baseline(Comparisons([after]), "grpo", tmp_path / "old.json")
    stored = json.loads((tmp_path / "old.json").read_text())
    assert all(f'"{key}"' in json.dumps(stored["runs"]) for key in (AVERAGED, keys.AVERAGE_POWER, FINAL, PROBLEMS))
