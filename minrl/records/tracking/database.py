"""Creates and updates the SQLite database of an MLflow store, and corrects its paths after it was moved.

MLflow runs some sixty migrations to create its tables. If they are interrupted, they can neither resume nor start
again. So the tables are created or updated in a temporary file, which replaces the database when it is complete.

MLflow and SQLAlchemy are imported in functions, because they take seconds.
"""

import contextlib
import math
import os
import sqlite3
import tempfile
import time
from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from importlib.metadata import version
from pathlib import Path
from urllib.parse import unquote, urlparse

from minrl.core import keys
from minrl.core.addresses import make_sqlite_uri
from minrl.core.locks import hold_file_lock

ARTIFACTS_DIR = "mlartifacts"  # next to the database
# Tag of the experiment if minrl chose where artifacts go.
DEFAULT_LOCATION_TAG = ("minrl.artifacts", "beside the database")
BUSY_TIMEOUT_S = 30.0  # seconds; a trial that writes locks the file for far less
_JOURNAL_SUFFIXES = ("-journal", "-wal", "-shm")
LATEST_REVISIONS = {"3.19.0": "a8f7c2d654e9"}  # with it, checking a current store needs no import of MLflow


class NewerStoreError(OSError):
    """A newer MLflow has changed the tables of the database. It is intact, but this MLflow must not write to it."""


def prepare_database(file: Path) -> None:
    """Creates the file and its folder, or updates an existing file. Only one process at a time does this.

    Raises the errors of SQLite and MLflow. For a damaged file, `core.addresses.suggest_store_fix` returns what to do.
    """
    file = file.resolve()
    with hold_file_lock(file.with_name(f".{file.name}.lock")):
        if not has_current_schema(file):
            _migrate_database(file, file)
        _update_artifact_locations(file)


def has_current_schema(file: Path) -> bool:
    """Whether the file has all tables of the installed MLflow; False if it does not exist. Raises `NewerStoreError`."""
    if not file.is_file():
        return False
    revision = read_schema_revision(file)
    reject_newer_revision(revision)
    return revision == _find_latest_schema_revision()


def has_older_schema(file: Path) -> bool:
    """Whether the file is a store of an earlier MLflow. Raises `NewerStoreError`."""
    return file.is_file() and not has_current_schema(file) and read_schema_revision(file) is not None


def reject_newer_revision(revision: str | None) -> None:
    """Raises `NewerStoreError` if the installed MLflow does not know this revision of a database's tables."""
    if revision not in (None, _find_latest_schema_revision()) and revision not in _list_schema_revisions():
        raise NewerStoreError(f"its tables are from a newer MLflow than the installed {version('mlflow-skinny')}")


@contextlib.contextmanager
def open_updated_copy(file: Path) -> Iterator[Path]:
    """A temporary copy with the tables of the installed MLflow, to read an older store without changing it."""
    with tempfile.TemporaryDirectory(prefix="minrl-store-") as folder:
        copy = Path(folder, file.name)
        _migrate_database(file, copy)
        Path(folder, ARTIFACTS_DIR).symlink_to(file.resolve().parent / ARTIFACTS_DIR)
        yield copy


@cache
def _find_latest_schema_revision() -> str:
    return LATEST_REVISIONS.get(version("mlflow-skinny")) or _list_schema_revisions()[0]


@cache  # MLflow runs the file of each migration for this
def _list_schema_revisions() -> list[str]:
    """Those of the installed MLflow, the latest first."""
    from alembic.script import ScriptDirectory
    from mlflow.store.db.utils import _get_alembic_config

    return [script.revision for script in ScriptDirectory.from_config(_get_alembic_config("")).walk_revisions()]


def query_metric_values(database: sqlite3.Connection, run_id: str) -> dict[tuple[str, int, int], float]:
    """All values of a run by metric, step and timestamp. MLflow's client would need one request per metric."""
    rows = database.execute("SELECT key, step, timestamp, value, is_nan FROM metrics WHERE run_uuid = ?", (run_id,))
    return {(key, step, time): math.nan if is_nan else value for key, step, time, value, is_nan in rows}


def query_trial_states(file: Path, sweep: str) -> list[tuple[str, str]]:
    """The trial's id and the state of each run of a sweep with this name, also of replaced and deleted runs."""
    query = (
        "SELECT trial.value, coalesce(state.value, '') FROM tags AS sweep "
        "JOIN tags AS trial ON trial.run_uuid = sweep.run_uuid AND trial.key = ? "
        "LEFT JOIN tags AS state ON state.run_uuid = sweep.run_uuid AND state.key = ? "
        "WHERE sweep.key = ? AND sweep.value = ?"
    )
    with sqlite_transaction(file) as database:
        return database.execute(query, (keys.TAG_TRIAL_ID, keys.TAG_STATE, keys.TAG_SWEEP, sweep)).fetchall()


def insert_metric_values(file: Path, run_id: str, values: Iterable[tuple[str, int, int, float]]) -> None:
    """Adds values (metric, step, timestamp, value) as MLflow's client would, which takes ten times as long."""
    rows = sorted(
        (key, step, time, *((0.0, 1) if math.isnan(value) else (value, 0)), run_id) for key, step, time, value in values
    )
    newest = {row[0]: row for row in rows}
    columns = "(key, step, timestamp, value, is_nan, run_uuid) VALUES (?, ?, ?, ?, ?, ?)"
    with sqlite_transaction(file) as database:
        _require_active_run(database, run_id)
        database.executemany(f"INSERT OR IGNORE INTO metrics {columns}", rows)
        database.executemany(
            f"INSERT INTO latest_metrics {columns} ON CONFLICT (key, run_uuid) DO UPDATE SET "
            "step = excluded.step, timestamp = excluded.timestamp, value = excluded.value, is_nan = excluded.is_nan "
            "WHERE (excluded.step, excluded.timestamp, excluded.value) > (step, timestamp, value)",
            newest.values(),
        )


def insert_params(file: Path, run_id: str, params: Mapping[str, str]) -> None:
    """Adds parameters as MLflow's client would, but much faster. Those that the run has keep their values."""
    rows = [(key, text, run_id) for key, text in params.items()]
    with sqlite_transaction(file) as database:
        _require_active_run(database, run_id)
        database.executemany("INSERT OR IGNORE INTO params (key, value, run_uuid) VALUES (?, ?, ?)", rows)


def _require_active_run(database: sqlite3.Connection, run_id: str) -> None:
    stage = database.execute("SELECT lifecycle_stage FROM runs WHERE run_uuid = ?", (run_id,)).fetchone()
    if stage != ("active",):
        raise sqlite3.IntegrityError(f"the run {run_id} was deleted")


def default_artifact_uri(file: Path) -> str:
    """The address of the folder of artifacts that belongs to a database."""
    return (file.resolve().parent / ARTIFACTS_DIR).as_uri()


# --- creation and updates ---------------------------------------------------------------------------------------------


def read_schema_revision(file: Path) -> str | None:
    """The newest completed migration; None for a database without any."""
    with sqlite_transaction(file) as database:
        table = database.execute("SELECT name FROM sqlite_master WHERE name = 'alembic_version'").fetchone()
        row = database.execute("SELECT version_num FROM alembic_version").fetchone() if table else None
    return str(row[0]) if row else None


def _migrate_database(file: Path, target: Path) -> None:
    import sqlalchemy
    from mlflow.store.db.utils import _initialize_tables

    new = target.with_name(f".{target.name}.new")
    for path in (new, *_journal_files(new)):
        path.unlink(missing_ok=True)
    new.touch()  # SQLite would let only the owner write, whatever the umask allows. Journals get the same permissions
    if file.is_file():
        with sqlite_transaction(file) as old, contextlib.closing(sqlite3.connect(new)) as copy:
            old.backup(copy)
    else:
        _rename_stale_journals(file)
    engine = sqlalchemy.create_engine(make_sqlite_uri(new))
    # Each of the migrations would wait for the disk several times. This file needs that only once, when it is complete.
    sqlalchemy.event.listen(engine, "connect", lambda database, _: database.execute("PRAGMA synchronous = OFF"))
    try:
        _initialize_tables(engine)
    finally:
        engine.dispose()
    if not file.is_file():
        _add_default_experiment(new)
    with new.open("r+b") as complete:
        os.fsync(complete.fileno())
    os.replace(new, target)


def _add_default_experiment(file: Path) -> None:
    """MLflow would write the current folder into its SQL, which fails if the path has both kinds of quotes."""
    now_ms = round(time.time() * 1000)
    with sqlite_transaction(file) as database:
        database.execute(
            "INSERT INTO experiments (experiment_id, name, artifact_location, lifecycle_stage, creation_time, "
            "last_update_time) VALUES (0, 'Default', ?, 'active', ?, ?)",
            (f"{default_artifact_uri(file)}/0", now_ms, now_ms),
        )


def _rename_stale_journals(file: Path) -> None:
    """Renames journals of an earlier database that was moved away: SQLite would apply them to the new one."""
    for path in _journal_files(file):
        with contextlib.suppress(FileNotFoundError):
            path.rename(f"{path}.old")


def _journal_files(file: Path) -> list[Path]:
    return [file.with_name(file.name + ending) for ending in _JOURNAL_SUFFIXES]


@contextlib.contextmanager
def sqlite_transaction(file: Path) -> Iterator[sqlite3.Connection]:
    """Commits the changes of the block together, or none of them if it raises."""
    with contextlib.closing(sqlite3.connect(file, timeout=BUSY_TIMEOUT_S)) as database, database:
        yield database


# --- moved folders ----------------------------------------------------------------------------------------------------


_LOCATION_COLUMNS = {"runs": "artifact_uri", "logged_models": "artifact_location"}


def _update_artifact_locations(file: Path) -> None:
    """Corrects the locations of artifacts after a runs folder was moved or copied: MLflow stores absolute paths.

    Locations that a user chose stay: only minrl's experiments are corrected, and only if their artifacts were next to
    the database before.
    """
    new_dir = file.parent / ARTIFACTS_DIR
    with sqlite_transaction(file) as database:
        execute = database.execute
        rows = execute(
            "SELECT experiment_id, artifact_location FROM experiments "
            "WHERE name = ? OR experiment_id IN (SELECT experiment_id FROM experiment_tags WHERE key = ?)",
            (keys.EXPERIMENT, keys.TAG_EXPERIMENT),
        )
        for experiment, stored_uri in rows.fetchall():
            old_dir = _to_local_path(stored_uri or "")
            if old_dir is None or old_dir == new_dir or old_dir.name != ARTIFACTS_DIR:
                continue
            if not _has_run_artifacts(database, experiment, new_dir) and (
                old_dir.is_dir() or not _has_default_location(database, experiment)
            ):
                continue
            new_uri = default_artifact_uri(file)
            execute("UPDATE experiments SET artifact_location = ? WHERE experiment_id = ?", (new_uri, experiment))
            for table, column in _LOCATION_COLUMNS.items():
                execute(
                    f"UPDATE {table} SET {column} = ? || substr({column}, ?) "
                    f"WHERE experiment_id = ? AND substr({column}, 1, ?) = ?",
                    (new_uri, len(stored_uri) + 1, experiment, len(stored_uri) + 1, f"{stored_uri}/"),
                )


def find_artifact_folder(file: Path, stored_uri: str) -> Path | None:
    """The local folder of a run's artifacts, which need not exist; None for those in a bucket or on a server.

    A folder next to the database comes first, because a moved or copied store still has the locations of the original.
    The next command that writes to the store corrects them, see `_update_artifact_locations`.
    """
    old_dir = _to_local_path(stored_uri)
    if old_dir is None or ARTIFACTS_DIR not in old_dir.parts:
        return old_dir
    new_dir = file.parent / ARTIFACTS_DIR / old_dir.as_posix().rpartition(f"/{ARTIFACTS_DIR}/")[2]
    return new_dir if new_dir.is_dir() else old_dir


def _has_run_artifacts(database: sqlite3.Connection, experiment: int, new_dir: Path) -> bool:
    """Whether `new_dir` holds artifacts of the experiment's runs."""
    runs = database.execute("SELECT run_uuid FROM runs WHERE experiment_id = ?", (experiment,))
    return new_dir.is_dir() and not {run_id for (run_id,) in runs}.isdisjoint(os.listdir(new_dir))


def _has_default_location(database: sqlite3.Connection, experiment: int) -> bool:
    """Whether minrl chose the location, next to the database. Needed when no run has an artifact yet."""
    query = "SELECT 1 FROM experiment_tags WHERE experiment_id = ? AND key = ? AND value = ?"
    return database.execute(query, (experiment, *DEFAULT_LOCATION_TAG)).fetchone() is not None


def _to_local_path(uri: str) -> Path | None:
    """The local folder of an artifact location; None for one in a bucket or on a server."""
    if uri.startswith("file:"):
        return Path(unquote(urlparse(uri).path))
    return Path(uri) if uri.startswith("/") else None
