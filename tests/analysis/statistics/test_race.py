"""The rule of a search, on results that are written by hand or drawn."""

import numpy as np
import pytest

from minrl.analysis.statistics.race import DIVERGED, Drop, run_race

NAN = np.nan


def race(rows, listed=None):
    gains = np.array(rows, dtype=float)
    neighbours = [[other for other in (row - 1, row + 1) if 0 <= other < len(gains)] for row in range(len(gains))]
    return run_race(gains, range(len(gains)) if listed is None else listed, neighbours)


@pytest.mark.parametrize(("gap", "seeds"), [(2.9, 3), (3.1, 2)])
def test_a_value_is_dropped_at_one_and_a_half_standard_errors(gap, seeds):
    # The differences are gap - 2 and gap + 2, so their mean has the standard error 2.
    assert race([[10, 20, 0], [12 - gap, 18 - gap, 0]]).num_seeds == {0: 3, 1: seeds}


def test_one_run_that_collapses_drops_no_value():
    assert race([[10, 10, 10], [11, 0, 11], [9.9, 10, 10], [10, 9.9, 10]]).num_seeds[1] == 3


def test_close_values_return_if_the_best_one_collapses():
    result = race([[1, 1.1, 1, 1, 1, 1], [9, 9.1, 9, 9, 9, 9], [10, 10.1, 10, 0, 0, 0]])
    assert result.num_seeds == {0: 2, 1: 6, 2: 6}
    assert result.left[0] == 1


def test_a_seed_that_is_bad_for_all_values_costs_only_the_trials_that_show_it():
    assert race([[9, 9.1, 0, 9, 9], [10, 10.1, 1, 10, 10]]).num_seeds == {0: 3, 1: 5}


def test_the_race_waits_at_the_first_missing_result():
    result = race([[1, NAN, 1], [9, 9, 9]])
    assert (result.num_seeds, result.left, result.is_finished) == ({0: 2, 1: 2}, (1, 0), False)


def test_values_enter_beyond_the_best_until_it_is_inside():
    result = race([[level] * 4 for level in (0, 1, 2, 3, 4, 3, 2)], listed=[1, 2, 3])
    assert result.num_seeds == {1: 2, 2: 2, 3: 2, 4: 4, 5: 2}
    assert result.left == (4,)
    assert result.dropped[5] == Drop(leader=4, gap=1)
    assert result.is_finished


def test_equal_results_drop_and_add_nothing():
    assert race(np.zeros((5, 3)), listed=[1, 2, 3]).num_seeds == {1: 3, 2: 3, 3: 3}


def test_a_value_that_diverges_stops_before_the_others_have_finished():
    result = race([[NAN] * 3, [DIVERGED, 9, 9]])
    assert result.num_seeds[1] == 1
    assert result.dropped == {1: Drop()}


def test_the_next_best_value_returns_if_the_last_one_diverges():
    result = race([[1] * 5, [5] * 5, [9, 9, 9, DIVERGED, 9]])
    assert result.num_seeds == {0: 2, 1: 5, 2: 4}
    assert result.left == (1,)


def test_if_all_values_diverge_a_smaller_one_enters_and_one_always_stays():
    assert race([[1] * 3, [DIVERGED] * 3, [DIVERGED] * 3, [9] * 3], listed=[1, 2]).num_seeds == {0: 3, 1: 1, 2: 1}
    result = race([[DIVERGED] * 3, [1, DIVERGED, 1]])
    assert result.num_seeds == {0: 1, 1: 3}
    assert result.left == (1,)
    assert result.is_finished


def test_neither_the_order_of_results_nor_added_seeds_change_the_race():
    rng = np.random.default_rng(0)
    for _ in range(150):
        gains = rng.normal(size=(7, 6)) - rng.choice([0, 0.5]) * (np.arange(7)[:, None] - rng.uniform(0, 6)) ** 2
        gains[rng.random(gains.shape) < rng.choice([0, 0.1, 0.6])] = DIVERGED
        known = np.where(rng.random(gains.shape) < 0.3, gains, NAN)
        while not (result := race(known, [2, 3, 4])).is_finished:
            asked = [(value, seed) for value, count in result.num_seeds.items() for seed in range(count)]
            trial = tuple(rng.choice([trial for trial in asked if np.isnan(known[trial])]))
            known[trial] = gains[trial]
        assert result == race(gains, [2, 3, 4])
        assert all(result.num_seeds[value] == 6 for value in result.left)
        if np.isfinite(gains).all():
            earlier = race(gains[:, :4], [2, 3, 4])
            assert all(result.num_seeds[value] >= count for value, count in earlier.num_seeds.items())
            if gains.std() < 1.1 and np.ptp(gains[earlier.left[0]]) < 2:  # without a collapse, no value returns
                assert all(result.num_seeds[value] == earlier.num_seeds[value] for value in earlier.dropped)
