"""Reads the runs of other tools as a study.

- `read_files` takes the user's study file, or has `detection` propose one.
- `study_file` reads what a study file describes. All values of a study come from there.
- `formats` opens files and servers, and returns their rows or runs.
- `finishing`, `endings`, `checks`, `metric_names` and `study` turn the runs into a study, `summary` prints it, and
  `writing` saves it.

This module has `LoggedRun`, the form in which all of them pass runs.

If two readings of a file fit, record an `ImportDoubt`, which makes the study a draft.
"""

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any

import numpy as np
import numpy.typing as npt

from minrl.analysis.runs.stores.history import Floats, Ints

# Many values of a metric: its name, their positions in the log, steps, values.
MetricChunk = tuple[str, Ints, Ints, Floats]
StepSeries = tuple[Ints, Floats]  # steps [n], sorted and without duplicates, and their values [n]
FileProgress = Callable[[int, int], None]  # arguments: files read so far, files to read

# Metrics of training that turn NaN only if it has broken down.
DIVERGENCE_METRIC = re.compile(
    r"((train|actor|policy|optim)[/_])?((pg_|policy_)?loss|grad_norm|entropy|kl|reward)", re.IGNORECASE
)


@dataclass(frozen=True)
class LoggedRun:
    """A run as another tool logged it.

    name: of the run, or of its folder or file.
    source: where it was read, for messages.
    settings: parameters, tags and columns that stay constant during the run, as text.
    metrics: with the tool's own names.
    repeated: the number of steps that were logged more than once, for example after a resume.
    tags: further labels, such as W&B's group.
    unused: the reason for each column of its table that looks like a metric, but gives no values.
    is_averaged: a held-out result has different values at one step, in rows that nothing tells apart.
    """

    name: str
    source: str
    settings: dict[str, str]
    metrics: dict[str, StepSeries]
    started_ms: int = 0
    repeated: int = 0
    tags: Mapping[str, str] = field(default_factory=dict)
    unused: Mapping[str, str] = field(default_factory=dict)
    is_averaged: bool = False

    @property
    def has_curves(self) -> bool:
        return any(len(steps) > 1 for steps, _ in self.metrics.values())

    @property
    def first_step(self) -> int:
        return min((int(steps[0]) for steps, _ in self.metrics.values()), default=0)

    @property
    def last_step(self) -> int:
        """The last step at which any metric was logged."""
        return max((int(steps[-1]) for steps, _ in self.metrics.values()), default=0)


class MetricCollector:
    """Collects the values of one run in the order in which they were logged.

    Rows with the same names are stored together and converted to numbers at once, because a thousand runs have millions
    of values.
    """

    def __init__(self) -> None:
        self._rows: dict[tuple[str, ...], tuple[list[int], list[int], list[list[Any]]]] = {}
        self._columns: dict[str, list[tuple[Ints, Ints, Floats]]] = {}
        self._count = 0

    def add_columns(self, columns: Iterable[MetricChunk]) -> None:
        """Adds many values at once. Their positions give the order in which they were logged."""
        offset = self._count
        for key, positions, steps, values in columns:
            self._columns.setdefault(key, []).append((offset + positions, steps, values))
            self._count = max(self._count, offset + int(positions[-1]) + 1)

    def add(self, key: str, step: int, value: float) -> None:
        self._append_row((key,), step, [value])

    def add_row(self, step: int, row: Mapping[str, Any]) -> None:
        """Adds the values of one step. Values that are not numbers are skipped."""
        self._append_row(tuple(row), step, list(row.values()))

    def _append_row(self, names: tuple[str, ...], step: int, values: list[Any]) -> None:
        if names not in self._rows:
            self._rows[names] = [], [], []
        positions, steps, rows = self._rows[names]
        positions.append(self._count)
        steps.append(step)
        rows.append(values)
        self._count += 1

    def build_metrics(self) -> tuple[dict[str, StepSeries], int]:
        """The metrics, and the number of steps that were logged more than once."""
        by_metric = {name: list(chunks) for name, chunks in self._columns.items()}
        for names, (position_list, steps, values) in self._rows.items():
            positions, step_array = np.array(position_list), np.array(steps)
            for name, column in zip(names, _rows_to_float_columns(values), strict=True):
                by_metric.setdefault(name, []).append((positions, step_array, column))
        return sort_and_deduplicate(
            {name: _merge_in_log_order(chunks) for name, chunks in by_metric.items()}, is_log=True
        )


def _rows_to_float_columns(rows: list[list[Any]]) -> Iterable[Floats]:
    """Converts rows [rows, names] to one column of numbers per name, with NaN for other values."""
    if all(type(value) in (float, int) for value in rows[0]):
        try:
            return np.array(rows, np.float64).T.copy()
        except TypeError, ValueError, OverflowError:  # another row contains text or a list
            pass
    return np.array([[_float_or_nan(value) for value in row] for row in rows], np.float64).T.copy()


def _float_or_nan(value: object) -> float:
    if isinstance(value, bool) or not isinstance(value, int | float | str | Decimal):
        return np.nan
    try:
        return float(value)
    except ValueError:
        return np.nan


def _merge_in_log_order(parts: list[tuple[Ints, Ints, Floats]]) -> StepSeries:
    """The steps and values of one metric in the order in which they were logged, from rows of several kinds."""
    if len(parts) == 1:
        return parts[0][1:]
    positions, steps, values = (np.concatenate(column) for column in zip(*parts, strict=True))
    order = np.argsort(positions, kind="stable")
    return steps[order], values[order]


def sort_and_deduplicate(logged: Mapping[str, StepSeries], is_log: bool = False) -> tuple[dict[str, StepSeries], int]:
    """Sorts every metric by step with one value for each (`deduplicate_steps`), removes NaN, and counts repeated steps.

    is_log: NaN is a logged value, not an empty cell. If a `DIVERGENCE_METRIC` metric is NaN from some step to the end,
    its first NaN stays, so that `endings.mark_diverged_runs` can mark the run as diverged.
    """
    metrics: dict[str, StepSeries] = {}
    repeated = 0
    for key, (logged_steps, values) in logged.items():
        steps = np.asarray(logged_steps, np.int64)
        is_kept = ~np.isnan(values)
        if not is_kept.all():
            if (
                is_log
                and DIVERGENCE_METRIC.fullmatch(key)
                and (nan_index := _find_trailing_nan_start(key, steps, is_kept)) is not None
            ):
                is_kept[nan_index] = True
            steps, values = steps[is_kept], values[is_kept]
        if not len(steps):
            continue
        if (np.diff(steps) <= 0).any():
            logged_count = len(steps)
            steps, values = deduplicate_steps(steps, values)
            repeated = max(repeated, logged_count - len(steps))
        metrics[key] = steps, values
    return metrics, repeated


def has_several_per_step(steps: Ints) -> bool:
    """Whether the log regularly has consecutive values for one step. A resume repeats a step only once."""
    return int((np.diff(steps) == 0).sum()) > min(2, len(steps) // 4)


def deduplicate_steps(steps: Ints, values: Floats) -> StepSeries:
    """Keeps one value per step. Consecutive values of a step give their mean; a counter that goes back is a resume.

    After a resume the later values count, and the run ends where its last attempt has ended. A single value for
    an earlier step is no attempt: that step was evaluated again.
    """
    if has_several_per_step(steps):
        starts = np.flatnonzero(np.diff(steps, prepend=steps[0] - 1))
        values = np.add.reduceat(values, starts) / np.diff(starts, append=len(steps))
        steps = steps[starts]
    order = np.argsort(steps, kind="stable")
    last = order[np.diff(steps[order], append=np.iinfo(np.int64).max) != 0]
    is_in_order = (np.diff(steps) < 0).sum() <= len(steps) / 4
    if len(last) < len(steps) and is_in_order and steps[-1] >= steps[-2]:
        last = last[steps[last] <= steps[-1]]
    return steps[last], values[last]


def _find_trailing_nan_start(key: str, steps: Ints, has_number: npt.NDArray[np.bool_]) -> int | None:
    """The position from which a metric is NaN until the end. None if it has recovered from an equally long gap.

    Without any number, only a loss counts. For other metrics, trainers log NaN or null if they do not compute them.
    """
    with_number = np.unique(steps[has_number])
    if not len(with_number) and not key.lower().endswith("loss"):
        return None
    gap_lengths = np.bincount(
        np.searchsorted(with_number, np.setdiff1d(steps, with_number)), minlength=len(with_number) + 1
    )
    harmless_gap = int("grad_norm" in key)  # in float16, single gradients overflow, and their updates are skipped
    if gap_lengths[-1] <= gap_lengths[:-1].max(initial=harmless_gap):
        return None
    later = np.flatnonzero(steps > with_number.max(initial=steps.min() - 1))
    return int(later[steps[later].argmin()])
