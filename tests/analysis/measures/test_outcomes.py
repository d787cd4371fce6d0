"""One number a run: late means, last evaluations, and what the base could do."""

import math
from collections.abc import Mapping

import pandas as pd
import pytest

from minrl.analysis.measures.outcomes import (
    compute_late_means,
    find_end_accuracy_key,
    find_held_out_keys,
    read_step_0_values,
)
from minrl.analysis.runs import Runs
from minrl.core import keys

HELD_OUT = keys.val_key("all", keys.average_at(4))


def runs_of(*histories: Mapping[str, Mapping[int, float]], states: tuple[str, ...] = ()) -> Runs:
    """A run a history (key: step: value), of seed 0, 1, ...."""
    seeds = range(len(histories))
    table = pd.DataFrame({"run_id": list(map(str, seeds)), "seed": seeds, "state": states or "done"})
    points = [
        (str(i), k, s, v) for i, each in enumerate(histories) for k, line in each.items() for s, v in line.items()
    ]
    return Runs("made", table, pd.DataFrame(points, columns=["run_id", "key", "step", "value"]), (), ())


def test_a_diverged_run_carries_its_last_evaluation_forward_and_an_unfinished_one_does_not() -> None:
    curves = ({0: 0.1, 4: 0.2, 8: 0.3}, {0: 0.1, 4: 0.4}, {0: 0.1, 4: 0.5})
    runs = runs_of(*({HELD_OUT: curve} for curve in curves), states=("done", "diverged", "running"))
    final = compute_late_means(runs, HELD_OUT).tolist()
    assert final[:2] == [0.3, 0.4]
    assert math.isnan(final[2])
    assert read_step_0_values(runs, HELD_OUT).to_dict() == {(0, 0): 0.1, (0, 1): 0.1, (0, 2): 0.1}


def test_a_run_that_a_stop_rule_ended_has_a_final_value() -> None:
    runs = runs_of({HELD_OUT: {0: 0.1, 8: 0.3}}, {HELD_OUT: {0: 0.1, 4: 0.5}})
    runs.runs["finish_reason"] = ["done", "stop_at: val/all/average_at_4 reached 0.5"]
    assert compute_late_means(runs, HELD_OUT).tolist() == [0.3, 0.5]


def test_a_run_that_is_done_but_lacks_its_last_steps_has_no_late_value() -> None:
    runs = runs_of({HELD_OUT: {0: 0.1, 8: 0.3}}, {HELD_OUT: {0: 0.1, 4: 0.5}})
    runs.runs["finish_reason"] = "done"  # as MLflow has it
    assert compute_late_means(runs, HELD_OUT).tolist() == pytest.approx([0.3, math.nan], nan_ok=True)


def test_a_finished_run_with_fewer_steps_has_its_own_last_quarter() -> None:
    short, long = ({keys.ROLLOUT_ENTROPY: {step: float(step) for step in range(1, n + 1)}} for n in (20, 40))
    runs = runs_of(short, long)
    runs.runs["trainer.steps"] = [20, 40]
    assert compute_late_means(runs, keys.ROLLOUT_ENTROPY).tolist() == [18.0, 35.5]


def test_a_held_out_set_is_read_at_its_largest_k_and_all_comes_first() -> None:
    values = {"hard": 0.4, "all": 0.5}
    history = {keys.val_key(name, keys.average_at(k)): {0: value} for name, value in values.items() for k in (4, 16)}
    assert find_held_out_keys(runs_of(history)) == {
        "all": ("val/all/average_at_16", 16),
        "hard": ("val/hard/average_at_16", 16),
    }


def test_a_set_with_all_problems_is_not_listed_twice() -> None:
    """The only set, and the only level; a level beside problems that have none is a part, and so are two equal sets."""

    def held_out(**values: float) -> list[str]:
        history = {keys.val_key(name, keys.average_at(4)): {0: 0.1, 4: value} for name, value in values.items()}
        return list(find_held_out_keys(runs_of(history)))

    assert held_out(all=0.5, chain_sum=0.5, level_two=0.5) == ["all"]
    assert held_out(all=0.5, chain_sum=0.5, level_two=0.6) == ["all", "level_two"]
    assert held_out(all=0.5, aime=0.5, amc=0.5) == ["all", "aime", "amc"]


def test_ends_are_compared_by_the_evaluation_after_training_where_all_runs_have_it() -> None:
    small, large = (keys.final_key("all", keys.average_at(k)) for k in (8, 64))
    trained: dict[str, dict[int, float]] = {HELD_OUT: {0: 0.1, 8: 0.3}}
    after = {**trained, small: {8: 0.3}, large: {8: 0.3}}
    assert find_end_accuracy_key(runs_of(after, after), HELD_OUT) == large
    assert find_end_accuracy_key(runs_of(after, trained), HELD_OUT) == HELD_OUT
    assert find_end_accuracy_key(runs_of(trained, trained), HELD_OUT) == HELD_OUT
