"""Writes files and folders atomically, and JSON objects in them.

Some JSON files have a checksum, because disks can return other bytes than were written.
"""

import errno
import itertools
import json
import os
import re
import shutil
import socket
import zlib
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from keyword import iskeyword
from pathlib import Path
from typing import Any

from minrl.core.errors import ConfigError, make_damaged_error

RUNS_FORMAT_VERSION = 5  # version of the runs folder; raise it if earlier releases would misread what this one writes
CHECKSUM_KEY = "crc32"  # the last entry of an object with a checksum

MAX_STALE_RETRIES = 5  # attempts; a file is replaced at most a few times a second

TEMPORARY_NAME = re.compile(r"\..+\.(\d+)\.tmp")  # of a file or folder that is being written; the group is a process id
_INVALID_IN_URI = re.compile(r"[\x00-\x1f\x7f\ud800-\udfff]")


def parse_user_path(text: str | Path, name: str) -> Path:
    """The path that a user wrote, with ``~`` expanded; it need not exist.

    Raises `ConfigError` for an impossible path: an unknown user's home, a name that is too long, a folder without
    access. `name` is the option or setting, as in "--out" or "model.path".
    """
    try:
        path = Path(text).expanduser()
        with suppress(FileNotFoundError, NotADirectoryError, ValueError):
            path.stat()  # `exists` hides all errors
    except (OSError, RuntimeError, ValueError) as error:
        reason = getattr(error, "strerror", None) or str(error).rstrip(".")
        raise ConfigError(f"{name}={str(text)[:80]} is no path: {reason}") from error
    return path


def path_from_bytes(name: bytes) -> Path:
    return Path(os.fsdecode(name))


def default_runs_directory() -> str:
    """MINRL_RUNS_DIR, or else ``runs``."""
    return os.environ.get("MINRL_RUNS_DIR") or "runs"


def parse_runs_dir(text: str | Path) -> Path:
    """The folder in ``--runs-dir`` or MINRL_RUNS_DIR, for all commands.

    Raises `ConfigError` like `parse_user_path`, and for a path that cannot be part of the address of MLflow's store.
    """
    path = parse_user_path(text, "--runs-dir")
    invalid = _INVALID_IN_URI.search(str(path.absolute()))
    if invalid is not None:
        raise ConfigError(
            f"--runs-dir={str(path)!r}: MLflow's store cannot be in a folder with {invalid[0]!r} in its name: choose "
            "another place"
        )
    return path


def parse_output_path(text: str | Path) -> Path:
    """The path in ``--out``, for all commands."""
    return parse_user_path(text, "--out")


def is_module_name(text: str) -> bool:
    """Whether Python could import a module of this name, like ``parity`` or ``lab.tasks``. File paths are not names."""
    return all(part.isidentifier() and not iskeyword(part) for part in text.split("."))


def cache_folder() -> Path | None:
    """The user's folder for caches, which may not exist yet; None for a user without a home folder."""
    xdg_cache = Path(os.environ.get("XDG_CACHE_HOME", ""))
    try:
        return (xdg_cache if xdg_cache.is_absolute() else Path.home() / ".cache") / "minrl"
    except RuntimeError:
        return None


def write_json(path: Path, content: Mapping[str, Any]) -> None:
    write_atomically(path, _format_json(content))


def _format_json(content: Mapping[str, Any]) -> bytes:
    return (json.dumps(content, indent=1, allow_nan=False) + "\n").encode()


def read_bytes(path: Path) -> bytes:
    """The content of a file that a process of another machine may replace.

    On NFS, reading a file that was replaced after it was opened raises ESTALE. It is then opened again.
    """
    for _ in range(MAX_STALE_RETRIES):
        try:
            return path.read_bytes()
        except OSError as error:
            if error.errno != errno.ESTALE:
                raise
    return path.read_bytes()


def read_json(path: Path) -> dict[str, Any]:
    content = json.loads(read_bytes(path))
    if not isinstance(content, dict):
        raise ValueError(f"{path} does not hold a JSON object")
    return content


def write_checksummed_json(path: Path, content: Mapping[str, Any]) -> None:
    """Like `write_json`, with a checksum for `read_checksummed_json`."""
    write_atomically(path, format_checksummed_json(content))


def format_checksummed_json(content: Mapping[str, Any]) -> bytes:
    return _format_json({**content, CHECKSUM_KEY: _checksum(content)})


def read_checksummed_json(path: Path) -> dict[str, Any]:
    """The object that `write_checksummed_json` wrote. Raises `DamagedError`, with the path, if the file has changed.

    Earlier versions wrote no checksum, and their objects are accepted. Raises `ConfigError` for an object in the format
    of a newer release.
    """
    try:
        content = read_json(path)
    except ValueError as error:  # includes UnicodeDecodeError
        raise make_damaged_error(path, "it is empty" if path.stat().st_size == 0 else "it is no JSON object") from error
    if CHECKSUM_KEY in content and content.pop(CHECKSUM_KEY) != _checksum(content):
        raise make_damaged_error(path, "its checksum does not match")
    if isinstance(version := content.get("format"), int) and version > RUNS_FORMAT_VERSION:
        raise ConfigError(f"{path} was written by a newer release of minrl: upgrade minrl to use this folder")
    return content


def _checksum(content: Mapping[str, Any]) -> int:
    return zlib.crc32(json.dumps(content).encode())


def write_atomically(path: Path, content: str | bytes) -> None:
    """Writes a file so that readers see the old content or the new one.

    A crash leaves at most a hidden temporary file.
    """
    with atomic_path(path) as temporary:
        temporary.write_bytes(content.encode() if isinstance(content, str) else content)


def find_free_path(path: Path) -> Path:
    """`path`, or if that exists, the first free one of NAME-2, NAME-3 and so on."""
    numbered = (path.with_name(f"{path.name}-{number}") for number in itertools.count(2))
    return next(free for free in itertools.chain([path], numbered) if not os.path.lexists(free))


def reset_file_permissions(folder: Path) -> None:
    """Gives the files in `folder` the permissions of a new file there.

    safetensors 0.8 and later writes files that only their owner can read.
    """
    # Needed until tests/upstream/test_safetensors.py::test_file_permissions fails.
    probe = folder / f".permissions.{os.getpid()}"
    try:
        probe.touch()
        mode = probe.stat().st_mode & 0o777
    finally:
        probe.unlink(missing_ok=True)
    for path in folder.rglob("*"):
        if path.is_file() and not path.is_symlink():
            path.chmod(mode)


@contextmanager
def translate_disk_errors(folder: Path) -> Iterator[None]:
    """Raises `OSError` if the disk is full while the block writes a model. safetensors and tokenizers do not."""
    try:
        yield
    except Exception as error:
        match = re.search(r"\(os error (\d+)\)", str(error))  # Rust's messages end like this
        if match is None:
            raise
        raise OSError(int(match[1]), os.strerror(int(match[1])), str(folder)) from error


def get_temporary_path(path: Path) -> Path:
    """The temporary name of this process for `path`. Processes in containers on several hosts often have equal ids."""
    return path.with_name(f".{path.name}.{socket.gethostname()}.{os.getpid()}.tmp")


@contextmanager
def scratch_folder(parent: Path) -> Iterator[Path]:
    """A hidden folder in `parent` while the block runs.

    Unlike those of `tempfile`, it has the umask's permissions. So a colleague can remove it after a kill.
    """
    folder = get_temporary_path(parent / "scratch")
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    try:
        yield folder
    finally:
        shutil.rmtree(folder, ignore_errors=True)


@contextmanager
def atomic_path(path: Path, replace: bool = True) -> Iterator[Path]:
    """A temporary path next to `path` to write to.

    If the block raises no error, the file then becomes `path`, durably. Without `replace`, raises `FileExistsError` if
    `path` exists by then, so that only one of several writers succeeds.
    """
    path.parent.mkdir(parents=True, exist_ok=True)
    temporary = get_temporary_path(path)
    try:
        yield temporary
        with open(temporary, "r+b") as file:  # Windows syncs only files that are open for writing
            os.fsync(file.fileno())
        if replace:
            os.replace(temporary, path)
        else:
            _link_exclusively(temporary, path)
    finally:
        temporary.unlink(missing_ok=True)


def _link_exclusively(temporary: Path, path: Path) -> None:
    try:
        os.link(temporary, path)
    except FileExistsError:
        raise
    except OSError:  # the file system has no hard links
        path.touch(exist_ok=False)
        os.replace(temporary, path)


def link_or_copy(source: str | Path, target: str | Path) -> None:
    """A hard link if possible. That is safe because minrl never changes a file in place, and only replaces it."""
    try:
        os.link(source, target)
    except OSError:  # the file system does not support links, or the target is on another one
        shutil.copy2(source, target)


@contextmanager
def atomic_folder(path: Path) -> Iterator[Path]:
    """A temporary folder next to `path` to fill. If the block raises no error, it then becomes `path`, durably.

    An empty folder at `path` is replaced. One with files in it raises `OSError`, unless the caller removes it first.
    """
    temporary = get_temporary_path(path)
    shutil.rmtree(temporary, ignore_errors=True)
    try:
        temporary.mkdir(parents=True)
        yield temporary
        for file in filter(Path.is_file, temporary.rglob("*")):
            with open(file, "rb") as content:  # a linked file may be read-only
                os.fsync(content.fileno())
        os.replace(temporary, path)
    finally:
        shutil.rmtree(temporary, ignore_errors=True)
