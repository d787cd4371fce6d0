"""The owner of a trial. On another host, it counts as gone after minutes of silence."""

import shutil
import socket
import time
from dataclasses import replace
from pathlib import Path

import pytest

from minrl.records.directory import LifecycleState, TrialRecord, TrialStatus
from minrl.records.owner import is_owner_alive, lock_trial_dir, wait_for_remote_owner
from minrl.records.place import TrialPlace, write_trial_place


def elsewhere(silent_s: float = 0.0, **changed: object) -> TrialStatus:
    """A trial that runs on another host, whose owner was last heard of `silent_s` before this call."""
    heard = time.time() - silent_s
    return replace(
        TrialStatus(LifecycleState.running, 3, 9, started_at=heard, updated_at=heard, pid=1, host="far.away"), **changed
    )


def test_resume_waits_until_the_remote_heartbeat_times_out(tmp_path: Path) -> None:
    record = TrialRecord(tmp_path)
    record.write_status(elsewhere())

    def falls_silent() -> bool:
        record.write_status(elsewhere(silent_s=200))
        return False

    assert not wait_for_remote_owner(tmp_path, lambda: True)
    assert wait_for_remote_owner(tmp_path, falls_silent)


@pytest.mark.parametrize("changed", [{"host": socket.gethostname()}, {"state": LifecycleState.failed}])
def test_nobody_waits_for_an_owner_on_this_host_or_for_one_that_has_ended(tmp_path: Path, changed: dict) -> None:
    TrialRecord(tmp_path).write_status(elsewhere(**changed))
    assert wait_for_remote_owner(tmp_path, lambda: True)


def test_only_the_copy_that_follows_object_storage_has_the_owner_of_the_original(tmp_path: Path) -> None:
    original, copy, status = tmp_path / "original", tmp_path / "copy", elsewhere(host=socket.gethostname())
    with lock_trial_dir(original):
        TrialRecord(original).write_status(status)
        shutil.copytree(original, copy)
        assert (is_owner_alive(status, original), is_owner_alive(status, copy)) == (True, False)
        write_trial_place(copy, TrialPlace(status.host, scratch=str(original)))
        assert is_owner_alive(status, copy)
    assert not is_owner_alive(status, copy)
