"""Addresses open the file that they were made of, and tell nobody a password."""

from pathlib import Path
from urllib.parse import quote, quote_plus

import pytest
import sqlalchemy

from minrl.core.addresses import (
    default_tracking_uri,
    describe_store_error,
    make_sqlite_uri,
    parse_sqlite_path,
    redact_credentials,
    suggest_store_fix,
)


@pytest.mark.parametrize("name", ["runs", "a?b", "a%20b", "a b", "a#b", "a:b", "a@b", "100%", "ä+&=;'b", "a%3Fb?c#d"])
def test_sqlalchemy_opens_the_file_of_a_sqlite_uri(tmp_path: Path, name: str) -> None:
    (tmp_path / name).mkdir()
    uri = default_tracking_uri(tmp_path / name)
    assert parse_sqlite_path(uri) == tmp_path / name / "mlflow.db"
    with sqlalchemy.create_engine(uri).begin() as connection:
        connection.execute(sqlalchemy.text("CREATE TABLE here (x INTEGER)"))
    assert [path.relative_to(tmp_path).as_posix() for path in tmp_path.rglob("*")] == [name, f"{name}/mlflow.db"]


@pytest.mark.parametrize(
    ("uri", "path"),
    [
        ("sqlite:////data/mlflow.db", "/data/mlflow.db"),
        ("sqlite:///runs/mlflow.db", "runs/mlflow.db"),
        ("sqlite+pysqlite:////data/my runs/mlflow.db?timeout=60", "/data/my runs/mlflow.db"),
        ("sqlite:////data/my%20runs/mlflow.db", "/data/my runs/mlflow.db"),
        ("sqlite:///:memory:", None),
        ("sqlite://", None),
        ("sqlite:///file:/data/mlflow.db?mode=ro&uri=true", None),
        ("http://localhost:5000", None),
        ("postgresql://me@host/db", None),
    ],
)
def test_parse_sqlite_path(uri: str, path: str | None) -> None:
    assert parse_sqlite_path(uri) == (Path(path) if path else None)


@pytest.mark.parametrize(
    ("uri", "shown"),
    [
        ("http://me:topsecret@host:5000/mlflow", "http://host:5000/mlflow"),
        ("http://topsecret@host:5000", "http://host:5000"),
        ("postgresql+psycopg://me:topsecret@host/db?sslmode=require", "postgresql+psycopg://host/db"),
        ("postgresql://host/db?user=me&password=topsecret", "postgresql://host/db"),
        ("postgresql://host:5432/db?user=me@home&password=topsecret", "postgresql://..."),
        ("http://host/?token=topsecret#topsecret", "http://host/"),
        ("file://me:topsecret@host/x", "file://host/x"),
        ("postgresql://me:top/secret@host/db", "postgresql://..."),
        ("postgresql://me:top?secret@host/db", "postgresql://..."),
        ("postgresql://me:top@secret@host/db", "postgresql://host/db"),
        ("sqlite:////home/me@work/mlflow.db", "sqlite:////home/me@work/mlflow.db"),
        ("http://host:5000", "http://host:5000"),
        ("toy.zip", "toy.zip"),
    ],
)
def test_redact_credentials(uri: str, shown: str) -> None:
    assert redact_credentials(uri) == shown


@pytest.mark.parametrize("secret", ["topsecret", "p@ss/w?rd#1", "päss word+&"])
def test_a_secret_is_redacted_in_every_encoding(secret: str) -> None:
    coded = quote(secret, safe="")
    for uri in (f"http://me:{coded}@host:5000", f"postgresql://me@host/db?password={coded}", f"http://{coded}@host"):
        for form in (
            secret,
            coded,
            quote(secret),
            quote_plus(secret),
            uri,
            f"http://x:{coded}@elsewhere/y?token={coded}",
        ):
            told = describe_store_error(f"request to {form} failed: no route", uri)
            assert secret not in told
            assert coded not in told
            assert told.startswith("request to ")
            assert told.endswith(" failed: no route")


def test_a_password_that_was_taken_for_a_host_is_hidden_too() -> None:
    said = 'could not translate host name "secret@db.example" to address'
    assert "secret" not in describe_store_error(said, "postgresql://me:top@secret@db.example/runs")


def test_options_of_a_driver_are_no_secrets() -> None:
    said = "timed out after 60 s"
    assert describe_store_error(said, "sqlite:////data/mlflow.db?timeout=60") == said


def test_moving_the_store_is_suggested_only_if_corrupted() -> None:
    uri = make_sqlite_uri(Path("/data/a?b/mlflow.db"))
    assert "/data/a?b/mlflow.db" in str(suggest_store_fix(uri, "database disk image is malformed"))
    assert suggest_store_fix(uri, "database is locked") is None
    assert suggest_store_fix("postgresql://host/db", 'relation "runs" already exists') is None
