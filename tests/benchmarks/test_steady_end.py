"""The table that compares ways to end a run."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from benchmarks.steady_end import (
    MEASURED,
    build_averaging_weights,
    compute_efficiency_gains,
    compute_endpoint_scores,
    format_endpoint_table,
)


def test_half_the_spread_saves_a_factor_of_4_and_a_smaller_effect_takes_it_back() -> None:
    last = np.array([2.0, 4.0, 6.0])
    assert compute_efficiency_gains(last, np.array([3.0, 4.0, 5.0])) == pytest.approx((4, 4))
    assert compute_efficiency_gains(last, np.array([1.0, 2.0, 3.0])) == pytest.approx((1, 4))


def test_every_policy_is_a_mean_of_steps() -> None:
    for shares in build_averaging_weights(50).values():
        assert sum(shares.values()) == pytest.approx(1)


def test_the_page_has_the_table_of_the_stored_measurements() -> None:
    page = (Path(__file__).parents[2] / "benchmarks" / "studies" / "generated_problems.md").read_text()
    *rows, _ = format_endpoint_table(compute_endpoint_scores(pd.read_csv(MEASURED)))
    section = page.partition("## Averaged weights")[2]
    shown = [line for line in section.splitlines() if line.startswith("|")]
    assert len(shown) == 2 + 3
    assert [row for row in shown if row not in rows] == []
