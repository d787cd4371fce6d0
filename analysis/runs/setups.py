"""Describes the setup of runs: their model, task and number of held-out problems."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Any

import pandas as pd

from minrl.analysis.runs import Runs
from minrl.analysis.runs.columns import read_columns
from minrl.config.run_names import DESCRIBED_PREFIXES, RunDescription, build_run_description, format_run_descriptions
from minrl.core import keys

SETUP_COLUMNS = ("model", "task", "heldout")


def add_setup_columns(table: pd.DataFrame) -> pd.DataFrame:
    """Replaces the columns `SETUP_COLUMNS` of a run table by new ones from its configuration, and puts them last.

    model, task: string, NA if unknown. heldout: float64, the number of held-out problems that a run recorded, or the
    one in its configuration, or NaN.
    """
    values = read_columns(table)
    settings = {name: column for name, column in values.items() if str(name).startswith(DESCRIBED_PREFIXES)}
    rows = list(zip(values.get("heldout", [None] * len(table)), *settings.values(), strict=True))
    by_row = {
        row: build_run_description(dict(zip(settings, row[1:], strict=True)), _int_or_none(row[0]))
        for row in dict.fromkeys(rows)
    }
    by_run = [by_row[row] for row in rows]
    columns: dict[str, Any] = {
        "model": pd.array([names.model for names in by_run], dtype="string"),
        "task": pd.array([names.task for names in by_run], dtype="string"),
        "heldout": [float("nan") if names.heldout is None else float(names.heldout) for names in by_run],
    }
    return table.drop(columns=list(SETUP_COLUMNS), errors="ignore").assign(**columns)


def describe_table_setup(table: pd.DataFrame) -> str:
    """Describes the runs' setup: ``toy Qwen2, 0.2 M parameters; arithmetic, 96 held-out problems``, or ""."""
    return format_run_descriptions(list_table_setups(table))


def describe_run_setup(runs: Runs) -> str:
    """Like `describe_table_setup`, with the number of problems in the final evaluation if that differs."""
    return format_run_descriptions(list_run_setups(runs))


def list_run_setups(runs: Runs, variants: Collection[str] | None = None) -> list[RunDescription]:
    """The distinct setups of these variants, by default all, with the sizes of their final evaluations."""
    cache_key = list_run_setups, None if variants is None else frozenset(variants)
    return list(runs.cached(cache_key, lambda: _compute_run_setups(runs, variants)))


def _compute_run_setups(runs: Runs, variants: Collection[str] | None) -> list[RunDescription]:
    table = runs.runs.filter(["run_id", "variant", "state", *SETUP_COLUMNS])
    table = table if variants is None else table[table["variant"].isin(variants)]
    final = runs.final_problems.reindex(table["run_id"]).dropna().unique()
    return [
        replace(names, final=_int_or_none(count))
        for names in list_table_setups(table)
        for count in list(final) or [None]
    ]


def describe_model_and_task(row: pd.Series[Any]) -> str:
    """The description of one row of a run table, from the columns that it has."""
    return str(RunDescription(_str_or_none(row.get("model")), _str_or_none(row.get("task"))))


def list_table_setups(table: pd.DataFrame) -> list[RunDescription]:
    """The distinct descriptions of a table's runs, with held-out problems only if all ended runs have their number."""
    if any(name not in table for name in SETUP_COLUMNS):
        return []
    models, tasks = (list(map(_str_or_none, table[name].tolist())) for name in ("model", "task"))
    sizes = list(map(_int_or_none, table["heldout"].tolist()))
    has_ended = table["state"].isin(keys.ENDED).to_numpy(dtype=bool)
    has_sizes = not table["heldout"].isna().to_numpy()[has_ended].any()
    rows = dict.fromkeys(zip(models, tasks, sizes, strict=True))
    return [RunDescription(model, task, size if has_sizes else None) for model, task, size in rows]


def build_setup_columns(table: pd.DataFrame) -> dict[str, str]:
    """The last columns of result tables: model, task and heldout_problems of the runs; "" if unknown."""
    return format_setup_columns(list_table_setups(table))


def format_setup_columns(descriptions: Sequence[RunDescription], final: bool = False) -> dict[str, str]:
    """`build_setup_columns` for runs with these descriptions. final: counts the problems of the final evaluation."""
    counts = sorted({count for names in descriptions if (count := names.final if final else names.heldout) is not None})
    return {
        "model": format_run_descriptions(RunDescription(model=names.model) for names in descriptions),
        "task": format_run_descriptions(RunDescription(task=names.task) for names in descriptions),
        "heldout_problems": " or ".join(map(str, counts)),
    }


def _str_or_none(value: Any) -> str | None:
    return None if pd.isna(value) else str(value)


def _int_or_none(value: Any) -> int | None:
    return None if pd.isna(value) else int(value)
