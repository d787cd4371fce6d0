"""Reading a SQLite store, which stays unchanged."""

from __future__ import annotations

import hashlib
import math
import shutil
import sqlite3
from contextlib import closing
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
from mlflow.exceptions import MlflowException

from minrl.analysis.runs.load import load_sweep_runs
from minrl.analysis.runs.stores.open import open_store
from minrl.core import keys
from minrl.core.addresses import make_sqlite_uri, parse_sqlite_path
from minrl.core.errors import ConfigError

if TYPE_CHECKING:
    from tests.analysis.conftest import Store


def test_nan_and_duplicate_values(empty_store: Store) -> None:
    run_id = empty_store.trial("s", "grpo", 0, {keys.REWARD_MEAN: {1: math.nan, 2: -0.1, 10: 1e-300}})
    for value, late in ((0.75, 9000), (0.5, 5000), (0.25, 5000)):
        stamp = empty_store.start_ms + late
        empty_store.client.log_metric(run_id, keys.REWARD_MEAN, value, timestamp=stamp, step=4)
    metrics = load_sweep_runs(empty_store.uri, "s").metrics
    assert metrics["step"].tolist() == [1, 2, 4, 10]
    assert math.isnan(metrics["value"][0])
    assert metrics["value"].tolist()[1:] == [-0.1, 0.25, 1e-300]  # of two in a millisecond the smaller


def test_reading_changes_no_byte_of_the_store(store: Store) -> None:
    file = store.runs_dir / "mlflow.db"
    before = hashlib.sha256(file.read_bytes()).digest()
    load_sweep_runs(store.uri, "pair")
    assert hashlib.sha256(file.read_bytes()).digest() == before
    assert [path.name for path in store.runs_dir.glob("mlflow.db*")] == ["mlflow.db"]


def test_a_file_that_is_no_database_is_reported(tmp_path: Path) -> None:
    text = tmp_path / "text.db"
    text.write_text("this is no database\n" * 100)
    with pytest.raises(ConfigError, match="not a database"):
        load_sweep_runs(make_sqlite_uri(text), "s")


def test_the_client_cannot_write(empty_store: Store, tmp_path: Path) -> None:
    empty_store.trial("s", "grpo", 0, {keys.REWARD_MEAN: {1: 0.5}})
    folder = tmp_path / "50% a?b#c \u00e9"
    folder.mkdir()
    store = open_store(make_sqlite_uri(shutil.copy(tmp_path / "mlflow.db", folder / "mlflow.db")))
    assert store.list_sweeps() == ["s"]
    with pytest.raises(MlflowException, match="readonly"):
        store.client.create_experiment("new")


@pytest.mark.long
def test_a_database_of_another_program_gets_no_tables(tmp_path: Path) -> None:
    other = tmp_path / "other.db"
    with closing(sqlite3.connect(other)) as database:
        database.execute("CREATE TABLE notes (text TEXT)")
    before = other.read_bytes()
    assert open_store(make_sqlite_uri(other)).list_sweeps() == []
    assert other.read_bytes() == before


def test_only_ended_runs_have_a_stamp_and_a_new_point_changes_it(empty_store: Store) -> None:
    first = empty_store.trial("s", "grpo", 0, {keys.REWARD_MEAN: {1: 0.5}})
    empty_store.trial("s", "grpo", 1, {keys.REWARD_MEAN: {1: 0.5}})
    running = empty_store.trial("s", "grpo", 2, {keys.REWARD_MEAN: {1: 0.5}}, **{keys.TAG_STATE: "running"})

    def stamps() -> dict[str, str | None]:
        return {run.run_id: run.stamp for run in open_store(empty_store.uri).runs("s", "trial")}

    before = stamps()
    empty_store.client.log_metric(first, keys.REWARD_MEAN, 0.25, step=2)
    after = stamps()
    assert {run_id for run_id in before if before[run_id] != after[run_id]} == {first}
    assert [run_id for run_id, stamp in after.items() if stamp is None] == [running]


@pytest.mark.parametrize(
    ("uri", "path"),
    [
        ("sqlite:////data/mlflow.db", "/data/mlflow.db"),
        ("sqlite:///runs/mlflow.db", "runs/mlflow.db"),
        ("sqlite+pysqlite:////data/my runs/mlflow.db?timeout=60", "/data/my runs/mlflow.db"),
        ("http://localhost:5000", None),
        ("postgresql://me@host/db", None),
    ],
)
def test_sqlite_uri_is_parsed_to_its_file(uri: str, path: str | None) -> None:
    assert parse_sqlite_path(uri) == (Path(path) if path else None)


def test_a_store_that_was_moved_still_has_its_plans(empty_store: Store, tmp_path: Path) -> None:
    empty_store.trial("s", "grpo", 0, {keys.REWARD_MEAN: {1: 0.5}})
    empty_store.plan("s", [("grpo", 0)])
    moved = tmp_path / "elsewhere"
    moved.mkdir()
    for name in ("mlflow.db", "mlartifacts"):
        (tmp_path / name).rename(moved / name)
    plan = load_sweep_runs(f"sqlite:///{moved / 'mlflow.db'}", "s").plan
    assert plan is not None
    assert plan["name"] == "s"


def test_corrupted_metrics_table_gives_a_one_line_error(empty_store: Store) -> None:
    empty_store.trial("s", "grpo", 0, {keys.REWARD_MEAN: {1: 0.1}})
    file = parse_sqlite_path(empty_store.uri)
    assert file is not None
    with closing(sqlite3.connect(file)) as database:
        pages = database.execute("SELECT rootpage FROM sqlite_master WHERE tbl_name = 'metrics'").fetchall()
        [(size,)] = database.execute("PRAGMA page_size")
    with file.open("r+b") as content:
        for (page,) in pages:  # of the table, and of its indices
            content.seek((page - 1) * size)
            content.write(b"\xff" * size)
    with pytest.raises(ConfigError, match=r"cannot be read: .*malformed") as caught:
        load_sweep_runs(empty_store.uri, "s")
    assert "\n" not in str(caught.value)
