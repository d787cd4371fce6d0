"""Converts the runs of a store into the two data frames of `analysis.runs.Runs`."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from functools import lru_cache, partial
from itertools import chain
from typing import Any

import numpy as np
import numpy.typing as npt
import pandas as pd

from minrl.analysis.runs.contents import list_setting_columns
from minrl.analysis.runs.setups import SETUP_COLUMNS, add_setup_columns
from minrl.analysis.runs.stores import StoredRun
from minrl.analysis.runs.stores.history import MetricHistory
from minrl.config import default_settings
from minrl.config.compose import flatten_config_dict
from minrl.config.stored_settings import read_added_settings
from minrl.core import keys
from minrl.core.masking import find_secrets, mask_for_name, mask_secrets
from minrl.core.values import (
    format_axis_values,
    format_scalar,
    parse_scalar,
    quote_colliding_values,
    quote_if_reformatted,
)

_UNSET_TEXTS = ("", "null", "None")  # how MLflow stores a parameter that is not set
TEXT_COLUMNS = (
    "run_id",
    "trial_id",
    "sweep",
    "variant",
    "point",
    "scale",
    "state",
    "finish_reason",
    "git_commit",
    "code_hash",
    "hardware",
)
SYSTEM_TEXT = "system_text"  # only in trials that recorded it
ORIGIN = "origin"  # a key of `Runs.origins`, also only in trials that recorded it
REEVALUATION = "reevaluation"  # `keys.TAG_REEVALUATION`, until the runs are upgraded
EVALUATIONS = "evaluations"  # only in trials with named evaluations (`analysis.runs.evaluations`)
REPLACED_REWARDS = "replaced_rewards"  # only in some sweeps from before minrl 0.9 (`analysis.runs.upgrade`)
UNUSED_AXES = "unused_axes"  # only in runs that stand for all values of some axes: their names, separated by spaces
NON_CONFIG_COLUMNS = (
    *TEXT_COLUMNS,
    UNUSED_AXES,
    "seed",
    "git_dirty",
    "started",
    *SETUP_COLUMNS,
    REEVALUATION,
    REPLACED_REWARDS,
    EVALUATIONS,
    SYSTEM_TEXT,
    ORIGIN,
)


def build_run_table(runs: Sequence[StoredRun]) -> tuple[pd.DataFrame, tuple[str, ...]]:
    """The data frame `Runs.runs`, and the sweep's axes."""
    axes_by_run = {run.run_id: parse_axes_tag(run.tags.get(keys.TAG_AXES)) for run in runs}
    axes = tuple(dict.fromkeys(name for values in axes_by_run.values() for name in values))
    rows = [
        _build_run_row(run, axes_by_run[run.run_id]) | _describe_unused_axes(run, axes, axes_by_run[run.run_id])
        for run in runs
    ]
    columns = {name: _build_tag_column(rows, name) for name in dict.fromkeys(chain.from_iterable(rows))}
    default = {**default_settings(), **flatten_config_dict(read_added_settings())}  # for runs that lack a setting
    for name in sorted(set(chain.from_iterable(run.params for run in runs)) - columns.keys()):
        columns[name] = _build_param_column(runs, name, default.get(name))
    table = add_setup_columns(mask_run_table(pd.DataFrame(columns)))
    numeric_axes = [name for name in axes if pd.api.types.is_numeric_dtype(table[name])]
    return table.sort_values(["variant", *numeric_axes, "point", "seed", "run_id"], ignore_index=True), axes


def _describe_unused_axes(run: StoredRun, axes: Sequence[str], used: Mapping[str, Any]) -> dict[str, Any]:
    """The entries of a trial's row for the axes that do not apply to it. It keeps its own values of these settings."""
    unused = [axis for axis in axes if axis not in used]
    if not unused or keys.TAG_TRIAL_ID not in run.tags:
        return {}
    recorded = {
        axis: [run.params[name] for name in list_setting_columns(axis) if name in run.params] for axis in unused
    }
    texts = {axis: found[0] if found else "" for axis, found in recorded.items()}
    values = {axis: np.nan if text in _UNSET_TEXTS else parse_scalar(text) for axis, text in texts.items()}
    return {**values, UNUSED_AXES: " ".join(unused)}


def list_unused_axes(table: pd.DataFrame) -> list[list[str]]:
    """For each row of a run table, the axes that do not apply to the run. It pairs with each of their values."""
    if UNUSED_AXES not in table:
        return [[]] * len(table)
    return [names.split() if isinstance(names, str) else [] for names in table[UNUSED_AXES].tolist()]


def mask_unused_axis(table: pd.DataFrame, axis: str) -> npt.NDArray[np.bool_]:
    """Which runs do not use this axis."""
    return np.array([axis in unused for unused in list_unused_axes(table)], dtype=bool)


def list_used_axis_values(table: pd.DataFrame, axes: Sequence[str]) -> list[dict[str, Any]]:
    """For each row of a run table, its value of each of these axes that applies to it."""
    columns = {axis: list(map(to_python_scalar, table[axis].tolist())) for axis in axes}
    return [
        {axis: column[row] for axis, column in columns.items() if axis not in unused}
        for row, unused in enumerate(list_unused_axes(table))
    ]


def mask_run_table(table: pd.DataFrame) -> pd.DataFrame:
    """Masks secrets in the settings, and in the errors that quote them. Other tools and earlier releases store them."""
    secrets: set[str] = set()
    columns = {}
    for name, dtype in table.dtypes.items():
        is_text_setting = isinstance(dtype, pd.StringDtype) and (
            name in (REEVALUATION, EVALUATIONS) or name not in NON_CONFIG_COLUMNS
        )
        if is_text_setting and (found := find_secrets(list(table[name].dropna().unique()), str(name))):
            secrets |= found
            columns[name] = partial(mask_secrets, name=str(name))
    if not columns:
        return table
    columns["finish_reason"] = partial(mask_secrets, known=secrets)
    masked = {str(name): table[name].map(mask, na_action="ignore").astype("string") for name, mask in columns.items()}
    return table.assign(**masked)


def _build_tag_column(rows: Sequence[Mapping[str, Any]], name: str) -> Any:
    """Collects the entry `name` of all rows, with the dtype of its column."""
    values = [row.get(name, np.nan) for row in rows]
    if name == "started":
        return pd.to_datetime(values, unit="ms", utc=True).astype("datetime64[ms, UTC]")
    return pd.array(values, dtype="string") if name in TEXT_COLUMNS else values


def build_metric_table(history: MetricHistory, runs: pd.DataFrame, axes: tuple[str, ...]) -> pd.DataFrame:
    """The data frame `Runs.metrics`, in the order of `runs`."""
    history = history.select_runs(runs["run_id"])
    # The points of a run are adjacent, so repeating the run's values is faster than looking them up for each point.
    counts = np.bincount(history.run, minlength=len(runs))
    columns: dict[str, Any] = {"run_id": _codes_to_categorical(history.run, list(history.run_ids))}
    for name in ("variant", "point"):
        codes, values = pd.factorize(runs[name])
        columns[name] = _codes_to_categorical(np.repeat(_downcast_codes(codes), counts), list(values))
    for name in ("seed", *axes):
        columns[name] = runs[name].array.repeat(counts)
    columns["step"] = history.step
    names, key_ranks = sorted(history.keys), np.argsort(np.argsort(history.keys))
    columns["key"] = _codes_to_categorical(_downcast_codes(key_ranks)[history.key], names)
    columns["value"] = history.value
    columns["timestamp"] = pd.DatetimeIndex(history.timestamp, dtype="datetime64[ms, UTC]", copy=False)
    return pd.DataFrame(columns, copy=False)


def _downcast_codes(codes: npt.NDArray[np.int64]) -> npt.NDArray[np.signedinteger[Any]]:
    """Uses the smallest integer type, because there may be ten million codes."""
    return codes.astype(np.min_scalar_type(-len(codes) - 1))


def _codes_to_categorical(codes: Any, names: Sequence[str]) -> pd.Categorical:
    return pd.Categorical.from_codes(codes, categories=pd.Index(list(names), dtype="str"))


def _build_run_row(run: StoredRun, axes: Mapping[str, Any]) -> dict[str, Any]:
    tags = run.tags
    return {
        "run_id": run.run_id,
        "trial_id": tags.get(keys.TAG_TRIAL_ID),
        "sweep": tags[keys.TAG_SWEEP],
        "variant": tags[keys.TAG_VARIANT],
        "point": format_grid_cell(tags[keys.TAG_VARIANT], axes),
        "seed": int(tags[keys.TAG_SEED]),
        "scale": tags.get(keys.TAG_SCALE),
        "state": tags.get(keys.TAG_STATE, "running"),
        "finish_reason": tags.get(keys.TAG_FINISH_REASON),
        "git_commit": run.minrl_commit,
        "git_dirty": tags.get(keys.TAG_GIT_DIRTY) == "true",
        "code_hash": tags.get(keys.TAG_CODE_HASH),
        "hardware": tags.get(keys.TAG_HARDWARE),
        "started": run.started_ms,
        **axes,
        "heldout": tags.get(keys.TAG_HELDOUT),
        **({REEVALUATION: tags[keys.TAG_REEVALUATION]} if keys.TAG_REEVALUATION in tags else {}),
        **({EVALUATIONS: tags[keys.TAG_EVALUATIONS]} if keys.TAG_EVALUATIONS in tags else {}),
        **({SYSTEM_TEXT: tags[keys.TAG_SYSTEM_TEXT]} if keys.TAG_SYSTEM_TEXT in tags else {}),
        **({ORIGIN: tags[keys.TAG_ORIGIN]} if keys.TAG_ORIGIN in tags else {}),
    }


def parse_axes_tag(text: str | None) -> dict[str, Any]:
    """The values of the axes from the tag `keys.TAG_AXES`. Earlier versions stored some numbers as text ("1e-6")."""
    values = mask_for_name(json.loads(text or "{}"))
    return {name: parse_scalar(value) if isinstance(value, str) and value else value for name, value in values.items()}


def format_grid_cell(variant: str, axes: Mapping[str, Any]) -> str:
    """Names a grid cell by its variant and the value of each axis: ``grpo, n=8``."""
    return ", ".join([variant, *format_axis_values({name: to_python_scalar(value) for name, value in axes.items()})])


def format_setting_value(value: Any) -> str:
    """A value as a sweep file would contain it: ``4`` for 4.0, ``null`` for a missing one."""
    return format_scalar(to_python_scalar(value))


def equals_setting_value(column: pd.Series[Any], value: Any) -> pd.Series[bool]:
    """Which values in the column have the same meaning as `value`, even if written differently."""
    return column.map(format_setting_value).eq(format_setting_value(value))


def resolve_setting_value(column: pd.Series[Any], value: Any) -> Any:
    """The value to look for: the text ``1.10`` means itself if the column has it as text, and otherwise 1.1."""
    return (
        text
        if isinstance(value, str) and equals_setting_value(column, text := quote_if_reformatted(value)).any()
        else value
    )


def to_python_scalar(value: Any) -> Any:
    """Converts values of pandas and numpy to plain Python."""
    if pd.isna(value):
        return None
    return value.item() if isinstance(value, np.generic) else value


def format_grid_cells(table: pd.DataFrame, axes: Sequence[str]) -> pd.Series[Any]:
    """`format_grid_cell` for each row of a run table."""
    rows = zip(table["variant"].tolist(), list_used_axis_values(table, axes), strict=True)
    names = [format_grid_cell(str(variant), values) for variant, values in rows]
    return pd.Series(names, index=table.index, dtype="string")


def _build_param_column(runs: Sequence[StoredRun], name: str, default: Any) -> Any:
    """A column of numbers if all values are numbers, of booleans if all are booleans, otherwise of text.

    Most parameters are equal in all runs, so only distinct values are parsed.
    """
    missing = None if default is None else str(default)
    texts = [run.params.get(name, missing) for run in runs]
    distinct = list(dict.fromkeys(texts))
    if len(distinct) == 1:
        return _repeat_value(distinct[0], len(runs)).copy()
    index_of = {text: index for index, text in enumerate(distinct)}
    quoted = quote_colliding_values(list(filter(None, distinct)))
    distinct = [quoted.get(text or "", text) for text in distinct]
    return parse_param_texts(distinct).take(np.array([index_of[text] for text in texts]))


@lru_cache(256)  # many settings have the same value, such as null
def _repeat_value(text: str | None, count: int) -> Any:
    return parse_param_texts([text]).repeat(count)


def parse_param_texts(raw_texts: Sequence[str | None]) -> Any:
    """A column of the run table for these values of a setting."""
    texts = [None if text in _UNSET_TEXTS else text for text in raw_texts]
    numbers = pd.to_numeric(np.array(texts, dtype=object), errors="coerce")
    if any(texts) and pd.isna(numbers).sum() == texts.count(None):
        return numbers
    lowered = [str(text).lower() for text in texts]
    if set(lowered) <= {"true", "false"}:
        return np.array([text == "true" for text in lowered])
    return pd.array(texts, dtype="string")
