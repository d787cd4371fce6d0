"""The simulation of a sweep that chooses its evaluation before the first test."""

import numpy as np

from benchmarks.precise_first import simulate_null_study, wrong_verdict_rate


def test_a_choice_before_the_first_test_keeps_the_error_rate() -> None:
    rng = np.random.default_rng(0)
    studies = [simulate_null_study(rng) for _ in range(100)]
    assert len({study.responses for study in studies}) > 1  # it does depend on the study
    chosen = np.array([study.chosen for study in studies])
    assert wrong_verdict_rate([chosen]).low <= 0.05
    assert wrong_verdict_rate([chosen + 0.1]).share == 1
