"""What minrl writes has the umask's permissions, so that a group can share a runs folder."""

import os
import subprocess
import sys

import pytest

from minrl.core.files import scratch_folder
from minrl.records.copy_rules import write_copy
from minrl.records.tracking.database import prepare_database


@pytest.fixture(params=[0o002, 0o022])
def umask(request):
    before = os.umask(request.param)
    yield request.param
    os.umask(before)


def read_mode(path):
    return path.stat().st_mode & 0o777


def test_the_database(tmp_path, umask, monkeypatch):
    monkeypatch.setattr("mlflow.store.db.utils._initialize_tables", lambda engine: engine.connect().close())
    for step in ("_add_default_experiment", "_update_artifact_locations"):  # they need the tables
        monkeypatch.setattr(f"minrl.records.tracking.database.{step}", lambda file: None)
    prepare_database(tmp_path / "mlflow.db")
    assert read_mode(tmp_path / "mlflow.db") == 0o666 & ~umask


def test_the_log(tmp_path, umask):
    script = "import pathlib, sys, minrl.records.log as l; l.redirect_output_to_log(pathlib.Path(sys.argv[1]))"
    subprocess.run([sys.executable, "-c", script, tmp_path / "log.txt"], check=True)
    assert read_mode(tmp_path / "log.txt") == 0o666 & ~umask


def test_a_scratch_folder(tmp_path, umask):
    with scratch_folder(tmp_path) as folder:
        assert read_mode(folder) == 0o777 & ~umask
    assert not folder.exists()


@pytest.mark.parametrize(
    ("mode", "has_other_group", "expected"), [(0o640, False, 0o640), (0o640, True, 0o600), (0o644, True, 0o644)]
)
def test_the_folders_group_cannot_read_private_code(tmp_path, monkeypatch, mode, has_other_group, expected):
    (tmp_path / "new").touch()
    monkeypatch.setattr(os, "getegid", lambda: (tmp_path / "new").stat().st_gid + has_other_group)
    write_copy(tmp_path / "copy.py", b"", mode)
    assert read_mode(tmp_path / "copy.py") == expected
