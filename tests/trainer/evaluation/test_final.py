"""The metrics of an evaluation after training, by hand."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from minrl.trainer.evaluation.final import compute_final_metrics, compute_greedy_metrics

if TYPE_CHECKING:
    from tests.trainer.conftest import MakeGroup


def test_final_metrics_are_those_of_the_responses(make_group: MakeGroup) -> None:
    """Of four responses one is correct, of four others all: average 0.625; pass@2 is 1/2 and 1."""
    found = compute_final_metrics([make_group(1, name="a"), make_group(4, name="b")], 4)
    expected = {"problems": 2, "average_at_4": 0.625, "pass_at_2": 0.75, "pass_at_4": 1}
    assert {name: found[f"final/all/{name}"] for name in expected} == pytest.approx(expected)
    assert {key.split("/")[0] for key in found} == {"final"}


def test_the_share_of_cut_off_responses(make_group: MakeGroup) -> None:
    whole = make_group(1)
    cut = replace(whole, rollouts=(replace(whole.rollouts[0], finish_reason="length"), *whole.rollouts[1:]))
    assert compute_final_metrics([whole, whole], 4)["final/all/cut_off_frac"] == 0
    assert compute_final_metrics([whole, cut], 4)["final/all/cut_off_frac"] == 1 / 8


@pytest.mark.parametrize(("by_set", "accuracy", "score"), [(False, 2 / 3, 3), (True, 3 / 4, 3.5)])
def test_greedy_metrics_by_set_and_level(make_group: MakeGroup, by_set: bool, accuracy: float, score: float) -> None:
    groups = []
    for correct, value, name, level in [(1, 4.0, "a", "x"), (0, 0.0, "a", "y"), (1, 5.0, "b", "x")]:
        group = make_group(correct, n=1)
        groups.append(replace(group, problem=replace(group.problem, split_set=name, difficulty=level), scores=(value,)))
    accuracies = {"all": accuracy, "a": 0.5, "b": 1, "level_x": 1, "level_y": 0}
    expected = {f"averaged/{name}/greedy_accuracy": value for name, value in accuracies.items()}
    expected |= {f"averaged/{name}/greedy_score": value for name, value in {"all": score, "a": 2, "b": 5}.items()}
    assert compute_greedy_metrics(groups, is_averaged=True, by_set=by_set) == pytest.approx(expected)
