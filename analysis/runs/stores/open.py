"""Opens an MLflow store for reading, and explains its errors."""

import sqlite3
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from minrl.analysis.runs.stores.client import ClientStore
from minrl.core.addresses import (
    ServerError,
    describe_store_error,
    parse_sqlite_path,
    redact_credentials,
    suggest_store_fix,
)
from minrl.core.errors import ConfigError
from minrl.records.tracking.database import NewerStoreError
from minrl.records.tracking.store import describe_newer_store


def open_store(uri: str) -> ClientStore:
    """A reader for the store. This imports MLflow, which takes seconds."""
    file = parse_sqlite_path(uri)
    if file is not None and not file.is_file():
        raise ConfigError(f"no MLflow store at {file}: run a sweep first, or give --runs-dir or --tracking-uri")
    return ClientStore(uri)


@contextmanager
def translate_store_errors(uri: str) -> Iterator[None]:
    """Turns errors of a store into a `ConfigError` with one line, without the password that an address may contain."""
    try:
        yield
    except NewerStoreError as error:
        raise ConfigError(describe_newer_store(uri, error)) from None
    except ServerError as error:
        raise ConfigError(f"{error.problem}: {error.advice or 'check the address, or start the server'}") from None
    except _list_store_error_types() as error:
        reason = describe_store_error(error, uri).partition("\n")[0]
        advice = suggest_store_fix(uri, reason)
        message = f"the MLflow store {redact_credentials(uri)} cannot be read: {reason}"
        raise ConfigError(f"{message}; {advice}" if advice else message) from None


def _list_store_error_types() -> tuple[type[Exception], ...]:
    """The error types of a store, without importing MLflow if only folders were read."""
    errors: list[type[Exception]] = [sqlite3.DatabaseError]
    names = {"sqlalchemy.exc": "SQLAlchemyError", "mlflow.exceptions": "MlflowException"}
    errors += [getattr(sys.modules[module], name) for module, name in names.items() if module in sys.modules]
    return tuple(errors)
