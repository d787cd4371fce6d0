"""Finds out what each column of a table means."""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import partial

import numpy as np
import pandas as pd

from minrl.analysis.imports.detection.columns import Frame
from minrl.analysis.imports.detection.dimensions import (
    OF_ANSWER,
    Roles,
    ask_about_switches,
    count,
    find_dimensions,
    is_benchmark,
)
from minrl.analysis.imports.numbers import may_group_thousands
from minrl.analysis.imports.options import ROW, ReadOptions
from minrl.analysis.imports.words import (
    BASELINES,
    FINAL,
    REPEAT_MARK,
    SEEDS,
    SETTING,
    STEPS,
    VARIANTS,
    are_splits,
    is_result,
    names_method,
    words_of,
)
from minrl.analysis.runs.stores.points import Floats, Ints
from minrl.core.errors import ConfigError
from minrl.core.tables import name_key

ATTEMPT = "attempt"  # for --variant and --seed: how often the step counter has started again
COLUMNS = "columns"  # for --variant: each column is a run
RUNS = (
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
NOT_LOGGED = {"point", "timestamp", "runtime", "wall_time", "created", "date", "datetime", "relative_time_(process)"}
_KEYS, _VALUES = ("key", "metric", "metric_name", "tag"), ("value", "metric_value")
_REPEATS = ("run", "rep", "repeat", "replicate", "repetition", "trial", "run_idx", "run_id")
_REPEAT = re.compile(rf"({REPEAT_MARK})?\d+", re.IGNORECASE)
_SPLITS = ("split", "type", "phase", "mode", "stage", "event", "kind", "subset", "set")
_FLAGS = ("eval", "is_eval", "is_val", "is_validation", "is_test")
_BENCHMARKS = ("benchmark", "dataset", "task", "data_source", "eval_set", "test_set", "bench", "dataset_name")
_PROBLEMS = (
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
NUMBERED = ("idx", "index", "id", "uid", "sample_id", "i")
_COUNTER = re.compile(
    r"(\w+[_/])?(step|iter|iteration|checkpoint|ckpt|update|round|episode|batch|epoch)(_?(idx|index|num|id|no))?"
)
_NO_COUNTER = re.compile(r"per_|best|max|total|time|loss|micro|mini|inner|^n_|^num_")
_OF_TEXT = {"description", "note", "notes", "comment", "command", "reason", "message", "status"}
_OF_TRAINING = {"loss", "lr", "kl", "grad", "epoch"}
_RESPONSES = ("response", "completion", "output", "generation", "prediction", "pred")
_NOT_OF_RESULTS = {*NUMBERED, *_PROBLEMS, *_RESPONSES}


def roles_of(frame: Frame, options: ReadOptions, is_log: bool = False) -> Roles:
    """The roles of the columns. Options for columns that the table lacks have no effect."""
    roles = Roles(has_problems=_has_problems(frame, options.axes))
    if (key := frame.find_column(_KEYS)) and (value := frame.find_column(_VALUES)):
        roles.key, roles.value = key, value
    _find_runs(frame, roles, options)
    _find_steps(frame, roles, options)
    roles.split = next((name for name in _present(frame, _SPLITS, roles) if _is_split(frame, name)), None)
    roles.split = roles.split or next((name for name in _present(frame, _FLAGS, roles) if _is_flag(frame, name)), None)
    if roles.has_problems:
        roles.problem = next(iter(_present(frame, (*_PROBLEMS, *NUMBERED), roles)), None)
    roles.dimensions = [name for axis in options.axes if (name := frame.find_column((axis,)))]
    roles.metrics = _metrics(frame, roles, options, is_log)
    _leave_out_unclear_thousands(frame, roles, options)
    nested = [name for name in frame.names if name.partition("/")[2] in _BENCHMARKS and not SETTING.search(name)]
    for name in _present(frame, (*_BENCHMARKS, *nested), roles):
        if frame.parse_numbers(name) is None and is_benchmark(frame, roles, name):
            roles.benchmark = name
            break
    find_dimensions(frame, roles)
    ask_about_switches(frame, roles)
    roles.metrics = [name for name in roles.metrics if name not in roles.used or name == roles.value]
    return roles


def _present(frame: Frame, names: Sequence[str], roles: Roles) -> list[str]:
    columns = [frame.find_column((name,)) for name in names]
    return [name for name in columns if name and name not in roles.used and frame.has_values(name)]


def _has_problems(frame: Frame, axes: Sequence[str]) -> bool:
    """Whether rows are problems or responses: they have such a text or id, or many results that are 0 or 1."""
    columns = [name for alias in (*_PROBLEMS, *_RESPONSES) if (name := frame.find_column((alias,)))]
    if any(_names_problems(frame, name) for name in columns):
        return True
    if len(frame) < 10 or (frame.find_column(STEPS) and not frame.find_column(NUMBERED)):
        return False
    if frame.find_column(STEPS) is None and _has_ids(frame):
        return True
    names = [name for name in frame.names if is_result(name) and name not in axes]
    results = [numbers for name in names if (numbers := frame.parse_numbers(name)) is not None]
    return any(np.isin(values[~np.isnan(values)], (0, 1)).all() and np.nansum(values) > 0 for values in results)


def _names_problems(frame: Frame, name: str) -> bool:
    """Whether the column has ids or texts. A few short values, as in ``prompt`` = ``short``, are a setting."""
    values = frame.list_unique_values(name)
    if name_key(name) in _RESPONSES and (len(frame) < 10 or not any(" " in value for value in values)):
        return False  # perhaps the path of an output file
    is_text = max(map(len, values), default=0) > 30 or any(" " in value for value in values)
    return len(values) > 1 and (len(values) > 5 or is_text or name_key(name).endswith(("id", "idx", "index")))


def _has_ids(frame: Frame) -> bool:
    """Whether a column numbers many rows of each run, and the others are not those of a training log."""
    run_columns = [name for alias in (*VARIANTS, *SEEDS, *RUNS[:-1]) if (name := frame.find_column((alias,)))]
    is_numbered = frame.find_column(NUMBERED) is not None
    return is_numbered and not is_of_training(frame) and len(frame) >= 8 * count(frame.group_rows_by(run_columns))


def is_of_training(frame: Frame) -> bool:
    """Whether it has columns of a training log, such as a loss."""
    return any(set(words_of(name)) & _OF_TRAINING for name in frame.names)


def _find_runs(frame: Frame, roles: Roles, options: ReadOptions) -> None:
    """Finds the columns with the seed, the variant and the name of the run."""
    can_name_runs = partial(_has_few_values, frame, roles)

    def select_varying(names: Sequence[str]) -> list[str]:
        return [
            name
            for name in _present(frame, names, roles)
            if len(frame.list_unique_values(name)) > 1 and can_name_runs(name)
        ]

    roles.seed = (
        frame.find_column((options.seed,))
        if options.seed
        else next(filter(can_name_runs, _present(frame, SEEDS, roles)), None)
    )
    roles.is_numbered = options.seed == ATTEMPT
    if options.variant:
        roles.variant = frame.find_column((options.variant,))
    elif variants := select_varying(VARIANTS) or _present(frame, VARIANTS[:1], roles):
        roles.variant = variants[0]
    runs = select_varying(
        ("run_name", "run", "model", "model_name", "model_id", "name") if roles.has_problems else RUNS
    )
    if roles.seed is None and options.seed is None and (roles.variant or set(runs) - set(select_varying(_REPEATS))):
        repeats = [
            name for name in select_varying(_REPEATS) if all(map(_REPEAT.fullmatch, frame.list_unique_values(name)))
        ]
        if repeats and len(frame.list_unique_values(repeats[0])) < len(frame):
            roles.seed, roles.is_numbered = repeats[0], True
            roles.notes.append(f"the column {roles.seed} numbers repeated runs without seeds")
    _find_run_names(frame, roles, options, [name for name in runs if name != roles.seed and _names_runs(frame, name)])


def _find_run_names(frame: Frame, roles: Roles, options: ReadOptions, columns: Sequence[str]) -> None:
    """Chooses one of these columns. If only the column of variants has gaps, the names replace it."""
    has_gaps = partial(_has_gaps, frame)
    if roles.variant and not options.variant and columns and has_gaps(roles.variant) and not has_gaps(columns[0]):
        roles.variant = None
    if roles.variant is None:
        methods = (name for name in frame.names if _names_methods(frame, name) and _has_few_values(frame, roles, name))
        roles.run = min(columns or methods, key=has_gaps, default=None)
    elif columns and not roles.has_problems:  # several attempts at one seed, or names with the seed
        cell = frame.group_rows_by((roles.variant, roles.seed))
        if count(frame.group_rows_by((columns[0],), cell)) == len(frame.list_unique_values(columns[0])):
            roles.run = columns[0]


def _has_few_values(frame: Frame, roles: Roles, name: str) -> bool:
    """Whether a column has few enough values to name runs. In a table of problems, each needs several rows."""
    return not roles.has_problems or len(frame.list_unique_values(name)) <= max(1, len(frame) // 4)


def _has_gaps(frame: Frame, name: str) -> bool:
    return bool((frame.get_text_column(name).codes < 0).any())


def _names_runs(frame: Frame, name: str) -> bool:
    """Whether a column can name runs. It cannot if it holds numeric ids, or labels for steps such as checkpoints."""
    if (step := frame.find_column(STEPS)) and (as_steps := _steps(frame, name)) is not None:
        steps = frame.parse_numbers(step)
        if steps is not None and np.array_equal(as_steps, steps) and len(frame.list_unique_values(name)) < len(frame):
            return False
    if name_key(name) in ("checkpoint", "tag"):
        return _steps(frame, name) is None and not _is_one_log(frame)
    return name_key(name) != "id" or frame.parse_numbers(name) is None


def _names_methods(frame: Frame, name: str) -> bool:
    if frame.parse_numbers(name) is not None or not 1 < len(values := frame.list_unique_values(name)) <= 100:
        return False
    if set(words_of(name)) & _OF_TEXT or _is_one_log(frame):
        return False
    return max(map(len, values)) < 60 and 2 * sum(map(names_method, values)) >= len(values)


def _is_one_log(frame: Frame) -> bool:
    """Whether each row has a later step than the one before."""
    steps = frame.parse_numbers(step) if (step := frame.find_column(STEPS)) else None
    return steps is not None and len(steps) > 3 and bool((np.diff(steps) > 0).all())


def _is_flag(frame: Frame, name: str) -> bool:
    return (values := frame.parse_numbers(name)) is not None and set(values.tolist()) == {0, 1}


def _is_split(frame: Frame, name: str) -> bool:
    values = frame.list_unique_values(name)
    return len(values) < 8 and (are_splits(values) or values == ["train"] or name_key(name) == "split")


def _find_steps(frame: Frame, roles: Roles, options: ReadOptions) -> None:
    if options.step and (column := frame.find_column((options.step,))):
        roles.step, roles.steps = column, _steps(frame, column)
        if roles.steps is None:
            raise ConfigError(f"{frame.source}: steps must be whole numbers, and {column} has others. Use --step {ROW}")
    if options.step == ROW or roles.step:
        return
    names = [name for name in _present(frame, STEPS, roles) if not (roles.has_problems and name_key(name) == "steps")]
    columns = [(name, steps) for name in names if (steps := _steps(frame, name)) is not None]
    if columns:
        roles.step, roles.steps = min(columns, key=lambda column: bool(np.isnan(column[1]).any()))
    else:
        _find_other_counter(frame, roles)


def _find_other_counter(frame: Frame, roles: Roles) -> None:
    """Takes the steps from a column such as ``update`` or ``checkpoint``."""
    names = [name for name in frame.names if _COUNTER.fullmatch(name_key(name)) and name not in roles.used]
    names = [name for name in names if not _NO_COUNTER.search(name_key(name))]
    runs = frame.group_rows_by(roles.identity)
    # An epoch is the coarsest counter, and a number that never changes within a run is a setting.
    for name in sorted(names, key=lambda name: "epoch" in name.lower()):
        is_counter = re.search("check|ckpt|step", name.lower()) or (
            not roles.has_problems and _rises(frame, name, runs)
        )
        varies = count(frame.group_rows_by((name,), runs)) > count(runs)
        if is_counter and varies and (steps := _steps(frame, name)) is not None:
            roles.step, roles.steps = name, steps
            roles.notes.append(f"steps are the column {name}")
            return


def _rises(frame: Frame, name: str, runs: Ints) -> bool:
    """Whether a number rises from row to row of each run, as a counter does and a batch size does not."""
    values = frame.parse_numbers(name)
    changes = pd.Series(np.nan if values is None else values, index=range(len(frame))).groupby(runs).diff().dropna()
    return bool((changes >= 0).mean() > 0.95)


def _steps(frame: Frame, name: str) -> Floats | None:
    """The steps, also of ``checkpoint-100`` and ``base``. NaN for ``final``; None if the column has other values."""
    if _groups_thousands(frame, name):
        return None
    steps = frame.parse_numbers(name)
    if steps is None:
        codes, texts = frame.get_text_column(name)
        by_code = [_step_in(text) for text in texts]
        if by_code.count(None) > len(by_code) / 5:
            return None
        steps = np.array([*by_code, None], np.float64)[codes]
    numbered = steps[~np.isnan(steps)]
    are_whole = len(numbered) and (numbered == np.round(numbered)).all() and np.abs(numbered).max() < 2**53
    return steps if are_whole else None


def _groups_thousands(frame: Frame, name: str) -> bool:
    """Whether a column has both ``500`` and ``1.000``, which must not become step 1."""
    if pd.api.types.is_numeric_dtype(frame.table[name]):
        return False
    cells = frame.table[name].unique()
    return any(map(may_group_thousands, cells)) and any(str(cell).strip().isdecimal() for cell in cells)


def describe_unread_steps(frame: Frame, roles: Roles) -> str | None:
    """For a table whose steps could not be read: names a step with a thousands separator, if there is one."""
    for name in _present(frame, STEPS, roles):
        if name_key(name) == "steps":  # it may be a setting or a mean
            continue
        for index, cell in enumerate(frame.table[name]):
            if may_group_thousands(cell):
                return (
                    f"{frame.describe_row(index)} has {name} {cell!r}: write whole steps, without a thousands separator"
                )
    return None


def _step_in(text: str) -> float | None:
    number = re.search(r"(?:^|step|checkpoint|ckpt|iter|epoch)[-_ =]?(\d+)(?:\s*/\s*\d+|\s*\(.*\)|/)?$", text, re.I)
    words = set(words_of(text))
    if number:
        return float(number[1])
    if words & BASELINES:
        return 0.0
    if words & FINAL:
        return np.nan
    return None


def _metrics(frame: Frame, roles: Roles, options: ReadOptions, is_log: bool) -> list[str]:
    """The columns with numbers, except those that name a run, count steps or are settings."""
    if roles.value is not None:
        return [roles.value]
    excluded = {*map(name_key, (*SEEDS, *VARIANTS, *RUNS, *STEPS, "epoch")), *NOT_LOGGED}
    unassigned = [name for name in frame.names if name not in roles.used]

    def is_metric(name: str) -> bool:
        if name_key(name) in excluded or name.startswith("_"):
            return False
        if SETTING.search(name) and not _changes(frame, roles, name, is_log):
            return False
        if roles.has_problems and (OF_ANSWER.match(name_key(name)) or name_key(name) in _NOT_OF_RESULTS):
            return False
        if frame.parse_numbers(name) is not None:
            return True
        return (not roles.has_problems or is_result(name)) and frame.holds_numbers(name)

    return [name for name in unassigned if name in options.metrics or is_metric(name)]


def _leave_out_unclear_thousands(frame: Frame, roles: Roles, options: ReadOptions) -> None:
    """Leaves out whole columns, because their small values alone would mislead. A needed column raises an error."""
    for name in list(filter(frame.has_unclear_thousands, roles.metrics)):
        if is_result(name) or name in options.metrics or roles.metrics == [name]:
            raise ConfigError(f"{frame.describe_first_non_number(name)}: write the numbers like 6000 or 6.5")
        roles.metrics.remove(name)
        roles.notes.append(f"left out the column {name}, which may have thousands separators")


def _changes(frame: Frame, roles: Roles, name: str, is_log: bool) -> bool:
    """Whether a column with the name of a setting is logged at each step, as a scheduled learning rate is."""
    if roles.steps is None or frame.parse_numbers(name) is None or name_key(name).endswith("seed"):
        return False
    runs = frame.group_rows_by(roles.identity)
    return is_log or count(frame.group_rows_by((name,), runs)) > count(runs)
