"""A sweep reports a trial that stays in one phase for far longer than its steps take."""

from dataclasses import replace
from pathlib import Path

import pytest

from minrl.core import keys
from minrl.sweeps.planning.ledger import TrialRow, TrialState
from minrl.sweeps.progress import views

METRICS = {keys.PERF_WALL_TIME: 200.0}
ROW = TrialRow("grpo", 0, {}, "id", Path(), TrialState.running, 2, 9, METRICS, phase="step 3: checking answers")


@pytest.mark.parametrize(
    ("rows", "warnings"),
    [
        ([ROW] * 4, [0, 0, 1, 0]),
        ([replace(ROW, phase=f"step 3: updating {number} of 4") for number in range(4)], [0] * 4),
        ([replace(ROW, phase="step 3: evaluating")] * 4, [0] * 4),
        ([replace(ROW, state=TrialState.interrupted)] * 4, [0] * 4),
    ],
)
def test_a_stall_is_reported_once(monkeypatch, rows, warnings):
    counts = []
    monkeypatch.setattr(views.time, "monotonic", lambda: 400.0 * len(counts))
    progress = views.SweepProgress(lambda: [rows[len(counts)]], "sweep", "")
    while len(counts) < len(rows):
        counts.append(len(progress.take_new_warnings()))
    assert counts == warnings
