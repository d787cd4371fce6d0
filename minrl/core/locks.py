"""Locks on files, which end with the process that holds them. Some network file systems have none, or local ones.

A process that writes a folder locks its file `alive`, and is alive while it holds that lock. So a copy of a folder has
no live owner. Where no lock can be seen, as from another machine, a process counts as dead after three minutes without
a heartbeat.
"""

import errno
import hashlib
import os
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import IO

try:
    import fcntl
except ImportError:  # on Windows, where minrl only reads results
    HAS_LOCKS = False
else:
    HAS_LOCKS = True

# Lustre with noflock, NFS without lockd.
_UNSUPPORTED_ERRNOS = (errno.ENOLCK, errno.ENOTSUP, errno.ENOSYS, errno.EINVAL)
PROBE_S = 1.0  # `is_locked` shares a lock for microseconds, but its process may be descheduled meanwhile
MOUNTS = Path("/proc/self/mountinfo")
# Mount options with which `flock` succeeds, but other machines do not see the lock (Lustre, GFS2, NFS, SMB).
_LOCAL_LOCK_OPTIONS = ("localflock", "localflocks", "nolock", "local_lock=all", "local_lock=flock", "nobrl")


def acquire_file_lock(file: int | IO[str], wait: bool, shared: bool = False) -> bool:
    """Locks an open file for this process. Returns False if the file system has no locks.

    shared: only excludes processes that do not share the lock.

    Raises `BlockingIOError` if another process holds the lock, unless it should `wait`.
    """
    if not HAS_LOCKS:
        return False
    try:
        fcntl.flock(file, (fcntl.LOCK_SH if shared else fcntl.LOCK_EX) | (0 if wait else fcntl.LOCK_NB))
    except OSError as error:
        if error.errno in _UNSUPPORTED_ERRNOS:
            return False
        raise
    return True


def find_local_lock_option(folder: Path) -> str | None:
    """The mount option that limits locks in `folder` to one machine; None if there is none, or outside Linux."""
    device = folder.stat().st_dev
    try:
        mounts = [line.split() for line in MOUNTS.read_text(errors="replace").splitlines()]
    except OSError:
        return None
    # The third field is the device, and the last one has the options of the file system.
    mount_options = (
        fields[-1].split(",") for fields in mounts if fields[2] == f"{os.major(device)}:{os.minor(device)}"
    )
    return next((option for options in mount_options for option in options if option in _LOCAL_LOCK_OPTIONS), None)


@contextmanager
def hold_file_lock(path: Path, wait: bool = True, shared: bool = False) -> Iterator[IO[str]]:
    """Holds the lock on `path` during the block, and yields the open file. Raises the errors of `acquire_file_lock`.

    Creates the file and its folder if necessary. If the file system has no locks, this excludes only processes of the
    same user on the same machine. On Windows it excludes none.
    """
    path.parent.mkdir(parents=True, exist_ok=True)
    with open(path, "a+") as file:  # over NFS, a shared lock needs a file that can be read
        if acquire_file_lock(file, wait, shared) or not HAS_LOCKS:
            yield file
            return
        with open(_local_lock_path(path), "w") as substitute:
            acquire_file_lock(substitute, wait, shared)
            yield file


@contextmanager
def own_file(path: Path) -> Iterator[IO[str]]:
    """`hold_file_lock` without waiting, for a file whose owner other processes look for with `is_locked`."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with open(path, "a+") as file, ExitStack() as stack:
        has_lock = acquire_despite_probes(file)
        if not has_lock:
            stack.enter_context(hold_file_lock(path, wait=False))
        with show_ownership(path, has_lock):
            yield file


def acquire_despite_probes(file: int | IO[str]) -> bool:
    """`acquire_file_lock` without waiting for an owner. It waits only for other processes that call `is_locked`."""
    deadline = time.monotonic() + PROBE_S
    while True:
        try:
            return acquire_file_lock(file, wait=False)
        except BlockingIOError:
            acquire_file_lock(file, wait=False, shared=True)  # raises if the lock has an owner
            fcntl.flock(file, fcntl.LOCK_UN)
            if time.monotonic() > deadline:
                raise
            time.sleep(0.005)


@contextmanager
def show_ownership(path: Path, has_lock: bool) -> Iterator[None]:
    """Lets `is_locked` see this process as the owner of `path`, also if that file system has given it no lock."""
    if has_lock or not HAS_LOCKS:
        yield
        return
    substitute = _local_lock_path(path, os.getpid())
    with hold_file_lock(substitute):
        try:
            yield
        finally:
            substitute.unlink(missing_ok=True)


def is_locked(path: Path, owner_pid: int) -> bool | None:
    """Whether a process on this machine owns the file. None if that cannot be seen from here.

    The lock belongs to the file and not to its content, so a copy has no owner. Unlike a process id, it is not reused,
    and no clock affects it. `owner_pid` only names the substitute of `show_ownership`.
    """
    try:
        with open(path) as file:
            if acquire_file_lock(file, wait=False, shared=True):
                return False
        if HAS_LOCKS:
            with open(_local_lock_path(path, owner_pid)) as substitute:
                acquire_file_lock(substitute, wait=False, shared=True)
                return False
    except BlockingIOError:
        return True
    except FileNotFoundError, PermissionError:
        pass
    return None


def _local_lock_path(path: Path, owner_pid: int | None = None) -> Path:
    """The file on a local disk whose lock replaces that of `path`."""
    folder = Path(tempfile.gettempdir(), f"minrl-locks-{os.getuid()}")
    folder.mkdir(mode=0o700, exist_ok=True)
    name = hashlib.sha256(bytes(path.resolve())).hexdigest()[:32]
    return folder / (name if owner_pid is None else f"{name}-{owner_pid}")
