"""Creates and updates the SQLite database of an MLflow store, and corrects its paths after it was moved.

MLflow runs some sixty migrations to create its tables. If they are interrupted, they can neither resume nor start
again. So the tables are created or updated in a temporary file, which replaces the database when it is complete.

MLflow and SQLAlchemy are imported in functions, because they take seconds.
"""

from __future__ import annotations

import contextlib
import math
import os
import sqlite3
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import unquote, urlparse

from minrl.core import keys
from minrl.core.addresses import sqlite_uri
from minrl.core.locks import locked

ARTIFACTS = "mlartifacts"  # next to the database
OURS = ("minrl.artifacts", "beside the database")  # tag of the experiment if minrl chose where artifacts go
BUSY_S = 30.0  # seconds; a trial that writes locks the file for far less
_LEFT_BESIDE = ("-journal", "-wal", "-shm")


def prepare_database(file: Path) -> None:
    """Creates the file and its folder, or updates an existing file. Only one process at a time does this.

    Raises the errors of SQLite and MLflow. For a damaged file, `core.addresses.remedy` returns what to do.
    """
    file = file.resolve()
    with locked(file.with_name(f".{file.name}.lock")):
        if not is_current(file):
            _make_current(file)
        _follow(file)


def is_current(file: Path) -> bool:
    """Whether the file has all tables of the installed MLflow; False if it does not exist."""
    if not file.is_file():
        return False
    from mlflow.store.db.utils import _get_latest_schema_revision

    return bool(_revision(file) == _get_latest_schema_revision())


def points_in(database: sqlite3.Connection, run_id: str) -> dict[tuple[str, int, int], float]:
    """All values of a run by metric, step and timestamp. MLflow's client would need one request per metric."""
    found = database.execute("SELECT key, step, timestamp, value, is_nan FROM metrics WHERE run_uuid = ?", (run_id,))
    return {(key, step, time): math.nan if is_nan else value for key, step, time, value, is_nan in found}


def artifacts_beside(file: Path) -> str:
    """The address of the folder of artifacts that belongs to a database."""
    return (file.resolve().parent / ARTIFACTS).as_uri()


# --- creation and updates ---------------------------------------------------------------------------------------------


def _revision(file: Path) -> str | None:
    """The newest completed migration; None for a database without any."""
    with opened(file) as database:
        named = database.execute("SELECT name FROM sqlite_master WHERE name = 'alembic_version'").fetchone()
        found = database.execute("SELECT version_num FROM alembic_version").fetchone() if named else None
    return str(found[0]) if found else None


def _make_current(file: Path) -> None:
    import sqlalchemy
    from mlflow.store.db.utils import _initialize_tables

    new = file.with_name(f".{file.name}.new")
    for path in (new, *_beside(new)):
        path.unlink(missing_ok=True)
    if file.is_file():
        with opened(file) as old, contextlib.closing(sqlite3.connect(new)) as copy:
            old.backup(copy)
    else:
        _set_aside_what_was_left(file)
    engine = sqlalchemy.create_engine(sqlite_uri(new))
    try:
        _initialize_tables(engine)
    finally:
        engine.dispose()
    os.replace(new, file)


def _set_aside_what_was_left(file: Path) -> None:
    """Renames journals of an earlier database that was moved away: SQLite would apply them to the new one."""
    for path in _beside(file):
        with contextlib.suppress(FileNotFoundError):
            path.rename(f"{path}.old")


def _beside(file: Path) -> list[Path]:
    return [file.with_name(file.name + ending) for ending in _LEFT_BESIDE]


@contextlib.contextmanager
def opened(file: Path) -> Iterator[sqlite3.Connection]:
    """Commits the changes of the block together, or none of them if it raises."""
    with contextlib.closing(sqlite3.connect(file, timeout=BUSY_S)) as database, database:
        yield database


# --- moved folders ----------------------------------------------------------------------------------------------------


_PLACES = {"runs": "artifact_uri", "logged_models": "artifact_location"}


def _follow(file: Path) -> None:
    """Corrects the locations of artifacts after a runs folder was moved or copied: MLflow stores absolute paths.

    Locations that a user chose stay: only the project's experiment is corrected, and only if its artifacts were next to
    the database before.
    """
    here = file.parent / ARTIFACTS
    with opened(file) as database:
        ask = database.execute
        found = ask("SELECT experiment_id, artifact_location FROM experiments WHERE name = ?", (keys.EXPERIMENT,))
        for experiment, noted in found.fetchall():
            before = _local(noted or "")
            if before is None or before == here or before.name != ARTIFACTS:
                continue
            if not _came_along(database, experiment, here) and (before.is_dir() or not _is_ours(database, experiment)):
                continue
            place = artifacts_beside(file)
            ask("UPDATE experiments SET artifact_location = ? WHERE experiment_id = ?", (place, experiment))
            for table, column in _PLACES.items():
                ask(
                    f"UPDATE {table} SET {column} = ? || substr({column}, ?) "
                    f"WHERE experiment_id = ? AND substr({column}, 1, ?) = ?",
                    (place, len(noted) + 1, experiment, len(noted) + 1, f"{noted}/"),
                )


def artifacts_of(file: Path, noted: str) -> Path | None:
    """The folder of a run's artifacts, which MLflow noted as `noted`; None if they are not on this machine.

    They may have moved with the database. The next command that writes to the store corrects the locations, see
    `_follow`.
    """
    before = _local(noted)
    if before is None or before.is_dir():
        return before
    if ARTIFACTS not in before.parts:
        return None
    here = (file.parent / ARTIFACTS).joinpath(*before.parts[before.parts.index(ARTIFACTS) + 1 :])
    return here if here.is_dir() else None


def _came_along(database: sqlite3.Connection, experiment: int, here: Path) -> bool:
    """Whether `here` holds artifacts of the experiment's runs."""
    runs = database.execute("SELECT run_uuid FROM runs WHERE experiment_id = ?", (experiment,))
    return here.is_dir() and not {run_id for (run_id,) in runs}.isdisjoint(os.listdir(here))


def _is_ours(database: sqlite3.Connection, experiment: int) -> bool:
    """Whether minrl chose the location, next to the database. Needed when no run has an artifact yet."""
    asked = "SELECT 1 FROM experiment_tags WHERE experiment_id = ? AND key = ? AND value = ?"
    return database.execute(asked, (experiment, *OURS)).fetchone() is not None


def _local(place: str) -> Path | None:
    """The local folder of an artifact location; None for one in a bucket or on a server."""
    if place.startswith("file:"):
        return Path(unquote(urlparse(place).path))
    return Path(place) if place.startswith("/") else None
