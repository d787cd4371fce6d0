"""Points under the names of today, whatever version logged them."""

from __future__ import annotations

import numpy as np

from minrl.analysis.runs.stores.points import points_by_run, with_former
from minrl.core.keys import TRAINED_ENTROPY


def test_a_run_that_went_on_under_a_new_version_has_one_curve() -> None:
    old, new = "actor/entropy", TRAINED_ENTROPY
    rows = [("r", old, 1, 0.1, 0), ("r", new, 3, 0.3, 2), ("r", old, 2, 0.2, 1), ("r", "actor/lr", 1, 9.0, 0)]
    (points,) = points_by_run(["r"], rows)
    renamed = points.upgrade_metric_names().select_metrics([new])
    assert {renamed.keys[key] for key in renamed.key} == {new}
    assert renamed.step.tolist() == [1, 2, 3]
    assert np.allclose(renamed.value, [0.1, 0.2, 0.3])


def test_who_asks_for_a_metric_asks_for_its_former_name() -> None:
    assert with_former(["trained/*"]) == ["trained/*", "actor/entropy"]
    assert with_former(["reward/*"]) == ["reward/*"]
