"""The benchmark follows the advice, and counts only wrong verdicts."""

import numpy as np

from benchmarks.following_advice import SUPERIORITY_TEST, simulate_following_advice
from minrl.analysis.claims.catalogue import Claim

CLAIMS = [Claim(1, "", (SUPERIORITY_TEST,))]


def test_a_verdict_on_a_real_effect_is_not_wrong() -> None:
    assert simulate_following_advice(CLAIMS, 20.0, 1.0, 5, np.random.default_rng(0)) == [False]


def test_only_a_user_with_few_seeds_gets_a_second_study() -> None:
    rng = np.random.default_rng(0)
    assert [max(len(simulate_following_advice(CLAIMS, 0.5, 0.8, n, rng)) for _ in range(30)) > 1 for n in (4, 10)] == [
        True,
        False,
    ]
