"""Reports each file that a command's processes open, in any language and on any file system.

The guard loads this file by its path, so it imports only the standard library. A seccomp filter pauses each call that
opens, runs or renames a file, until a thread of the guard has noted its path (`man 2 seccomp_unotify`). This needs
Linux 5.5, and no privileges. In return, the processes cannot gain privileges, as with `sudo`.

The report has a line of JSON for each `FileEvent` of `trainer.recording.used_files`.
"""

import ctypes
import fcntl
import json
import os
import re
import select
import signal
import socket
import stat
import struct
import threading
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple


class _Architecture(NamedTuple):
    """Its id in seccomp, the number of the call `seccomp`, and the names of the reported calls by their numbers."""

    audit_id: int
    seccomp: int
    calls: dict[int, str]


_ARCHITECTURES = {
    "x86_64": _Architecture(
        0xC000003E,
        317,
        {
            257: "openat",
            2: "open",
            437: "openat2",
            85: "creat",
            59: "execve",
            82: "rename",
            86: "rename",  # link, which also gives a file a new name
            264: "renameat",
            265: "renameat",
            316: "renameat",
        },
    ),
    "aarch64": _Architecture(
        0xC00000B7, 277, {56: "openat", 437: "openat2", 221: "execve", 37: "renameat", 38: "renameat", 276: "renameat"}
    ),
}
_MIN_KERNEL = (5, 5)  # older ones cannot let a paused call continue
_SET_NO_NEW_PRIVS, _SET_MODE_FILTER = 38, 1
_SPEC_ALLOW, _NEW_LISTENER, _WAIT_KILLABLE = 4, 8, 32  # without the first, old kernels slow down the processor
_LOAD, _JUMP_IF_EQUAL, _RETURN, _ALLOW, _NOTIFY = 0x20, 0x15, 0x06, 0x7FFF0000, 0x7FC00000
_RECEIVE, _SEND, _SET_FLAGS, _CONTINUE, _SYNC_WAKE_UP = 0xC0502100, 0xC0182101, 0x40082104, 1, 1
_NOTIFICATION, _RESPONSE = struct.Struct("QIIiIQ6Q"), struct.Struct("QqiI")
_AT_CWD, _MAX_PATH, _CLOSE_ON_EXEC = -100, 4096, 1
_KERNEL_FOLDERS = ("/proc/", "/sys/", "/dev/")
_BYTECODE = re.compile(r"(.*)/__pycache__/([^/.]+)\.[^/]*pyc")
_Event = tuple[str, str, tuple[int, int, int] | None]
_BLIND: _Event = ("blind", "", None)


def has_kernel_support() -> bool:
    system = os.uname()
    version = tuple(map(int, re.findall(r"\d+", system.release)[:2]))
    return system.sysname == "Linux" and system.machine in _ARCHITECTURES and version >= _MIN_KERNEL


def create_report() -> int:
    """The descriptor of a file in memory, which a full disk cannot cut short. Some Pythons lack `os.memfd_create`."""
    libc = ctypes.CDLL(None, use_errno=True)
    if (descriptor := int(libc.memfd_create(b"opened-files", _CLOSE_ON_EXEC))) < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor


def pause_open_calls(channel: socket.socket) -> None:
    """Filters this process and all its descendants, and sends the filter's listener. Sends none if Linux refuses."""
    architecture = _ARCHITECTURES[os.uname().machine]
    count = len(architecture.calls)
    instructions = [
        (_LOAD, 0, 0, 4),
        (_JUMP_IF_EQUAL, 0, count + 1, architecture.audit_id),
        (_LOAD, 0, 0, 0),
        *((_JUMP_IF_EQUAL, count - index, 0, number) for index, number in enumerate(architecture.calls)),
        (_RETURN, 0, 0, _ALLOW),
        (_RETURN, 0, 0, _NOTIFY),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *entry) for entry in instructions))
    program = struct.pack("HP", len(instructions), ctypes.addressof(code))
    libc = ctypes.CDLL(None)
    libc.prctl(_SET_NO_NEW_PRIVS, *map(ctypes.c_ulong, (1, 0, 0, 0)))
    for newer_flag in (_WAIT_KILLABLE, 0):
        arguments = (architecture.seccomp, _SET_MODE_FILTER, _SPEC_ALLOW | _NEW_LISTENER | newer_flag)
        if (listener := libc.syscall(*map(ctypes.c_long, arguments), program)) >= 0:
            # `socket.send_fds` would import a module, and no file opens until the listener has arrived.
            channel.sendmsg([b"\0"], [(socket.SOL_SOCKET, socket.SCM_RIGHTS, struct.pack("i", listener))])
            break
    channel.close()


class OpenCallReporter:
    """Answers the calls that `pause_open_calls` pauses, and writes them to the descriptor `report`."""

    def __init__(self, channel: socket.socket, report: int) -> None:
        self._report = report
        self._calls = _ARCHITECTURES[os.uname().machine].calls
        self._reported: set[_Event] = set()
        self._mounts = os.readlink("/proc/self/ns/mnt")
        with channel:
            listeners = socket.recv_fds(channel, 1, 1)[1]
        if not listeners:
            self._write(_BLIND)
            return
        with suppress(OSError):  # Linux 6.6 can switch between caller and listener on one core, which is faster
            fcntl.ioctl(listeners[0], _SET_FLAGS, _SYNC_WAKE_UP)
        threading.Thread(target=self._answer_calls, args=listeners, daemon=True).start()

    def _answer_calls(self, listener: int) -> None:
        """After an error, the listener closes. All further calls then fail, so that none waits or goes unreported."""
        signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        with open(listener, "rb", buffering=0):
            poller = select.poll()
            poller.register(listener, select.POLLIN)
            while not poller.poll()[0][1] & select.POLLHUP:
                with suppress(FileNotFoundError, InterruptedError):  # a signal has ended the call
                    self._answer_call(listener)

    def _answer_call(self, listener: int) -> None:
        notification = bytearray(_NOTIFICATION.size)
        fcntl.ioctl(listener, _RECEIVE, notification)
        call_id, pid, _, number, _, _, *arguments = _NOTIFICATION.unpack(notification)
        try:
            events = list(self._list_new_events(pid, self._calls[number], arguments))
        except PermissionError:  # the system does not let a process read the memory of its descendants
            events = [] if _BLIND in self._reported else [_BLIND]
            self._reported.add(_BLIND)
        except OSError, OverflowError, struct.error:  # the caller has ended, or its call will fail
            events = []
        for event in events:
            self._write(event)
        fcntl.ioctl(listener, _SEND, _RESPONSE.pack(call_id, 0, 0, _CONTINUE))

    def _list_new_events(self, pid: int, call: str, arguments: list[int]) -> Iterator[_Event]:
        folder, address, flags = _decode_call(pid, call, arguments)
        path = os.fsdecode(_read_memory(pid, address, _MAX_PATH).partition(b"\0")[0])
        if not path.startswith("/"):
            start = os.readlink(f"/proc/{pid}/cwd" if folder == _AT_CWD else f"/proc/{pid}/fd/{folder}")
            path = os.path.join(start, path)
        if flags & os.O_PATH or (path.startswith(_KERNEL_FOLDERS) and not path.startswith("/dev/shm/")):
            return
        if flags & os.O_ACCMODE == os.O_RDONLY and (bytecode := _BYTECODE.fullmatch(path)):
            path = f"{bytecode[1]}/{bytecode[2]}.py"  # Python does not open an unchanged source
        try:
            status = os.stat(path)
        except OSError:
            status = None
        stamp = status and (status.st_mtime_ns, status.st_size, status.st_ino)
        for kind in _list_event_kinds(call, flags, status):
            key = kind, path, stamp if kind in ("read", "run") else None
            if key not in self._reported and not _is_git(pid):
                is_in_container = os.readlink(f"/proc/{pid}/ns/mnt") != self._mounts
                self._reported.add(key)
                yield _BLIND if is_in_container else (kind, path, stamp)

    def _write(self, event: _Event) -> None:
        os.write(self._report, json.dumps(event).encode() + b"\n")


def _decode_call(pid: int, call: str, arguments: list[int]) -> tuple[int, int, int]:
    """The descriptor of the folder in which the path starts, the path's address, and the flags of `open`."""
    first, second, third, fourth = arguments[:4]
    creates = os.O_WRONLY | os.O_CREAT | os.O_TRUNC
    if call == "openat2":
        third = struct.unpack("Q", _read_memory(pid, third, 8))[0]
    folder, address, flags = {
        "openat": (first, second, third),
        "openat2": (first, second, third),
        "open": (_AT_CWD, first, second),
        "creat": (_AT_CWD, first, creates),
        "execve": (_AT_CWD, first, os.O_RDONLY),
        "rename": (_AT_CWD, second, creates),
        "renameat": (third, fourth, creates),
    }[call]
    return ctypes.c_int(folder).value, address, flags


def _list_event_kinds(call: str, flags: int, status: os.stat_result | None) -> Iterator[str]:
    """status: of the path before the call; None if nothing is there."""
    if call.startswith("rename"):
        yield "move"
    elif status is None:
        yield from ["write"] if flags & os.O_CREAT else []
    elif stat.S_ISDIR(status.st_mode):
        yield "list"
    elif not stat.S_ISREG(status.st_mode) or flags & os.O_EXCL:
        return
    elif flags & os.O_TRUNC:
        yield "write"
    else:
        yield from ["run" if call == "execve" else "read"] if flags & os.O_ACCMODE != os.O_WRONLY else []
        yield from ["update"] if flags & os.O_ACCMODE != os.O_RDONLY else []


def _read_memory(pid: int, address: int, size: int) -> bytes:
    """Returns less if the mapped memory ends earlier."""
    descriptor = os.open(f"/proc/{pid}/mem", os.O_RDONLY)
    try:
        return os.pread(descriptor, size, address)
    finally:
        os.close(descriptor)


def _is_git(pid: int) -> bool:
    """Trackers such as W&B run `git diff`, which reads all edited files, also notes."""
    return os.path.basename(os.readlink(f"/proc/{pid}/exe")) == "git"
