"""Gives the columns of a table their roles, by their names and by the user's options."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import combinations

import numpy as np
import pandas as pd

from minrl.analysis.imports.formats.frame import SourceFrame
from minrl.analysis.imports.numbers import may_have_thousands_separator
from minrl.analysis.imports.scores import is_problem_text
from minrl.analysis.imports.study_file.sheet_values import BOOKKEEPING_COLUMNS
from minrl.analysis.measures.name_words import (
    SEED_COLUMNS,
    SETTING_NAME,
    STEP_COLUMNS,
    TRAINING_SEED_COLUMNS,
    VARIANT_COLUMNS,
    are_split_names,
    is_accuracy_metric,
    is_metric_name,
    is_result_metric,
)
from minrl.analysis.runs.read_options import ROW_NUMBER, ReadOptions
from minrl.analysis.runs.stores.history import Floats, Ints
from minrl.core.errors import ConfigError
from minrl.core.tables import normalize_column_name

RUN_NAME_COLUMNS = (
    "run_name", "name", "run", "experiment", "experiment_name", "exp_name", "exp", "label", "condition", "config",
    "configuration", "setting", "arm", "model", "model_name", "model_id", "run_id",
)  # fmt: skip
PROBLEM_COLUMNS = (
    "problem", "problem_id", "problem_idx", "problem_index", "question_id", "qid", "doc_id", "example_id", "task_id",
    "prompt_id", "unique_id", "instance_id", "question", "prompt", "input",
)  # fmt: skip
_INDEX_COLUMNS = ("idx", "index", "id", "uid", "sample_id")
_KEY_COLUMNS, _VALUE_COLUMNS = ("key", "metric", "metric_name", "tag"), ("value", "metric_value")
_REPEAT_COLUMNS = ("run", "rep", "repeat", "replicate", "repetition", "trial", "run_idx")
_COUNTER_COLUMNS = ("steps", "iter", "update", "checkpoint", "ckpt", "epoch")  # steps, if they rise within a run
_SPLIT_COLUMNS = ("split", "type", "phase", "mode", "stage", "event", "kind", "subset", "set")
_BENCHMARK_COLUMNS = ("benchmark", "dataset", "task", "data_source", "eval_set", "test_set", "bench", "dataset_name")
_TURN_COLUMNS = ("turn", "turn_id", "turn_idx", "turn_index", "round")
_GRADE_COLUMNS = ("result", "grade", "verdict", "outcome", "judgement", "judgment")
_NO_METRIC_COLUMNS = {
    *SEED_COLUMNS, *VARIANT_COLUMNS, *RUN_NAME_COLUMNS, *STEP_COLUMNS, *BOOKKEEPING_COLUMNS, "epoch", "id",
    "checkpoint",
}  # fmt: skip
_ANSWER_COLUMN = re.compile(
    r"ground_?truth|truth|gt|gold|target|label|reference|expected|solution|pred\w*|\w*answer|extracted|response|output"
    r"|completion|\w*_(id|idx)"
)
_TEXT_COLUMN = re.compile(r"(?i)(.+[_/.])?(query|question|prompt|problem|instruction|puzzle|input)(_text|_statement)?")
_OTHER_ID_COLUMN = re.compile(r"(?i)(challenge|item|case|puzzle|query|data|test|q)_?(id|idx|index)")
# With another one of these, the same question is another problem. An "answer" may also be that of the model.
_CONTEXT_COLUMN = re.compile(
    r"(?i)(.+[_/.])?(context|passage|document|image|image_path|choices|options|ground_?truth|gt|gold|target|reference)"
    r"(_answer)?"
)
_REPEAT = re.compile(r"((run|rep|repeat|trial)[-_ ]?)?\d{1,3}", re.IGNORECASE)
_MIN_PROBLEMS = 10  # rows of a table whose problems have no column
_MAX_AXIS_CANDIDATES = 12  # columns whose pairs are tried as axes


@dataclass
class ColumnRoles:
    """The column for each role; None if there is none.

    run: has names that may contain variant and seed. key, value: of a table with a row for each value.
    steps: for each row, NaN if it has none; None if no row has one.
    is_numbered: the column `seed` only numbers repeated runs.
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
    axes: list[str] = field(default_factory=list)
    metrics: list[str] = field(default_factory=list)
    steps: Floats | None = None
    has_problems: bool = False
    is_numbered: bool = False
    notes: list[str] = field(default_factory=list)
    questions: list[str] = field(default_factory=list)

    @property
    def identity(self) -> list[str]:
        """The columns in which all rows of a piece agree."""
        columns = (self.variant, self.seed, self.run, self.split, self.benchmark, self.key, *self.axes)
        return list(dict.fromkeys(filter(None, columns)))

    @property
    def used(self) -> set[str]:
        return {*self.identity, *filter(None, (self.step, self.problem, self.value))}


def infer_column_roles(frame: SourceFrame, options: ReadOptions, is_log: bool = False) -> ColumnRoles:
    """The roles of the columns. Options for columns that the table lacks have no effect."""
    roles = ColumnRoles(axes=[name for axis in options.axes if (name := frame.find_column((axis,)))])
    if (key := frame.find_column(_KEY_COLUMNS)) and (value := frame.find_column(_VALUE_COLUMNS)):
        roles.key, roles.value = key, value
    _assign_run_columns(frame, roles, options)
    splits = _iter_free_columns(frame, _SPLIT_COLUMNS, roles)
    roles.split = next((name for name in splits if _is_split_column(frame, name)), None)
    _assign_problem_column(frame, roles)
    _assign_step_column(frame, roles, options)
    benchmarks = _iter_free_columns(frame, _BENCHMARK_COLUMNS, roles)
    roles.benchmark = next((name for name in benchmarks if _is_benchmark_column(frame, roles, name)), None)
    _merge_copies_of_problems(frame, roles)
    roles.metrics = _select_metric_columns(frame, roles, options, is_log)
    _drop_ambiguous_number_columns(frame, roles, options)
    _ask_about_graded_words(frame, roles, options)
    _ask_about_turns(frame, roles)
    roles.axes += _find_separating_columns(frame, roles)
    roles.metrics = [name for name in roles.metrics if name not in roles.axes]
    return roles


def _iter_free_columns(frame: SourceFrame, names: Sequence[str], roles: ColumnRoles) -> Iterator[str]:
    """The columns with these names that have values and no role yet, in the order of `names`."""
    for name in names:
        if (column := frame.find_column((name,))) and column not in roles.used and frame.has_values(column):
            yield column


def _assign_run_columns(frame: SourceFrame, roles: ColumnRoles, options: ReadOptions) -> None:
    """Finds the columns with the seed, the variant and the name of the run."""

    def select_varying(names: Sequence[str]) -> list[str]:
        return [name for name in _iter_free_columns(frame, names, roles) if len(frame.list_unique_values(name)) > 1]

    seed_columns = (options.seed,) if options.seed else (*TRAINING_SEED_COLUMNS, *SEED_COLUMNS)
    roles.seed = next(_iter_free_columns(frame, seed_columns, roles), None)
    if options.variant:
        roles.variant = frame.find_column((options.variant,))
    else:
        variants = [*select_varying(VARIANT_COLUMNS), *_iter_free_columns(frame, ("variant",), roles)]
        roles.variant = next(iter(variants), None)
    if roles.seed is None and options.seed is None:
        for name in select_varying(_REPEAT_COLUMNS):
            has_names = roles.variant or set(select_varying(RUN_NAME_COLUMNS)) - {name}
            if has_names and all(map(_REPEAT.fullmatch, frame.list_unique_values(name))):
                roles.seed, roles.is_numbered = name, True
                roles.notes.append(f"the column {name} numbers repeated runs without seeds")
                break
    has_problems = any(frame.find_column((name,)) for name in (*PROBLEM_COLUMNS, *_INDEX_COLUMNS))
    for name in select_varying(RUN_NAME_COLUMNS):
        if has_problems and _ANSWER_COLUMN.fullmatch(normalize_column_name(name)):
            continue
        # Next to a column of variants, a name belongs to one variant and seed. Other columns are settings.
        if roles.variant is None or frame.count_groups((name, roles.variant, roles.seed)) == frame.count_groups([name]):
            roles.run = name
            break


def _is_split_column(frame: SourceFrame, name: str) -> bool:
    values = frame.list_unique_values(name)
    return len(values) < 8 and (
        are_split_names(values) or values == ["train"] or normalize_column_name(name) == "split"
    )


def _assign_problem_column(frame: SourceFrame, roles: ColumnRoles) -> None:
    """Rows are problems if a column has their ids or texts, or if they have no steps and results of 0 or 1."""
    for name in _iter_free_columns(frame, PROBLEM_COLUMNS, roles):
        values = frame.list_unique_values(name)
        is_setting = name.lower() in ("prompt", "input") and len(values) <= 5 and not any(map(is_problem_text, values))
        if len(values) > 1 and not is_setting:
            roles.problem, roles.has_problems = name, True
            return
    index = next(_iter_free_columns(frame, _INDEX_COLUMNS, roles), None)
    if len(frame) < _MIN_PROBLEMS or (index is None and (roles.variant or frame.find_column(STEP_COLUMNS))):
        return
    if any(_has_verdicts(frame, name) for name in frame.names if name not in roles.used):
        others = (name for name in frame.names if _TEXT_COLUMN.fullmatch(name) or _OTHER_ID_COLUMN.fullmatch(name))
        others = (name for name in others if name not in roles.used)
        named = (name for name in others if len(frame.list_unique_values(name)) >= _MIN_PROBLEMS)
        roles.problem, roles.has_problems = index or next(named, None), True


def _merge_copies_of_problems(frame: SourceFrame, roles: ColumnRoles) -> None:
    """Identifies problems by their text if a run has a question under several ids: copies are not independent."""
    names = (name for name in frame.names if _TEXT_COLUMN.fullmatch(name)) if roles.has_problems else ()
    texts = (name for name in names if any(map(is_problem_text, frame.list_unique_values(name))))
    text = max(texts, key=lambda name: len(frame.list_unique_values(name)), default=None)
    if text is None or text == roles.problem or len(frame.list_unique_values(text)) < 2:
        return
    run = [*roles.identity, roles.step]
    context = [name for name in frame.names if _CONTEXT_COLUMN.fullmatch(name)]
    num_problems = frame.count_groups([*run, text, *context])
    if num_problems == (frame.count_groups([*run, text, *context, roles.problem]) if roles.problem else len(frame)):
        return
    copies = f"the same {text} occurs several times in a run"
    has_gaps = (frame.get_text_column(text).codes < 0).any()
    differing = [*context, frame.find_column(("answer", "label"))]
    if frame.count_groups([*run, text, *differing]) > frame.count_groups([*run, text]) or has_gaps:
        roles.questions.append(f"{copies}. Are these copies of one problem? Name `problem` in a study file.")
    else:
        roles.problem = text
        roles.notes.append(f"{copies}: such copies count as responses to one problem")


def _has_verdicts(frame: SourceFrame, name: str) -> bool:
    """Whether the column is a result of 0 or 1, or of -1 or 1. A reward that is always 0 does not count."""
    if not is_result_metric(name) or (values := frame.parse_numbers(name)) is None:
        return False
    found = set(np.unique(values[~np.isnan(values)]).tolist())
    return found == {-1, 1} or (found <= {0, 1} and (1 in found or is_accuracy_metric(name)))


def _is_benchmark_column(frame: SourceFrame, roles: ColumnRoles, name: str) -> bool:
    """Whether a column such as `task` names held-out sets, and not what each step of a log has trained on."""
    if frame.parse_numbers(name) is not None:
        return False
    if roles.steps is None or roles.has_problems or normalize_column_name(name) == "benchmark":
        return True
    return bool(_compute_row_keys(frame, roles, [name]).max() > _compute_row_keys(frame, roles).max())


def _assign_step_column(frame: SourceFrame, roles: ColumnRoles, options: ReadOptions) -> None:
    """Raises `ConfigError` if a column of steps has other values."""
    if options.step == ROW_NUMBER:
        return
    names = [options.step] if options.step and frame.find_column((options.step,)) else STEP_COLUMNS
    names = [name for name in names if name == options.step or name not in _COUNTER_COLUMNS]
    if columns := list(_iter_free_columns(frame, names, roles)):
        roles.step = min(columns, key=lambda name: bool(frame.table[name].isna().any()))
        roles.steps = frame.parse_steps(roles.step)
        if roles.steps is None:
            cells = frame.list_unique_values(roles.step)
            cause = "a thousands separator" if any(map(may_have_thousands_separator, cells)) else "others"
            raise ConfigError(
                f"{frame.source}: steps must be whole numbers, and {roles.step} has {cause}. Correct them, or use "
                f"--step {ROW_NUMBER}"
            )
        return
    for name in _iter_free_columns(frame, _COUNTER_COLUMNS, roles):
        if (steps := frame.parse_steps(name)) is not None:
            changes = pd.Series(steps).groupby(frame.group_rows_by([*roles.identity, roles.problem])).diff().dropna()
            if (changes > 0).any() and (changes >= 0).all():
                roles.step, roles.steps = name, steps
                roles.notes.append(f"steps are the column {name}")
                return


def _select_metric_columns(frame: SourceFrame, roles: ColumnRoles, options: ReadOptions, is_log: bool) -> list[str]:
    """The columns with numbers, except those that name a run or a problem, count steps or are settings."""
    if roles.value is not None:
        return [roles.value]

    def is_metric(name: str) -> bool:
        key = normalize_column_name(name)
        if key in _NO_METRIC_COLUMNS or name.startswith("_"):
            return False
        if SETTING_NAME.search(name) and not _is_logged_per_step(frame, roles, name, is_log):
            return False
        if roles.has_problems and (_ANSWER_COLUMN.fullmatch(key) or key in (*_INDEX_COLUMNS, *PROBLEM_COLUMNS)):
            return False
        if frame.parse_numbers(name) is not None:
            return True
        return (not roles.has_problems or is_result_metric(name)) and frame.holds_numbers(name)

    used = roles.used
    return [name for name in frame.names if name not in used and (name in options.metrics or is_metric(name))]


def _is_logged_per_step(frame: SourceFrame, roles: ColumnRoles, name: str, is_log: bool) -> bool:
    """Whether a column with the name of a setting is logged at each step, as a scheduled learning rate is."""
    if roles.steps is None or frame.parse_numbers(name) is None or normalize_column_name(name).endswith("seed"):
        return False
    return is_log or frame.count_groups([*roles.identity, name]) > frame.count_groups(roles.identity)


def _drop_ambiguous_number_columns(frame: SourceFrame, roles: ColumnRoles, options: ReadOptions) -> None:
    """Leaves out whole columns, because their small values alone would mislead. A needed column raises an error."""
    for name in list(filter(frame.has_unclear_thousands, roles.metrics)):
        if is_result_metric(name) or name in options.metrics or roles.metrics == [name]:
            raise ConfigError(f"{frame.describe_first_non_number(name)}: write the numbers like 6000 or 6.5")
        roles.metrics.remove(name)
        roles.notes.append(f"left out the column {name}, which may have thousands separators")


def _ask_about_graded_words(frame: SourceFrame, roles: ColumnRoles, options: ReadOptions) -> None:
    """Asks if the result of each problem may be a word, so that a number such as its level would take its place."""
    if not roles.has_problems or options.metrics or any(map(is_result_metric, roles.metrics)):
        return
    for name in frame.names:
        is_graded = is_result_metric(name) or normalize_column_name(name) in _GRADE_COLUMNS
        if is_graded and name not in (*roles.used, *roles.metrics) and frame.has_values(name):
            roles.questions.append(
                f"the column {name} has words, and no numbers. Is it the result? Give its words numbers with `rename` "
                "in a study file, or name another --metric."
            )
            return


def _ask_about_turns(frame: SourceFrame, roles: ColumnRoles) -> None:
    """Asks if the rows of a problem may be the turns of one episode, whose mean is not its result."""
    turn = next(_iter_free_columns(frame, _TURN_COLUMNS, roles), None) if roles.problem else None
    if turn and has_conflicting_rows(frame, roles) and len(frame.list_unique_values(turn)) > 1:
        roles.questions.append(
            f"the rows of a problem differ in {turn}. Does their mean count? For the last row, list the `metrics` in a "
            "study file, and add `repeats: last`."
        )


def _compute_row_keys(frame: SourceFrame, roles: ColumnRoles, extra_columns: Sequence[str] = ()) -> Ints:
    """An id for each row, [num_rows]. It is equal for the same run, step, problem and `extra_columns`."""
    steps = None if roles.steps is None else pd.factorize(roles.steps, use_na_sentinel=False)[0]
    return frame.group_rows_by((*roles.identity, roles.problem, *extra_columns), steps)


def has_conflicting_rows(frame: SourceFrame, roles: ColumnRoles, extra_columns: Sequence[str] = ()) -> bool:
    """Whether two rows have a value for the same run, step and metric, and agree in `extra_columns`."""
    keys = _compute_row_keys(frame, roles, extra_columns)
    if keys.max() + 1 == len(frame):
        return False
    filled = (keys[~np.isnan(frame.coerce_to_floats(name))] for name in roles.metrics if name not in extra_columns)
    return any(len(np.unique(row_keys)) < len(row_keys) for row_keys in filled)


def _find_separating_columns(frame: SourceFrame, roles: ColumnRoles) -> list[str]:
    """One or two columns that tell all conflicting rows apart, such as ``lr``; none if there are none.

    Each of their values must occur repeatedly, or else they would be ids or measurements. Rows of one problem are its
    responses, unless a column of text tells them apart.
    """
    if (roles.has_problems and roles.problem is None) or not has_conflicting_rows(frame, roles):
        return []
    candidates = []
    for name in frame.names:
        if name in roles.used or is_accuracy_metric(name) or roles.metrics == [name]:
            continue
        is_number, num_values = frame.holds_numbers(name), len(frame.list_unique_values(name))
        is_label = not is_number and num_values <= 8 and not _ANSWER_COLUMN.fullmatch(normalize_column_name(name))
        is_repeated = num_values <= len(frame) / 2 or (roles.steps is None and not is_number)
        if num_values > 1 and (is_label if roles.has_problems else is_repeated or SETTING_NAME.search(name)):
            candidates.append((is_metric_name(name), is_number, num_values, name))
    names = [name for *_, name in sorted(candidates)[:_MAX_AXIS_CANDIDATES]]
    choices = (columns for count in (1, 2) for columns in combinations(names, count))
    return list(next((columns for columns in choices if not has_conflicting_rows(frame, roles, columns)), ()))
