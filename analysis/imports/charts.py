"""Reads tables with one column per run: charts exported from W&B or TensorBoard, and scores by seed."""

from __future__ import annotations

import re
from pathlib import Path

import numpy as np

from analysis.imports import LoggedRun, Series, ordered
from analysis.imports.cells import of_name
from analysis.imports.columns import Frame
from trainer.errors import ConfigError
from trainer.tables import name_key

# In order of preference. W&B's own `_step` counts calls of `log`, and a training step may have several.
STEPS = ("step", "global_step", "train/global_step", "training/global_step", "_step", "steps", "iteration", "epoch")
FINAL = 1  # the step for tables without steps
VALUE = "value"  # the metric of columns that contain only the name of a run
_EXTREMES = re.compile(r"__(MIN|MAX)$")
_GROUP = re.compile(r"^[^:]+: ")  # "algorithm: grpo - reward", for runs that are grouped by a setting
_SEED = re.compile(r"(?:seed|run|s)?[\s_=-]*(\d+)", re.IGNORECASE)


def of_chart(frame: Frame, step: str) -> list[LoggedRun]:
    """Reads a chart exported from W&B, with columns ``<run> - <metric>`` and the minimum and maximum of each point.

    Raises `ConfigError` for a chart of grouped runs, because it does not contain single seeds.
    """
    steps = frame.steps(step)
    plain = [name for name in frame.names if name != step and not _EXTREMES.search(name)]
    for name in plain:
        if _spreads(frame, name) and (_GROUP.match(name) or of_name(name.rpartition(" - ")[0])[1] is None):
            raise ConfigError(
                f"{frame.source} is a chart of grouped runs ({name!r}): it holds means and no single seeds. Remove the "
                "grouping in W&B and export the chart again"
            )
    # This file contains a single run, with one column per metric.
    if not any(" - " in name or of_name(name)[1] for name in plain):
        logged = {name: (steps, values) for name in plain if (values := frame.numbers(name)) is not None}
        metrics, repeated = ordered(logged)
        return [LoggedRun(Path(frame.source).stem, frame.source, {}, metrics, repeated=repeated)]
    found: dict[str, dict[str, Series]] = {}
    for column in plain:
        run, mark, metric = column.rpartition(" - ")
        values = frame.numbers(column)
        if values is not None and name_key(metric) not in map(name_key, STEPS):
            found.setdefault(run if mark else column, {})[metric if mark else VALUE] = steps, values
    if not found:
        raise ConfigError(
            f"{frame.source} has no columns of variants and seeds, and none of runs; it has {frame.listed()}"
        )
    runs = []
    for name, logged in found.items():
        metrics, repeated = ordered(logged)
        runs.append(LoggedRun(name, frame.source, {}, metrics, repeated=repeated))
    return runs


def seed_columns(frame: Frame, variant: str) -> dict[str, str]:
    """The seed for each column, if the table has one row per variant and one column per seed; otherwise empty."""
    others = [name for name in frame.names if name != variant]
    found = {name: match[1] for name in others if (match := _SEED.fullmatch(name.strip()))}
    return found if len(found) == len(others) > 1 else {}


def of_seeds(frame: Frame, variant: str, seeds: dict[str, str]) -> list[LoggedRun]:
    """The runs of a table with one row per variant and one column per seed."""
    runs = []
    for place, name in enumerate(frame.texts(variant)):
        if name is None:
            raise ConfigError(f"{frame.row(place)} has no {variant}: fill it in")
        for column, seed in seeds.items():
            metrics, _ = ordered({VALUE: (np.array([FINAL]), frame.floats(column)[place : place + 1])})
            cell = frame.table[column].iloc[place]
            if metrics or (isinstance(cell, str) and cell.strip().lower() == "nan"):  # an empty cell is no run
                runs.append(LoggedRun(f"{name}-{seed}", frame.source, {variant: name, "seed": seed}, metrics))
    return runs


def _spreads(frame: Frame, name: str) -> bool:
    low, high = (frame.numbers(f"{name}__{end}") if f"{name}__{end}" in frame.names else None for end in ("MIN", "MAX"))
    return low is not None and high is not None and bool((low < high).any())
