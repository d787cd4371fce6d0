"""Predicted chances agree with simulated studies, and the benchmark counts what it says."""

from __future__ import annotations

import numpy as np
import pytest

from benchmarks.chances import TESTS, Case, binned, follow, simulated
from minrl.analysis.claims.catalogue import Claim


def test_predicted_chances_are_realised() -> None:
    found = [*simulated(200, 2.0, 0.3, np.random.default_rng(1))]
    for likely in (True, False):
        part = np.array([(each.predicted, each.decided) for each in found if (each.predicted >= 0.5) is likely])
        assert len(part) > 50
        assert part[:, 0].mean() == pytest.approx(part[:, 1].mean(), abs=0.1)


def test_cases_are_averaged_in_their_bin() -> None:
    found = binned([Case(3, 0.5, True), Case(3, 0.6, False), Case(3, 1.0, True), Case(5, 0.0, True)], 3)
    assert [n for *_, n in found] == [0, 0, 0, 2, 1]
    assert found[3][:2] == pytest.approx((0.55, 0.5))


def test_a_verdict_on_a_real_effect_is_not_wrong() -> None:
    first, _, ever = follow([Claim(1, "", TESTS[:1])], lambda _: 20.0, 1.0, 5, np.random.default_rng(0))
    assert (first, ever) == (False, False)
