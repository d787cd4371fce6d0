from dataclasses import replace
from typing import Any

from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.claims.evaluate import evaluate_claims
from minrl.analysis.publication.verdicts.files import render_verdicts_markdown
from minrl.analysis.runs.settings import list_ablation_pairs
from minrl.analysis.runs.tuning import describe_tuned_settings
from tests.analysis.conftest import SCORE, Planted, as_tuned

LR = "optim.lr_scale"
LIMIT = "A verdict holds for the chosen values, and not for the methods at their best."


def test_tuned_settings_do_not_count_as_studied_settings(planted: Planted) -> None:
    """The two variants differ in the filter, and each has its own learning rate."""
    runs = planted({"grpo": {}, "filtered": {}}, range(3))
    chosen = runs.runs["variant"].map({"grpo": 1.0, "filtered": 3.0})
    settings: dict[str, Any] = {LR: chosen, "algorithm.keep_all_wrong": chosen == 1.0}
    runs = replace(runs, runs=runs.runs.assign(**settings))
    assert list_ablation_pairs(runs) == []
    assert describe_tuned_settings(runs) is None
    runs = replace(runs, plan={"tuned": {"over": {LR: [0.333, 1.0, 3.0]}, "seeds": [1000]}})
    assert [each.key for each in list_ablation_pairs(runs)] == ["algorithm.keep_all_wrong"]
    assert (
        describe_tuned_settings(runs)
        == f"Tuned for each variant: optim.lr_scale from 0.333, 1, 3 (1 for grpo; 3 for filtered). {LIMIT}"
    )


def test_the_chosen_values_are_listed_with_the_most_common_one_last(planted: Planted) -> None:
    runs = planted({"a": {}, "b": {}, "c": {}, "d": {}, "e": {}}, range(2))
    assert describe_tuned_settings(as_tuned(runs, b=3.0, d=3.0)).endswith(f"(3 for b, d; 1 for the others). {LIMIT}")
    assert describe_tuned_settings(as_tuned(runs)).endswith(f"(1 for all). {LIMIT}")


def test_a_tuned_choice_of_presets_is_named_although_runs_do_not_record_it(planted: Planted) -> None:
    runs = replace(planted({"a": {}}, range(2)), plan={"tuned": {"over": {"algorithm": ["grpo", "raft"]}}})
    assert describe_tuned_settings(runs) == f"Tuned for each variant: algorithm from grpo, raft. {LIMIT}"


def test_variants_may_differ_in_tuned_settings_that_their_claim_does_not_name(planted: Planted) -> None:
    runs = as_tuned(planted({"reinforce": {SCORE: -0.05}, "raftpp": {}}), raftpp=3.0)
    (verdict,) = evaluate_claims([runs], only=[4])
    assert verdict.status is ClaimStatus.supported
    (verdict,) = evaluate_claims([replace(runs, plan=None)], only=[4])
    assert verdict.status is ClaimStatus.not_tested
    assert "also differ in optim.lr_scale" in verdict.missing[0]


def test_a_tuned_variant_is_not_compared_with_an_untuned_one(planted: Planted) -> None:
    favoured = as_tuned(planted({"raftpp": {}}, sweep="one"), raftpp=3.0)
    (verdict,) = evaluate_claims([favoured, planted({"reinforce": {}}, sweep="other", **{LR: 1.0})], only=[4])
    assert verdict.status is ClaimStatus.not_tested
    assert "also differ in optim.lr_scale" in verdict.missing[0]


def test_verdicts_say_that_their_variants_were_tuned(planted: Planted) -> None:
    runs = planted({"reinforce": {}, "raftpp": {}}, model="gpt2", task="sums", heldout=96)
    assert "; optim.lr_scale tuned for each variant." in render_verdicts_markdown(evaluate_claims([as_tuned(runs)]))
    assert "tuned" not in render_verdicts_markdown(evaluate_claims([runs]))
