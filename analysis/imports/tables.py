"""Reads tables with one row per step, per run or per value."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import replace
from itertools import pairwise
from typing import Any

import numpy as np
import pandas as pd

from analysis.imports import LoggedRun, Series, ordered
from analysis.imports.cells import SEEDS, VARIANTS
from analysis.imports.charts import FINAL, STEPS, of_chart, of_seeds, seed_columns
from analysis.imports.columns import Columns, Frame
from analysis.stores.points import Floats
from trainer.errors import ConfigError
from trainer.tables import name_key

RUNS = ("run_id", "run", "run_name", "name", "id")
KEYS = ("key", "metric", "metric_name", "tag")
EMPTY = "no run has a value"
VALUES = ("value", "metric_value")
_NOT_LOGGED = {
    "point",
    "timestamp",
    "_timestamp",
    "_runtime",
    "runtime",
    "wall_time",
    "created",
    "relative_time_(process)",
}
_TOTALS = ("total", "grand_total", "sum", "mean", "average", "avg", "median", "std")
_NEVER_METRICS = {name_key(name) for name in (*SEEDS, *VARIANTS, *RUNS, *STEPS)} | _NOT_LOGGED
_SETTING = re.compile(
    r"(^|[.])(lr|learning_rate|beta|epsilon|temperature|top_p|num_generations|weight_decay|\w*batch_size|\w*_coef\w*"
    r"|max_\w+|num_\w*epochs|\w*seed)$",
    re.IGNORECASE,
)


def runs_of(table: pd.DataFrame, source: str, columns: Columns) -> list[LoggedRun]:
    """The runs of a table. Raises `ConfigError` if it is unclear to which run a row or column belongs."""
    frame, asked = Frame(table, source, columns.asked.variant), columns.asked
    variant = frame.named(asked.variant, "--variant") if asked.variant else frame.first(VARIANTS)
    seed = frame.named(asked.seed, "--seed") if asked.seed else frame.first(SEEDS)
    step = frame.named(columns.step, "--step") if columns.step else frame.filled(STEPS)
    run = frame.first(RUNS)
    if variant is None and seed is None and run is None and step is not None:
        return of_chart(frame, step)
    if seed is None and run is None:
        if variant is not None and (found := seed_columns(frame, variant)):
            return of_seeds(frame, variant, found)
        raise ConfigError(f"{source} has no column of seeds: name it with --seed; it has {frame.listed()}")
    if variant is None and run is None:
        raise ConfigError(f"{source} has no column of variants: name it with --variant; it has {frame.listed()}")
    identity = [run] if run is not None and _tells_apart(frame, run, variant, seed) else [variant, seed]
    runs = _of_rows(frame, [name for name in identity if name is not None], step, columns)
    named = {"variant": variant, "seed": seed}
    return [
        replace(
            run,
            settings=run.settings | {key: run.settings[name] for key, name in named.items() if name in run.settings},
        )
        for run in runs
    ]


def _tells_apart(frame: Frame, run: str, variant: str | None, seed: str | None) -> bool:
    """Whether the column identifies runs: each of its values has only one variant and seed."""
    cell = [name for name in (variant, seed) if name is not None and name != run]
    return not cell or not frame.table.groupby(run)[cell].nunique().gt(1).any().any()


def _of_rows(frame: Frame, identity: list[str], step: str | None, columns: Columns) -> list[LoggedRun]:
    named = pd.DataFrame({name: frame.texts(name) for name in identity})
    for name in identity:
        if (missing := named[name].isna()).any():
            raise ConfigError(f"{frame.row(int(missing.to_numpy().argmax()))} has no {name}: fill it in")
        if (total := named[name].map(name_key).isin(_TOTALS)).any():
            place = int(total.to_numpy().argmax())
            raise ConfigError(f"{frame.row(place)} is a summary, not a run ({named[name][place]!r}): remove it")
    codes = named.groupby(identity, sort=False).ngroup().to_numpy()
    order = np.argsort(codes, kind="stable")
    bounds = np.flatnonzero(np.diff(codes[order], prepend=-1, append=-1))
    steps = np.full(len(order), FINAL) if step is None else frame.steps(step)[order]
    key, value = frame.first(KEYS), frame.first(VALUES)
    melted = key is not None and value is not None
    used = {*identity, step, *((key, value) if melted else ())}
    logged = [str(value)] if melted else _metrics(frame, columns, used)
    values = {name: frame.floats(name)[order] for name in logged}
    others = [name for name in frame.names if name not in (step, key if melted else None, *logged)]
    settings = {name: frame.texts(name)[order] for name in others if name_key(name) not in _NOT_LOGGED}
    keys = frame.texts(str(key))[order] if melted else None
    unused = {} if melted else _unused(frame, _free(frame, used), values)
    runs = []
    for start, end in pairwise(map(int, bounds)):
        rows = slice(start, end)
        fixed = {name: text for name, column in settings.items() if (text := _constant(column[rows])) is not None}
        if step is None and not melted and end - start > 1:
            cell = ", ".join(f"{name} {fixed[name]}" for name in identity)
            raise ConfigError(
                f"{frame.source} has {end - start} rows for {cell}, and no column of steps: name it with --step, or "
                "keep one row for each run"
            )
        if keys is None:
            series: dict[str, Series] = {name: (steps[rows], column[rows]) for name, column in values.items()}
        else:
            series = _by_key(keys[rows], steps[rows], values[str(value)][rows])
        found, repeated = ordered(series)
        label = "-".join(fixed[name] for name in identity)
        runs.append(LoggedRun(label, frame.source, fixed, found, repeated=repeated, unused=unused))
    return runs


def _by_key(keys: np.ndarray[Any, Any], steps: np.ndarray[Any, Any], values: np.ndarray[Any, Any]) -> dict[str, Series]:
    codes, names = pd.factorize(keys)
    order = np.argsort(codes, kind="stable")
    bounds = np.searchsorted(codes[order], np.arange(len(names) + 1))
    parts = [order[start:end] for start, end in pairwise(bounds)]
    return {str(name): (steps[places], values[places]) for name, places in zip(names, parts, strict=True)}


def _metrics(frame: Frame, columns: Columns, used: set[str | None]) -> list[str]:
    """The columns with numbers, except those that name a run or are settings."""
    asked = [name for name in frame.names if name in columns.metrics]
    free = _free(frame, {*used, *asked})
    found = [*asked, *(name for name in free if frame.numbers(name) is not None)]
    if not found and (dirty := max(free, key=frame.share_of_numbers, default=None)) is not None:
        frame.floats(dirty)  # raises an error that names the cell
    if not found:
        raise ConfigError(f"{frame.source} has no column of numbers that could be a metric: name one with --metric")
    return found


def _free(frame: Frame, used: set[str | None]) -> list[str]:
    """The columns that may be metrics, by their names."""
    free = [name for name in frame.names if name not in used and name_key(name) not in _NEVER_METRICS]
    return [name for name in free if name[0] != "_" and not _SETTING.search(name)]


def _unused(frame: Frame, free: list[str], values: Mapping[str, Floats]) -> dict[str, str]:
    """Why columns give no metric: they are empty, or have text among their numbers."""
    empty = {name: EMPTY for name, column in values.items() if np.isnan(column).all()}
    spoilt = [name for name in free if name not in values and frame.is_mostly_numbers(name)]
    return empty | {name: f"{frame.first_text(name)}. Correct or empty such cells" for name in spoilt}


def _constant(values: np.ndarray[Any, Any]) -> str | None:
    """The value of a column if it is the same in all rows of a run; otherwise None."""
    found = {value for value in values.tolist() if value is not None}
    return str(found.pop()) if len(found) == 1 else None
