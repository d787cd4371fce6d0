"""Stores logged values as plain columns, which all readers, the cache, archives and data frames use.

Ten million values must fit into memory, so runs and metrics are indices into two short lists of names.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from typing import Any

import numpy as np
import numpy.typing as npt
import pyarrow as pa

Ints = npt.NDArray[np.int64]
Floats = npt.NDArray[np.float64]
Codes = npt.NDArray[np.int32]
HistoryRow = tuple[str, int, float, int]  # key, step, value, timestamp in ms

_TIMESTAMP_TYPE = pa.timestamp("ms", tz="UTC")


@dataclass(frozen=True)
class MetricHistory:
    """The n logged values of some runs, sorted by run, key and step. No (run, key, step) occurs twice.

    `run` [n] and `key` [n] are indices into `run_ids` and `keys`; `step` [n]; `value` [n]; `timestamp` [n] in ms since
    the epoch. Example: run_ids ("r",), keys ("reward/mean",), run [0, 0], key [0, 0], step [1, 2], value [0.25, 0.5].
    """

    run_ids: tuple[str, ...]
    keys: tuple[str, ...]
    run: Codes
    key: Codes
    step: Ints
    value: Floats
    timestamp: Ints

    def __len__(self) -> int:
        return len(self.value)

    def select_metrics(self, patterns: Sequence[str]) -> MetricHistory:
        """Keeps only metrics whose names match one of these shell patterns."""
        wanted = np.array([matches_any_glob(key, patterns) for key in self.keys], dtype=bool)
        return self if wanted.all() else self.take_rows(wanted[self.key])

    def drop_metrics(self, is_dropped: Callable[[str], bool]) -> MetricHistory:
        wanted = np.array([not is_dropped(key) for key in self.keys], dtype=bool)
        if wanted.all():
            return self
        kept = self.take_rows(wanted[self.key])
        new_codes = np.cumsum(wanted, dtype=np.int32) - 1
        return replace(kept, keys=tuple(key for key in self.keys if not is_dropped(key)), key=new_codes[kept.key])

    def list_unmatched_keys(self, patterns: Sequence[str]) -> tuple[str, ...]:
        """The names of the metrics that `select_metrics` removes."""
        return tuple(sorted(key for key in self.keys if not matches_any_glob(key, patterns)))

    def select_runs(self, run_ids: Iterable[str]) -> MetricHistory:
        """Keeps only these runs, in the given order. Runs without points are allowed."""
        order = tuple(run_ids)
        if order == self.run_ids:
            return self
        index_of = {run_id: index for index, run_id in enumerate(order)}
        new_codes = np.array([index_of.get(run_id, -1) for run_id in self.run_ids], dtype=np.int32)
        run = new_codes[self.run]
        selected = replace(self, run_ids=order, run=run).take_rows(run >= 0)
        if np.any(np.diff(selected.run) < 0):
            selected = selected.take_rows(np.argsort(selected.run, kind="stable"))
        return selected

    def take_rows(self, rows: npt.NDArray[Any]) -> MetricHistory:
        columns = {name: getattr(self, name)[rows] for name in ("run", "key", "step", "value", "timestamp")}
        return replace(self, **columns)

    def to_arrow(self) -> pa.Table:
        """Columns run_id, key (dictionaries), step (int64), value (float64), timestamp (ms, UTC)."""
        return pa.table(
            {
                "run_id": pa.DictionaryArray.from_arrays(pa.array(self.run), pa.array(self.run_ids, pa.string())),
                "key": pa.DictionaryArray.from_arrays(pa.array(self.key), pa.array(self.keys, pa.string())),
                "step": self.step,
                "value": self.value,
                "timestamp": pa.array(self.timestamp).cast(_TIMESTAMP_TYPE),
            }
        )

    @staticmethod
    def from_arrow(table: pa.Table) -> MetricHistory:
        """The inverse of `to_arrow`. Raises KeyError or pyarrow's errors for a table with another structure."""
        run, key = (table[name].combine_chunks() for name in ("run_id", "key"))
        return MetricHistory(
            tuple(run.dictionary.to_pylist()),
            tuple(key.dictionary.to_pylist()),
            run.indices.to_numpy(),
            key.indices.to_numpy(),
            table["step"].to_numpy(),
            table["value"].to_numpy(),
            table["timestamp"].cast(pa.int64()).to_numpy(),
        )


def matches_any_glob(key: str, patterns: Sequence[str]) -> bool:
    return any(fnmatchcase(key, pattern) for pattern in patterns)


def build_run_history(
    run_id: str, keys: tuple[str, ...], key: Codes, step: Ints, value: Floats, timestamp: Ints
) -> MetricHistory:
    """Builds the history of one run from columns of shape [n], whose rows may have any order.

    A trial that resumes after a crash logs some steps again. The first value of a step counts, as in the trial's own
    record. If both values have the same timestamp, the smaller one counts.
    """
    sort_key = key.astype(np.int64) << 40 | step
    order = np.argsort(sort_key, kind="stable")
    is_first = np.diff(sort_key[order], prepend=-1) != 0
    if not is_first.all():
        order = np.lexsort((value, timestamp, sort_key))
        is_first = np.diff(sort_key[order], prepend=-1) != 0
    order = order[is_first]
    run = np.zeros(len(order), np.int32)
    return MetricHistory((run_id,), keys, run, key[order], step[order], value[order], timestamp[order])


def build_history_from_rows(run_id: str, rows: Sequence[HistoryRow]) -> MetricHistory:
    """Builds the history of one run from rows in any order."""
    keys = tuple(sorted({row[0] for row in rows}))
    index_of = {key: index for index, key in enumerate(keys)}
    return build_run_history(
        run_id,
        keys,
        np.array([index_of[row[0]] for row in rows], np.int32),
        np.array([row[1] for row in rows], np.int64),
        np.array([row[2] for row in rows], np.float64),
        np.array([row[3] for row in rows], np.int64),
    )


def concat_histories(parts: Sequence[MetricHistory]) -> MetricHistory:
    """Concatenates the histories of different runs."""
    run_ids = tuple(run_id for part in parts for run_id in part.run_ids)
    keys = tuple(sorted({key for part in parts for key in part.keys}))
    index_of = {key: index for index, key in enumerate(keys)}
    starts = np.cumsum([0, *(len(part.run_ids) for part in parts)])
    shifted = [part.run + np.int32(start) for part, start in zip(parts, starts, strict=False)]
    renamed = [np.array([index_of[key] for key in part.keys], np.int32)[part.key] for part in parts]
    return MetricHistory(
        run_ids,
        keys,
        _concat_arrays(shifted, np.int32),
        _concat_arrays(renamed, np.int32),
        _concat_arrays([part.step for part in parts], np.int64),
        _concat_arrays([part.value for part in parts], np.float64),
        _concat_arrays([part.timestamp for part in parts], np.int64),
    )


def _concat_arrays(parts: Sequence[npt.NDArray[Any]], dtype: type) -> npt.NDArray[Any]:
    return np.concatenate([np.empty(0, dtype), *parts]).astype(dtype, copy=False)
