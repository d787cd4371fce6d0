"""Locks on files, which end with the process that holds them. Some network file systems have none, or local ones."""

from __future__ import annotations

import errno
import hashlib
import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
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


def _local_lock_path(path: Path) -> Path:
    """The file on a local disk whose lock replaces that of `path`."""
    folder = Path(tempfile.gettempdir(), f"minrl-locks-{os.getuid()}")
    folder.mkdir(mode=0o700, exist_ok=True)
    return folder / hashlib.sha256(bytes(path.resolve())).hexdigest()[:32]
