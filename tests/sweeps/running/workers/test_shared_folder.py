"""Workers whose machines share only storage: here a folder stands for it, and each machine has its own copy."""

import os
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from minrl.core.errors import ConfigError
from minrl.sweeps.running.workers.leases import LeaseManager
from minrl.sweeps.storage.objects.bucket import Bucket, SyncedFolder
from minrl.sweeps.storage.objects.folder import ObjectStorageFolder
from minrl.sweeps.storage.presence import WorkerLiveness, WorkerMonitor, WorkerPresence, list_live_workers, stop_workers
from minrl.sweeps.storage.stopping import STOP_FILE, is_sweep_stop_requested
from tests.sweeps.running.workers.test_leases import trial

Minrl = Callable[..., tuple[int, str]]


@pytest.fixture
def on(tmp_path: Path) -> Callable[[str], ObjectStorageFolder]:
    """The sweep's folder as a machine sees it."""
    return lambda machine: ObjectStorageFolder(tmp_path / machine / "small", Bucket(f"file://{tmp_path}/storage"))


def test_workers_see_and_stop_each_other(on: Callable[[str], ObjectStorageFolder]) -> None:
    here, there = on("a"), on("b")
    with WorkerPresence(here) as me:
        assert list_live_workers(there) == [me.name]
        assert WorkerMonitor(there).check_liveness(me.name) is WorkerLiveness.alive
        assert stop_workers(there) == 1
        assert not is_sweep_stop_requested(me.folder / STOP_FILE)
        here.refresh()
        assert is_sweep_stop_requested(me.folder / STOP_FILE)
        assert not me.is_evicted()
        there.remove(f".workers/{me.name}")
        assert list_live_workers(here) == []
    assert WorkerMonitor(there).check_liveness(me.name) is WorkerLiveness.gone


def test_one_worker_gets_a_trial(on: Callable[[str], ObjectStorageFolder]) -> None:
    here, there = on("a"), on("b")
    with WorkerPresence(here) as me, WorkerPresence(there) as other:
        mine, others = (LeaseManager(shared, worker.name, []) for shared, worker in ((here, me), (there, other)))
        row = trial(here.path)
        lease = mine.acquire(row, None)
        assert lease is not None
        assert others.acquire(row, None) is None
        assert others.read_newest() == {row.path.name: lease}
        mine.release(lease)
        again = others.acquire(row, others.read_newest()[row.path.name])
        assert again is not None
        assert (again.worker, again.number) == (other.name, 2)


def test_a_change_reaches_other_machines_without_models(
    on: Callable[[str], ObjectStorageFolder], tmp_path: Path
) -> None:
    here, there = on("a"), on("b")
    path, model = here.path / "grpo-seed0-11111111", Path("policy") / "model.safetensors"
    with here.edit_trial_folder(path):
        (path / "policy").mkdir(parents=True)
        (path / model).write_text("weights")
        (path / "status.json").write_text("1")
    there.refresh()
    copy = there.path / path.name
    assert [file.name for file in copy.iterdir()] == ["status.json"]
    with there.edit_trial_folder(copy, with_models=True):
        assert (copy / model).read_text() == "weights"
        copy.rename(tmp_path / "aside")
    assert (tmp_path / "aside" / model).exists()
    here.refresh()
    assert not (path / "status.json").exists()


def test_a_trial_that_has_continued_here_alone_is_not_overwritten(on: Callable[[str], ObjectStorageFolder]) -> None:
    here = on("a")
    path = here.path / "grpo-seed0-11111111"
    with here.edit_trial_folder(path):
        path.mkdir(parents=True)
        (path / "status.json").write_text("1")
    on("a").download_records()
    later = time.time() + 60
    os.utime(path / "status.json", (later, later))
    with pytest.raises(ConfigError, match=r"grpo-seed0-11111111 is newer than in file://.*: choose another --runs-dir"):
        on("a").download_records()


def test_a_sweep_is_shown_and_stopped_from_any_machine(
    tmp_path: Path, minrl: Minrl, write_spec: Callable[..., Path], recorded_here: Path
) -> None:
    storage = ("--storage", f"file://{tmp_path}/storage")
    elsewhere = (*storage, "--runs-dir", "elsewhere")
    code, printed = minrl("sweep", str(write_spec()), "--offline")
    assert code == 0, printed
    SyncedFolder(Bucket(storage[1]), "small", recorded_here / "small").push()
    for watch in ((), ("--watch",)):
        code, printed = minrl("status", "small", *watch, *elsewhere)
        assert (code, "small: 2 done" in printed) == (0, True), printed
    with WorkerPresence(ObjectStorageFolder(recorded_here / "small", Bucket(storage[1]))):
        code, printed = minrl("sweep", str(write_spec()), "--offline", *elsewhere)
        assert (code, "follows submission 2" in printed) == (0, True), printed
        assert minrl("stop", "small", *elsewhere) == (
            0,
            "1 worker ends after its current step: run `minrl work` again to resume\n",
        )
    for command in ("status", "stop"):
        code, printed = minrl(command, "smal", *elsewhere)
        assert (code, "no sweep 'smal' in file://" in printed) == (2, True), printed
