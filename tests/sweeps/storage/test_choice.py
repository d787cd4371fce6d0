"""What both kinds of storage answer to the same questions."""

import pickle
from contextlib import nullcontext

import fsspec
import pytest

from minrl.core.errors import ConfigError
from minrl.sweeps.storage.choice import choose_storage
from minrl.sweeps.storage.interface import SHARED_DISK


@pytest.fixture
def objects(tmp_path):
    return choose_storage(f"file://{tmp_path}/bucket")


@pytest.fixture(params=["disk", "objects"])
def storage(request, objects):
    return objects if request.param == "objects" else choose_storage(None)


def test_a_job_can_carry_a_storage_that_was_used(storage, tmp_path):
    storage.open_folder(tmp_path / "runs/sweep").write("note.json", {"a": 1})
    carried = pickle.loads(pickle.dumps(storage))
    assert carried == storage
    assert carried.open_folder(tmp_path / "runs/sweep").read("note.json") == {"a": 1}


def test_a_sweep_that_does_not_exist_is_rejected(storage, tmp_path):
    with pytest.raises(ConfigError, match="no sweep"):
        storage.open_existing_sweep("absent", tmp_path / "runs")


def test_a_marker_is_seen_only_within_its_block(storage, tmp_path):
    with storage.temporary_marker(tmp_path / "runs") as address:
        filesystem, path = fsspec.url_to_fs(address)
        assert filesystem.exists(path)
    assert not filesystem.exists(path)


def test_only_a_disk_keeps_private_code_and_knows_owners(objects, tmp_path):
    modes = {"public.py": 0o644, "private.py": 0o600}
    assert SHARED_DISK.list_copyable_files(modes) == ["public.py", "private.py"]
    assert objects.list_copyable_files(modes) == ["public.py"]
    assert (SHARED_DISK.is_written_by_user(tmp_path), objects.is_written_by_user(tmp_path)) == (True, False)


def test_one_worker_trains_the_base_model_of_all_machines(objects, tmp_path):
    calls = []

    def provide(machine, is_leased, continues=True):
        def train():
            calls.append(f"{machine} trains")
            (folder := tmp_path / machine / ".bases/model").mkdir(parents=True, exist_ok=True)
            (folder / "weights").write_text(machine)
            return continues

        def wait():
            calls.append(f"{machine} waits")
            return continues

        shared = objects.open_folder(tmp_path / machine / "sweep")
        return shared.provide_base_model("model", train, lambda: nullcontext(is_leased), wait)

    assert not provide("a", is_leased=False, continues=False)
    assert not provide("b", is_leased=True, continues=False)
    assert provide("c", is_leased=True)
    assert provide("d", is_leased=True)
    assert calls == ["a waits", "b trains", "c trains"]
    assert (tmp_path / "bucket/.bases/model/weights").read_text() == "c"
