"""The rows of a file, before anything is known about its runs."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd

from minrl.analysis.imports import DIVERGENCE_METRIC, LoggedRun
from minrl.core.errors import ConfigError

HEAD_BYTES = 1 << 16  # enough to recognise the format of a file
SERVER = Path()  # in place of the file, for sheets from a server


class SkipReason(StrEnum):
    """Why a file or a column gives no values. Each is also the text for the user. Reports use this order."""

    OTHER_FILES = "not a kind that minrl reads"
    SIDECAR = "a tool's settings, model files or samples"
    BASELINE = "baselines of minrl, which count only if they are named"
    NO_NUMBERS = "no results in it"
    UNRELATED = "many small files without the name of a result"
    NO_TABLE = "no table in Markdown with numbers"
    NO_METRICS = "no logged metrics"
    SETTINGS_READ = "read only as settings"
    EMPTY = "no run has a value"


class NoNumbersError(ConfigError):
    """A file can be read, but has nothing to compare."""


@dataclass(frozen=True, eq=False)
class Sheet:
    """A table of a file, or a run of a tracker.

    These columns always have their meaning: variant, seed, step, split, benchmark and problem. Several rows for one
    problem are its responses. Other columns of numbers or truth values are metrics.

    rows: flat mappings, or a data frame whose index numbers the rows as in the file.
    file: where they were read, for messages.
    named_by: the path that names the run if no column does; by default `file`. It need not exist.
    settings: of all its runs, as text.
    is_log: a trainer wrote the rows in this order, so NaN is a logged value and no empty cell.
    part: which part of the file it is, if the file has several.
    is_counted: the file has no steps, and the reader has numbered its lines.
    notes: what else the reader has decided.
    replaced: the settings that were different in older evaluations, which this one replaces.
    run: what a tracker has logged. The sheet then has no rows.
    has_key: if the rows were mappings, which of them had each metric whose NaN may mean that training broke down.
    """

    rows: Sequence[Mapping[str, Any]] | pd.DataFrame
    file: Path
    named_by: Path | None = None
    settings: Mapping[str, str] = field(default_factory=dict)
    is_log: bool = False
    part: str = ""
    is_counted: bool = False
    notes: Sequence[str] = ()
    replaced: Sequence[str] = ()
    run: LoggedRun | None = None
    has_key: Mapping[str, pd.Series[bool]] | None = None

    def with_frame(self) -> Sheet:
        """The sheet with its rows in a data frame, which needs far less memory than mappings."""
        if isinstance(self.rows, pd.DataFrame):
            return self
        frame = _rows_to_frame(self.rows)
        names = [name for name in frame.columns if DIVERGENCE_METRIC.fullmatch(name) and frame[name].isna().any()]
        has_key = {name: pd.Series([name in row for row in self.rows], frame.index) for name in names}
        return replace(self, rows=frame, has_key=has_key)


def _rows_to_frame(rows: Sequence[Mapping[str, Any]]) -> pd.DataFrame:
    """Rows with the same keys and only numbers take a faster way."""
    index, names = range(1, len(rows) + 1), list(rows[0]) if rows else []
    if names and set(map(type, rows[0].values())) <= {int, float} and all(list(row) == names for row in rows):
        try:
            numbers = np.array([list(row.values()) for row in rows])
        except ValueError:
            numbers = np.array([], object)
        if numbers.dtype.kind in "if" and numbers.ndim == 2:
            return pd.DataFrame(numbers.astype(np.float64), index, names)
    return pd.DataFrame(list(rows), index=index)


@dataclass(frozen=True)
class ToolFormat:
    """A format that a known tool writes.

    kind: its name for `--kind`.
    recognises: gets a file and its `read_file_head`, and must be quick.
    read: gets all recognised files of a source. Returns their sheets, and the reason for each file that it does not
    use. Raises `ConfigError` for a corrupted file.
    """

    kind: str
    recognises: Callable[[Path, bytes], bool]
    read: Callable[[Sequence[Path]], tuple[list[Sheet], dict[Path, str]]]


def read_file_head(file: Path) -> bytes:
    with open(file, "rb", buffering=0) as opened:
        return opened.read(HEAD_BYTES)


def format_relative_path(file: Path) -> str:
    """The path for a message: from the working folder if the file is below it."""
    folder = os.getcwd()
    return "." if str(file) == folder else str(file).removeprefix(os.path.join(folder, ""))


def make_virtual_table_path(file: Path, title: str) -> Path:
    """The path for a table whose title may name its run or its benchmark, as if it were a file in a folder."""
    return file.with_suffix("") / f"{title.replace('/', ' ').strip('. ') or file.stem}{file.suffix}"
