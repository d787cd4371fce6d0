"""The SQLite file of a store: interrupted, damaged, moved, copied, and in folders of any name."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import unquote, urlparse

import pytest
from mlflow import MlflowClient

from minrl.core import keys
from minrl.core.addresses import default_tracking_uri
from minrl.core.errors import ConfigError
from minrl.records.tracking.missing import find_unsynced_data
from minrl.records.tracking.parent import ensure_sweep_run, sync_sweep_to_mlflow
from minrl.records.tracking.store import MlflowTarget, prepare_mlflow_store

if TYPE_CHECKING:
    from tests.records.tracking.conftest import EndedTrial, Seen

PREPARE = "import sys; from minrl.records.tracking.store import prepare_mlflow_store; prepare_mlflow_store(sys.argv[1])"


# --- whole or not there -----------------------------------------------------------------------------------------------


@pytest.mark.long
def test_a_first_start_that_is_killed_leaves_no_half_made_database(tmp_path: Path) -> None:
    uri = default_tracking_uri(tmp_path)
    with subprocess.Popen([sys.executable, "-c", PREPARE, uri]) as process:
        while not (tmp_path / ".mlflow.db.new").is_file() or (tmp_path / ".mlflow.db.new").stat().st_size < 100_000:
            assert process.poll() is None
            time.sleep(0.005)
        process.send_signal(signal.SIGKILL)
    assert not (tmp_path / "mlflow.db").exists()
    prepare_mlflow_store(uri)
    assert MlflowClient(uri).get_experiment_by_name(keys.EXPERIMENT) is not None
    assert sorted(path.name for path in tmp_path.iterdir()) == [".mlflow.db.lock", "mlflow.db"]


# It has made a table, and not yet recorded that.
KILLED_IN_A_MIGRATION = """
import os, signal, sys, sqlalchemy
from mlflow import MlflowClient
migrated = []

@sqlalchemy.event.listens_for(sqlalchemy.Engine, "after_cursor_execute")
def after(connection, cursor, statement, *_):
    if statement.startswith("UPDATE alembic_version"):
        migrated.append(statement)
    elif len(migrated) > 20 and statement.strip().startswith("CREATE TABLE") and "_alembic_tmp" not in statement:
        connection.connection.commit()
        os.kill(os.getpid(), signal.SIGKILL)

MlflowClient(sys.argv[1]).search_experiments()
"""


@pytest.mark.long
def test_a_database_that_mlflow_left_half_made_is_named_with_what_to_do(tmp_path: Path) -> None:
    uri, file = default_tracking_uri(tmp_path), tmp_path / "mlflow.db"
    killed = subprocess.run([sys.executable, "-c", KILLED_IN_A_MIGRATION, uri], stderr=subprocess.DEVNULL)
    assert killed.returncode == -signal.SIGKILL
    for _ in range(2):  # looking at it makes it no worse
        with pytest.raises(
            ConfigError, match=f"is damaged .*already exists.*move {file} away and run the same"
        ) as said:
            prepare_mlflow_store(uri)
    assert "\n" not in str(said.value)
    assert "..." not in str(said.value)
    file.rename(tmp_path / "damaged.db")
    prepare_mlflow_store(uri)
    assert MlflowClient(uri).get_experiment_by_name(keys.EXPERIMENT) is not None


def _overwritten(file: Path) -> None:
    content = bytearray(file.read_bytes())
    content[100:200_000] = b"\xff" * 199_900
    file.write_bytes(content)


def _cut(file: Path) -> None:
    os.truncate(file, file.stat().st_size // 2)


@pytest.mark.long
@pytest.mark.parametrize("harm", [_overwritten, _cut])
def test_advice_for_a_damaged_database_repairs_it(
    store_uri: str, ended: EndedTrial, seen: Seen, tmp_path: Path, harm: Callable[[Path], None]
) -> None:
    record, file = ended(), tmp_path / "mlflow.db"
    sync_sweep_to_mlflow(MlflowTarget(store_uri), "demo", [record])
    harm(file)
    with pytest.raises(ConfigError, match=f"malformed.*: move {file} away and run the same `minrl sweep` again"):
        prepare_mlflow_store(store_uri)
    file.rename(tmp_path / "damaged.db")
    (tmp_path / "mlflow.db-journal").write_bytes(b"of the old database")
    prepare_mlflow_store(store_uri)
    sync_sweep_to_mlflow(MlflowTarget(store_uri, ensure_sweep_run(store_uri, "demo", {"trials": []})), "demo", [record])
    (run,) = seen.live(store_uri)
    assert seen.points(store_uri, run) == seen.written(record)


# --- moved together ---------------------------------------------------------------------------------------------------


def _artifact_place(uri: str) -> Path:
    return Path(unquote(urlparse(MlflowClient(uri).get_experiment_by_name(keys.EXPERIMENT).artifact_location).path))


@pytest.mark.parametrize("copied", [True, pytest.param(False, marks=pytest.mark.long)])
def test_a_runs_folder_that_was_moved_or_copied_is_written_to_where_it_is(
    store_uri: str, ended: EndedTrial, tmp_path: Path, copied: bool
) -> None:
    before, after = tmp_path / "before", tmp_path / "after"
    (tmp_path / "runs").mkdir()
    shutil.copy(tmp_path / "mlflow.db", tmp_path / "runs" / "mlflow.db")
    (tmp_path / "runs").rename(before)
    uri = default_tracking_uri(before)
    prepare_mlflow_store(uri)
    record = ended(runs="before")
    sync_sweep_to_mlflow(MlflowTarget(uri), "demo", [record])
    kept = sorted((before / "mlartifacts").rglob("*"))
    assert kept
    shutil.copytree(before, after) if copied else before.rename(after)

    uri = default_tracking_uri(after)
    prepare_mlflow_store(uri)
    assert _artifact_place(uri) == after / "mlartifacts"
    moved = type(record)(after / "demo" / record.path.name)
    assert not any(find_unsynced_data(MlflowTarget(uri), "demo", [moved]))
    (moved.path / "eval" / "step_9.json").write_text("{}")
    ensure_sweep_run(uri, "demo", {"trials": []})
    assert find_unsynced_data(MlflowTarget(uri), "demo", [moved])[0].files == ("eval/step_9.json",)
    assert len(list((after / "mlartifacts").rglob("plan.json"))) == 1
    assert (sorted((before / "mlartifacts").rglob("*")) == kept) if copied else not before.exists()


def test_custom_artifact_location_is_kept(initialised_database: Path, tmp_path: Path) -> None:
    shutil.copy(initialised_database, tmp_path / "mlflow.db")
    uri, chosen = default_tracking_uri(tmp_path), tmp_path / "large disk" / "mlartifacts"
    MlflowClient(uri).create_experiment(keys.EXPERIMENT, artifact_location=chosen.as_uri())
    (tmp_path / "mlartifacts").mkdir()
    prepare_mlflow_store(uri)
    assert _artifact_place(uri) == chosen


# --- names ------------------------------------------------------------------------------------------------------------


def test_a_runs_folder_may_have_any_name(
    initialised_database: Path, ended: EndedTrial, seen: Seen, tmp_path: Path
) -> None:
    name = "a?b%20c #:d"
    (tmp_path / name).mkdir()
    shutil.copy(initialised_database, tmp_path / name / "mlflow.db")
    record, uri = ended(runs=name), default_tracking_uri(tmp_path / name)
    prepare_mlflow_store(uri)
    sync_sweep_to_mlflow(MlflowTarget(uri, ensure_sweep_run(uri, "demo", {"trials": []})), "demo", [record])
    assert not any(find_unsynced_data(MlflowTarget(uri), "demo", [record]))
    assert seen.points(uri, seen.live(uri)[0]) == seen.written(record)
    assert [path.name for path in tmp_path.iterdir()] == [name]
    assert len(list((tmp_path / name / "mlartifacts").rglob("plan.json"))) == 1
