"""Sends metrics, parameters and tags to a run. They reach MLflow only from here, under keys that it accepts.

MLflow rejects a whole batch for one entry. The others are then sent one by one, so that only this entry is missing.

MLflow is imported in functions, after `store.import_mlflow` has set its environment.
"""

from __future__ import annotations

import hashlib
import logging
import math
import posixpath
import re
from collections.abc import Iterable, Mapping, Sequence
from functools import cache, lru_cache
from typing import TYPE_CHECKING, Any, NamedTuple

from minrl.core.addresses import describe_store_error, parse_sqlite_path
from minrl.records.tracking.database import insert_metric_values, insert_params

if TYPE_CHECKING:
    from mlflow import MlflowClient
    from mlflow.entities import Run

# MLflow's limits
MAX_KEY_LENGTH, MAX_PARAM_LENGTH, MAX_TAG_LENGTH = 250, 6000, 8000
MAX_PER_BATCH = {"metrics": 1000, "params": 100, "tags": 100}
_REJECTED_CHARACTERS = re.compile(r"[^/\w.\- :]")
_HASH_LENGTH = 8

log = logging.getLogger(__name__)


class LoggedMetricValue(NamedTuple):
    """One value of a metric."""

    key: str
    step: int
    timestamp_ms: int
    value: float


@lru_cache(maxsize=4096)
def clean_key(key: str) -> str:
    """The key in MLflow. One that MLflow would reject is changed, and gets a hash, so that it stays unique."""
    is_plain_path = posixpath.normpath(key) == key != "." and not key.startswith(("/", ".."))
    if is_plain_path and len(key) <= MAX_KEY_LENGTH and not _REJECTED_CHARACTERS.search(key):
        return key
    parts = _REJECTED_CHARACTERS.sub("_", key.replace("@", "_at_")).split("/")
    readable = "/".join(filter(None, (part.lstrip(".") for part in parts)))[: MAX_KEY_LENGTH - _HASH_LENGTH - 1]
    return f"{readable}-{hashlib.sha256(key.encode(errors='backslashreplace')).hexdigest()[:_HASH_LENGTH]}"


def clean_texts(texts: Mapping[str, str], max_length: int = MAX_TAG_LENGTH) -> dict[str, str]:
    """Tags or parameters as MLflow stores them. PostgreSQL rejects null characters, and all reject invalid Unicode."""
    return {
        clean_key(key): text.replace("\0", "").encode(errors="replace").decode()[:max_length]
        for key, text in texts.items()
    }


def select_changed_tags(run: Run, tags: Mapping[str, str]) -> dict[str, str]:
    return {key: text for key, text in clean_texts(tags).items() if run.data.tags.get(key) != text}


def set_changed_tags(client: MlflowClient, run: Run, tags: Mapping[str, str]) -> None:
    from mlflow.entities import RunTag

    _log_batches(client, run.info.run_id, "tags", [RunTag(*tag) for tag in select_changed_tags(run, tags).items()])


def send_missing_params(client: MlflowClient, run: Run, params: Mapping[str, str]) -> None:
    """MLflow cannot change a parameter, and a crash may leave only some."""
    from mlflow.entities import Param

    cleaned = clean_texts(params, MAX_PARAM_LENGTH)
    missing = {key: text for key, text in cleaned.items() if key not in run.data.params}
    if missing and (file := parse_sqlite_path(client.tracking_uri)) is not None:
        insert_params(file, run.info.run_id, missing)
    else:
        _log_batches(client, run.info.run_id, "params", [Param(*param) for param in missing.items()])


def send_metric_values(
    client: MlflowClient, run_id: str, points: Iterable[LoggedMetricValue], model_id: str | None = None
) -> None:
    """Sends values, some of which the run may have already. It then still has each once.

    Infinity is left out, because MLflow would store it as 1.8e308.
    """
    from mlflow.entities import Metric
    from mlflow.exceptions import MlflowException

    rows = [(clean_key(key), step, time, value) for key, step, time, value in points if not math.isinf(value)]
    if not rows:
        return
    if model_id is None and (file := parse_sqlite_path(client.tracking_uri)) is not None:
        insert_metric_values(file, run_id, rows)
        return
    metrics = [Metric(key, value, time, step, model_id) for key, step, time, value in rows]
    try:
        _log_batches(client, run_id, "metrics", metrics)
    except MlflowException as error:
        if error.error_code != "BAD_REQUEST":  # how servers up to 3.9 reject values that they have
            raise
        stored = fetch_metric_values(client, run_id, {metric.key for metric in metrics})
        unsent = [metric for metric in metrics if (metric.key, metric.step, metric.timestamp) not in stored]
        _log_batches(client, run_id, "metrics", unsent)


def fetch_metric_values(client: MlflowClient, run_id: str, names: Iterable[str]) -> dict[tuple[str, int, int], float]:
    """All values of these metrics in a run, by name, step and timestamp."""
    points = (point for name in names for point in client.get_metric_history(run_id, name))
    return {(point.key, int(point.step), int(point.timestamp)): point.value for point in points}


def _log_batches(client: MlflowClient, run_id: str, kind: str, entries: Sequence[Any]) -> None:
    for start in range(0, len(entries), MAX_PER_BATCH[kind]):
        batch = entries[start : start + MAX_PER_BATCH[kind]]
        if _try_to_log(client, run_id, kind, batch) is None:
            continue
        for key in dict.fromkeys(entry.key for entry in batch):
            if reason := _try_to_log(client, run_id, kind, [entry for entry in batch if entry.key == key]):
                _warn_of_rejection(key, reason)


def _try_to_log(client: MlflowClient, run_id: str, kind: str, batch: Sequence[Any]) -> str | None:
    """Returns the reason if MLflow rejects the content, and raises all other errors."""
    from mlflow.exceptions import MlflowException

    try:
        client.log_batch(run_id, **{kind: batch})
    except MlflowException as error:
        # A run that a user has deleted gives the same code.
        if error.error_code != "INVALID_PARAMETER_VALUE" or client.get_run(run_id).info.lifecycle_stage != "active":
            raise
        return describe_store_error(error, client.tracking_uri).partition("\n")[0][:200] or error.error_code
    return None


@cache
def _warn_of_rejection(key: str, reason: str) -> None:
    log.warning("MLflow rejects %r (%s), and gets the rest of the run", key, reason)
