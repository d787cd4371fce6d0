"""Reshapes tables that have a column for each run or seed, so that a row belongs to one run."""

import re
from collections.abc import Mapping, Sequence

import pandas as pd

from minrl.analysis.imports.formats.frame import SourceFrame
from minrl.analysis.measures.name_words import (
    SETTING_NAME,
    STEP_COLUMNS,
    VARIANT_COLUMNS,
    WORD_END,
    WORD_START,
)
from minrl.core.errors import ConfigError
from minrl.core.tables import normalize_column_name

DEFAULT_METRIC = "value"  # the metric of columns that contain only the name of a run
_MIN_MAX_SUFFIX = re.compile(r"__(MIN|MAX)$")
_GROUP = re.compile(r"^[^:]+: ")  # "algorithm: grpo - reward", for runs that are grouped by a setting
_SEED_COLUMN = re.compile(r"seed[\s_=-]*(\d+)", re.IGNORECASE)
_HAS_SEED = re.compile(WORD_START + r"(?:seed|s)[-_=: ]?\d+" + WORD_END, re.IGNORECASE)

MeltedColumns = Mapping[str, tuple[str, str]]  # for each column that becomes rows: its run or seed, and its metric


def melt_to_long_form(frame: SourceFrame, by_columns: bool = False) -> SourceFrame:
    """Turns columns such as ``seed 0`` or ``grpo-s0 - reward`` into rows with a `seed` or a `name`.

    Returns `frame` itself if it has no such columns. by_columns: every column of numbers is a run.
    Raises `ConfigError` for a chart of grouped runs, which has no seeds.
    """
    if by_columns:
        numeric = filter(frame.holds_numbers, frame.names)
        runs = [name for name in numeric if normalize_column_name(name) not in (*STEP_COLUMNS, "epoch", "seed")]
        melted = {name: (name, DEFAULT_METRIC) for name in runs}
        return _melt_columns(frame, "name", melted) if melted else frame
    seeds = [match for name in frame.names if (match := _SEED_COLUMN.fullmatch(name))]
    if len(seeds) > 1 and frame.find_column(("seed",)) is None:
        melted = {match[0]: (match[1], DEFAULT_METRIC) for match in seeds}
        return _melt_columns(frame, "seed", melted)
    if frame.find_column((*VARIANT_COLUMNS, "name", "run", "run_name")) is None and (chart := _find_run_columns(frame)):
        return _melt_columns(frame, "name", chart)
    return frame


def _find_run_columns(frame: SourceFrame) -> MeltedColumns:
    """The columns ``<run> - <metric>`` of a chart exported from W&B, or columns with names such as ``grpo-s0``."""
    step = frame.find_column(STEP_COLUMNS)
    is_export = " - " not in frame.names[0] and any(map(_MIN_MAX_SUFFIX.search, frame.names))
    axis = step or (frame.names[0] if is_export else None)
    columns = [name for name in frame.names if name != axis and not _MIN_MAX_SUFFIX.search(name)]
    if axis is None or not all(" - " in name or _HAS_SEED.search(name) for name in columns):
        return {}
    _reject_grouped_runs(frame, columns)
    melted = {name: name.rpartition(" - ")[::2] if " - " in name else (name, DEFAULT_METRIC) for name in columns}
    if step is None and not any(metric in STEP_COLUMNS for _, metric in melted.values()):
        raise ConfigError(
            f"{frame.source} is a chart over {axis!r}, without steps. Set its x axis to Step in W&B and export it again"
        )
    return melted


def _reject_grouped_runs(frame: SourceFrame, columns: Sequence[str]) -> None:
    for name in columns:
        if _has_min_max_spread(frame, name) and (_GROUP.match(name) or not _HAS_SEED.search(name.rpartition(" - ")[0])):
            raise ConfigError(
                f"{frame.source} is a chart of grouped runs ({name!r}): it holds means and no single seeds. Remove the "
                "grouping in W&B and export the chart again"
            )


def _has_min_max_spread(frame: SourceFrame, name: str) -> bool:
    low, high = (
        frame.parse_numbers(f"{name}__{end}") if f"{name}__{end}" in frame.names else None for end in ("MIN", "MAX")
    )
    return low is not None and high is not None and bool((low < high).any())


def _melt_columns(frame: SourceFrame, column: str, melted: MeltedColumns) -> SourceFrame:
    """Other columns of numbers, such as a mean, belong to no single run. They are left out, except for settings."""
    others = [name for name in frame.names if name not in melted]
    shared = [
        name
        for name in others
        if not frame.holds_numbers(name) or normalize_column_name(name) in STEP_COLUMNS or SETTING_NAME.search(name)
    ]
    by_value: dict[str, dict[str, str]] = {}
    has_steps = frame.find_column(STEP_COLUMNS) is not None  # otherwise each run has its own column of steps
    for name, (value, metric) in melted.items():
        if not has_steps or metric not in STEP_COLUMNS:
            by_value.setdefault(value, {})[name] = metric
    tables = []
    for value, metrics in by_value.items():
        values = frame.table[list(metrics)].rename(columns=metrics)
        rows = pd.concat([frame.table[shared], values], axis=1)[values.notna().any(axis=1).to_numpy()]
        tables.append(rows.assign(**{column: value}))
    return frame.with_table(pd.concat(tables))
