"""Runs that are still like their base model decide no claim of a paper."""

from dataclasses import replace

import numpy as np
import pytest

from benchmarks.paper_runs import PAPER_STEPS, TrueCurves, config_from_init, paper_curves, simulate_runs
from minrl.analysis.claims import brief
from minrl.analysis.claims.claims_file import find_claims_file, load_claims
from minrl.analysis.claims.evaluate import evaluate_claims, evaluate_claims_with_advice
from minrl.analysis.claims.movement import are_still_like_base
from minrl.analysis.claims.sentences import describe_no_learning
from minrl.analysis.figures.paper import QWEN
from minrl.analysis.publication.verdicts.files import write_verdict_files
from minrl.core import keys

STATEMENTS = load_claims(find_claims_file("paper_small"))
FLAT = TrueCurves(*(np.full(len(PAPER_STEPS), level) for level in (0.3, 0.2, 1e-5)), 0.3)


def simulate(**curves):
    curves = {variant: FLAT for variant in STATEMENTS.roles.values() if variant != "base"} | curves
    return simulate_runs(curves, config_from_init("paper_small"), 10, np.random.default_rng(0))


def test_runs_that_learned_nothing_decide_nothing_and_every_view_says_so(tmp_path):
    verdicts = evaluate_claims_with_advice([simulate()], STATEMENTS)
    assert all(verdict.has_not_moved and verdict.status == "not tested" for verdict in verdicts)
    assert brief.summarize_verdicts(verdicts) == describe_no_learning(verdicts)
    assert brief.list_claim_caveats(verdicts) == []
    for path in write_verdict_files(verdicts, "title", tmp_path):
        assert "moved from the base model" in path.read_text()


def test_a_variant_that_moved_allows_only_its_own_claims():
    verdicts = evaluate_claims([simulate(raftpp=paper_curves(QWEN)["raftpp"])], replace(STATEMENTS, gain=None))
    assert [verdict.has_not_moved for verdict in verdicts] == [False, False, True, True]
    assert not describe_no_learning(verdicts)


def test_a_users_own_claims_are_still_tested():
    own = replace(load_claims(), claims=(replace(load_claims().claims[2], paper=""),))
    assert evaluate_claims([simulate()], own)[0].status == "supported"


@pytest.mark.parametrize(
    "curves",
    [replace(FLAT, kl=200 * FLAT.kl), FLAT.shift(0.05), replace(FLAT, entropy=0.2 - PAPER_STEPS / 3000)],
    ids=["kl", "accuracy", "entropy"],
)
def test_a_change_in_any_curve_is_a_move(curves):
    runs = simulate(grpo=curves)
    assert not are_still_like_base(runs, ["grpo"])
    assert are_still_like_base(runs, ["raftpp"])


def test_logs_without_kl_are_checked_by_their_other_curves():
    runs = simulate(grpo=FLAT.shift(0.05))
    runs = replace(runs, metrics=runs.metrics[runs.metrics["key"] != keys.ROLLOUT_KL_K1])
    assert not are_still_like_base(runs, ["grpo"])
    assert are_still_like_base(runs, ["raftpp"])
    no_accuracy_curve = replace(runs, metrics=runs.metrics[runs.metrics["key"].str.startswith(("final", "rollout"))])
    assert not are_still_like_base(no_accuracy_curve, ["raftpp"])
