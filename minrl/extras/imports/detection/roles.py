"""Finds out what each column of a table means."""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import partial

import numpy as np
import pandas as pd

from minrl.analysis.measures.name_words import (
    BASELINE_WORDS,
    FINAL_WORDS,
    REPEAT_PREFIX,
    SEED_COLUMNS,
    SETTING_NAME,
    STEP_COLUMNS,
    VARIANT_COLUMNS,
    are_split_names,
    is_method_name,
    is_result_metric,
    split_words,
)
from minrl.analysis.runs.read_options import ROW_NUMBER, ReadOptions
from minrl.analysis.runs.stores.history import Floats, Ints
from minrl.core.errors import ConfigError
from minrl.core.tables import normalize_column_name
from minrl.extras.imports.detection.columns import SourceFrame
from minrl.extras.imports.detection.dimensions import (
    ANSWER_COLUMN,
    ColumnRoles,
    assign_dimension_columns,
    count_groups,
    flag_metric_like_settings,
    is_benchmark_column,
)
from minrl.extras.imports.numbers import may_have_thousands_separator

ATTEMPT = "attempt"  # for --variant and --seed: how often the step counter has started again
RUN_PER_COLUMN = "columns"  # for --variant: each column is a run
RUN_NAME_COLUMNS = (
    "run_name",
    "name",
    "run",
    "experiment",
    "experiment_name",
    "exp_name",
    "exp",
    "label",
    "condition",
    "config",
    "configuration",
    "setting",
    "arm",
    "model",
    "model_name",
    "model_id",
    "tag",
    "checkpoint",
    "run_id",
    "id",
)
BOOKKEEPING_COLUMNS = {
    "point",
    "timestamp",
    "runtime",
    "wall_time",
    "created",
    "date",
    "datetime",
    "relative_time_(process)",
}
_KEY_COLUMNS, _VALUE_COLUMNS = ("key", "metric", "metric_name", "tag"), ("value", "metric_value")
_REPEAT_COLUMNS = ("run", "rep", "repeat", "replicate", "repetition", "trial", "run_idx", "run_id")
_REPEAT = re.compile(rf"({REPEAT_PREFIX})?\d+", re.IGNORECASE)
_SPLIT_COLUMNS = ("split", "type", "phase", "mode", "stage", "event", "kind", "subset", "set")
_EVAL_FLAG_COLUMNS = ("eval", "is_eval", "is_val", "is_validation", "is_test")
_BENCHMARK_COLUMNS = ("benchmark", "dataset", "task", "data_source", "eval_set", "test_set", "bench", "dataset_name")
_PROBLEM_COLUMNS = (
    "problem",
    "problem_id",
    "problem_idx",
    "problem_index",
    "question_id",
    "qid",
    "doc_id",
    "example_id",
    "task_id",
    "prompt_id",
    "unique_id",
    "instance_id",
    "question",
    "prompt",
    "input",
)
INDEX_COLUMNS = ("idx", "index", "id", "uid", "sample_id", "i")
_COUNTER = re.compile(
    r"(\w+[_/])?(step|iter|iteration|checkpoint|ckpt|update|round|episode|batch|epoch)(_?(idx|index|num|id|no))?"
)
_NO_COUNTER = re.compile(r"per_|best|max|total|time|loss|micro|mini|inner|^n_|^num_")
_FREE_TEXT_WORDS = {"description", "note", "notes", "comment", "command", "reason", "message", "status"}
_TRAINING_LOG_WORDS = {"loss", "lr", "kl", "grad", "epoch"}
_RESPONSE_COLUMNS = ("response", "completion", "output", "generation", "prediction", "pred")
_NON_RESULT_COLUMNS = {*INDEX_COLUMNS, *_PROBLEM_COLUMNS, *_RESPONSE_COLUMNS}


def infer_column_roles(frame: SourceFrame, options: ReadOptions, is_log: bool = False) -> ColumnRoles:
    """The roles of the columns. Options for columns that the table lacks have no effect."""
    roles = ColumnRoles(has_problems=_has_per_problem_rows(frame, options.axes))
    if (key := frame.find_column(_KEY_COLUMNS)) and (value := frame.find_column(_VALUE_COLUMNS)):
        roles.key, roles.value = key, value
    _assign_run_columns(frame, roles, options)
    _assign_step_column(frame, roles, options)
    roles.split = next(
        (name for name in _select_unassigned_columns(frame, _SPLIT_COLUMNS, roles) if _is_split_column(frame, name)),
        None,
    )
    roles.split = roles.split or next(
        (
            name
            for name in _select_unassigned_columns(frame, _EVAL_FLAG_COLUMNS, roles)
            if _is_binary_column(frame, name)
        ),
        None,
    )
    if roles.has_problems:
        roles.problem = next(iter(_select_unassigned_columns(frame, (*_PROBLEM_COLUMNS, *INDEX_COLUMNS), roles)), None)
    roles.dimensions = [name for axis in options.axes if (name := frame.find_column((axis,)))]
    roles.metrics = _select_metric_columns(frame, roles, options, is_log)
    _drop_ambiguous_number_columns(frame, roles, options)
    nested = [
        name for name in frame.names if name.partition("/")[2] in _BENCHMARK_COLUMNS and not SETTING_NAME.search(name)
    ]
    for name in _select_unassigned_columns(frame, (*_BENCHMARK_COLUMNS, *nested), roles):
        if frame.parse_numbers(name) is None and is_benchmark_column(frame, roles, name):
            roles.benchmark = name
            break
    assign_dimension_columns(frame, roles)
    flag_metric_like_settings(frame, roles)
    roles.metrics = [name for name in roles.metrics if name not in roles.used or name == roles.value]
    return roles


def _select_unassigned_columns(frame: SourceFrame, names: Sequence[str], roles: ColumnRoles) -> list[str]:
    columns = [frame.find_column((name,)) for name in names]
    return [name for name in columns if name and name not in roles.used and frame.has_values(name)]


def _has_per_problem_rows(frame: SourceFrame, axes: Sequence[str]) -> bool:
    """Whether rows are problems or responses: they have such a text or id, or many results that are 0 or 1."""
    columns = [name for alias in (*_PROBLEM_COLUMNS, *_RESPONSE_COLUMNS) if (name := frame.find_column((alias,)))]
    if any(_is_problem_column(frame, name) for name in columns):
        return True
    if len(frame) < 10 or (frame.find_column(STEP_COLUMNS) and not frame.find_column(INDEX_COLUMNS)):
        return False
    if frame.find_column(STEP_COLUMNS) is None and _has_problem_index(frame):
        return True
    names = [name for name in frame.names if is_result_metric(name) and name not in axes]
    results = [numbers for name in names if (numbers := frame.parse_numbers(name)) is not None]
    return any(np.isin(values[~np.isnan(values)], (0, 1)).all() and np.nansum(values) > 0 for values in results)


def _is_problem_column(frame: SourceFrame, name: str) -> bool:
    """Whether the column has ids or texts. A few short values, as in ``prompt`` = ``short``, are a setting."""
    values = frame.list_unique_values(name)
    if normalize_column_name(name) in _RESPONSE_COLUMNS and (
        len(frame) < 10 or not any(" " in value for value in values)
    ):
        return False  # perhaps the path of an output file
    is_text = max(map(len, values), default=0) > 30 or any(" " in value for value in values)
    return len(values) > 1 and (
        len(values) > 5 or is_text or normalize_column_name(name).endswith(("id", "idx", "index"))
    )


def _has_problem_index(frame: SourceFrame) -> bool:
    """Whether a column numbers many rows of each run, and the others are not those of a training log."""
    run_columns = [
        name
        for alias in (*VARIANT_COLUMNS, *SEED_COLUMNS, *RUN_NAME_COLUMNS[:-1])
        if (name := frame.find_column((alias,)))
    ]
    is_numbered = frame.find_column(INDEX_COLUMNS) is not None
    return (
        is_numbered and not is_training_log(frame) and len(frame) >= 8 * count_groups(frame.group_rows_by(run_columns))
    )


def is_training_log(frame: SourceFrame) -> bool:
    """Whether it has columns of a training log, such as a loss."""
    return any(set(split_words(name)) & _TRAINING_LOG_WORDS for name in frame.names)


def _assign_run_columns(frame: SourceFrame, roles: ColumnRoles, options: ReadOptions) -> None:
    """Finds the columns with the seed, the variant and the name of the run."""
    can_name_runs = partial(_has_few_values, frame, roles)

    def select_varying(names: Sequence[str]) -> list[str]:
        return [
            name
            for name in _select_unassigned_columns(frame, names, roles)
            if len(frame.list_unique_values(name)) > 1 and can_name_runs(name)
        ]

    roles.seed = (
        frame.find_column((options.seed,))
        if options.seed
        else next(filter(can_name_runs, _select_unassigned_columns(frame, SEED_COLUMNS, roles)), None)
    )
    roles.is_numbered = options.seed == ATTEMPT
    if options.variant:
        roles.variant = frame.find_column((options.variant,))
    elif variants := select_varying(VARIANT_COLUMNS) or _select_unassigned_columns(frame, VARIANT_COLUMNS[:1], roles):
        roles.variant = variants[0]
    runs = select_varying(
        ("run_name", "run", "model", "model_name", "model_id", "name") if roles.has_problems else RUN_NAME_COLUMNS
    )
    if (
        roles.seed is None
        and options.seed is None
        and (roles.variant or set(runs) - set(select_varying(_REPEAT_COLUMNS)))
    ):
        repeats = [
            name
            for name in select_varying(_REPEAT_COLUMNS)
            if all(map(_REPEAT.fullmatch, frame.list_unique_values(name)))
        ]
        if repeats and len(frame.list_unique_values(repeats[0])) < len(frame):
            roles.seed, roles.is_numbered = repeats[0], True
            roles.notes.append(f"the column {roles.seed} numbers repeated runs without seeds")
    _assign_run_name_column(
        frame, roles, options, [name for name in runs if name != roles.seed and _is_run_name_column(frame, name)]
    )


def _assign_run_name_column(
    frame: SourceFrame, roles: ColumnRoles, options: ReadOptions, columns: Sequence[str]
) -> None:
    """Chooses one of these columns. If only the column of variants has gaps, the names replace it."""
    has_gaps = partial(_has_empty_cells, frame)
    if roles.variant and not options.variant and columns and has_gaps(roles.variant) and not has_gaps(columns[0]):
        roles.variant = None
    if roles.variant is None:
        methods = (
            name for name in frame.names if _is_method_column(frame, name) and _has_few_values(frame, roles, name)
        )
        roles.run = min(columns or methods, key=has_gaps, default=None)
    elif columns and not roles.has_problems:  # several attempts at one seed, or names with the seed
        cell = frame.group_rows_by((roles.variant, roles.seed))
        if count_groups(frame.group_rows_by((columns[0],), cell)) == len(frame.list_unique_values(columns[0])):
            roles.run = columns[0]


def _has_few_values(frame: SourceFrame, roles: ColumnRoles, name: str) -> bool:
    """Whether a column has few enough values to name runs. In a table of problems, each needs several rows."""
    return not roles.has_problems or len(frame.list_unique_values(name)) <= max(1, len(frame) // 4)


def _has_empty_cells(frame: SourceFrame, name: str) -> bool:
    return bool((frame.get_text_column(name).codes < 0).any())


def _is_run_name_column(frame: SourceFrame, name: str) -> bool:
    """Whether a column can name runs. It cannot if it holds numeric ids, or labels for steps such as checkpoints."""
    if (step := frame.find_column(STEP_COLUMNS)) and (as_steps := _parse_step_column(frame, name)) is not None:
        steps = frame.parse_numbers(step)
        if steps is not None and np.array_equal(as_steps, steps) and len(frame.list_unique_values(name)) < len(frame):
            return False
    if normalize_column_name(name) in ("checkpoint", "tag"):
        return _parse_step_column(frame, name) is None and not _has_increasing_steps(frame)
    return normalize_column_name(name) != "id" or frame.parse_numbers(name) is None


def _is_method_column(frame: SourceFrame, name: str) -> bool:
    if frame.parse_numbers(name) is not None or not 1 < len(values := frame.list_unique_values(name)) <= 100:
        return False
    if set(split_words(name)) & _FREE_TEXT_WORDS or _has_increasing_steps(frame):
        return False
    return max(map(len, values)) < 60 and 2 * sum(map(is_method_name, values)) >= len(values)


def _has_increasing_steps(frame: SourceFrame) -> bool:
    """Whether each row has a later step than the one before."""
    steps = frame.parse_numbers(step) if (step := frame.find_column(STEP_COLUMNS)) else None
    return steps is not None and len(steps) > 3 and bool((np.diff(steps) > 0).all())


def _is_binary_column(frame: SourceFrame, name: str) -> bool:
    return (values := frame.parse_numbers(name)) is not None and set(values.tolist()) == {0, 1}


def _is_split_column(frame: SourceFrame, name: str) -> bool:
    values = frame.list_unique_values(name)
    return len(values) < 8 and (
        are_split_names(values) or values == ["train"] or normalize_column_name(name) == "split"
    )


def _assign_step_column(frame: SourceFrame, roles: ColumnRoles, options: ReadOptions) -> None:
    if options.step and (column := frame.find_column((options.step,))):
        roles.step, roles.steps = column, _parse_step_column(frame, column)
        if roles.steps is None:
            raise ConfigError(
                f"{frame.source}: steps must be whole numbers, and {column} has others. Use --step {ROW_NUMBER}"
            )
    if options.step == ROW_NUMBER or roles.step:
        return
    names = [
        name
        for name in _select_unassigned_columns(frame, STEP_COLUMNS, roles)
        if not (roles.has_problems and normalize_column_name(name) == "steps")
    ]
    columns = [(name, steps) for name in names if (steps := _parse_step_column(frame, name)) is not None]
    if columns:
        roles.step, roles.steps = min(columns, key=lambda column: bool(np.isnan(column[1]).any()))
    else:
        _assign_fallback_step_column(frame, roles)


def _assign_fallback_step_column(frame: SourceFrame, roles: ColumnRoles) -> None:
    """Takes the steps from a column such as ``update`` or ``checkpoint``."""
    names = [name for name in frame.names if _COUNTER.fullmatch(normalize_column_name(name)) and name not in roles.used]
    names = [name for name in names if not _NO_COUNTER.search(normalize_column_name(name))]
    runs = frame.group_rows_by(roles.identity)
    # An epoch is the coarsest counter, and a number that never changes within a run is a setting.
    for name in sorted(names, key=lambda name: "epoch" in name.lower()):
        is_counter = re.search("check|ckpt|step", name.lower()) or (
            not roles.has_problems and _increases_within_runs(frame, name, runs)
        )
        varies = count_groups(frame.group_rows_by((name,), runs)) > count_groups(runs)
        if is_counter and varies and (steps := _parse_step_column(frame, name)) is not None:
            roles.step, roles.steps = name, steps
            roles.notes.append(f"steps are the column {name}")
            return


def _increases_within_runs(frame: SourceFrame, name: str, runs: Ints) -> bool:
    """Whether a number rises from row to row of each run, as a counter does and a batch size does not."""
    values = frame.parse_numbers(name)
    changes = pd.Series(np.nan if values is None else values, index=range(len(frame))).groupby(runs).diff().dropna()
    return bool((changes >= 0).mean() > 0.95)


def _parse_step_column(frame: SourceFrame, name: str) -> Floats | None:
    """The steps, also of ``checkpoint-100`` and ``base``. NaN for ``final``; None if the column has other values."""
    if _has_thousands_separators(frame, name):
        return None
    steps = frame.parse_numbers(name)
    if steps is None:
        codes, texts = frame.get_text_column(name)
        by_code = [_parse_step(text) for text in texts]
        if by_code.count(None) > len(by_code) / 5:
            return None
        steps = np.array([*by_code, None], np.float64)[codes]
    numbered = steps[~np.isnan(steps)]
    are_whole = len(numbered) and (numbered == np.round(numbered)).all() and np.abs(numbered).max() < 2**53
    return steps if are_whole else None


def _has_thousands_separators(frame: SourceFrame, name: str) -> bool:
    """Whether a column has both ``500`` and ``1.000``, which must not become step 1."""
    if pd.api.types.is_numeric_dtype(frame.table[name]):
        return False
    cells = frame.table[name].unique()
    return any(map(may_have_thousands_separator, cells)) and any(str(cell).strip().isdecimal() for cell in cells)


def describe_unread_steps(frame: SourceFrame, roles: ColumnRoles) -> str | None:
    """For a table whose steps could not be read: names a step with a thousands separator, if there is one."""
    for name in _select_unassigned_columns(frame, STEP_COLUMNS, roles):
        if normalize_column_name(name) == "steps":  # it may be a setting or a mean
            continue
        for index, cell in enumerate(frame.table[name]):
            if may_have_thousands_separator(cell):
                return (
                    f"{frame.describe_row(index)} has {name} {cell!r}: write whole steps, without a thousands separator"
                )
    return None


def _parse_step(text: str) -> float | None:
    number = re.search(r"(?:^|step|checkpoint|ckpt|iter|epoch)[-_ =]?(\d+)(?:\s*/\s*\d+|\s*\(.*\)|/)?$", text, re.I)
    words = set(split_words(text))
    if number:
        return float(number[1])
    if words & BASELINE_WORDS:
        return 0.0
    if words & FINAL_WORDS:
        return np.nan
    return None


def _select_metric_columns(frame: SourceFrame, roles: ColumnRoles, options: ReadOptions, is_log: bool) -> list[str]:
    """The columns with numbers, except those that name a run, count steps or are settings."""
    if roles.value is not None:
        return [roles.value]
    excluded = {
        *map(normalize_column_name, (*SEED_COLUMNS, *VARIANT_COLUMNS, *RUN_NAME_COLUMNS, *STEP_COLUMNS, "epoch")),
        *BOOKKEEPING_COLUMNS,
    }
    unassigned = [name for name in frame.names if name not in roles.used]

    def is_metric(name: str) -> bool:
        if normalize_column_name(name) in excluded or name.startswith("_"):
            return False
        if SETTING_NAME.search(name) and not _is_logged_per_step(frame, roles, name, is_log):
            return False
        if roles.has_problems and (
            ANSWER_COLUMN.match(normalize_column_name(name)) or normalize_column_name(name) in _NON_RESULT_COLUMNS
        ):
            return False
        if frame.parse_numbers(name) is not None:
            return True
        return (not roles.has_problems or is_result_metric(name)) and frame.holds_numbers(name)

    return [name for name in unassigned if name in options.metrics or is_metric(name)]


def _drop_ambiguous_number_columns(frame: SourceFrame, roles: ColumnRoles, options: ReadOptions) -> None:
    """Leaves out whole columns, because their small values alone would mislead. A needed column raises an error."""
    for name in list(filter(frame.has_unclear_thousands, roles.metrics)):
        if is_result_metric(name) or name in options.metrics or roles.metrics == [name]:
            raise ConfigError(f"{frame.describe_first_non_number(name)}: write the numbers like 6000 or 6.5")
        roles.metrics.remove(name)
        roles.notes.append(f"left out the column {name}, which may have thousands separators")


def _is_logged_per_step(frame: SourceFrame, roles: ColumnRoles, name: str, is_log: bool) -> bool:
    """Whether a column with the name of a setting is logged at each step, as a scheduled learning rate is."""
    if roles.steps is None or frame.parse_numbers(name) is None or normalize_column_name(name).endswith("seed"):
        return False
    runs = frame.group_rows_by(roles.identity)
    return is_log or count_groups(frame.group_rows_by((name,), runs)) > count_groups(runs)
