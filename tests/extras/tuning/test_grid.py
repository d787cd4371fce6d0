import pytest

from minrl.core.errors import ConfigError
from minrl.extras.tuning.grid import (
    TuningAxis,
    build_tuning_grid,
    parse_tuning_values,
    widen_grid,
)

LR, N = "optim.lr", "rollout.n"


def test_a_grid_grows_for_all_variants_at_each_end_where_one_has_its_best_value() -> None:
    grid = build_tuning_grid({LR: [0.333, 1.0, 3.0], "rollout.n": [4, 8]}, {})
    assert widen_grid(grid, [{LR: 1.0, N: 4}, {}])[LR] == grid[LR]
    wider = widen_grid(grid, [{LR: 1.0, N: 8}, {LR: 3.0, N: 8}])
    assert wider[LR].tried == (0.333, 1.0, 3.0, 9.0)
    assert wider["rollout.n"].tried == (4, 8, 16)
    both = widen_grid(grid, [{LR: 0.333, N: 4}, {LR: 3.0}])
    assert both[LR].tried == (0.111, 0.333, 1.0, 3.0, 9.0)
    assert both["rollout.n"].tried == (2, 4, 8)


def test_a_grid_gets_at_most_two_values_at_each_end() -> None:
    values = TuningAxis((1.0, 3.0), (1.0, 3.0))
    for _ in range(5):
        values = values.widen(LR, {values.tried[-1]})
    assert values.tried == (1.0, 3.0, 9.0, 27.0)


@pytest.mark.parametrize("tried", [(True, False), ("constant", "cosine"), (0.0, 0.1), (None, 0.2), (3,), (2, 3)])
def test_values_without_a_next_one_stay_as_they_are(tried: tuple[str | float | bool | None, ...]) -> None:
    assert TuningAxis(tried, tried).widen(N, tried[:1]).tried == tried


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
