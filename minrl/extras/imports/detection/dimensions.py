"""Finds the columns that tell rows of one run and step apart."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, field, replace

import numpy as np
import pandas as pd

from minrl.analysis.measures.name_words import (
    SETTING_NAME,
    are_benchmark_names,
    are_split_names,
    is_accuracy_metric,
    is_metric_name,
    is_result_metric,
)
from minrl.analysis.runs.stores.history import Floats, Ints
from minrl.core.tables import normalize_column_name
from minrl.extras.imports.detection.columns import SourceFrame
from minrl.extras.imports.pieces import TableEdits

_INDEX_COLUMN = re.compile(r"rank|idx|index|sample|micro|batch|epoch|worker|gpu|(^|_)(id|i)$|time|date|step")
ANSWER_COLUMN = re.compile(
    r"^(ground_?truth|truth|gt|gold|target|label|reference|expected|solution|pred\w*|\w*answer|extracted|\w*_(id|idx))$"
)
MAX_DIMENSION_VALUES = 30  # of a column of numbers that tells runs apart
_MAX_SWITCH_VALUES = 8


@dataclass
class ColumnRoles:
    """The column for each role; None if there is none.

    steps: for each row, NaN if it has none; None if no row has one.
    is_numbered: the column `seed` only numbers repeated runs.
    key, value: of a table with a row for each value.
    """

    variant: str | None = None
    seed: str | None = None
    run: str | None = None
    step: str | None = None
    split: str | None = None
    benchmark: str | None = None
    problem: str | None = None
    key: str | None = None
    value: str | None = None
    dimensions: list[str] = field(default_factory=list)
    metrics: list[str] = field(default_factory=list)
    steps: Floats | None = None
    has_problems: bool = False
    is_numbered: bool = False
    notes: list[str] = field(default_factory=list)
    doubts: list[str] = field(default_factory=list)
    edits: TableEdits = field(default_factory=TableEdits)

    @property
    def identity(self) -> list[str]:
        """The columns in which all rows of a piece agree."""
        columns = (self.variant, self.seed, self.run, self.split, self.benchmark, *self.dimensions)
        return list(dict.fromkeys(filter(None, columns)))

    @property
    def used(self) -> set[str]:
        return {*self.identity, *filter(None, (self.step, self.problem, self.key, self.value))}


def count_groups(groups: Ints) -> int:
    """The number of groups, given the group id of each row, [num_rows]."""
    return int(groups.max(initial=-1)) + 1


def _compute_row_keys(frame: SourceFrame, roles: ColumnRoles, extra_columns: Sequence[str] = ()) -> Ints:
    """An id for each row, [num_rows]. It is equal for the same run, step, problem and `extra_columns`."""
    steps = None if roles.steps is None else pd.factorize(roles.steps, use_na_sentinel=False)[0]
    return frame.group_rows_by((*roles.identity, roles.key, roles.problem, *extra_columns), steps)


def count_conflicting_rows(frame: SourceFrame, roles: ColumnRoles, extra_columns: Sequence[str] = ()) -> int:
    """The number of rows with a value for a run, step and metric that an earlier row has, too."""
    keys = _compute_row_keys(frame, roles, extra_columns)
    if count_groups(keys) == len(frame):
        return 0
    filled = (keys[~np.isnan(frame.coerce_to_floats(name))] for name in roles.metrics if name not in extra_columns)
    return max((len(row_keys) - len(np.unique(row_keys)) for row_keys in filled), default=0)


def is_benchmark_column(frame: SourceFrame, roles: ColumnRoles, name: str) -> bool:
    """Whether a column such as `task` names held-out sets, and neither problems nor what a step has trained on."""
    if roles.has_problems and len(frame.list_unique_values(name)) > max(1, len(frame) / 3):
        return False
    return roles.steps is None or roles.has_problems or _column_separates_rows(frame, roles, name)


def _column_separates_rows(frame: SourceFrame, roles: ColumnRoles, name: str) -> bool:
    """Whether rows of one run and step differ in this column, or each run has one of its values."""
    runs = frame.group_rows_by(roles.identity)
    is_fixed = count_groups(frame.group_rows_by((name,), runs)) == count_groups(runs)
    return is_fixed or count_groups(_compute_row_keys(frame, roles, (name,))) > count_groups(
        _compute_row_keys(frame, roles)
    )


def assign_dimension_columns(frame: SourceFrame, roles: ColumnRoles) -> None:
    """Adds the fewest columns that tell conflicting rows apart."""
    if (roles.has_problems and roles.problem is None) or not (
        initial_conflicts := count_conflicting_rows(frame, roles)
    ):
        return
    columns, num_conflicts = _select_separating_columns(frame, roles, initial_conflicts)
    is_certain = roles.has_problems or any(frame.parse_numbers(name) is not None for name in columns)
    if num_conflicts > (0 if is_certain else initial_conflicts / 2):
        return
    for name in columns:
        values = frame.list_unique_values(name)
        if roles.benchmark is None and are_benchmark_names(values):
            roles.benchmark = name
        elif roles.split is None and len(values) < 8 and are_split_names(values):
            roles.split = name
        else:
            roles.dimensions.append(name)


def flag_metric_like_settings(frame: SourceFrame, roles: ColumnRoles) -> None:
    """Makes the reading a draft if only columns that are named like metrics, such as ``use_kl``, tell rows apart.

    The draft reads them as settings, so that it neither drops nor averages rows.
    """
    if not count_conflicting_rows(frame, roles):
        return
    keys = _compute_row_keys(frame, roles)
    unused = [name for name in frame.names if name not in roles.used]
    switches = [name for name in unused if is_metric_name(name) and _may_be_switch(frame, name, keys)]
    if not switches or set(roles.metrics) <= set(switches):
        return
    others, num_conflicts = _select_separating_columns(
        frame, replace(roles, dimensions=[*roles.dimensions, *switches]), count_conflicting_rows(frame, roles, switches)
    )
    if num_conflicts:
        return
    roles.dimensions += [*switches, *others]
    roles.has_problems = roles.problem is not None
    roles.doubts += [f"rows of one run differ in {name}. Is it a setting (--axis {name})?" for name in switches]


def _may_be_switch(frame: SourceFrame, name: str, keys: Ints) -> bool:
    """Whether a column has a few numbers, and all of them occur wherever rows have the same key."""
    numbers = frame.parse_numbers(name)
    if numbers is None or np.isnan(numbers).any() or is_accuracy_metric(name):
        return False
    num_values = len(np.unique(numbers))
    if not 1 < num_values <= _MAX_SWITCH_VALUES:
        return False
    values_by_key = pd.Series(numbers).groupby(keys).agg(["size", "nunique"])
    in_conflicts = values_by_key["nunique"][values_by_key["size"] > 1]
    return len(in_conflicts) > 1 and bool((in_conflicts == num_values).all())


def _select_separating_columns(frame: SourceFrame, roles: ColumnRoles, num_conflicts: int) -> tuple[list[str], int]:
    """Chooses columns greedily while they reduce `num_conflicts`. Returns them, and the remaining number."""
    candidates = [name for name in frame.names if name not in roles.used and _may_be_dimension(frame, roles, name)]
    candidates.sort(
        key=lambda name: (
            is_metric_name(name),
            frame.parse_numbers(name) is not None,
            len(frame.list_unique_values(name)),
        )
    )
    columns: list[str] = []
    while num_conflicts and candidates:
        conflicts_after = {name: count_conflicting_rows(frame, roles, (*columns, name)) for name in candidates}
        best = min(candidates, key=conflicts_after.__getitem__)
        if conflicts_after[best] == num_conflicts:
            break
        columns.append(best)
        candidates.remove(best)
        num_conflicts = conflicts_after[best]
    return columns, num_conflicts


def _may_be_dimension(frame: SourceFrame, roles: ColumnRoles, name: str) -> bool:
    values, is_number = frame.list_unique_values(name), frame.holds_numbers(name)
    is_position = _INDEX_COLUMN.search(normalize_column_name(name)) and not SETTING_NAME.search(name)
    if not values or max(map(len, values[:100])) > 120 or is_position:
        return False
    if roles.has_problems:
        is_label = not is_number and len(values) <= 8 and not ANSWER_COLUMN.match(normalize_column_name(name))
        return is_label and _is_crossed_with_problems(frame, roles, name)
    is_repeated = len(values) <= len(frame) / 2
    if is_number:
        return _may_be_setting(frame, roles, name, is_repeated)
    max_rows = MAX_DIMENSION_VALUES if roles.variant or roles.run else 10 * MAX_DIMENSION_VALUES
    return is_repeated or (roles.steps is None and len(frame) <= max_rows and not is_result_metric(name))


def _may_be_setting(frame: SourceFrame, roles: ColumnRoles, name: str, is_repeated: bool) -> bool:
    """Whether a column of numbers may be a setting, and neither a metric nor the numbers of the rows."""
    values, has_setting_name = frame.list_unique_values(name), bool(SETTING_NAME.search(name))
    if len(values) > MAX_DIMENSION_VALUES or (is_metric_name(name) and not has_setting_name):
        return False
    if roles.steps is not None:  # a setting has about as many steps with each value; a metric has not
        value_counts = np.bincount(frame.get_text_column(name).codes + 1)[1:]
        return is_repeated and (has_setting_name or 5 * int(value_counts.min()) >= int(value_counts.max()) > 2)
    counts_rows = values[:3] in (["0", "1", "2"], ["1", "2", "3"]) and len(values) == len(frame)
    return is_repeated or (not counts_rows and (name == frame.names[0] or has_setting_name))


def _is_crossed_with_problems(frame: SourceFrame, roles: ColumnRoles, name: str) -> bool:
    """Whether nearly every problem has all values of this column. Then it is no property of a response."""
    return count_groups(_compute_row_keys(frame, roles, (name,))) > 0.95 * count_groups(
        _compute_row_keys(frame, roles)
    ) * len(frame.list_unique_values(name))
