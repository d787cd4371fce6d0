"""Decides along which axes each variant is compared at its best value. A comparison averages over the others."""

from collections.abc import Mapping, Sequence
from typing import Any

from minrl.analysis.runs import Runs
from minrl.analysis.runs.frames import format_setting_value, list_used_axis_values
from minrl.analysis.runs.searches import list_searched_axes
from minrl.records.plan import EMPTY_PLAN, Plan

BEST, MEAN = "best", "mean"  # values of `Runs.axis_rules`
_LEARNING_RATES = ("lr", "lr_scale", "learning_rate")
# The best task, model or evaluation is only the easiest one.
_CONDITION_SECTIONS = ("task", "model", "evaluation", "seed")
_TUNABLE_IN_CONDITIONS = ("task.reward_weights", "task.reward_params", "model.lora_")


def is_learning_rate(axis: str) -> bool:
    """Whether the name is that of the policy's learning rate, in minrl or in another trainer."""
    name = axis.rpartition(".")[2].replace("-", "_").lower()
    return name in _LEARNING_RATES and not axis.startswith("model.")


def list_best_axes(runs: Runs) -> tuple[str, ...]:
    """The axes whose best values give the main result: searched ones, learning rates, and variants' own axes."""
    chosen, searched = [], list_searched_axes(runs)
    for axis in runs.axes:
        by_variant = list(_list_values_by_variant(runs, axis).values())
        has_other_values = runs.are_trials and any(values != by_variant[0] for values in by_variant)
        plans = (part.plan or EMPTY_PLAN for part in runs.pooled_from or (runs,))
        is_own = any(_plans_different_values(plan, axis) for plan in plans) and _is_tunable(runs, axis)
        is_best = axis in searched or is_learning_rate(axis) or is_own
        rule = runs.axis_rules.get(axis, BEST if is_best and axis not in runs.declared.guessed_axes else MEAN)
        if rule == BEST and (has_other_values or any(len(values) > 1 for values in by_variant)):
            chosen.append(axis)
    return tuple(chosen)


def list_planned_best_axes(plan: Plan, values: Mapping[str, Any], is_standard: bool) -> list[str]:
    """`list_best_axes` for one trial of a plan, with these values of its axes."""
    searched = plan["search"]["settings"] if "search" in plan else ()
    return [
        axis
        for axis, value in values.items()
        if axis in searched
        or is_learning_rate(axis)
        or (_plans_different_values(plan, axis) and is_tunable_setting(axis, [value], is_standard))
    ]


def list_tunable_axes(runs: Runs) -> tuple[str, ...]:
    """The axes on which a method can have a best value: `list_best_axes`, and other settings of its training."""
    best = list_best_axes(runs)
    return tuple(
        axis
        for axis in runs.axes
        if axis in best
        or (_is_tunable(runs, axis) and any(len(values) > 1 for values in _list_values_by_variant(runs, axis).values()))
    )


def are_numbers(values: Sequence[Any]) -> bool:
    return all(isinstance(value, int | float) and not isinstance(value, bool) for value in values)


def _plans_different_values(plan: Plan, axis: str) -> bool:
    """Whether a sweep file gives its variants different values. Sweeps that only overlap are compared where they do."""
    shared = plan.get("axes", {})
    lists = [axes[axis] for axes in (shared, *shared.values()) if isinstance(axes, dict) and axis in axes]
    return len({frozenset(map(repr, values)) for values in lists}) > 1


def is_tunable_setting(name: str, values: Sequence[Any], is_standard: bool) -> bool:
    """Whether a method can have a best value of it. Outside the schema, texts are mostly models and datasets."""
    if is_learning_rate(name):
        return True
    if not is_standard:
        return are_numbers(values)
    return name.partition(".")[0] not in _CONDITION_SECTIONS or name.startswith(_TUNABLE_IN_CONDITIONS)


def _is_tunable(runs: Runs, axis: str) -> bool:
    """The meaning of imported settings is unknown."""
    if not runs.are_trials:
        return is_learning_rate(axis)
    values = [cell[axis] for cell in list_used_axis_values(runs.runs, [axis]) if cell]
    return is_tunable_setting(axis, values, runs.has_standard_settings)


def _list_values_by_variant(runs: Runs, axis: str) -> dict[str, set[str]]:
    """The values of the axis in each variant that uses it, also in trials that have not started."""
    started = zip(runs.read_column("variant"), list_used_axis_values(runs.runs, [axis]), strict=True)
    by_variant: dict[str, set[str]] = {}
    for variant, values in (*started, *((trial["variant"], trial["axes"]) for trial in runs.missing)):
        if axis in values:
            by_variant.setdefault(variant, set()).add(format_setting_value(values[axis]))
    return by_variant
