"""Verdicts on runs with planted effects, and what is told when runs are missing, differ or diverged."""

from __future__ import annotations

import logging
import math
from collections.abc import Sequence
from dataclasses import replace
from itertools import count
from typing import TYPE_CHECKING

import numpy as np
import pytest
import scipy.stats

from minrl.analysis.claims.catalogue import Claim
from minrl.analysis.claims.claims_file import load_claims
from minrl.analysis.claims.decision import ClaimStatus, decide_claims
from minrl.analysis.claims.evaluate import evaluate_claims, parse_inference_scope, select_claimed_evaluation
from minrl.analysis.claims.sentences import describe_verdict, format_finding_interval, format_p_value
from minrl.analysis.claims.verdicts import ClaimFinding, ClaimVerdict
from minrl.analysis.compare.estimator import Doubt
from minrl.analysis.compare.notes import NoteKind
from minrl.analysis.runs import Runs
from minrl.analysis.statistics.means import InferenceScope, estimate_mean
from minrl.analysis.statistics.power import equivalence_test_power, t_test_power
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.sweeps.file.spec import find_sweep_file, list_built_in_sweeps, load_spec

if TYPE_CHECKING:
    from tests.analysis.conftest import Planted

pytestmark = pytest.mark.filterwarnings("error::RuntimeWarning")
ACCURACY, ENTROPY, KL = keys.REWARD_ACCURACY, keys.ROLLOUT_ENTROPY, keys.ROLLOUT_KL_K1
SCORE = keys.val_key(keys.VAL_ALL, keys.average_at(4))


CATALOGUE = load_claims()


def judged(
    *sources: Runs, only: int | Sequence[int] = (), about: InferenceScope | None = None
) -> dict[int, ClaimVerdict]:
    """The verdicts by claim; of `only` some, in a tenth of the time, where no correction for the others matters."""
    chosen = [only] if isinstance(only, int) else only
    claims = tuple(claim for claim in CATALOGUE.claims if not chosen or claim.id in chosen)
    results = evaluate_claims(sources, replace(CATALOGUE, claims=claims), about=about)
    return {verdict.claim.id: verdict for verdict in results}


def statuses(by_id: dict[int, ClaimVerdict], ids: Sequence[int]) -> list[str]:
    return [str(by_id[number].status) for number in ids]


POSITIVE = {  # RAFT++ above RAFT and Reinforce, level with GRPO in score, ahead of it in reward early and late
    "raft": {SCORE: -0.03},
    "raftpp_no_clip": {ACCURACY: -0.03},
    "raftpp": {ACCURACY: 0.02, ENTROPY: -0.05, KL: 0.03},
    "raftpp_clip_higher": {ACCURACY: 0.02, ENTROPY: -0.05},
    "grpo": {},
    "reinforce": {SCORE: 0.05},
}


@pytest.fixture(scope="module")
def positive(planted: Planted) -> dict[int, ClaimVerdict]:
    return judged(planted(POSITIVE))


def test_planted_effects_are_found(positive: dict[int, ClaimVerdict]) -> None:
    assert statuses(positive, [2, 3, 4, 5, 6]) == [
        *("supported", "supported", "contradicted", "supported", "contradicted")
    ]
    assert positive[4].deciding.effect == pytest.approx(0.05, abs=0.01)
    assert positive[9].status is ClaimStatus.irrelevant


def test_the_factorial_tells_filtering_from_normalisation(planted: Planted) -> None:
    gain = {"reinforce_rej", "reinforce_rej_batch_mean", "reinforce_rej_std", "reinforce_remove_all_wrong", "grpo"}
    others = {"reinforce", "reinforce_batch_mean", "reinforce_remove_all_correct", "reinforce_mean_zero"}
    world = {label: {ACCURACY: 0.03 if label in gain else 0.0} for label in sorted(gain | others)}
    by_id = judged(planted(world))
    assert statuses(by_id, [11, 16]) == ["supported", "supported"]
    assert [f.effect for f in by_id[16].beside[:3]] == pytest.approx([0.03, 0.0, 0.0], abs=0.005)
    world["reinforce_rej_std"] = {ACCURACY: 0.08}
    assert judged(planted(world), only=16)[16].status is ClaimStatus.contradicted


def test_both_results_are_reported_if_a_figure_contradicts_the_text(planted: Planted) -> None:
    world = {"reinforce": {KL: 0.06}, "reinforce_rej": {}, "reinforce_mean_zero": {KL: 0.03}}
    verdict = judged(planted(world), only=13)[13]
    assert verdict.status is ClaimStatus.supported
    halves = {(f.request.endpoint, f.request.picture): f.status for f in verdict.beside}
    assert halves["kl_ratio", True] is ClaimStatus.supported
    assert halves["kl_ratio", False] is ClaimStatus.contradicted


def test_a_difference_is_that_of_the_late_means_of_one_seed(planted: Planted) -> None:
    runs = planted({"raft": {}, "raftpp_no_clip": {}}, seeds=[3, 4])
    finding = judged(runs, only=5)[5].findings[0]
    table = runs.metrics[runs.metrics["key"] == ACCURACY].groupby(["seed", "variant"])["value"].mean().unstack()
    assert finding.pairs.seeds == (3, 4)
    assert finding.pairs.values.tolist() == pytest.approx((table["raftpp_no_clip"] - table["raft"]).tolist())


def test_the_statistics_of_a_verdict_match_scipy(planted: Planted) -> None:
    verdict = judged(planted({"raft": {}, "raftpp": {SCORE: 0.004}}), only=2)[2]
    for finding in verdict.findings:
        expected = scipy.stats.ttest_1samp(finding.pairs.values, 0, alternative="greater")
        interval = scipy.stats.ttest_1samp(finding.pairs.values, 0).confidence_interval()
        assert finding.p == pytest.approx(expected.pvalue)
        assert finding.interval == pytest.approx((interval.low, interval.high))


def test_the_correction_counts_all_claims_of_a_question_whether_tested_or_not(planted: Planted) -> None:
    """One claim of the nine is tested: its p is nine times that of a two-sided test."""
    verdict = judged(planted({"raftpp": {}, "reinforce": {SCORE: -0.02}}))[4]
    [finding] = verdict.findings
    expected = scipy.stats.ttest_1samp(finding.pairs.values, 0).pvalue
    assert verdict.p == pytest.approx(9 * expected)


def test_simulations_and_real_runs_use_the_same_decision_rule(positive: dict[int, ClaimVerdict]) -> None:
    tested = [positive[number] for number in (2, 3, 4, 5, 6, 7, 9)]
    estimates = [[(f.request, estimate_mean(f.pairs.values)) for f in verdict.findings] for verdict in tested]
    decision = decide_claims(estimates, family=9)
    assert [decision.status(row) for row in range(len(tested))] == [verdict.status for verdict in tested]


def test_missing_runs_are_named_with_the_sweep_file_that_brings_them(planted: Planted) -> None:
    by_id = judged(planted({"reinforce_rej": {}, "reinforce_rej_std": {}}))
    assert by_id[14].status is ClaimStatus.not_tested
    assert by_id[14].missing == (
        "no finished run of reinforce_rej_std, reinforce_rej at rollout.n = 8 and at rollout.n = 16",
    )
    assert by_id[14].claim.sweep_commands == "`minrl sweep normalization`"
    assert by_id[14].findings[0].n == 10
    assert by_id[1].missing == ("no finished run of raft, ppo, dpo",)
    assert "no finished run of raft, ppo, dpo. `minrl sweep table1` would test it." in describe_verdict(by_id[1])


@pytest.mark.parametrize("claim", load_claims().claims, ids=lambda claim: str(claim.id))
def test_the_sweep_files_that_a_claim_names_bring_its_runs(claim: Claim) -> None:
    catalogue = load_claims()
    if not set(claim.sweeps) <= set(list_built_in_sweeps()):
        assert claim.id in (1, 17)
        return
    brought = {label for sweep in claim.sweeps for label in load_spec(find_sweep_file(sweep)).variants}
    assert {catalogue.roles[role] for test in claim.tests for role in test.roles} <= brought


def test_bases_are_pooled_and_told_apart_where_they_differ(planted: Planted) -> None:
    for second, differ in ((0.02, False), (-0.02, True)):
        sources = [
            planted({"raft": {ACCURACY: 0.02}, "raftpp_no_clip": {}}, range(5), base=0, sweep="a"),
            planted({"raft": {ACCURACY: second}, "raftpp_no_clip": {}}, range(5), base=1, sweep="b"),
        ]
        verdict = judged(*sources, only=5)[5]
        finding = verdict.findings[0]
        assert finding.n == 10
        assert finding.pairs.by_base == pytest.approx({"0": -0.02, "1": -second}, abs=0.005)
        assert (finding.bases_differ is not None) is differ
        assert " on these 2 base models: " in describe_verdict(verdict)


def test_seeds_on_two_bases_say_little_of_their_recipe(planted: Planted) -> None:
    """The same runs hold for these bases, and decide nothing for others of their recipe."""
    sources = [
        planted({"raft": {ACCURACY: gain}, "raftpp_no_clip": {}}, range(5), base=base, sweep=str(base))
        for base, gain in enumerate((0.03, 0.05))
    ]
    these, recipe = (judged(*sources, only=5, about=about) for about in (None, InferenceScope.recipe))
    assert (these[5].status, recipe[5].status) == (ClaimStatus.supported, ClaimStatus.undecided)
    assert describe_verdict(recipe[5]).startswith("Undecided for base models trained this way: ")


def test_one_base_per_seed_gives_a_verdict_on_the_recipe(planted: Planted) -> None:
    world = {"raft": {ACCURACY: 0.03}, "raftpp_no_clip": {}}
    verdict = judged(*(planted(world, [seed], base=seed, sweep=str(seed)) for seed in range(6)), only=5)[5]
    assert describe_verdict(verdict).startswith("Same direction for base models trained this way: ")
    assert "; 6 base models)" in describe_verdict(verdict)


def test_a_trial_of_two_sweeps_counts_once(planted: Planted) -> None:
    world = {"raft": {}, "raftpp_no_clip": {}}
    by_id = judged(planted(world, sweep="a"), planted(world, sweep="b"), only=5)
    assert by_id[5].findings[0].n == 10


def test_a_unit_with_several_values_of_an_axis_counts_once(planted: Planted) -> None:
    world = {"raft": {}, "raftpp_no_clip": {}}
    several = [planted(world, range(5), axes={"rollout.n": x}, sweep=str(x)) for x in (2, 8)]
    finding = judged(*several, only=5)[5].findings[0]
    alone = [judged(each, only=5)[5].findings[0].pairs.values for each in several]
    assert finding.pairs.values.tolist() == pytest.approx(np.mean(alone, axis=0).tolist())


def test_runs_at_the_reference_are_preferred(planted: Planted) -> None:
    world = {"raft": {}, "raftpp_no_clip": {}}
    several = [planted(world, range(5), axes={"rollout.n": x}, sweep=str(x)) for x in (4, 8)]
    values = judged(*several, only=5)[5].findings[0].pairs.values
    assert values.tolist() == judged(several[0], only=5)[5].findings[0].pairs.values.tolist()


def test_one_seed_decides_nothing_and_nothing_is_undefined(planted: Planted) -> None:
    by_id = judged(planted(POSITIVE, seeds=[0]))
    tested = [verdict for verdict in by_id.values() if verdict.status is not ClaimStatus.not_tested]
    assert tested
    assert {verdict.status for verdict in tested} == {ClaimStatus.undecided}
    assert all(verdict.p == 1 for verdict in tested)
    for verdict in tested:  # what takes a spread to be known is not told
        assert all(
            math.isnan(finding.interval[0]) and format_finding_interval(finding) == "-" for finding in verdict.findings
        )
        assert describe_verdict(verdict).endswith("Too few runs to estimate the spread. Add seeds for a first test.")
        assert verdict.needed is None


def test_an_undecided_claim_reports_the_needed_sample_size(planted: Planted) -> None:
    """From the difference that matters and the spread, never from the effect that was found."""
    results = [
        judged(planted({"raft": {}, "raftpp": {SCORE: gain}}, range(4), noise=0.02), only=2)[2] for gain in (0.0, 0.004)
    ]
    assert {verdict.status for verdict in results} == {ClaimStatus.undecided}
    assert results[0].needed == results[1].needed
    least, most = results[0].needed or (0, 0)
    assert 4 < least < most
    assert f"{least} to {most}" not in describe_verdict(results[0])  # only files have it


def test_units_that_would_decide_are_counted_one_by_one(planted: Planted) -> None:
    """At the level and the power that each test has, for the spread found and for the largest that is likely."""
    verdict = judged(planted({"grpo": {}, "raftpp": {}}, range(4), noise=0.01), only=7)[7]
    tests = len(verdict.findings)
    level, power = 0.05 / 2 / tests, 1 - 0.2 / tests  # two sides of one claim
    wider = (3 / scipy.stats.chi2.ppf(0.2, 3)) ** 0.5

    def units(finding: ClaimFinding, factor: float) -> int:
        sd, relevant = factor * finding.pairs.values.std(ddof=1), finding.request.relevant or 0.0
        if not sd:  # steps, of which all runs take the same number
            return next(n for n in count(2) if 0.5**n <= level)
        enough = (
            min(t_test_power(relevant, sd, n, level), equivalence_test_power(0, sd, relevant, n, level))
            for n in count(2)
        )
        return next(n for n, reached in enumerate(enough, 2) if reached >= power)

    expected = tuple(max(units(finding, factor) for finding in verdict.findings) for factor in (1.0, wider))
    assert verdict.needed == expected


def test_more_than_ten_thousand_units_are_no_advice(planted: Planted) -> None:
    noises = (0.15, 0.2)
    units = [judged(planted({"raft": {}, "raftpp": {}}, range(4), noise=noise), only=2)[2].needed for noise in noises]
    assert units == [(7979, 10_000), None]


def test_a_decided_claim_needs_no_more_seeds(positive: dict[int, ClaimVerdict]) -> None:
    assert statuses(positive, [2, 6, 9]) == ["supported", "contradicted", "no relevant difference"]
    assert {positive[number].needed for number in (2, 6, 9)} == {None}
    assert [format_p_value(p) for p in (0.00001, 0.0061, 0.0457, 0.454)] == ["<0.0001", "0.0061", "0.046", "0.45"]


def test_a_sentence_says_what_was_shown(planted: Planted) -> None:
    """Not that one is above the other where the interval does not tell them apart, or they lie within what matters."""
    world = {"raft": {}, "raftpp": {}, "reinforce": {SCORE: -0.05}, "grpo": {SCORE: -0.012}}
    by_id = judged(planted(world), only=(2, 3, 4))
    assert "RAFT++ is within 0.01 of RAFT in" in describe_verdict(by_id[2])
    assert "Reinforce is below RAFT++ in late held-out accuracy" in describe_verdict(by_id[4])
    assert ", more than the relevant 0.01" in describe_verdict(by_id[4])
    assert "; a gap above 0.01 is not shown" in describe_verdict(by_id[3])


def test_equal_runs_are_equivalent_and_nothing_else(planted: Planted) -> None:
    by_id = judged(planted({label: {} for label in POSITIVE}, noise=0.0))
    assert statuses(by_id, [2, 3, 4, 5, 6, 7, 9]) == [
        "no relevant difference",
        "supported",
        *["no relevant difference"] * 3,
        "undecided",  # of three tests any would do, and 10 equal pairs have a p of 2^-10 alone
        "no relevant difference",
    ]
    assert all(math.isfinite(v.p) for v in by_id.values() if v.status is not ClaimStatus.not_tested)


def test_a_verdict_that_rests_on_diverged_runs_says_so(planted: Planted) -> None:
    """Reinforce stops at step 12 of 20 on three seeds, its accuracy until then as good as RAFT++'s."""
    world = {"raftpp": {SCORE: 0.02}, "reinforce": {}, "grpo": {}}
    stopped = {("grpo", seed): 12 for seed in range(3)}
    by_id = judged(planted(world, stopped=stopped, noise=0.001), only=(3, 4))
    assert by_id[3].diverged == {"RAFT++": (0, 10), "GRPO": (3, 10)}
    assert by_id[4].doubt is None
    level = judged(planted({"raftpp": {}, "grpo": {}}, stopped=stopped, noise=0.001), only=3)[3]
    assert (level.status, level.doubt, level.needed) == (ClaimStatus.undecided, Doubt.failed_runs, None)
    assert "grpo: 3 diverged" in describe_verdict(level)


def test_kl_and_entropy_of_a_diverged_run_are_missing(planted: Planted) -> None:
    by_id = judged(planted({"raftpp": {}, "grpo": {}}, stopped={("grpo", 3): 12}), only=7)
    assert [finding.n for finding in by_id[7].findings] == [9, 9, 10]  # the early KL was measured
    assert by_id[7].findings[0].pairs.lost == (
        "raftpp seed 3 (without a partner in grpo)",
        "grpo seed 3 (diverged, last step 12)",
    )


def test_an_unfinished_run_is_left_out_and_named(planted: Planted) -> None:
    runs = planted({"raft": {}, "raftpp_no_clip": {}}, range(5))
    begun = runs.runs.assign(state=["running" if row == 0 else "done" for row in range(len(runs.runs))])
    finding = judged(replace(runs, runs=begun), only=5)[5].findings[0]
    assert (finding.n, finding.pairs.lost) == (
        4,
        ("raft seed 0 (not finished)", "raftpp_no_clip seed 0 (without a partner in raft)"),
    )
    none = replace(runs, runs=runs.runs.assign(state="running"))
    assert judged(none, only=5)[5].missing == ("no finished run of raftpp_no_clip, raft",)


def test_runs_that_differ_in_more_than_the_claim_allows_get_no_verdict(
    planted: Planted, caplog: pytest.LogCaptureFixture
) -> None:
    sources = [
        planted({"raft": {}}, range(5), sweep="a", stopped={("raft", 0): 12}, **{"optim.lr": 1e-4}),
        planted({"raftpp_no_clip": {}}, range(5), sweep="b", code_hash="1", **{"optim.lr": 3e-4}),
    ]
    withheld = evaluate_claims(sources, CATALOGUE)[4]
    assert withheld.status is ClaimStatus.not_tested
    assert "also differ in optim.lr (0.0001 and 0.0003)" in str(withheld.findings[0].pairs.failure)
    with caplog.at_level(logging.WARNING):
        verdicts = evaluate_claims(sources, CATALOGUE, accept=True)
    assert "optim.lr" in caplog.text
    assert "accepted: different versions of minrl's training made the runs" in verdicts[4].findings[0].pairs.notes
    assert verdicts[4].findings[0].n == 5


def test_runs_may_differ_in_what_the_claim_is_about(planted: Planted) -> None:
    sources = [
        planted({variant: {}}, range(5), sweep=variant, **{"algorithm.ratio": ratio})
        for variant, ratio in (("raft", "none"), ("raftpp_no_clip", "token"))
    ]
    assert judged(*sources, only=5)[5].findings[0].n == 5


def test_one_variant_with_two_configurations_is_rejected(planted: Planted) -> None:
    world = {"raft": {}, "raftpp_no_clip": {}}
    sources = [
        planted(world, range(5), sweep="a", **{"algorithm.ratio": "token"}),
        planted(world, range(5, 10), sweep="b", **{"algorithm.ratio": "none"}),
    ]
    with pytest.raises(ConfigError, match=r"algorithm\.ratio"):
        evaluate_claims(sources, CATALOGUE)


@pytest.mark.parametrize("told_by", ["hardware", "model.base_weights"])
def test_runs_on_copies_of_one_base_are_tested_with_a_note(planted: Planted, told_by: str) -> None:
    """A toy base that is trained again on another kind of processor has other weights under the same seed."""
    here, other = {told_by: "this one"}, {told_by: "that one"}
    old = planted({"raft": {}, "raftpp": {}}, seeds=range(10), **here)
    new = planted({"grpo": {}, "reinforce": {SCORE: -0.1}}, seeds=range(10), sweep="later", **other)
    by_id = judged(old, new, only=(2, 4))
    assert by_id[2].status is not ClaimStatus.not_tested
    assert by_id[4].status is ClaimStatus.supported
    assert [note.kind for note in by_id[4].findings[0].pairs.notes] == [NoteKind.before_training]


def test_a_given_model_is_the_same_on_every_machine(planted: Planted) -> None:
    model = {"model.path": "some/model"}
    old = planted({"raftpp": {}}, hardware="this one", **model)
    new = planted({"reinforce": {SCORE: -0.1}}, sweep="later", hardware="that one", **model)
    assert judged(old, new, only=4)[4].status is ClaimStatus.supported


def test_tuning_runs_give_no_verdict(planted: Planted) -> None:
    with pytest.raises(ConfigError, match="have chosen settings, so they cannot test them"):
        judged(planted(POSITIVE, **{"evaluation.tuning": True}))


def test_only_undecided_claims_ask_for_more_seeds(planted: Planted, positive: dict[int, ClaimVerdict]) -> None:
    runs = replace(planted(POSITIVE, seeds=[0, 1]), plan={"file": "ours.yaml", "variants": {}})
    assert "--add-seeds 2-" in judged(runs, only=4)[4].more_seeds
    assert positive[4].more_seeds is None


def test_a_scope_is_one_of_the_known_ones() -> None:
    assert [parse_inference_scope(about) for about in (None, "recipe")] == [None, InferenceScope.recipe]
    with pytest.raises(ConfigError, match="neither"):
        parse_inference_scope("seeds")


def test_claims_without_planned_looks_keep_the_planned_evaluation(planted: Planted) -> None:
    runs = planted(POSITIVE)
    [selected], catalogue = select_claimed_evaluation([runs], CATALOGUE)
    assert selected is runs
    assert catalogue.evaluation is None
