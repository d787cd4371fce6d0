"""Makes a variant of each label such as ``grpo, n=8``, so that the values of an axis can be compared."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Any

import pandas as pd

from minrl.analysis.runs import Runs
from minrl.analysis.runs.frames import format_grid_cell, format_grid_cells
from minrl.analysis.runs.pool import gather_metrics
from minrl.analysis.runs.replicates import BASE_SEED
from minrl.records.plan import Plan, PlanEntry, make_cell_key

_REPLICATE_AXES = ("seed", BASE_SEED)


def label_by_axes(runs: Runs) -> Runs:
    """The same runs, with the values of their axes as a part of each variant's name."""
    axes = [axis for axis in runs.axes if axis not in _REPLICATE_AXES]
    if not axes:
        return runs
    remaining = tuple(axis for axis in runs.axes if axis in _REPLICATE_AXES)
    plan = runs.plan
    if plan is not None and "trials" in plan:
        plan = _label_plan(plan)
    return replace(
        relabel_runs(runs, format_grid_cells(runs.runs, axes), remaining),
        plan=plan,
        known_missing=tuple(map(_label_trial, runs.missing)),
        labelled_axes=tuple(axes),
    )


def relabel_runs(runs: Runs, variants: pd.Series[Any], axes: tuple[str, ...]) -> Runs:
    """The same runs with these `variants`, one for each run, and with only these `axes`. The plan does not change."""
    table = runs.runs.assign(variant=variants)
    table["point"] = format_grid_cells(table, axes)
    metrics = gather_metrics([runs], [table], table, axes)
    return replace(runs, runs=table, metrics=metrics, axes=axes, points=tuple(dict.fromkeys(table["point"])))


def varies_only_axes(sources: Sequence[Runs]) -> bool:
    """Whether the study has one variant, at several values of its axes."""
    if not any(runs.axes for runs in sources):
        return False
    planned = {trial["variant"] for runs in sources for trial in runs.missing}
    if len(planned.union(*(runs.variants for runs in sources))) > 1:
        return False
    studied = [(runs, [axis for axis in runs.axes if axis not in _REPLICATE_AXES]) for runs in sources]
    return len({label for runs, axes in studied for label in format_grid_cells(runs.runs, axes)}) > 1


def any_name_has_axis_value(sources: Sequence[Runs], names: Iterable[str]) -> bool:
    """Whether any of these names is meant as a label with the value of an axis."""
    variants = {variant for runs in sources for variant in runs.variants}
    return any(runs.axes for runs in sources) and any("=" in name and name not in variants for name in names)


def find_label(name: str, labels: Iterable[str]) -> str:
    """The only label with all parts of `name`, or else `name`. So ``lr=1e-5`` finds ``grpo, lr=1e-05``."""
    matching = [label for label in labels if _split_label(name) <= _split_label(label)]
    return matching[0] if len(matching) == 1 else name


def _split_label(label: str) -> set[tuple[str, str | float]]:
    parts: set[tuple[str, str | float]] = set()
    for part in label.split(","):
        key, _, value = map(str.strip, part.rpartition("="))
        short_key = key.rpartition(".")[2]
        try:
            parts.add((short_key, float(value)))
        except ValueError:
            parts.add((short_key, value))
    return parts


def _label_plan(plan: Plan) -> Plan:
    labelled: Plan = {**plan, "trials": list(map(_label_trial, plan["trials"]))}
    if "settings" in plan:
        old, new = ([make_cell_key(it["variant"], it["axes"]) for it in each["trials"]] for each in (plan, labelled))
        points = plan["settings"]["points"]
        renamed = {label: points[key] for key, label in zip(old, new, strict=True) if key in points}
        labelled["settings"] = {**plan["settings"], "points": renamed}
    return labelled


def _label_trial(trial: PlanEntry) -> PlanEntry:
    studied = {axis: value for axis, value in trial["axes"].items() if axis not in _REPLICATE_AXES}
    remaining = {axis: value for axis, value in trial["axes"].items() if axis in _REPLICATE_AXES}
    return {**trial, "variant": format_grid_cell(trial["variant"], studied), "axes": remaining}
