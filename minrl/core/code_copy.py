"""Lets a process read and import a copy of the user's code instead of the files, which may have changed since.

The Python processes that it starts import the same copy (`minrl.core.copy_importer`).

The copy replaces the content of files, and not their place, because users' code reads and writes next to itself. So
read custom code only through this module.
"""

import ast
import marshal
import os
import socket
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from minrl.core.copy_importer import (
    ACCESSES_FILE,
    COPY_FILE,
    COPY_VARIABLE,
    SITE_FOLDER,
    CopyImporter,
    add_child_variables,
    install_alias_finder,
    make_alias,
)
from minrl.core.copy_importer import normalize_code_path as normalize_code_path
from minrl.core.files import read_bytes
from minrl.core.locks import acquire_file_lock, is_locked
from minrl.core.process_pools import renew_process_pools, use_new_process_pools

CodeCopy = Mapping[str, bytes]  # the content of each file, by its `normalize_code_path`

_MARSHAL_VERSION = 4  # which Python 3.8 reads

_active_copy: CodeCopy = {}
_shared_folders: list[Path] = []  # of the copies that this process shares


class ChildAccess(NamedTuple):
    """A file that custom code has used in another process.

    kind: "read", "write" or "database". stamp: its time, size and inode then; None if it was missing or written.
    """

    kind: str
    path: str
    stamp: tuple[int, int, int] | None


def get_active_copy() -> CodeCopy:
    return _active_copy


def find_copied_source(file: str | Path) -> bytes | None:
    """The file's content in the active copy; None if it is not there."""
    if not _active_copy or "\0" in str(file):
        return None
    return _active_copy.get(normalize_code_path(file))


def read_source(file: Path) -> bytes:
    """The file's content, from the active copy if it is there."""
    copied = find_copied_source(file)
    return file.read_bytes() if copied is None else copied


def source_exists(file: str | Path) -> bool:
    return find_copied_source(file) is not None or os.path.isfile(file)


def differs_from_file(content: bytes, file: str | Path) -> bool:
    """Whether the file on the disk has another content, or is gone."""
    return not os.path.isfile(file) or read_bytes(Path(file)) != content


@contextmanager
def read_from_copy(code: CodeCopy) -> Iterator[None]:
    """Makes `code` the active copy within the block. This alone runs none of it."""
    global _active_copy
    previous = _active_copy
    _active_copy = code
    try:
        yield
    finally:
        _active_copy = previous


@contextmanager
def import_from_copy(code: CodeCopy) -> Iterator[None]:
    """Like `read_from_copy`, and new imports also come from `code`, here and in the processes that the block starts."""
    if not code:
        with read_from_copy(code):
            yield
        return
    with share_copy_with_children(code) as folder, read_from_copy(code), use_new_process_pools():
        importer = CopyImporter(code, str(folder), os.getpid())
        importer.install()
        try:
            yield
        finally:
            importer.uninstall()


@contextmanager
def share_copy_with_children(code: CodeCopy) -> Iterator[Path]:
    """Makes Python processes that start within the block import `code`. Yields its private folder."""
    prefix, pid = f".minrl-code-{socket.gethostname()}-", os.getpid()
    for file in Path(tempfile.gettempdir()).glob(f"{prefix}*/{COPY_FILE}"):  # of processes that were killed
        with suppress(OSError):  # another process has just removed it
            if file.stat().st_uid == os.getuid() and file.stat().st_size and is_locked(file, pid) is False:
                _remove_shared_folder(file.parent)
    folder = Path(tempfile.mkdtemp(prefix=prefix))
    previous = {name: os.environ.get(name) for name in ("PYTHONPATH", COPY_VARIABLE)}
    _shared_folders.append(folder)
    try:
        with open(folder / COPY_FILE, "wb") as stream:
            acquire_file_lock(stream.fileno(), wait=True)
            stream.write(marshal.dumps(dict(code), _MARSHAL_VERSION))
            stream.flush()
            add_child_variables(os.environ, str(folder))
            yield folder
    finally:
        _shared_folders.remove(folder)
        for name, value in previous.items():
            os.environ.pop(name, None)
            os.environ.update({} if value is None else {name: value})
        if os.getpid() == pid:  # and not in a fork
            with suppress(OSError):  # a child is still writing, or another process is removing it
                _remove_shared_folder(folder)


def _remove_shared_folder(folder: Path) -> None:
    for file in folder.iterdir():
        file.unlink()
    folder.rmdir()


def take_child_accesses() -> list[ChildAccess]:
    """The files that copied code has used in other processes since the last call, in their order."""
    lines: list[bytes] = []
    for folder in _shared_folders:
        with suppress(FileNotFoundError):
            lines += (folder / ACCESSES_FILE).replace(folder / "taken").read_bytes().splitlines(keepends=True)
    return [ChildAccess(*ast.literal_eval(line.decode())) for line in dict.fromkeys(lines) if line.endswith(b"\n")]


def share_alias(file: Path) -> str:
    """A module name for a file whose own name is taken. This process and its children can import it from now on.

    The file's folder must be on Python's path.
    """
    install_alias_finder()
    if SITE_FOLDER not in os.environ.get("PYTHONPATH", "").split(os.pathsep):
        add_child_variables(os.environ, None)
        renew_process_pools()
    return make_alias(str(file))
