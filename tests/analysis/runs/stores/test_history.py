"""Points under the names of today, whatever version logged them."""

from __future__ import annotations

import numpy as np

from minrl.analysis.runs.stores.history import add_former_metric_names, build_histories_by_run
from minrl.core.keys import TRAINED_ENTROPY


def test_run_resumed_with_renamed_metrics_has_one_curve() -> None:
    old, new = "actor/entropy", TRAINED_ENTROPY
    rows = [("r", old, 1, 0.1, 0), ("r", new, 3, 0.3, 2), ("r", old, 2, 0.2, 1), ("r", "actor/lr", 1, 9.0, 0)]
    (points,) = build_histories_by_run(["r"], rows)
    renamed = points.upgrade_metric_names().select_metrics([new])
    assert {renamed.keys[key] for key in renamed.key} == {new}
    assert renamed.step.tolist() == [1, 2, 3]
    assert np.allclose(renamed.value, [0.1, 0.2, 0.3])


def test_metric_patterns_include_former_names() -> None:
    assert add_former_metric_names(["trained/*"]) == ["trained/*", "actor/entropy"]
    assert add_former_metric_names(["reward/*"]) == ["reward/*"]
