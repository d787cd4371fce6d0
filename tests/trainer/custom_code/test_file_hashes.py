"""A hash of a file is kept only where nothing can have changed it since, and believed only then."""

import hashlib
import json
import logging
import os
import subprocess
import sys
from pathlib import Path

import pytest

from minrl.core import file_hashes
from minrl.core.errors import ConfigError
from minrl.core.file_hashes import file_hash, hash_files, list_files_recursively

BIG = b"x" * file_hashes.MIN_CACHED_BYTES
OTHER = b"y" * file_hashes.MIN_CACHED_BYTES


@pytest.fixture(autouse=True)
def kept(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Where hashes are kept, in a cache of the test's own."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return tmp_path / "cache" / "minrl" / "hashes.json"


@pytest.fixture
def old(monkeypatch: pytest.MonkeyPatch) -> None:
    """Every file is old enough to be kept: a test has no two seconds for each to grow so."""
    monkeypatch.setattr(file_hashes, "MIN_CACHED_AGE_NS", 0)


def sha256(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()


def written(path: Path, content: bytes) -> Path:
    path.write_bytes(content)
    return path


def forged(kept: Path) -> str:
    """A hash that stands in the cache alone: an answer with it was not read from the file."""
    entries = json.loads(kept.read_text())
    kept.write_text(json.dumps({path: [*entry[:-1], "f" * 64] for path, entry in entries.items()}))
    return "f" * 64


def test_a_large_file_is_read_once(tmp_path: Path, kept: Path, old: None) -> None:
    file = written(tmp_path / "weights", BIG)
    assert file_hash(file) == sha256(BIG)
    assert forged(kept) == file_hash(file)


def test_a_small_file_is_always_read(tmp_path: Path, kept: Path, old: None) -> None:
    assert file_hash(written(tmp_path / "config.json", b"{}")) == sha256(b"{}")
    assert not kept.exists()


def test_hash_of_a_new_file_is_not_cached(tmp_path: Path, kept: Path) -> None:
    """It may change again within a tick of the clock, and look as it did."""
    assert file_hash(written(tmp_path / "weights", BIG)) == sha256(BIG)
    assert not kept.exists()


@pytest.mark.parametrize("how", ["in place", "replaced", "times put back", "longer"])
def test_a_file_that_has_changed_is_read_again(how: str, tmp_path: Path, kept: Path, old: None) -> None:
    file = written(tmp_path / "weights", BIG)
    before = file.stat()
    file_hash(file)
    forged(kept)
    content = OTHER + b"y" if how == "longer" else OTHER
    if how == "replaced":
        os.replace(written(tmp_path / "new", content), file)
    else:
        file.write_bytes(content)
    if how in ("times put back", "replaced"):
        os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))
    assert file_hash(file) == sha256(content)


def test_one_file_under_two_names_is_read_once(tmp_path: Path, kept: Path, old: None) -> None:
    """As in the hub's cache, where each snapshot's files are links to the same blobs."""
    file = written(tmp_path / "blob", BIG)
    (tmp_path / "link").symlink_to(file)
    file_hash(file)
    assert forged(kept) == file_hash(tmp_path / "link")


@pytest.mark.parametrize(
    "damage", ["", "{", "[]", "3", '{"PATH": 3}', '{"PATH": []}', '{"PATH": [1, "abc"]}', "\udcff"]
)
def test_damaged_cache_is_ignored(damage: str, tmp_path: Path, kept: Path, old: None) -> None:
    file = written(tmp_path / "weights", BIG)
    kept.parent.mkdir(parents=True)
    kept.write_bytes(damage.replace("PATH", str(file)).encode(errors="surrogateescape"))
    assert file_hash(file) == sha256(BIG)
    assert forged(kept) == file_hash(file)


def test_files_are_always_read_without_a_cache_folder(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, old: None
) -> None:
    file = written(tmp_path / "weights", BIG)
    for place in ("/proc/nobody", str(file)):
        monkeypatch.setenv("XDG_CACHE_HOME", place)
        assert file_hash(file) == sha256(BIG)


def test_cache_size_is_limited(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kept: Path, old: None) -> None:
    monkeypatch.setattr(file_hashes, "MAX_CACHE_ENTRIES", 2)
    files = [written(tmp_path / name, BIG) for name in "abc"]
    for file in files:
        file_hash(file)
    assert list(json.loads(kept.read_text())) == [str(file) for file in files[1:]]


@pytest.mark.long
def test_concurrent_writers_leave_an_intact_cache(tmp_path: Path, kept: Path) -> None:
    for name in "abcdefgh":
        written(tmp_path / name, BIG)
    code = (
        "import sys; from pathlib import Path; from minrl.core import file_hashes\n"
        "file_hashes.MIN_CACHED_AGE_NS = 0\n"
        "for _ in range(3):\n    print(*file_hashes.hash_files({n: Path(n) for n in 'abcdefgh'}).values())\n"
        "    file_hashes._hash_cache_path().unlink(missing_ok=True)"
    )
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    started = [
        subprocess.Popen([sys.executable, "-c", code], cwd=tmp_path, env=environment, stdout=subprocess.PIPE, text=True)
        for _ in range(3)
    ]
    for process in started:
        answer, _ = process.communicate()
        assert process.returncode == 0
        assert set(answer.split()) == {sha256(BIG)}
    assert [file.name for file in kept.parent.iterdir() if file.name != kept.name] == []


def test_only_large_reads_are_logged(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, old: None
) -> None:
    files = {name: written(tmp_path / name, BIG) for name in ("one", "two")}
    monkeypatch.setattr(file_hashes, "MIN_LOGGED_BYTES", 2 * file_hashes.MIN_CACHED_BYTES)
    with caplog.at_level(logging.WARNING):
        hash_files({"one": files["one"]})
        assert caplog.messages == []
        hash_files({"two": files["two"], "three": written(tmp_path / "three", BIG)})
        assert caplog.messages == [
            f"reading 0.0 GB in {tmp_path}, for their checksums; this happens once, until they change"
        ]
        hash_files(files)
    assert len(caplog.messages) == 1


def test_symlinks_are_followed_without_loops(tmp_path: Path) -> None:
    folder = tmp_path / "folder"
    (folder / "sub").mkdir(parents=True)
    written(folder / "sub" / "a", b"a")
    written(folder / ".hidden", b"")
    written(tmp_path / "elsewhere", b"b")
    (folder / "b").symlink_to(tmp_path / "elsewhere")
    (folder / "twice").symlink_to(folder / "sub")
    (folder / "sub" / "round").symlink_to(folder)
    (folder / "gone").symlink_to(tmp_path / "nowhere")
    os.mkfifo(folder / "pipe")  # to open it would wait for ever
    assert list(list_files_recursively(folder)) == ["b", "sub/a", "twice/a"]
    assert list(list_files_recursively(folder, ("sub", "twice"))) == [".hidden", "b"]


def test_unreadable_path_gives_a_one_line_error(tmp_path: Path) -> None:
    (tmp_path / "weights").symlink_to("/proc/self/mem")  # even root cannot read its first byte
    with pytest.raises(ConfigError, match=r"weights cannot be read \(Input/output error\)"):
        file_hash(tmp_path / "weights")
    with pytest.raises(ConfigError, match=r"none cannot be read \(No such file"):
        file_hash(tmp_path / "none")
    with pytest.raises(ConfigError, match=r"none cannot be read \(No such file"):
        list_files_recursively(tmp_path / "none")
