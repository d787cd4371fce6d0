"""Runs that are still like their base model decide no claim of a paper."""

from dataclasses import replace

import numpy as np
import pytest

from benchmarks.paper_runs import PAPER_STEPS, TrueCurves, config_from_init, paper_curves, simulate_runs
from minrl.analysis.claims import brief
from minrl.analysis.claims.claims_file import find_claims, load_claims
from minrl.analysis.claims.judge import judge, verdicts_on
from minrl.analysis.claims.movement import have_not_moved
from minrl.analysis.claims.sentences import nothing_moved
from minrl.analysis.figures.paper import QWEN
from minrl.analysis.publication.verdicts.files import write
from minrl.core import keys

STATEMENTS = load_claims(find_claims("paper_small"))
FLAT = TrueCurves(*(np.full(len(PAPER_STEPS), level) for level in (0.3, 0.2, 1e-5)), 0.3)


def simulate(**curves):
    curves = dict.fromkeys(STATEMENTS.roles.values(), FLAT) | curves
    return simulate_runs(curves, config_from_init("paper_small"), 10, np.random.default_rng(0))


def test_runs_that_learned_nothing_decide_nothing_and_every_view_says_so(tmp_path):
    verdicts = verdicts_on([simulate()], STATEMENTS)
    assert all(verdict.has_not_moved and verdict.status == "not tested" for verdict in verdicts)
    assert brief.answer(verdicts) == nothing_moved(verdicts)
    assert brief.caveats(verdicts) == []
    for path in write(verdicts, "title", tmp_path):
        assert "moved from the base model" in path.read_text()


def test_a_variant_that_moved_allows_only_its_own_claims():
    verdicts = judge([simulate(raftpp=paper_curves(QWEN)["raftpp"])], STATEMENTS)
    assert [verdict.has_not_moved for verdict in verdicts] == [False, False, True, True]
    assert not nothing_moved(verdicts)


def test_a_users_own_claims_are_still_tested():
    own = replace(STATEMENTS, claims=(replace(STATEMENTS.claims[0], paper=""),))
    assert judge([simulate()], own)[0].status == "supported"


@pytest.mark.parametrize(
    "curves",
    [replace(FLAT, kl=200 * FLAT.kl), FLAT.shift(0.05), replace(FLAT, entropy=0.2 - PAPER_STEPS / 3000)],
    ids=["kl", "accuracy", "entropy"],
)
def test_a_change_in_any_curve_is_a_move(curves):
    runs = simulate(grpo=curves)
    assert not have_not_moved(runs, ["grpo"])
    assert have_not_moved(runs, ["raftpp"])


def test_logs_without_kl_are_judged_by_their_other_curves():
    runs = simulate(grpo=FLAT.shift(0.05))
    runs = replace(runs, metrics=runs.metrics[runs.metrics["key"] != keys.ROLLOUT_KL_K1])
    assert not have_not_moved(runs, ["grpo"])
    assert have_not_moved(runs, ["raftpp"])
    no_accuracy_curve = replace(runs, metrics=runs.metrics[runs.metrics["key"].str.startswith(("final", "rollout"))])
    assert not have_not_moved(no_accuracy_curve, ["raftpp"])
