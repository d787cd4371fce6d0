"""Connects to an MLflow store: checks its address and whether it answers, and initialises it.

MLflow itself waits for minutes if a store does not answer, so `check_store_reachable` tries first with a short timeout.
Requests to a server that answers keep MLflow's own limit of two minutes, because uploads and long lists of runs take
time.

MLflow is imported in functions, after `import_mlflow` has set its environment, because it takes seconds.
"""

from __future__ import annotations

import logging
import os
import sqlite3
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any

from minrl.core import keys
from minrl.core.addresses import (
    RUNS_PER_PAGE,
    ServerError,
    format_store_error,
    parse_sqlite_path,
    redact_credentials,
    suggest_store_fix,
    uri_scheme,
)
from minrl.core.errors import ConfigError
from minrl.records.plan import Plan
from minrl.records.source import get_user_name
from minrl.records.tracking.database import (
    DEFAULT_LOCATION_TAG,
    NewerStoreError,
    default_artifact_uri,
    has_older_schema,
    prepare_database,
    read_schema_revision,
    reject_newer_revision,
)
from minrl.records.tracking.run_state import update_run_state
from minrl.records.tracking.sending import clean_texts
from minrl.records.tracking.sweep_choice import (
    choose_sweep_id,
    get_experiment_name,
    get_tagged_sweep_id,
    strip_sweep_id,
)

if TYPE_CHECKING:
    from mlflow import MlflowClient
    from mlflow.entities import Run
    from mlflow.store.artifact.artifact_repo import ArtifactRepository
    from sqlalchemy import Connection

DATABASE_SCHEMES = ("sqlite", "postgresql", "mysql", "mssql")
PROBE_TIMEOUT_S = 3
OUTAGE_ADVICE = "start it, choose another with --tracking-uri, or run trials without one, with --offline"
URI_ADVICE = "use sqlite:///<file>, http(s)://<host>:<port> or postgresql://<user>@<host>/<database>"

_SERVICE_NAMES = ("databricks", "databricks-uc")  # MLflow reads these words as addresses, and all others as folders
# The pool logs a traceback for a Ctrl-C that arrives while it closes a connection, and then raises it again.
_SILENCED_LOGGERS = ("mlflow", "alembic", "urllib3", "sqlalchemy.pool")
_ENVIRONMENT = {
    "MLFLOW_DISABLE_TELEMETRY": "true",
    "MLFLOW_ENABLE_ASYNC_LOGGING": "false",  # a background queue would hide failed deliveries
    "MLFLOW_HTTP_REQUEST_MAX_RETRIES": "1",
    "MLFLOW_HTTP_REQUEST_BACKOFF_FACTOR": "1",
}
_NO_POOLING_ENV = ("MLFLOW_SQLALCHEMYSTORE_POOLCLASS", "NullPool")  # so that a replaced file is noticed at once
_SUPPRESS_URLS_ENV_VAR = "MLFLOW_SUPPRESS_PRINTING_URL_TO_STDOUT"  # MLflow would print addresses with their passwords

log = logging.getLogger(__name__)


@dataclass(frozen=True)
class MlflowTarget:
    """Where a trial is copied to: the store, and the run of its sweep there (None for a single trial).

    tags, upload: as in the sweep file. With None, the tags of runs stay as they are.
    """

    uri: str = field(repr=False)  # it may hold a password
    parent_run_id: str | None = None
    tags: Mapping[str, str] | None = None
    upload: tuple[str, ...] = ()

    def with_plan(self, plan: Plan) -> MlflowTarget:
        return replace(self, tags=plan.get("tags", {}), upload=tuple(plan.get("upload", ())))


def connect_to_mlflow(uri: str) -> MlflowClient:
    """A client that tries twice and logs nothing.

    Call `check_store_reachable` first, because each try may take two minutes.
    """
    import_mlflow(uri)
    from mlflow import MlflowClient  # after its environment is set

    check_store_schema(uri)
    if (file := parse_sqlite_path(uri)) is not None and has_older_schema(file):
        prepare_database(file)  # MLflow would update it in place, where an interruption corrupts it
    return MlflowClient(tracking_uri=uri)


def _set_mlflow_environment(uri: str) -> None:
    for name, value in _ENVIRONMENT.items():
        os.environ.setdefault(name, value)
    os.environ[_SUPPRESS_URLS_ENV_VAR] = "true"
    if parse_sqlite_path(uri) is not None:
        os.environ.setdefault(*_NO_POOLING_ENV)


def import_mlflow(uri: str) -> None:
    """Imports MLflow and what it needs for `uri`, with its environment set. This takes seconds."""
    _set_mlflow_environment(uri)
    import mlflow

    if uri_scheme(uri) in DATABASE_SCHEMES:
        import mlflow.store.tracking.sqlalchemy_store  # noqa: F401
    _silence_library_logs()


def _silence_library_logs() -> None:
    for name in _SILENCED_LOGGERS:
        logging.getLogger(name).setLevel(logging.CRITICAL)


def store_error_types() -> tuple[type[Exception], ...]:
    """The exceptions of a missing or broken store: from MLflow, the database, the network and the file system."""
    from mlflow.exceptions import MlflowException
    from sqlalchemy.exc import SQLAlchemyError

    return (MlflowException, SQLAlchemyError, sqlite3.Error, OSError)


class FileStoreError(OSError):
    """The place where MLflow keeps files has failed. Metrics and tags go elsewhere, and may still arrive."""


@contextmanager
def wrap_file_store_errors() -> Iterator[None]:
    """Turns any error in the block into a `FileStoreError`: each kind of bucket has a client with its own errors."""
    try:
        yield
    except Exception as error:
        raise FileStoreError(str(error) or type(error).__name__) from error


def check_store_reachable(uri: str) -> None:
    """Raises one of `store_error_types` within seconds if nothing answers, or if a server cannot be used."""
    if uri.startswith(("http://", "https://")):
        import_mlflow(uri)
        from minrl.records.tracking.server import check_server  # after MLflow's environment is set

        check_server(uri, PROBE_TIMEOUT_S)
        return
    with _connect_to_database(uri) as connection:  # this alone does not open a SQLite file, but reading from it does
        connection.exec_driver_sql("PRAGMA schema_version" if parse_sqlite_path(uri) else "SELECT 1")


@contextmanager
def _connect_to_database(uri: str) -> Iterator[Connection]:
    import sqlalchemy

    _silence_library_logs()
    timeout = {"timeout" if parse_sqlite_path(uri) else "connect_timeout": PROBE_TIMEOUT_S}
    engine = sqlalchemy.create_engine(uri, connect_args=timeout)
    try:
        with engine.connect() as connection:
            yield connection
    finally:
        engine.dispose()


def check_store_schema(uri: str) -> None:
    """Raises `NewerStoreError` for a database that a newer MLflow has used. A server takes care of its own."""
    _set_mlflow_environment(uri)
    if (file := parse_sqlite_path(uri)) is not None:
        reject_newer_revision(read_schema_revision(file) if file.is_file() else None)
    elif uri_scheme(uri) in DATABASE_SCHEMES:
        import sqlalchemy

        with _connect_to_database(uri) as connection:
            if sqlalchemy.inspect(connection).has_table("alembic_version"):
                reject_newer_revision(connection.exec_driver_sql("SELECT version_num FROM alembic_version").scalar())


def choose_store_for_training(uri: str) -> str | None:
    """`uri`, or None with a warning if the store is too new. MLflow only has a copy, so trials then run without it."""
    try:
        check_store_schema(uri)
    except NewerStoreError as error:
        log.warning("warning: trials run without MLflow, because %s", describe_newer_store(uri, error))
        return None
    except Exception as error:  # `prepare_mlflow_store` meets it again, and reports it
        log.debug("the store's tables are not checked: %s", format_store_error(error, uri))
    return uri


def describe_newer_store(uri: str, error: NewerStoreError) -> str:
    other_store = "move the file away" if parse_sqlite_path(uri) else "give its server's address as --tracking-uri"
    return (
        f"the MLflow store {redact_credentials(uri)} cannot be used: {error}. Upgrade minrl, or {other_store}; "
        "`minrl sync` then sends the trials from their folders"
    )


def prepare_mlflow_store(uri: str) -> None:
    """Initialises the store and the project's experiment. Call it once before any trial starts: migrations would race.

    Raises a one-line `ConfigError` if the address is not supported or the store does not answer. A SQLite file is
    created together with its folder. Its artifacts go to ``mlartifacts`` next to it, also after both were moved.
    """
    check_tracking_uri(uri)
    with explain_store_errors(uri):
        prepare_sqlite_store(uri)
        check_store_reachable(uri)
        get_or_create_experiment(connect_to_mlflow(uri), uri)


def prepare_sqlite_store(uri: str) -> None:
    """Creates or updates a SQLite file, and corrects its paths if it was moved. Does nothing for other stores."""
    file = parse_sqlite_path(uri)
    if file is not None:
        import_mlflow(uri)
        prepare_database(file)


class DamagedStoreError(ConfigError):
    """For a SQLite file that is not a database, or whose tables are damaged or incomplete."""


class UnreachableStoreError(ConfigError):
    """For a store that does not answer. problem: the message without its advice."""

    def __init__(self, problem: str, advice: str = "") -> None:
        super().__init__(f"{problem}: {advice}" if advice else problem)
        self.problem = problem


@contextmanager
def explain_store_errors(uri: str) -> Iterator[None]:
    """Turns what the store raises within the block into a one-line `ConfigError` that says what to do."""
    try:
        yield
    except ConfigError:
        raise
    except NewerStoreError as error:
        raise ConfigError(describe_newer_store(uri, error)) from None
    except ServerError as error:
        raise UnreachableStoreError(error.problem, error.advice or OUTAGE_ADVICE) from None
    except ModuleNotFoundError as error:
        raise ConfigError(
            f"tracking URI {redact_credentials(uri)}: install the Python package {error.name!r} to use it"
        ) from None
    except store_error_types() as error:
        advice, reason = suggest_store_fix(uri, str(error)), format_store_error(error, uri)
        if advice and parse_sqlite_path(uri) is not None:
            raise DamagedStoreError(
                f"the MLflow store {redact_credentials(uri)} is damaged ({reason}): {advice}"
            ) from None
        problem = f"the MLflow store {redact_credentials(uri)} does not answer ({reason})"
        raise UnreachableStoreError(problem, advice or OUTAGE_ADVICE) from None


def get_or_create_experiment(client: MlflowClient, uri: str, archive: str | None = None) -> str:
    """The id of the experiment for new sweeps, which is created if it is missing.

    An archive gets an experiment of its name. No command reads results from it, so it cannot hide a sweep.
    """
    from mlflow.exceptions import MlflowException

    name = archive or get_experiment_name()
    experiment = client.get_experiment_by_name(name)
    if experiment is None:
        file = parse_sqlite_path(uri)
        location, tags = (default_artifact_uri(file), dict([DEFAULT_LOCATION_TAG])) if file else (None, {})
        try:
            return str(
                client.create_experiment(name, location, tags | ({} if archive else {keys.TAG_EXPERIMENT: name}))
            )
        except MlflowException:  # another sweep was faster, or the answer to a first request was lost
            experiment = client.get_experiment_by_name(name)
            if experiment is None:
                raise
    if experiment.lifecycle_stage == "deleted":  # by a user on MLflow's page; the name stays taken
        client.restore_experiment(experiment.experiment_id)
        log.warning("restored the experiment %s, which was deleted in MLflow", name)
    if not archive and name != keys.EXPERIMENT and keys.TAG_EXPERIMENT not in experiment.tags:
        retry_after_tag_conflict(lambda: client.set_experiment_tag(experiment.experiment_id, keys.TAG_EXPERIMENT, name))
    return str(experiment.experiment_id)


def retry_after_tag_conflict[T](write_tag: Callable[[], T]) -> T:
    """If two processes create the same tag at once, MLflow's database rejects one. Its second call finds the tag."""
    from mlflow.exceptions import MlflowException

    try:
        return write_tag()
    except MlflowException as error:
        if error.error_code != "BAD_REQUEST":
            raise
        return write_tag()


def list_used_experiments(client: MlflowClient) -> list[str]:
    """The ids of the experiments that minrl has logged to."""
    page = client.search_experiments(filter_string=keys.USED_EXPERIMENTS_FILTER)
    experiments = [client.get_experiment_by_name(keys.EXPERIMENT), *page]
    while page.token:
        page = client.search_experiments(filter_string=keys.USED_EXPERIMENTS_FILTER, page_token=page.token)
        experiments += page
    return sorted({str(experiment.experiment_id) for experiment in experiments if experiment is not None})


def search_runs_by_tags(client: MlflowClient, experiment: str | None, tags: Mapping[str, str]) -> Sequence[Run]:
    """The runs that have all these tags, newest first, without deleted runs. None searches all used experiments."""
    experiments = list_used_experiments(client) if experiment is None else [experiment]
    if not experiments:
        return []
    query = " and ".join(f"tags.`{key}` = '{value}'" for key, value in tags.items())
    runs: list[Run] = []
    token: str | None = None
    while True:
        page = client.search_runs(
            experiments,
            filter_string=query,
            max_results=RUNS_PER_PAGE,
            order_by=["attributes.start_time DESC"],
            page_token=token,
        )
        runs += page
        token = page.token
        if not token:
            return runs


def search_sweep_runs(client: MlflowClient, reference: str, own_id: str | None = None) -> list[Run]:
    """The parent and the trials of the sweep that `choose_sweep_id` chooses, without superseded runs."""
    name = strip_sweep_id(reference).replace("'", "")
    runs = drop_superseded_runs(search_runs_by_tags(client, None, {keys.TAG_SWEEP: name}))
    sweep_id = choose_sweep_id(reference, ((run.data.tags, run.info.start_time) for run in runs), own_id)
    return [run for run in runs if get_tagged_sweep_id(run.data.tags) == sweep_id]


def find_trial_runs(client: MlflowClient, trial_id: str, sweep: str, sweep_id: str | None) -> list[Run]:
    """The sweep's runs of this trial, newest first. Without an id, those that no other user has started."""
    runs = search_runs_by_tags(client, None, {keys.TAG_TRIAL_ID: trial_id, keys.TAG_SWEEP: sweep})
    runs = [run for run in runs if run.data.tags.get(keys.TAG_SWEEP_ID) == sweep_id]
    return [run for run in runs if sweep_id or run.data.tags.get(keys.TAG_USER) in (None, get_user_name())]


def tag_runs_superseded(client: MlflowClient, runs: Sequence[Run]) -> None:
    """Marks the runs as replaced by a newer one."""
    for run in runs:
        update_run_state(client, run, {keys.TAG_SUPERSEDED: "true"})


def send_file_content(client: MlflowClient, run_id: str, path: str, content: bytes) -> None:
    """Stores `content` as the run's artifact `path`."""
    folder, _, name = path.rpartition("/")
    with TemporaryDirectory() as temporary:
        Path(temporary, name).write_bytes(content)
        client.log_artifact(run_id, os.path.join(temporary, name), folder or None)


def open_run_files(client: MlflowClient, artifact_uri: str) -> ArtifactRepository:
    """The artifacts of a run. The client's own methods also search for models, which fails with MLflow 2."""
    from mlflow.store.artifact.artifact_repository_registry import get_artifact_repository

    return get_artifact_repository(artifact_uri, tracking_uri=client.tracking_uri)


def drop_superseded_runs(runs: Sequence[Run]) -> list[Run]:
    """The runs that no other has replaced. Those with the most metrics and tags come first, then the oldest."""

    def sort_key(run: Run) -> tuple[int, int, int, str]:
        return -len(run.data.metrics), -len(run.data.tags), run.info.start_time, run.info.run_id

    return sorted((run for run in runs if run.data.tags.get(keys.TAG_SUPERSEDED) != "true"), key=sort_key)


def create_run_with_retry(client: MlflowClient, experiment: str, tags: Mapping[str, str], **fields: Any) -> Run:
    """MLflow repeats other requests, but not this one, which may then create two runs. Call `deduplicate_runs` next."""
    from mlflow.exceptions import MlflowException

    try:
        return client.create_run(experiment, tags=clean_texts(tags), **fields)
    except MlflowException:
        return client.create_run(experiment, tags=clean_texts(tags), **fields)


def deduplicate_runs(client: MlflowClient, runs: Sequence[Run]) -> Run | None:
    """Returns one of the runs of a trial or sweep, and marks the others as superseded. None without runs.

    There can be several: if a server creates a run but its answer is lost, the request is repeated and creates another.
    """
    if not runs:
        return None
    primary, *duplicates = drop_superseded_runs(runs) or [runs[0]]
    tag_runs_superseded(client, duplicates)
    return primary


def check_tracking_uri(uri: str) -> None:
    """Raises `ConfigError` for an address that is malformed or not supported."""
    scheme, separator, _ = uri.partition("://")
    is_folder = not separator and ":" not in uri and uri not in _SERVICE_NAMES
    if scheme == "file" or is_folder:
        shown = redact_credentials(uri)
        raise ConfigError(
            f"tracking URI {shown!r} names MLflow's file store, which it no longer supports: {URI_ADVICE}"
        )
    if uri_scheme(uri).partition(":")[0] not in ("http", "https", *DATABASE_SCHEMES):
        raise ConfigError(
            f"tracking URI {redact_credentials(uri)!r} is not supported, because minrl logs only to MLflow's own "
            f"servers and databases: {URI_ADVICE}"
        )
    is_valid = bool(separator) and (scheme in ("http", "https") or _is_valid_database_url(uri))
    if not is_valid or (uri_scheme(uri) == "sqlite" and parse_sqlite_path(uri) is None):
        raise ConfigError(f"tracking URI {redact_credentials(uri)!r} is not understood: {URI_ADVICE}")


def _is_valid_database_url(uri: str) -> bool:
    """Whether SQLAlchemy can parse the address.

    It takes a part of a password with a plain colon or @ for the port, and quotes that in its error. Before
    SQLAlchemy 2.1.11, this is a ValueError.
    """
    import sqlalchemy

    try:
        sqlalchemy.make_url(uri)
    except ValueError, sqlalchemy.exc.ArgumentError:
        return False
    return True
