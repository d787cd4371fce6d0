"""A folder and its copy in storage: a folder of this machine's, and in the long layer a server that speaks S3."""

import errno
import os
import sys
import time
from collections.abc import Iterator
from contextlib import nullcontext
from datetime import UTC, datetime
from pathlib import Path

import pytest
from fsspec.implementations.local import LocalFileSystem

from minrl.core.errors import ConfigError, MachineError
from minrl.records.stop_request import read_stop_request, request_stop
from minrl.sweeps.storage.objects import bucket as module
from minrl.sweeps.storage.objects import trial as trial_storage
from minrl.sweeps.storage.objects.bucket import BackgroundUploader, Bucket, SyncedFolder
from minrl.sweeps.storage.objects.driver_sync import DriverSync
from minrl.sweeps.storage.stopping import STOP_FILE
from tests.sweeps.object_store import BUCKET, Store, object_store


@pytest.fixture(scope="module")
def store() -> Iterator[Store]:
    """A server that speaks S3."""
    with object_store() as store:
        yield store


@pytest.fixture
def in_store(store: Store, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Bucket:
    """A place in it that no other test has."""
    for name, value in store.surroundings.items():
        monkeypatch.setenv(name, value)
    return Bucket(f"{BUCKET}/{tmp_path.name}/mine")


@pytest.fixture(params=["a folder", pytest.param("S3", marks=pytest.mark.long)])
def storage(request: pytest.FixtureRequest, tmp_path: Path) -> Bucket:
    if request.param == "a folder":
        return Bucket(f"file://{tmp_path}/storage")
    found: Bucket = request.getfixturevalue("in_store")
    return found


def write(folder: Path, **files: str) -> None:
    for name, text in files.items():
        file = folder / name.replace("__", "/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)


def contents(folder: Path) -> dict[str, str]:
    return {file.relative_to(folder).as_posix(): file.read_text() for file in folder.rglob("*") if file.is_file()}


def contents_there(storage: Bucket, name: str, folder: Path) -> dict[str, str]:
    SyncedFolder(storage, name, folder).pull()
    return contents(folder)


def test_a_pushed_folder_is_restored_on_another_machine(storage: Bucket, tmp_path: Path) -> None:
    here, there = SyncedFolder(storage, "s/t", tmp_path / "a"), SyncedFolder(storage, "s/t", tmp_path / "b")
    write(tmp_path / "a", one="1", checkpoints__step_1__x="old", checkpoints__step_2__x="new")
    here.push()
    there.pull()
    assert contents(tmp_path / "b") == contents(tmp_path / "a")
    (tmp_path / "a" / "checkpoints" / "step_1" / "x").unlink()
    write(tmp_path / "a", one="2", two="é")
    here.push()
    there.pull()
    assert contents(tmp_path / "b") == {"one": "2", "two": "é", "checkpoints/step_2/x": "new"}
    write(tmp_path / "b", one="3")
    there.push()
    third = SyncedFolder(storage, "s/t", tmp_path / "c")
    third.pull(lambda name: not name.startswith("checkpoints"))
    assert contents(tmp_path / "c") == {"one": "3", "two": "é"}
    assert storage.list_objects("s/t").keys() == {"one", "two", "checkpoints/step_2/x"}


def test_a_request_to_stop_one_trial_reaches_its_node(
    storage: Bucket, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(trial_storage.SCRATCH_VARIABLE, str(tmp_path / "node"))
    monkeypatch.setattr(trial_storage, "POLL_INTERVAL_S", 0.0)
    trial = trial_storage.SyncedTrialStorage(storage, "mine/grpo-seed0", tmp_path / STOP_FILE)
    assert trial.wait_until_ready(None)
    assert (trial.should_stop(), read_stop_request(trial.path)) == (False, None)
    request_stop(tmp_path / "mine" / "grpo-seed0", "empty answers")
    DriverSync(storage, tmp_path / "mine")._upload_stop_requests()
    assert (trial.should_stop(), read_stop_request(trial.path)) == (False, "empty answers"), "the sweep continues"
    trial.close()


def test_only_what_has_changed_is_sent_or_fetched(
    storage: Bucket, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    moved: list[str] = []
    for way in ("upload", "download"):
        real = getattr(Bucket, way)

        def told(self: Bucket, *arguments: Path | str, real: object = real) -> None:
            moved.append(next(each for each in arguments if isinstance(each, str)))
            real(self, *arguments)  # type: ignore[operator]

        monkeypatch.setattr(Bucket, way, told)
    here, there = SyncedFolder(storage, "t", tmp_path / "a"), SyncedFolder(storage, "t", tmp_path / "b")
    write(tmp_path / "a", **{"trial.json": "1", "status.json": "1", "samples__x": "1", "metrics.jsonl": "1"})
    here.push()
    assert moved == ["t/metrics.jsonl", "t/samples/x", "t/status.json", "t/trial.json"], "a part of them is a record"
    here.mark_in_sync()
    moved.clear()
    here.push()
    here.pull()
    assert moved == []
    there.pull()
    write(tmp_path / "a", **{"status.json": "2"})
    moved.clear()
    here.push()
    there.pull()
    assert moved == ["t/status.json"] * 2


def test_local_progress_without_the_storage_is_kept(storage: Bucket, tmp_path: Path) -> None:
    here = SyncedFolder(storage, "t", tmp_path / "a")
    write(tmp_path / "a", one="old", two="old")
    here.push()
    write(tmp_path / "a", one="new")
    tomorrow = time.time() + 86400
    os.utime(tmp_path / "a" / "one", (tomorrow, tomorrow))
    other = SyncedFolder(storage, "t", tmp_path / "a")  # of a later process, which has seen neither
    other.pull(over_newer=False)
    assert contents(tmp_path / "a") == {"one": "new", "two": "old"}
    other.push()
    assert contents_there(storage, "t", tmp_path / "b") == {"one": "new", "two": "old"}


# What gcsfs, s3fs, adlfs and a local folder return about a file of 2026-01-01, 12:00 UTC.
NOON = datetime(2026, 1, 1, 12, tzinfo=UTC)
DETAILS = {
    "gs": {"updated": "2026-01-01T12:00:00.000Z", "mtime": NOON, "etag": "1"},
    "s3": {"LastModified": NOON, "ETag": "1"},
    "abfs": {"last_modified": NOON, "etag": "1"},
    "file": {"mtime": NOON.timestamp()},
}


@pytest.mark.parametrize("service", DETAILS)
def test_a_file_that_changed_here_later_than_there_stays(
    service: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    storage = Bucket(f"file://{tmp_path}/storage")
    storage.write("t/newer", b"old")
    storage.write("t/older", b"new")
    monkeypatch.setattr(Bucket, "list_objects", lambda *_: dict.fromkeys(("newer", "older"), DETAILS[service]))
    write(tmp_path / "a", newer="new", older="old")
    for name, hours in (("newer", 1), ("older", -1)):
        os.utime(tmp_path / "a" / name, (NOON.timestamp() + 3600 * hours,) * 2)
    SyncedFolder(storage, "t", tmp_path / "a").pull(over_newer=False)
    assert contents(tmp_path / "a") == {"newer": "new", "older": "new"}
    assert (tmp_path / "a" / "older").stat().st_mtime == NOON.timestamp()


def test_denied_access_shows_the_text_of_the_service(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def deny(*_: object) -> None:
        raise PermissionError("The provided token has expired.")  # as s3fs raises it: no number and no file

    monkeypatch.setattr(LocalFileSystem, "pipe_file", deny)
    with pytest.raises(MachineError, match=r"denied access \(The provided token has expired\.\)"):
        Bucket(f"file://{tmp_path}/storage").write("x", b"1")


def test_a_folder_is_sent_while_it_is_written_to(storage: Bucket, tmp_path: Path) -> None:
    keeper = BackgroundUploader(SyncedFolder(storage, "t", tmp_path / "a"), every_s=30)
    for step in range(20):
        write(tmp_path / "a", **{"metrics.jsonl": "x" * step, f"checkpoints/step_{step}": "x"})
        keeper.request_push()
        time.sleep(0.01)
        (tmp_path / "a" / "checkpoints" / f"step_{step}").unlink()
    write(tmp_path / "a", last="1")
    keeper.finish()
    assert storage.list_objects("t").keys() == {"metrics.jsonl", "last"}


def test_excluded_files_are_not_synchronised(storage: Bucket, tmp_path: Path) -> None:
    write(tmp_path / "a", figures__x="1", _lock="1", y="1")
    (tmp_path / "a" / "_lock").rename(tmp_path / "a" / ".lock")
    SyncedFolder(storage, "t", tmp_path / "a", exclude={"figures"}).push()
    assert storage.list_objects("t").keys() == {"y"}


@pytest.mark.release
@pytest.mark.long
def test_requests_are_retried_until_the_server_returns(
    store: Store, in_store: Bucket, monkeypatch: pytest.MonkeyPatch
) -> None:
    tries: list[float] = []

    def come_back(seconds: float) -> None:
        """Takes the place of waiting between two tries."""
        tries.append(seconds)
        if len(tries) == 2:
            store.toggle()

    monkeypatch.setattr(module.time, "sleep", come_back)
    store.toggle()
    in_store.write("x", b"1")
    assert len(tries) == 2
    assert in_store.exists("x")
    monkeypatch.setattr(module, "RETRY_TIMEOUT_S", 0)
    store.toggle()
    try:
        with pytest.raises(MachineError, match="the storage has not answered"):
            in_store.exists("x")
    finally:
        store.toggle()


@pytest.mark.long
def test_of_several_machines_one_creates_an_object(in_store: Bucket) -> None:
    in_store.require_conditional_writes()
    assert [in_store.create("x", content) for content in (b"1", b"2")] == [True, False]
    assert in_store.read("x") == b"1"


def test_a_storage_whose_package_is_not_there_says_how_to_get_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "adlfs", None)
    with pytest.raises(ConfigError, match=r"--storage abfs://x/y needs adlfs: .*install adlfs"):
        Bucket("abfs://x/y").temporary_marker().__enter__()


@pytest.mark.long
def test_an_address_that_cannot_be_written_to_is_rejected_in_a_line(in_store: Bucket, tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    for uri in ("s3://no-such-bucket/x", "nonsense://x", f"file://{tmp_path}/file/x"):
        with (
            pytest.raises(ConfigError, match=f"--storage {uri} cannot be written to") as error,
            Bucket(uri).temporary_marker(),
        ):
            pass
        assert "\n" not in str(error.value)
    with in_store.temporary_marker() as address:
        assert address.startswith(f"{in_store.uri}/.minrl-seen")
    assert not Bucket(BUCKET).list_objects(tmp_path.name)


@pytest.mark.parametrize("is_removed", [True, False], ids=["removed", "unreadable"])
def test_a_folder_that_cannot_be_listed_counts_as_deleted_only_if_it_is(tmp_path, monkeypatch, is_removed) -> None:
    folder, storage = tmp_path / "trial", Bucket(f"file://{tmp_path}/storage")
    write(folder, checkpoints__step_1__state="old", checkpoints__step_2__state="new")
    synced, scandir = SyncedFolder(storage, "trial", folder), os.scandir
    synced.push()

    def fail_at_step_1(path):
        if str(path) == str(folder / "checkpoints" / "step_1"):
            raise OSError(errno.ENOENT if is_removed else errno.EIO, "since its parent was listed")
        return scandir(path)

    with monkeypatch.context() as patch, nullcontext() if is_removed else pytest.raises(OSError, match="since its"):
        patch.setattr(os, "scandir", fail_at_step_1)
        synced.push()
    kept = {"checkpoints/step_2/state"} if is_removed else {"checkpoints/step_1/state", "checkpoints/step_2/state"}
    assert contents_there(storage, "trial", tmp_path / "copy").keys() == kept
