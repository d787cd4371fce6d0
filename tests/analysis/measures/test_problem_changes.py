"""Problems count as learned or forgotten only if sampling cannot explain their change."""

import numpy as np
import pandas as pd
import pytest
from scipy.stats import hypergeom

from minrl.analysis.measures.problem_changes import (
    LISTING_RULE,
    _fisher_p_values,
    find_changes_between_variants,
    find_changes_over_training,
)


def evaluations(rng: np.random.Generator, rates: list[np.ndarray], seeds: int, k: int = 4) -> pd.DataFrame:
    """One evaluation for each array of the problems' true rates."""
    parts = [
        pd.DataFrame({"problem_id": range(len(rate)), "correct": rng.binomial(k, rate), "seed": seed, "step": step})
        for step, rate in enumerate(rates)
        for seed in range(seeds)
    ]
    return pd.concat(parts).assign(base=0, responses=k, difficulty="")


def test_two_evaluations_of_one_model_rarely_list_any_problem() -> None:
    rng = np.random.default_rng(0)
    changes = [find_changes_over_training(evaluations(rng, [rng.uniform(size=96)] * 2, seeds=3)) for _ in range(40)]
    assert {each.note for each in changes} == {LISTING_RULE}
    assert sum(bool(each.better or each.worse) for each in changes) <= 2


def test_real_changes_are_listed() -> None:
    before, after = np.full(96, 0.5), np.full(96, 0.5)
    before[:2], after[:2] = (0.0, 1.0), (1.0, 0.0)
    table = evaluations(np.random.default_rng(0), [before, after], seeds=5)
    assert (find_changes_over_training(table).better, find_changes_over_training(table).worse) == (("0",), ("1",))
    other = find_changes_between_variants(table[table["step"] == 0], table)
    assert (other.better, other.worse) == (("1",), ("0",))


def test_too_few_responses_are_named_as_the_reason() -> None:
    changes = find_changes_over_training(evaluations(np.random.default_rng(0), [np.zeros(96), np.ones(96)], seeds=1))
    assert (changes.better, changes.worse) == ((), ())
    assert "4 responses" in changes.note


def test_runs_that_have_not_reached_the_last_evaluation_are_in_neither() -> None:
    table = evaluations(np.random.default_rng(0), [np.zeros(3), np.zeros(3)], seeds=20)
    table.loc[table["seed"] >= 5, "correct"] = 4
    assert find_changes_over_training(table[(table["step"] == 0) | (table["seed"] < 5)]).worse == ()


@pytest.mark.parametrize("most", [1, 8, 640, 20_000])
def test_the_p_values_are_those_of_scipy(most: int) -> None:
    rng = np.random.default_rng(most)
    sizes = rng.integers(1, most + 1, (2, 100))
    correct = rng.binomial(sizes, rng.choice([0.0, 0.3, 0.31, 1.0], sizes.shape))
    table = sizes.sum(axis=0), correct.sum(axis=0), sizes[0]
    expected = np.minimum(1, 2 * np.minimum(hypergeom.cdf(correct[0], *table), hypergeom.sf(correct[0] - 1, *table)))
    assert _fisher_p_values(correct[0], sizes[0], correct[1], sizes[1]) == pytest.approx(expected, rel=1e-6, abs=1e-200)
