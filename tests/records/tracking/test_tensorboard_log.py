"""Trials in TensorBoard, read back with `minrl import`'s reader."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from minrl.analysis.imports.formats.tensorboard import read_events
from minrl.records.directory import LifecycleState
from minrl.records.tracking.background import TENSORBOARD_DIR, TensorboardLog

if TYPE_CHECKING:
    from tests.records.tracking.conftest import EndedTrial

pytest.importorskip("tensorboardX")  # here, because it imports torch


def test_a_resumed_trial_has_each_step_once(ended: EndedTrial) -> None:
    record = ended(steps=2)
    for steps in (range(2, 4), range(4, 6)):
        log = TensorboardLog(record)
        log.update()  # nothing is new
        for step in steps:
            record.append_metrics(step, {"reward/mean": step / 4})
            log.update()
        log.finish(LifecycleState.done)
    [file] = (record.path / TENSORBOARD_DIR).iterdir()
    run = read_events([file], "grpo-seed0", file.parent)
    steps, values = run.metrics["reward/mean"]
    assert steps.tolist() == [0, 1, 2, 3, 4, 5]
    assert values.tolist()[2:] == [0.5, 0.75, 1.0, 1.25]
    assert run.repeated == 0
