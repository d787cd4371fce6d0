"""Waiting for an owner on another host that has died: it counts as gone after minutes of silence."""

from __future__ import annotations

import socket
import time
from dataclasses import replace
from pathlib import Path

import pytest

from minrl.trainer.records.directory import State, Status, TrialRecord
from minrl.trainer.records.owner import wait_until_left


def elsewhere(silent_s: float = 0.0, **changed: object) -> Status:
    """A trial that runs on another host, whose owner was last heard of `silent_s` before this call."""
    heard = time.time() - silent_s
    return replace(Status(State.running, 3, 9, started_at=heard, updated_at=heard, pid=1, host="far.away"), **changed)


def test_who_goes_on_with_a_trial_waits_until_its_owner_elsewhere_has_been_silent(tmp_path: Path) -> None:
    record = TrialRecord(tmp_path)
    record.write_status(elsewhere())

    def falls_silent() -> bool:
        record.write_status(elsewhere(silent_s=200))
        return False

    assert not wait_until_left(tmp_path, lambda: True)
    assert wait_until_left(tmp_path, falls_silent)


@pytest.mark.parametrize("changed", [{"host": socket.gethostname()}, {"state": State.failed}])
def test_nobody_waits_for_an_owner_on_this_host_or_for_one_that_has_ended(tmp_path: Path, changed: dict) -> None:
    TrialRecord(tmp_path).write_status(elsewhere(**changed))
    assert wait_until_left(tmp_path, lambda: True)
