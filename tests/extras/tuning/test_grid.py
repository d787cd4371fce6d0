from __future__ import annotations

import pytest

from minrl.core.errors import ConfigError
from minrl.extras.tuning.grid import (
    TuningAxis,
    build_tuning_grid,
    find_best_cell,
    parse_tuning_values,
    widen_grid,
)

LR = "optim.lr"


def test_the_highest_mean_is_best_and_of_equal_ones_the_closest_to_the_middle() -> None:
    grid = build_tuning_grid({LR: [1, 3, 9]}, {})
    assert find_best_cell({(1,): 0.5, (3,): 0.6, (9,): 0.7}, grid) == (9,)
    assert find_best_cell({(1,): 0.7, (3,): 0.7, (9,): 0.7}, grid) == (3,)
    assert find_best_cell({(1,): 0.1 + 0.2, (3,): 0.3, (9,): 0.0}, grid) == (3,)  # equal but for rounding
    wider = build_tuning_grid({LR: [1, 3, 9]}, {LR: [1, 3, 9, 27, 81]})
    assert find_best_cell({(1,): 0.6, (3,): 0.5, (9,): 0.5, (27,): 0.6, (81,): 0.6}, wider) == (
        1,
    )  # the middle is still 3


def test_a_grid_grows_for_all_variants_at_each_end_where_one_has_its_best_value() -> None:
    grid = build_tuning_grid({LR: [0.333, 1.0, 3.0], "rollout.n": [4, 8]}, {})
    assert widen_grid(grid, [(1.0, 4)])[LR] == grid[LR]
    wider = widen_grid(grid, [(1.0, 8), (3.0, 8)])
    assert wider[LR].tried == (0.333, 1.0, 3.0, 9.0)
    assert wider["rollout.n"].tried == (4, 8, 16)
    both = widen_grid(grid, [(0.333, 4), (3.0, 4)])
    assert both[LR].tried == (0.111, 0.333, 1.0, 3.0, 9.0)
    assert both["rollout.n"].tried == (2, 4, 8)


def test_a_grid_gets_at_most_two_values_at_each_end() -> None:
    values = TuningAxis((1.0, 3.0), (1.0, 3.0))
    for _ in range(5):
        values = values.widen({values.tried[-1]})
    assert values.tried == (1.0, 3.0, 9.0, 27.0)
    assert values.is_at_edge(27.0)


@pytest.mark.parametrize("tried", [(True, False), ("constant", "cosine"), (0.0, 0.1), (None, 0.2), (3,), (2, 3)])
def test_values_without_a_next_one_stay_as_they_are(tried: tuple[str | float | bool | None, ...]) -> None:
    assert TuningAxis(tried, tried).widen(tried[:1]).tried == tried


def test_an_interrupted_search_keeps_the_values_that_it_had_added() -> None:
    assert build_tuning_grid({LR: [3.0, 1.0]}, {LR: [1.0, 3.0, 9.0]})[LR] == TuningAxis((1.0, 3.0), (1.0, 3.0, 9.0))
    assert build_tuning_grid({LR: [1.0, 3.0]}, {"rollout.n": [4, 8]})[LR].tried == (1.0, 3.0)


def test_values_are_read_as_in_a_sweep_file() -> None:
    assert parse_tuning_values(["optim.lr=1e-4, 3e-4", "optim.schedule=constant,cosine"]) == {
        "optim.lr": (1e-4, 3e-4),
        "optim.schedule": ("constant", "cosine"),
    }
    for wrong in (["optim.lr"], ["optim.lr=1e-4"], ["optim.lr=1,1.0"], ["=1,2"], ["optim.lr=1,2", "optim.lr=3,4"]):
        with pytest.raises(ConfigError, match="--over"):
            parse_tuning_values(wrong)
