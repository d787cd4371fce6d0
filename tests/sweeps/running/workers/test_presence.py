"""Whether a worker is there, on this machine and on another one, whose clock may be wrong."""

import os
import shutil
import time
from collections.abc import Callable
from pathlib import Path
from threading import Event

import pytest

from minrl.core.files import write_json
from minrl.records.owner import HEARTBEAT_TIMEOUT_S
from minrl.sweeps.storage import presence
from minrl.sweeps.storage.presence import (
    PROCESS_FILE,
    WorkerLiveness,
    WorkerMonitor,
    WorkerPresence,
    list_live_workers,
    stop_workers,
)
from minrl.sweeps.storage.shared_folder import WORKERS_DIR, SharedFolder
from minrl.sweeps.storage.stopping import STOP_FILE, is_sweep_stop_requested

FAR = "far.away-1-00000000"


def beats(sweep: Path, at: float) -> None:
    """A heartbeat of a worker on another machine, in seconds since the epoch."""
    folder = sweep / WORKERS_DIR / FAR
    folder.mkdir(parents=True, exist_ok=True)
    write_json(folder / PROCESS_FILE, {"host": "far.away", "pid": 1})
    os.utime(folder / PROCESS_FILE, (at, at))


def test_a_worker_of_this_machine_is_there_until_it_ends(tmp_path: Path) -> None:
    shared = SharedFolder(tmp_path)
    with WorkerPresence(shared) as me, WorkerPresence(shared) as other:
        assert sorted(list_live_workers(shared)) == sorted([me.name, other.name])
        assert WorkerMonitor(shared).check_liveness(other.name) is WorkerLiveness.alive
        assert stop_workers(shared) == 2
        assert is_sweep_stop_requested(other.folder / STOP_FILE)
    assert list_live_workers(shared) == []
    assert WorkerMonitor(shared).check_liveness(other.name) is WorkerLiveness.gone


def test_the_copy_of_a_sweep_has_no_worker(tmp_path: Path) -> None:
    """A killed worker leaves the same files."""
    original, copy = SharedFolder(tmp_path / "original"), SharedFolder(tmp_path / "copy")
    with WorkerPresence(original) as me:
        shutil.copytree(original.path, copy.path)
        assert WorkerMonitor(copy).check_liveness(me.name) is WorkerLiveness.gone
        assert (list_live_workers(original), list_live_workers(copy)) == ([me.name], [])


@pytest.mark.parametrize("step_s", [-600.0, 600.0])
def test_a_step_of_the_clock_hides_no_worker(step_s: float, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    shared, real_time = SharedFolder(tmp_path), time.time
    with WorkerPresence(shared) as me:
        monkeypatch.setattr(time, "time", lambda: real_time() + step_s)
        assert list_live_workers(shared) == [me.name]
        assert WorkerMonitor(shared).check_liveness(me.name) is WorkerLiveness.alive


def test_a_worker_notices_that_its_heartbeats_fail(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(presence, "HEARTBEAT_S", 0.005)
    monkeypatch.setattr(presence, "DISCONNECT_TIMEOUT_S", 0.01)
    shared, answers = SharedFolder(tmp_path), Event()

    def touch(name: str) -> None:
        if not answers.is_set():
            raise OSError("the storage does not answer")

    monkeypatch.setattr(shared, "touch", touch)
    with WorkerPresence(shared) as me:
        wait_until(me.is_disconnected)
        answers.set()
        wait_until(lambda: not me.is_disconnected())
        assert not me.is_evicted()


def wait_until(reached: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 10
    while not reached():
        assert time.monotonic() < deadline
        time.sleep(0.001)


def test_a_storage_outage_marks_no_worker_as_gone(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    now = [1000.0]
    monkeypatch.setattr("minrl.sweeps.storage.presence.time.monotonic", lambda: now[0])
    others = WorkerMonitor(SharedFolder(tmp_path))
    beats(tmp_path, 1.0)
    found = []
    for seconds in (0, 30, HEARTBEAT_TIMEOUT_S, 100, 100):  # between two looks
        now[0] += seconds
        found.append(others.check_liveness(FAR))
    assert found == [WorkerLiveness.silent] * 4 + [WorkerLiveness.gone]


@pytest.mark.parametrize("ahead", [-3600.0, 0.0, 3600.0])
def test_a_worker_elsewhere_is_gone_after_minutes_of_silence(
    ahead: float, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    now = [1000.0]
    monkeypatch.setattr("minrl.sweeps.storage.presence.time.monotonic", lambda: now[0])
    others, begun = WorkerMonitor(SharedFolder(tmp_path)), time.time() + ahead
    beats(tmp_path, begun)
    assert others.check_liveness(FAR) is WorkerLiveness.silent  # it may have died hours ago
    now[0] += 30
    beats(tmp_path, begun + 30)
    assert others.check_liveness(FAR) is WorkerLiveness.alive
    now[0] += 60
    assert others.check_liveness(FAR) is WorkerLiveness.alive
    now[0] += 60
    assert others.check_liveness(FAR) is WorkerLiveness.silent
    now[0] += HEARTBEAT_TIMEOUT_S - 120
    assert others.check_liveness(FAR) is WorkerLiveness.gone
    others.evict(FAR)
    assert WorkerMonitor(SharedFolder(tmp_path)).check_liveness(FAR) is WorkerLiveness.gone
