"""Adds the untrained base model as a variant: the state of every run before its first step.

Held-out problems are evaluated once before training, with the weights from which all variants of a seed start. A claims
file can use `base` like any variant, for example to test whether training has improved anything.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Any

import numpy as np
import numpy.typing as npt
import pandas as pd

from minrl.analysis.runs import UNTRAINED_SUFFIX, Runs
from minrl.analysis.runs.frames import UNUSED_AXES, format_grid_cells, list_unused_axes
from minrl.analysis.runs.replicates import BASE_SEED
from minrl.core import keys
from minrl.records.display_names import UNTRAINED_VARIANT as UNTRAINED_VARIANT


def read_base_evaluation(runs: Runs, key: str) -> pd.Series[float] | None:
    """The base model's value of `key`, a metric of the final evaluation, by the run_id of each run that has `key`.

    None for other metrics, and if one of these runs lacks the value, as runs of earlier releases do.
    """
    if not key.startswith(keys.AFTER_TRAINING):
        return None
    after, before = (_get_last_value_by_run(runs, name) for name in (key, keys.to_base_final_key(key)))
    before = before.reindex(after.index)
    return None if before.empty or before.isna().any() else before


def _get_last_value_by_run(runs: Runs, key: str) -> pd.Series[float]:
    rows = runs.metrics[runs.metrics["key"] == key]
    rows = rows[rows["run_id"].isin(runs.runs["run_id"])]
    return rows["value"].groupby(rows["run_id"].astype(str)).last()


def add_untrained_variant(runs: Runs, variants: Collection[str], like: str | None = None) -> Runs:
    """Adds a run of the variant `base` for each seed, base model and value of the axes, if `variants` contains it.

    Its curves are constant: the value of step 0 up to the last step, even if the original run diverged. It has no
    metrics that are not logged at step 0, such as those of training. If the sweep has its own variant with this name,
    nothing is added.

    like: the variant whose base model is meant. With it, `base` also gets the base model's final evaluation.
    """
    if UNTRAINED_VARIANT not in variants or UNTRAINED_VARIANT in runs.variants:
        return runs
    return runs.cached((add_untrained_variant, like), lambda: _with_untrained_runs(runs, like))


def _with_untrained_runs(runs: Runs, like: str | None) -> Runs:
    table = runs.runs
    unused = {axis for names in list_unused_axes(table) for axis in names}
    if unused:  # what some runs do not use, their base model does not use either
        table = table.assign(**{UNUSED_AXES: " ".join(sorted(unused))})
    key_columns = [
        "seed",
        *(name for name in (BASE_SEED, *runs.axes) if name in table and name not in {"seed", *unused}),
    ]
    preferred_first = table.sort_values("variant", key=lambda labels: ~labels.isin([like]), kind="stable")
    ended_first = preferred_first.sort_values("state", key=lambda states: ~states.isin(keys.ENDED), kind="stable")
    first = ended_first.drop_duplicates(key_columns)
    untrained = first.assign(
        variant=UNTRAINED_VARIANT, run_id=first["run_id"] + UNTRAINED_SUFFIX, state="done", finish_reason=None
    )
    untrained["point"] = format_grid_cells(untrained, runs.axes)
    metrics = [runs.metrics, _build_constant_curves(runs.metrics, untrained)]
    if like is not None:
        metrics.append(_build_final_evaluation(runs.metrics, untrained))
    return replace(
        runs,
        runs=pd.concat([runs.runs, untrained], ignore_index=True),
        metrics=_concat_metrics(metrics),
        points=tuple(dict.fromkeys([*runs.points, *untrained["point"]])),
    )


def _concat_metrics(parts: Sequence[pd.DataFrame]) -> pd.DataFrame:
    """Keeps the columns of text categorical. With different categories, pandas would make a string of each value."""
    for name in ("run_id", "variant", "point", "key"):
        columns = [pd.Categorical(part[name]) for part in parts]
        categories = pd.Index(sorted({text for column in columns for text in column.categories}), dtype="str")
        parts = [
            part.assign(**{name: column.set_categories(categories)})
            for part, column in zip(parts, columns, strict=True)
        ]
    return pd.concat(parts, ignore_index=True)


def is_untrained(run_ids: pd.Index[Any]) -> npt.NDArray[np.bool_]:
    """Which of these runs were made by `add_untrained_variant`."""
    return np.array([str(name).endswith(UNTRAINED_SUFFIX) for name in run_ids], dtype=bool)


def has_untrained(runs: Runs) -> bool:
    """Whether `add_untrained_variant` has added any runs."""
    return bool(is_untrained(pd.Index(runs.runs["run_id"])).any())


def _build_constant_curves(metrics: pd.DataFrame, untrained: pd.DataFrame) -> pd.DataFrame:
    """The values at step 0, repeated for every step at which any run has the metric."""
    start = metrics[metrics["step"] == 0].drop(columns="step")
    start = start.assign(run_id=start["run_id"].astype(str) + UNTRAINED_SUFFIX, key=start["key"].astype(str))
    start = start[start["run_id"].isin(untrained["run_id"])]
    steps = metrics.loc[metrics["key"].isin(start["key"].unique()), ["key", "step"]].drop_duplicates()
    steps = steps.astype({"key": str})
    cell_by_run = dict(zip(untrained["run_id"], untrained["point"], strict=True))
    rows = start.merge(steps, on="key")
    return rows.assign(variant=UNTRAINED_VARIANT, point=rows["run_id"].map(cell_by_run))[list(metrics)]


def _build_final_evaluation(metrics: pd.DataFrame, untrained: pd.DataFrame) -> pd.DataFrame:
    """The final metrics of the original runs, with the base model's values. Averaging does not change its weights."""
    final_keys = [key for key in metrics["key"].unique() if key.startswith(keys.AFTER_TRAINING)]
    rows = metrics[metrics["key"].isin(final_keys)].astype({"run_id": str, "key": str})
    rows = rows.assign(run_id=rows["run_id"] + UNTRAINED_SUFFIX)
    rows = rows[rows["run_id"].isin(untrained["run_id"])]
    logged = dict(zip(zip(rows["run_id"], rows["key"], strict=True), rows["value"], strict=True))
    values = [
        logged.get((run, key if key.endswith(keys.AVERAGE_POWER) else keys.to_base_final_key(key)), np.nan)
        for run, key in zip(rows["run_id"], rows["key"], strict=True)
    ]
    cell_by_run = dict(zip(untrained["run_id"], untrained["point"], strict=True))
    rows = rows.assign(variant=UNTRAINED_VARIANT, point=rows["run_id"].map(cell_by_run), value=np.array(values, float))
    return rows.dropna(subset=["value"])
