"""Splits the rows of a sheet into pieces of runs. No value overwrites another one."""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import numpy as np
import pandas as pd

from minrl.analysis.imports import DIVERGENCE_METRIC, LoggedRun, StepSeries, has_several_per_step, sort_and_deduplicate
from minrl.analysis.imports.detection.columns import SourceFrame
from minrl.analysis.imports.detection.layouts import melt_to_long_form
from minrl.analysis.imports.detection.roles import (
    BOOKKEEPING_COLUMNS,
    ColumnRoles,
    has_conflicting_rows,
    infer_column_roles,
)
from minrl.analysis.imports.formats.settings import MAX_SETTING_CHARS
from minrl.analysis.imports.formats.sheet import Sheet, SkipReason, format_relative_path
from minrl.analysis.imports.groups import Mask, positions_in_group, split_indices_by_group
from minrl.analysis.imports.pieces import PLACEHOLDER_STEP, FilePart, ImportDoubt, RunPiece
from minrl.analysis.imports.scores import LoggedProblemScores, ScoresByStep, is_problem_text
from minrl.analysis.measures.name_words import (
    HELD_OUT_WORDS,
    has_word,
    is_accuracy_metric,
    is_metric_name,
    is_result_metric,
    is_status_column,
)
from minrl.analysis.runs.problems import hash_prompt_to_id, make_positional_ids
from minrl.analysis.runs.read_options import ROW_NUMBER, ReadOptions
from minrl.analysis.runs.stores.history import Floats, Ints
from minrl.core.errors import ConfigError
from minrl.core.tables import normalize_column_name

ATTEMPT = "attempt"  # for --variant and --seed: how often the step counter has started again
RUN_PER_COLUMN = "columns"  # for --variant: each column is a run
_SUMMARY_LABELS = ("mean", "average", "avg", "avg.", "macro_average", "macro_avg", "overall", "total", "median", "std")
_SEED = re.compile(r"\s*[^\d\s-]*[-_= ]?(\d{1,18})(?:\.0+)?\s*")


class NoNumbersError(ConfigError):
    """A file can be read, but has nothing to compare."""


@dataclass
class _Decisions:
    """What was decided about a table: notes for the user, open questions, and the same as keys of a study file."""

    notes: list[str] = field(default_factory=list)
    questions: list[str] = field(default_factory=list)
    study_keys: dict[str, Any] = field(default_factory=dict)


def parse_sheet(sheet: Sheet, kind: str, options: ReadOptions) -> FilePart:
    """The pieces in a sheet, with notes on how it was read.

    Raises `ConfigError` if it has no metric, or if it is unclear to which run a row belongs.
    """
    source, decisions = (
        format_relative_path(sheet.file),
        _Decisions(list(sheet.notes), study_keys={"rows": sheet.json_path}),
    )
    table = sheet.rows if isinstance(sheet.rows, pd.DataFrame) else _rows_to_frame(sheet.rows)
    if table.empty:
        raise NoNumbersError(f"{source} has no rows with values")
    frame = SourceFrame(_drop_repeated_headers(table, decisions), source)
    if not (options.variant and frame.find_column((options.variant,))):
        frame, decisions.study_keys["columns"] = melt_to_long_form(frame, options.variant == RUN_PER_COLUMN)
    if ATTEMPT in (options.variant, options.seed) and frame.find_column((ATTEMPT,)) is None:
        frame = _add_attempt_column(frame, infer_column_roles(frame, options, sheet.is_log))
    roles = infer_column_roles(frame, options, sheet.is_log)
    roles.is_numbered |= options.seed == ATTEMPT
    if not roles.metrics:
        raise NoNumbersError(
            f"{source} has no column of numbers that could be a metric; it has {frame.format_column_names()}"
        )
    frame = _drop_summary_rows(frame, roles, decisions)
    frame = _number_equal_rows(frame, roles, options, decisions)
    has_empty_steps = roles.step is None and frame.find_column(("step",)) is not None
    pieces = list(_RunPieceSplitter(sheet, frame, roles, decisions, options.newest).iter_pieces())
    is_counted = sheet.is_counted or (roles.steps is not None and roles.step is None)
    if is_counted:
        decisions.notes.append("there are no steps, so rows are counted as steps")
    return FilePart(
        kind,
        pieces,
        sheet.file,
        sheet.named_by or sheet.file,
        sheet.part,
        list(dict.fromkeys([*roles.notes, *decisions.notes])),
        roles.step,
        is_counted=is_counted,
        study_keys=({"step": None} if has_empty_steps else {}) | _build_study_keys(roles, decisions),
        doubts=list(map(ImportDoubt, dict.fromkeys(decisions.questions))),
    )


def parse_seed(text: str) -> int | None:
    """The number in ``3``, ``3.0`` or ``seed_3``; None for other texts."""
    return int(match[1]) if (match := _SEED.fullmatch(text)) else None


def _build_study_keys(roles: ColumnRoles, decisions: _Decisions) -> dict[str, Any]:
    keys: dict[str, Any] = {role: name for role, name in vars(roles).items() if isinstance(name, str)}
    if roles.is_numbered and roles.seed:
        keys["repeat"] = keys.pop("seed")
    keys = {role: ROW_NUMBER if name == ATTEMPT else name for role, name in keys.items()}
    if roles.has_problems:
        keys |= {"repeats": "mean"} if roles.problem else {"problem": ROW_NUMBER}
    keys |= {"axis": roles.axes, **decisions.study_keys}
    return {key: value for key, value in keys.items() if value}


def _rows_to_frame(rows: Sequence[Mapping[str, Any]]) -> pd.DataFrame:
    """The rows as a data frame. Rows with the same keys and only numbers take a faster way."""
    index, names = range(1, len(rows) + 1), list(rows[0]) if rows else []
    if names and set(map(type, rows[0].values())) <= {int, float} and all(list(row) == names for row in rows):
        try:
            numbers = np.array([list(row.values()) for row in rows])
        except ValueError:
            numbers = np.array([], object)
        if numbers.dtype.kind in "if" and numbers.ndim == 2:
            return pd.DataFrame(numbers.astype(np.float64), index, names)
    return pd.DataFrame(list(rows), index=index)


def _add_attempt_column(frame: SourceFrame, roles: ColumnRoles) -> SourceFrame:
    """Adds a column that numbers the runs which were written to one file, one after the other."""
    if roles.steps is None:
        return frame
    steps, runs = pd.Series(roles.steps), frame.group_rows_by(roles.identity)
    starts = steps.groupby(runs).ffill().groupby(runs).diff().lt(0) & steps.le(steps.groupby(runs).transform("max") / 4)
    numbers = starts.groupby(runs).cumsum().to_numpy() + 1
    return frame.with_table(frame.table.assign(**{ATTEMPT: [f"run{number}" for number in numbers]}))


def _drop_repeated_headers(table: pd.DataFrame, decisions: _Decisions) -> pd.DataFrame:
    """Leaves out copies of the header, which a script writes again when it resumes."""
    if len(table.columns) < 2 or pd.api.types.is_numeric_dtype(table.iloc[:, 0]):
        return table
    is_header = (table.iloc[:, 0] == table.columns[0]) & (table.iloc[:, 1] == table.columns[1])
    if not is_header.any():
        return table
    decisions.study_keys["exclude"] = {str(table.columns[0]): str(table.columns[0])}
    return table[~is_header.to_numpy(dtype=bool, na_value=False)]


def _drop_summary_rows(frame: SourceFrame, roles: ColumnRoles, decisions: _Decisions) -> SourceFrame:
    """Leaves out rows that a word such as "Average" marks as summaries, and empty rows without a name.

    Raises `ConfigError` for a row with numbers and without a name.
    """
    is_used = np.ones(len(frame), np.bool_)
    for name in filter(None, (roles.seed, roles.benchmark, roles.seed and roles.variant)):
        codes, texts = frame.get_text_column(name)
        totals = [text for text in texts if normalize_column_name(text).partition("_±")[0] in _SUMMARY_LABELS]
        if name == roles.variant:  # with a seed, it is a variant of that name
            seeds = frame.get_text_column(str(roles.seed)).codes
            totals = [text for text in totals if (seeds[codes == texts.index(text)] < 0).all()]
        if 0 < len(totals) < len(texts):
            is_used &= ~np.isin(codes, list(map(texts.index, totals)))
            decisions.notes.append(f"left out rows that sum up others: {name} {totals[0]!r}")
            decisions.study_keys.setdefault("exclude", {})[name] = totals
    for name in filter(None, (roles.variant or roles.run, roles.problem)):
        if (unnamed := is_used & (frame.get_text_column(name).codes < 0)).any():
            filled = unnamed & np.any([~np.isnan(frame.coerce_to_floats(metric)) for metric in roles.metrics], axis=0)
            if filled.any() and name != roles.problem:
                raise ConfigError(f"{frame.describe_row(int(filled.argmax()))} has no {name}: fill it in")
            if filled.any():
                decisions.questions.append(f"{frame.source} has rows without {name}. Do they only sum up the others?")
            is_used &= ~unnamed
            decisions.study_keys.setdefault("exclude", {})[name] = None
    if is_used.all():
        return frame
    roles.steps = None if roles.steps is None else roles.steps[is_used]
    return frame.with_table(frame.table[is_used])


def _number_equal_rows(
    frame: SourceFrame, roles: ColumnRoles, options: ReadOptions, decisions: _Decisions
) -> SourceFrame:
    """Numbers the rows of a run that nothing tells apart, as steps or as repeats. Without an option, this is a draft.

    Raises `ConfigError` for such rows with a variant and a seed.
    """
    as_repeats = options.seed == ROW_NUMBER and roles.seed is None
    if not as_repeats and (roles.steps is not None or roles.has_problems or not has_conflicting_rows(frame, roles)):
        return frame
    runs = frame.group_rows_by(roles.identity, None if roles.steps is None else pd.factorize(roles.steps)[0] + 1)
    position = positions_in_group(runs)
    if options.newest and not as_repeats and options.step != ROW_NUMBER:
        decisions.notes.append("of several rows for one run, the last one counts")
        decisions.study_keys["repeats"] = "last"
        return frame.with_table(frame.table[~pd.Series(runs).duplicated(keep="last").to_numpy()])
    if not as_repeats and options.step != ROW_NUMBER:
        as_repeats = bool(roles.variant or roles.run)
        if as_repeats and roles.seed:
            run = ", ".join(f"{name} {frame.table[name].iloc[int(position.argmax())]}" for name in roles.identity)
            raise ConfigError(
                f"{frame.source} has {position.max() + 1} rows for {run}, and no column tells them apart. If the last "
                f"one counts, add `--newest`; if they follow each other in training, add `--step {ROW_NUMBER}`"
            )
        decisions.questions.append(
            f"{frame.source} has {position.max() + 1} rows for a run, without steps. Are they repeated runs "
            f"(--seed {ROW_NUMBER}), or steps (--step {ROW_NUMBER})?"
        )
    if as_repeats:
        roles.seed, roles.is_numbered = ROW_NUMBER, True
        return frame.with_table(frame.table.assign(**{ROW_NUMBER: position}))
    roles.steps = np.asarray(position + 1, np.float64)
    decisions.study_keys["step"] = ROW_NUMBER
    return frame


class _RunPieceSplitter:
    """Makes a piece of the rows of each run, split and benchmark. Rows without a step give a separate one."""

    def __init__(
        self, sheet: Sheet, frame: SourceFrame, roles: ColumnRoles, decisions: _Decisions, newest: bool
    ) -> None:
        self.sheet, self.frame, self.roles, self.decisions, self.newest = sheet, frame, roles, decisions, newest
        self.values = {name: frame.coerce_to_floats(name) for name in roles.metrics}
        empty = [name for name, column in self.values.items() if np.isnan(column).all()]
        empty = [name for name in empty if isinstance(sheet.rows, pd.DataFrame) or is_metric_name(name)]
        self.unused: dict[str, str] = dict.fromkeys(empty, SkipReason.EMPTY)
        skipped = {roles.step, roles.problem, *roles.metrics}
        self.settings = [
            name
            for name in frame.names
            if name not in skipped and normalize_column_name(name) not in BOOKKEEPING_COLUMNS
        ]
        for name in (*roles.metrics, *filter(is_accuracy_metric, set(self.settings) - roles.used)):
            if frame.parse_numbers(name) is None and not roles.has_problems:
                self.unused[name] = frame.describe_first_non_number(name).replace(frame.source, sheet.file.name)
        texts = frame.list_unique_values(roles.problem) if roles.problem else []
        is_text = normalize_column_name(roles.problem or "") in ("question", "prompt", "input")
        is_text = is_text or any(map(is_problem_text, texts))
        self.problem_ids = np.array(list(map(hash_prompt_to_id, texts)) if is_text else texts, object)

    def iter_pieces(self) -> Iterator[RunPiece]:
        frame, roles = self.frame, self.roles
        stepless = np.ones(len(frame), np.bool_) if roles.steps is None else np.isnan(roles.steps)
        for rows in split_indices_by_group(frame.group_rows_by(roles.identity)):
            stepped, final_rows = rows[~stepless[rows]], rows[stepless[rows]]
            if len(stepped):
                yield self._build_piece(stepped, True)
            if len(final_rows) and (not len(stepped) or self._are_final_results(final_rows)):
                yield self._build_piece(final_rows, False)

    def _are_final_results(self, rows: Ints) -> bool:
        """Whether the step of these rows is a word such as ``final``. Rows with an empty step are left out."""
        if (self.frame.get_text_column(str(self.roles.step)).codes[rows] >= 0).all():
            return True
        filled = [name for name, column in self.values.items() if not np.isnan(column[rows]).all()]
        if filled:
            self.decisions.notes.append("left out rows without a step")
        self.decisions.study_keys.setdefault("exclude", {})[self.roles.step] = None
        if result := next(filter(is_result_metric, filled), None):
            self.decisions.questions.append(f"{self.frame.source} has {result} in rows without a step. What are they?")
        return False

    def _build_piece(self, rows: Ints, has_steps: bool) -> RunPiece:
        roles = self.roles
        steps = np.full(len(rows), PLACEHOLDER_STEP)
        if has_steps and roles.steps is not None:
            steps = roles.steps[rows].astype(np.int64)
        constants = {name: text for name in self.settings if (text := self._get_constant_value(name, rows)) is not None}
        metric = constants.pop(roles.key, None) if roles.key else None
        series = {metric or name: curve for name, curve in self._build_series(rows, steps).items()}
        scores: dict[str, ScoresByStep] = {}
        if roles.has_problems:
            series, scores = self._average_problems(rows, series)
        seed = constants.get(roles.seed or "")
        if seed is not None and parse_seed(seed) is None:
            raise ConfigError(f"{self.frame.source}: the seed {seed!r} must be a whole number")
        return RunPiece(
            self._build_run(series, constants),
            constants.get(roles.variant or "", ""),
            None if seed is None else parse_seed(seed),
            constants.get(roles.split or "", ""),
            constants.get(roles.benchmark or "", ""),
            {name: constants.get(name, "") for name in roles.axes},
            has_steps,
            problems=frozenset(self._get_problem_ids(rows[steps == steps.max()]) if roles.has_problems else ()),
            scores=scores,
            is_numbered=roles.is_numbered,
        )

    def _build_run(self, series: Mapping[str, StepSeries], constants: Mapping[str, str]) -> LoggedRun:
        """Builds the run of a piece. `constants` are the columns that have one value in all of its rows."""
        metrics, repeated = sort_and_deduplicate(series, self.sheet.is_log)
        is_averaged = False
        if repeated:
            self._note_repeated_steps(series)
            is_averaged = any(_has_averaged_duplicates(key, *curve, self.sheet.is_log) for key, curve in series.items())
        name = constants.get(self.roles.run or "", "")
        settings = {**self.sheet.settings, **constants}
        return LoggedRun(name, self.frame.source, settings, metrics, unused=self.unused, is_averaged=is_averaged)

    def _build_series(self, rows: Ints, steps: Ints) -> dict[str, StepSeries]:
        series = {}
        part = slice(rows[0], rows[-1] + 1) if rows[-1] - rows[0] == len(rows) - 1 else rows  # a slice needs no copy
        for name, column in self.values.items():
            values = column[part]
            has_gaps = np.isnan(values).any() and not self.roles.has_problems
            logged = self._mask_rows_with_key(name, rows) if has_gaps else None
            series[name] = (steps, values) if logged is None else (steps[logged], values[logged])
        return series

    def _mask_rows_with_key(self, name: str, rows: Ints) -> Mask | None:
        """Which rows of a log have this key. NaN in such a row may mean that training has broken down."""
        lines = self.sheet.rows
        if isinstance(lines, pd.DataFrame) or not self.sheet.is_log or not DIVERGENCE_METRIC.fullmatch(name):
            return None
        return np.array([name in lines[number - 1] for number in self.frame.table.index[rows]])

    def _get_problem_ids(self, rows: Ints) -> Sequence[str]:
        """The id of each row's problem; its position if no column names the problems."""
        if self.roles.problem is None:
            return make_positional_ids(len(rows))
        return list(self.problem_ids[self.frame.get_text_column(self.roles.problem).codes[rows]])

    def _average_problems(
        self, rows: Ints, series: Mapping[str, StepSeries]
    ) -> tuple[dict[str, StepSeries], dict[str, ScoresByStep]]:
        """For each metric and step, the mean over problems, and each problem's score: the mean over its responses."""
        self.decisions.notes.append(f"values are means over problems ({self.roles.problem or 'rows'})")
        means: dict[str, StepSeries] = {}
        scores: dict[str, ScoresByStep] = {}
        for name, (steps, values) in series.items():
            has_value = ~np.isnan(values)
            if is_result_metric(name) and 0 < has_value.mean() < 1:
                self.decisions.notes.append(f"rows without a value of {name} do not count in its mean")
            by_step: dict[int | None, LoggedProblemScores] = {}
            for indices in split_indices_by_group(steps):
                if (filled := has_value[indices]).any():
                    codes, ids = pd.factorize(np.array(self._get_problem_ids(rows[indices]), object)[filled])
                    responses = np.bincount(codes)
                    totals = np.bincount(codes, values[indices][filled])
                    by_step[int(steps[indices[0]])] = LoggedProblemScores(ids, totals / responses, responses)
            if by_step:
                means[name] = np.array(list(by_step), np.int64), np.array([step.mean for step in by_step.values()])
                scores[name] = by_step
        return means, scores

    def _note_repeated_steps(self, series: Mapping[str, StepSeries]) -> None:
        decisions = self.decisions
        for steps, values in series.values():
            logged = steps[~np.isnan(values)]
            if len(np.unique(logged)) == len(logged):
                continue
            if has_several_per_step(logged):
                decisions.notes.append("several rows for one step count with their mean")
                decisions.study_keys["repeats"] = "mean"
            else:
                decisions.notes.append("the step counter goes back, as after a resume: the last attempt counts")
                decisions.study_keys["repeats"] = "last"
            if not self.newest and ((np.diff(logged) < 0) & (logged[1:] <= logged[0])).any():
                decisions.questions.append(
                    f"the step counter starts again in {self.frame.source}. Does the last attempt count (--newest), "
                    f"or is each attempt a run (--seed {ATTEMPT} or --variant {ATTEMPT})?"
                )

    def _get_constant_value(self, name: str, rows: Ints) -> str | None:
        """The value of a column if it is the same in all rows of a piece; otherwise None."""
        codes, texts = self.frame.get_text_column(name)
        filled = codes[rows]
        filled = filled[filled >= 0]
        if is_status_column(name) and name not in self.roles.used and not self.roles.has_problems:
            filled = filled[-1:]  # the last one counts
        is_constant = len(filled) and (filled == filled[0]).all()
        return texts[filled[0]] if is_constant and len(texts[filled[0]]) <= MAX_SETTING_CHARS else None


def _has_averaged_duplicates(name: str, steps: Ints, values: Floats, is_log: bool) -> bool:
    """Whether a held-out result has different values in consecutive rows of one step, so that their mean counts.

    In a log this must happen regularly, because a resume causes it once.
    """
    steps, values = steps[~np.isnan(values)], values[~np.isnan(values)]
    is_held_out = is_result_metric(name) and (
        has_word(name, HELD_OUT_WORDS) or (is_accuracy_metric(name) and not is_log)
    )
    differ = bool(((np.diff(steps) == 0) & (np.diff(values) != 0)).any())
    return is_held_out and differ and (not is_log or has_several_per_step(steps))
