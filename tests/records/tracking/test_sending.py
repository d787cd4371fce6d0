"""What reaches MLflow: keys that it accepts, and the rows that its own client would write."""

import math
import sqlite3

import pytest
from mlflow import MlflowClient
from mlflow.entities import Metric
from mlflow.utils.validation import _validate_metric

from minrl.core.addresses import parse_sqlite_path
from minrl.records.tracking.database import sqlite_transaction
from minrl.records.tracking.sending import (
    LoggedMetricValue,
    clean_key,
    select_changed_tags,
    send_metric_values,
    send_missing_params,
    set_changed_tags,
)

ACCEPTED = ["reward/mean", "mean_at_1", "a b:c-d.e", "länge/平均", "x" * 250]
REJECTED = [
    "mean@1",
    "mean#1",
    "mean%1",
    "",
    ".",
    "..",
    "..a",
    "/a",
    "a/",
    "a//b",
    "a/../b",
    "a\n",
    "\ud800",
    "x" * 251,
]


def test_every_key_becomes_valid_and_stays_unique() -> None:
    cleaned = [clean_key(key) for key in (*ACCEPTED, *REJECTED)]
    for key in cleaned:
        _validate_metric(key, 0.0, 0, 0)
    assert cleaned[: len(ACCEPTED)] == ACCEPTED
    assert len(set(cleaned)) == len(cleaned)
    assert [clean_key(key) for key in cleaned] == cleaned


def test_tags_and_parameters_are_cleaned_and_then_compare_equal(store_uri: str) -> None:
    client = MlflowClient(store_uri)
    run, texts = client.create_run("1"), {"pass@1": "a\0b\ud800", "long": "x" * 9000}
    set_changed_tags(client, run, texts)
    send_missing_params(client, run, texts)
    stored = client.get_run(run.info.run_id)
    assert (len(select_changed_tags(run, texts)), select_changed_tags(stored, texts)) == (2, {})
    assert stored.data.params[clean_key("pass@1")] == "ab?"


def test_sqlite_gets_the_rows_that_mlflow_would_write(store_uri: str) -> None:
    client = MlflowClient(store_uri)
    ours, theirs = (client.create_run("1").info.run_id for _ in range(2))
    first = [("a", 2, 20, 0.5), ("a", 1, 30, 0.7), ("b", 1, 10, 1.0), ("c", 1, 10, math.nan)]
    second = [("a", 2, 20, 0.5), ("a", 0, 40, 0.9), ("b", 2, 5, math.nan), ("c", 1, 11, -3.0)]
    for batch in (first, second):
        send_metric_values(client, ours, [LoggedMetricValue(*point) for point in batch])
        client.log_batch(theirs, [Metric(key, value, time, step) for key, step, time, value in batch])
    with sqlite_transaction(parse_sqlite_path(store_uri)) as database:
        for table in ("metrics", "latest_metrics"):
            query = f"SELECT key, step, timestamp, value, is_nan FROM {table} WHERE run_uuid = ? ORDER BY 1, 2, 3"
            assert database.execute(query, (ours,)).fetchall() == database.execute(query, (theirs,)).fetchall()
    client.delete_run(ours)
    with pytest.raises(sqlite3.IntegrityError, match="was deleted"):
        send_metric_values(client, ours, [LoggedMetricValue("a", 3, 50, 0.1)])


def test_a_parameter_keeps_its_first_value_and_a_deleted_run_gets_none(store_uri: str) -> None:
    client = MlflowClient(store_uri)
    run = client.create_run("1")
    send_missing_params(client, run, {"a": "1", "empty": ""})
    send_missing_params(client, run, {"a": "2", "b": "3"})
    assert client.get_run(run.info.run_id).data.params == {"a": "1", "empty": "", "b": "3"}
    client.delete_run(run.info.run_id)
    with pytest.raises(sqlite3.IntegrityError, match="was deleted"):
        send_missing_params(client, run, {"c": "4"})
