"""Holm's correction by hand."""

import numpy as np
import pytest

from minrl.analysis.statistics.holm import holm_adjust


def test_holm_by_hand() -> None:
    # Sorted 0.01, 0.02, 0.03 times 3, 2, 1: 0.03, 0.04, then 0.03 raised to 0.04
    assert holm_adjust([0.03, 0.01, 0.02]).tolist() == pytest.approx([0.04, 0.03, 0.04])
    assert holm_adjust([0.6, 0.7]).tolist() == [1.0, 1.0]


def test_holm_works_on_every_column_by_itself() -> None:
    p = np.random.default_rng(3).uniform(0, 0.2, (4, 30))
    assert holm_adjust(p).T.tolist() == [holm_adjust(column).tolist() for column in p.T]
