"""Locks, on a file system that has them and on one that has none, such as Lustre mounted with ``noflock``."""

import errno
import fcntl
import os
import subprocess
import sys
import tempfile
from contextlib import nullcontext
from pathlib import Path
from threading import Timer
from typing import IO

import pytest

from minrl.core import locks
from minrl.core.errors import ConfigError
from minrl.core.locks import acquire_file_lock, find_local_lock_option, hold_file_lock, is_locked, own_file
from minrl.core.processes import child_process
from minrl.records.cached_folders import ensure_cached_folder
from minrl.records.directory import TrialRecord
from minrl.records.owner import is_owner_alive, lock_trial_dir
from minrl.sweeps.running.central_mirror import lock_sqlite_store
from minrl.sweeps.running.locks import SweepRunningError, lock_sweep, lock_sweep_shared, read_lock_holder


@pytest.fixture(params=["flock", "noflock"])
def shared(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A folder with locks, and one in which `flock` fails as on Lustre. Other folders of the machine have locks."""
    folder, here = tmp_path / "shared", tmp_path / "tmp"
    folder.mkdir()
    here.mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(here))
    if request.param == "noflock":
        flock = fcntl.flock

        def of_lustre(file: int | IO[str], operation: int) -> None:
            number = file if isinstance(file, int) else file.fileno()
            if Path(os.readlink(f"/proc/self/fd/{number}")).is_relative_to(folder):
                raise OSError(errno.ENOSYS, os.strerror(errno.ENOSYS))
            flock(number, operation)

        monkeypatch.setattr(fcntl, "flock", of_lustre)
    return folder


def test_a_lock_excludes_others_until_the_block_ends(shared: Path) -> None:
    with hold_file_lock(shared / "new" / "lock"):
        with pytest.raises(BlockingIOError), hold_file_lock(shared / "new" / "lock", wait=False):
            pass
        with hold_file_lock(shared / "other", wait=False):
            pass
    with hold_file_lock(shared / "new" / "lock", wait=False) as file:
        assert Path(file.name) == shared / "new" / "lock"


def test_a_file_system_without_locks_is_reported(shared: Path, request: pytest.FixtureRequest) -> None:
    with open(shared / "lock", "w") as file:
        assert acquire_file_lock(file, wait=True) == ("noflock" not in request.node.name)


def test_a_sweep_is_submitted_once_at_a_time(shared: Path) -> None:
    with lock_sweep(shared / "sweep"):
        assert (shared / "sweep" / ".lock").read_text().split()[0] == str(os.getpid())
        with pytest.raises(SweepRunningError), lock_sweep(shared / "sweep"):
            pass
    with lock_sweep(shared / "sweep"):
        pass


def test_workers_share_a_sweep_but_not_with_a_driver(shared: Path) -> None:
    sweep, cannot_join = shared / "sweep", pytest.raises(SweepRunningError, match="which workers cannot join")
    with lock_sweep_shared(sweep), lock_sweep_shared(sweep), pytest.raises(SweepRunningError), lock_sweep(sweep):
        pass
    with lock_sweep(sweep), cannot_join, lock_sweep_shared(sweep):
        pass


OWNER = """
import errno, fcntl, os, socket, sys, tempfile, time
from pathlib import Path
from minrl.sweeps.running.locks import lock_sweep
from minrl.records.directory import LifecycleState, TrialRecord, TrialStatus
from minrl.records.owner import lock_trial_dir

folder, tempfile.tempdir, flock = Path(sys.argv[1]), sys.argv[2], fcntl.flock
def of_lustre(file, operation):
    if Path(os.readlink(f"/proc/self/fd/{file if isinstance(file, int) else file.fileno()}")).is_relative_to(folder):
        raise OSError(errno.ENOSYS, "no locks")
    flock(file, operation)
if "noflock" in sys.argv[3]:
    fcntl.flock = of_lustre
with lock_sweep(folder), lock_trial_dir(folder / "trial"):
    status = TrialStatus(LifecycleState.running, 1, 9, time.time(), time.time(), os.getpid(), socket.gethostname())
    TrialRecord(folder / "trial").write_status(status)
    print(flush=True)
    time.sleep(60)
"""


def test_an_owner_is_alive_until_it_is_killed(shared: Path, request: pytest.FixtureRequest) -> None:
    command = [sys.executable, "-c", OWNER, str(shared), tempfile.gettempdir(), request.node.name]
    with child_process(command, stdout=subprocess.PIPE) as owner:
        owner.stdout.readline()
        status = TrialRecord(shared / "trial").status()
        assert is_owner_alive(status, shared / "trial")
        assert read_lock_holder(shared)[0] == str(owner.pid)
        with pytest.raises(ConfigError, match="is being run by process"), lock_trial_dir(shared / "trial"):
            pass
        owner.kill()
        os.waitid(os.P_PID, owner.pid, os.WEXITED | os.WNOWAIT)  # a zombie, which still has its id
        assert not is_owner_alive(status, shared / "trial")
        assert read_lock_holder(shared) == []


def test_a_reader_that_looks_for_the_owner_does_not_block_the_next_one(tmp_path: Path) -> None:
    with open(tmp_path / "lock", "a+") as reader:
        acquire_file_lock(reader, wait=False, shared=True)
        Timer(0.05, reader.close).start()
        with own_file(tmp_path / "lock"):
            assert is_locked(tmp_path / "lock", os.getpid())
            with pytest.raises(BlockingIOError), own_file(tmp_path / "lock"):
                pass
    assert is_locked(tmp_path / "lock", os.getpid()) is False


def test_base_models_and_trials_can_be_locked(shared: Path) -> None:
    made = ensure_cached_folder(shared / "base", "base model", lambda folder: (folder / "x").touch())
    assert (made / "x").exists()
    with lock_trial_dir(shared / "trial"):
        (shared / "trial" / "x").touch()
    assert (shared / "trial" / "x").exists()


@pytest.mark.parametrize(
    ("mount", "option"),
    [
        ("lustre mds@tcp:/fs rw,localflock,lazystatfs", "localflock"),
        ("lustre mds@tcp:/fs rw,flock,lazystatfs", None),
        ("nfs host:/fs rw,vers=3,hard,nolock,local_lock=all", "nolock"),
        ("nfs4 host:/fs rw,vers=4.1,local_lock=flock,addr=host", "local_lock=flock"),
        ("nfs4 host:/fs rw,vers=4.1,local_lock=none,addr=host", None),
        ("nfs host:/fs rw,vers=3,local_lock=posix", None),
        ("cifs //host/fs rw,nobrl", "nobrl"),
    ],
)
def test_workers_do_not_share_sqlite_where_locks_hold_on_one_machine_only(
    mount: str, option: str | None, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    major, minor = os.major(tmp_path.stat().st_dev), os.minor(tmp_path.stat().st_dev)
    (tmp_path / "mounts").write_text(
        f"20 1 {major}:{minor + 1} / /other rw - nfs host:/other rw,local_lock=all\n"
        f"21 1 {major}:{minor} / /shared\\040runs rw,relatime shared:7 - {mount}\n"
    )
    monkeypatch.setattr(locks, "MOUNTS", tmp_path / "mounts")
    assert find_local_lock_option(tmp_path) == option
    with (
        pytest.raises(ConfigError, match=option) if option else nullcontext(),
        lock_sqlite_store(f"sqlite:///{tmp_path}/mlflow.db"),
    ):
        pass
