"""The metrics of an evaluation after training, by hand."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from minrl.trainer.evaluation.final import compute_final_metrics

if TYPE_CHECKING:
    from tests.trainer.conftest import MakeGroup


def test_final_metrics_are_those_of_the_responses(make_group: MakeGroup) -> None:
    """Of four responses one is correct, of four others all: average 0.625; pass@2 is 1/2 and 1."""
    found = compute_final_metrics([make_group(1, name="a"), make_group(4, name="b")], 4)
    expected = {"problems": 2, "average_at_4": 0.625, "pass_at_2": 0.75, "pass_at_4": 1}
    assert {name: found[f"final/all/{name}"] for name in expected} == pytest.approx(expected)
    assert {key.split("/")[0] for key in found} == {"final"}
