"""Splits the rows of a sheet into pieces of runs. No value overwrites another one."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

import numpy as np
import pandas as pd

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
from minrl.core.values import join_truncated
from minrl.extras.imports import DIVERGENCE_METRIC, LoggedRun, StepSeries, has_several_per_step, sort_and_deduplicate
from minrl.extras.imports.detection.columns import SourceFrame
from minrl.extras.imports.detection.dimensions import ColumnRoles, count_conflicting_rows, count_groups
from minrl.extras.imports.detection.layouts import melt_to_long_form
from minrl.extras.imports.detection.roles import (
    ATTEMPT,
    BOOKKEEPING_COLUMNS,
    INDEX_COLUMNS,
    RUN_PER_COLUMN,
    describe_unread_steps,
    infer_column_roles,
    is_training_log,
)
from minrl.extras.imports.formats.settings import MAX_SETTING_CHARS
from minrl.extras.imports.formats.sheet import Sheet, SkipReason, format_relative_path
from minrl.extras.imports.groups import Mask, positions_in_group, split_indices_by_group
from minrl.extras.imports.pieces import PLACEHOLDER_STEP, FilePart, ImportDoubt, RunPiece, StepRepair, TableEdits
from minrl.extras.imports.scores import LoggedProblemScores, ProblemIds, ScoresByStep, is_problem_text

_REPEATS_NOTE = (
    "rows of one variant count as repeats without seeds; if they follow each other in training, add `--step "
    f"{ROW_NUMBER}`"
)
_MEAN_LABELS = ("mean", "average", "avg", "avg.", "macro_average", "macro_avg")
_SUMMARY_LABELS = (*_MEAN_LABELS, "overall", "total", "grand_total", "sum", "median", "std")
_MIN_ROWS_AS_STEPS = 10  # rows of one variant: fewer may be repeats as well as steps


class NoNumbersError(ConfigError):
    """A file can be read, but has nothing to compare."""


def parse_sheet(sheet: Sheet, kind: str, options: ReadOptions) -> FilePart:
    """The pieces in a sheet, with notes on how it was read.

    Raises `ConfigError` if it has no metric, or if it is unclear to which run a row belongs.
    """
    rows = sheet.rows
    table = rows if isinstance(rows, pd.DataFrame) else _rows_to_frame(rows)
    if table.empty:
        raise NoNumbersError(f"{format_relative_path(sheet.file)} has no rows with values")
    edits = TableEdits()
    frame = SourceFrame(_drop_repeated_headers(table, edits), format_relative_path(sheet.file))
    if not (options.variant and frame.find_column((options.variant,))):
        frame, edits.moved = melt_to_long_form(frame, by_columns=options.variant == RUN_PER_COLUMN)
    if ATTEMPT in (options.variant, options.seed) and frame.find_column((ATTEMPT,)) is None:
        frame = _add_attempt_column(frame, infer_column_roles(frame, options, sheet.is_log))
        _record_attempts(frame, options, edits)
    roles = infer_column_roles(
        frame, replace(options, variant="name") if options.variant == RUN_PER_COLUMN else options, sheet.is_log
    )
    if not roles.metrics:
        raise NoNumbersError(
            f"{format_relative_path(sheet.file)} has no column of numbers that could be a metric; it has "
            f"{frame.format_column_names()}"
        )
    roles.edits = edits
    _record_value_renames(frame, roles)
    frame = _drop_summary_rows(frame, roles)
    frame = _number_ambiguous_rows(frame, roles, options, is_plain=kind != "markdown" and not sheet.is_counted)
    _accumulate_steps_over_epochs(frame, roles)
    if frame.left_out:
        roles.notes.append(f"left out columns that belong to no single run: {join_truncated(frame.left_out, 6)}")
    pieces = list(_RunPieceSplitter(sheet, frame, roles).iter_pieces())
    notes = list(sheet.notes) if roles.step else []
    notes += roles.notes
    if sheet.is_counted:
        notes.append(StepRepair.COUNTED)
    notes = list(dict.fromkeys(notes))
    part = FilePart(kind, pieces, sheet.file, sheet.named_by or sheet.file, sheet.part, notes, roles.step)
    columns = {role: name for role, name in vars(roles).items() if isinstance(name, str)}
    return replace(
        part,
        columns=columns,
        doubts=list(map(ImportDoubt, roles.doubts)),
        edits=edits,
        warnings=_check_duplicate_problems(frame, roles),
    )


def _check_duplicate_problems(frame: SourceFrame, roles: ColumnRoles) -> list[str]:
    """A warning if several ids have the same text. They may still differ, for example in an image."""
    text = frame.find_column(_PROMPT_COLUMNS) if roles.problem else None
    if text is None or text == roles.problem or not any(map(is_problem_text, frame.list_unique_values(text))):
        return []
    num_texts = count_groups(frame.group_rows_by((roles.benchmark, text)))
    num_ids = count_groups(frame.group_rows_by((roles.benchmark, text, roles.problem)))
    if not 1 < num_texts < min(num_ids, count_groups(frame.group_rows_by((roles.benchmark, roles.problem)))):
        return []
    return [
        f"{num_ids} problems have only {num_texts} different texts. If these are copies, intervals over problems are "
        f"too narrow: write `problem: {text}` in a study file"
    ]


def _record_value_renames(frame: SourceFrame, roles: ColumnRoles) -> None:
    """Records the numbers for steps such as ``final``, and for results such as ``yes`` or ``40/100``."""

    def by_text(name: str, values: Floats) -> dict[str, str]:
        codes, texts = frame.get_text_column(name)
        pairs = {
            texts[code]: f"{values[row]:.12g}" for code, row in zip(*np.unique(codes, True), strict=True) if code >= 0
        }
        return {text: number for text, number in pairs.items() if text != number}

    if roles.step and roles.steps is not None and frame.parse_numbers(roles.step) is None:
        steps = np.unique(roles.steps[~np.isnan(roles.steps)])
        after_last = 2 * steps[-1] - steps[-2] if len(steps) > 1 else steps.sum() + 1
        roles.edits.add("rename", "step", by_text(roles.step, np.nan_to_num(roles.steps, nan=after_last)))
    for name in frame.in_words:
        roles.edits.add("rename", name, by_text(name, frame.coerce_to_floats(name)))
    for name in filter(is_result_metric, roles.metrics):  # cells such as ``OOM`` give no value
        if frame.parse_numbers(name) is None or np.isinf(frame.coerce_to_floats(name)).any():
            numbers = by_text(name, np.where(np.isfinite(frame.coerce_to_floats(name)), 0, np.nan))
            roles.edits.add("rename", name, {text: number for text, number in numbers.items() if number == "nan"})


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


def _record_attempts(frame: SourceFrame, options: ReadOptions, edits: TableEdits) -> None:
    """Records the study file keys that number the rows of each step, since it has no column of attempts."""
    if options.variant != ATTEMPT:
        edits.keys["repeat"] = ROW_NUMBER
    elif ATTEMPT in frame.names:
        edits.keys["variant"] = ROW_NUMBER
        edits.add("rename", "variant", {name.removeprefix("run"): name for name in frame.list_unique_values(ATTEMPT)})


def _drop_repeated_headers(table: pd.DataFrame, edits: TableEdits) -> pd.DataFrame:
    """Leaves out copies of the header, which a script writes again when it resumes."""
    if len(table.columns) < 2 or pd.api.types.is_numeric_dtype(table.iloc[:, 0]):
        return table
    is_header = (table.iloc[:, 0] == table.columns[0]) & (table.iloc[:, 1] == table.columns[1])
    if not is_header.any():
        return table
    edits.add("exclude", str(table.columns[0]), str(table.columns[0]))
    return table[~is_header.to_numpy(dtype=bool, na_value=False)]


def _drop_summary_rows(frame: SourceFrame, roles: ColumnRoles) -> SourceFrame:
    """Leaves out rows such as "Average". Raises `ConfigError` for a row with numbers and without a variant."""
    is_used, name_column = np.ones(len(frame), np.bool_), roles.variant or roles.run
    for name in filter(None, (name_column, roles.seed, roles.benchmark)):
        if totals := _find_summary_codes(frame, roles, name):
            is_used &= ~np.isin(frame.get_text_column(name).codes, totals)
            roles.notes.append(
                f"left out rows that sum up others: {name} {frame.list_unique_values(name)[totals[0]]!r}"
            )
            roles.edits.add("exclude", name, [frame.list_unique_values(name)[code] for code in totals])
    if name_column and (unnamed := is_used & (frame.get_text_column(name_column).codes < 0)).any():
        filled = unnamed & np.any([~np.isnan(frame.coerce_to_floats(name)) for name in roles.metrics], axis=0)
        if filled.any() and roles.variant is not None and roles.run is None:
            raise ConfigError(f"{frame.describe_row(int(filled.argmax()))} has no {name_column}: fill it in")
        is_used &= ~unnamed | filled
    if roles.problem and 0 < (others := frame.get_text_column(roles.problem).codes < 0).mean() < 0.5:
        is_used &= ~others
        roles.notes.append(f"left out rows without {roles.problem}")
        roles.edits.add("exclude", roles.problem, None)
    if is_used.all():
        return frame
    roles.steps = None if roles.steps is None else roles.steps[is_used]
    return frame.with_table(frame.table[is_used])


def _find_summary_codes(frame: SourceFrame, roles: ColumnRoles, name: str) -> list[int]:
    """The codes of those values of a column that sum up its other values."""
    codes, texts = frame.get_text_column(name)
    totals = [
        code for code, text in enumerate(texts) if normalize_column_name(text).partition("_±")[0] in _SUMMARY_LABELS
    ]
    totals = [code for code in totals if name == roles.benchmark or normalize_column_name(texts[code]) != "overall"]
    if name in (roles.variant, roles.run):
        totals = [code for code in totals if _are_summary_rows(frame, roles, codes == code, ~np.isin(codes, totals))]
    return totals if len(totals) < len(texts) else []


def _are_summary_rows(frame: SourceFrame, roles: ColumnRoles, rows: Mask, others: Mask) -> bool:
    """Whether rows with a name such as "mean" are no variant: they have no seed, or are a statistic of the rest."""
    if roles.seed is not None and (frame.get_text_column(roles.seed).codes[rows] < 0).all():
        return True
    for name in roles.metrics:
        values = frame.coerce_to_floats(name)
        rest, total = (column[~np.isnan(column)] for column in (values[others], values[rows]))
        if len(rest) > 1 and len(total):
            scale = len(rest) / len(total)
            statistics = (rest.mean(), np.median(rest), rest.mean() * scale, rest.std(), rest.std(ddof=1))
            is_one_row = len(total) == 1 and roles.seed is None
            if any(np.isclose(total.mean(), statistic, rtol=0.02 if is_one_row else 1e-4) for statistic in statistics):
                return True
    return False


def _number_ambiguous_rows(frame: SourceFrame, roles: ColumnRoles, options: ReadOptions, is_plain: bool) -> SourceFrame:
    """Numbers the rows of each run if nothing else tells them apart: as steps, or as repeats.

    is_plain: a script wrote the table. In Markdown, a repeated name may be another experiment, so it is no repeat.
    """
    as_seeds = options.seed == ROW_NUMBER and roles.seed is None
    if not as_seeds and (roles.steps is not None or roles.has_problems or not count_conflicting_rows(frame, roles)):
        return frame
    runs = frame.group_rows_by(
        (*roles.identity, roles.key), None if roles.steps is None else pd.factorize(roles.steps)[0] + 1
    )
    position = positions_in_group(runs)
    if (
        options.step != ROW_NUMBER
        and not (options.newest or as_seeds)
        and (problem := describe_unread_steps(frame, roles))
    ):
        raise ConfigError(f"{problem}, or add `--step {ROW_NUMBER}`")
    may_repeat = is_plain and not options.newest and options.step != ROW_NUMBER
    if not as_seeds and may_repeat and _rows_are_repeated_runs(frame, roles, position):
        as_seeds = True
        roles.notes.append(_REPEATS_NOTE)
    if as_seeds:
        roles.seed, roles.is_numbered = ROW_NUMBER, True
        return frame.with_table(frame.table.assign(**{ROW_NUMBER: position}))
    if options.newest:
        roles.notes.append("of several rows for one run, the last one counts")
        roles.edits.keys["repeats"] = "last"
        return frame.with_table(frame.table[~pd.Series(runs).duplicated(keep="last").to_numpy()])
    if options.step != ROW_NUMBER and (name_column := roles.run or roles.variant):
        if not roles.seed and (position > 0).mean() < 0.2:
            return _number_duplicate_names(frame, roles, name_column, position)
        if position.max() + 1 < _MIN_ROWS_AS_STEPS:
            raise _make_ambiguous_rows_error(frame, roles, position)
    if options.step != ROW_NUMBER and count_groups(frame.group_rows_by((roles.variant, roles.seed, roles.run))) > 1:
        # Only in the log of a single run does the order of the rows mean time.
        rows = position.max() + 1
        roles.doubts.append(
            f"{frame.source} has {rows} rows for a run, and no steps. Are they steps (--step {ROW_NUMBER})?"
        )
    roles.steps = np.asarray(position + 1, np.float64)
    roles.notes.append(StepRepair.COUNTED)
    return frame


def _number_duplicate_names(frame: SourceFrame, roles: ColumnRoles, name_column: str, position: Ints) -> SourceFrame:
    roles.notes.append(f"a {name_column} that comes again counts as another variant, with a number")
    duplicate = frame.table[name_column].iloc[int(position.argmax())]
    roles.doubts.append(f"{frame.source} has several rows for the {name_column} {duplicate}. Which one counts?")
    names = [
        f"{name} ({index + 1})" if index else name
        for name, index in zip(frame.table[name_column], position, strict=True)
    ]
    return frame.with_table(frame.table.assign(**{name_column: names}))


def _make_ambiguous_rows_error(frame: SourceFrame, roles: ColumnRoles, position: Ints) -> ConfigError:
    cell = ", ".join(f"{name} {frame.table[name].iloc[int(position.argmax())]}" for name in roles.identity)
    fix = (
        "If the last one counts, add `--newest`"
        if roles.seed
        else f"If they are repeated runs, add `--seed {ROW_NUMBER}`"
    )
    return ConfigError(
        f"{frame.source} has {position.max() + 1} rows for {cell}, and no column tells them apart. {fix}; if "
        f"they follow each other in training, add `--step {ROW_NUMBER}`"
    )


def _rows_are_repeated_runs(frame: SourceFrame, roles: ColumnRoles, position: Ints) -> bool:
    """Whether a few rows of a variant are its runs. A single second row among many variants may be a correction."""
    name_column = roles.variant or roles.run
    if name_column is None or roles.seed or len(frame.list_unique_values(name_column)) < 2 or is_training_log(frame):
        return False
    return bool(position.max() + 1 < _MIN_ROWS_AS_STEPS and (position.max() > 1 or (position > 0).mean() >= 0.2))


def _accumulate_steps_over_epochs(frame: SourceFrame, roles: ColumnRoles) -> None:
    """Adds the steps of earlier epochs to a counter that starts again in each."""
    epoch = frame.find_column(("epoch",))
    if roles.steps is None or epoch is None or epoch == roles.step or np.isnan(roles.steps).any() or roles.has_problems:
        return
    if (
        len(frame.list_unique_values(epoch)) > len(frame) / 2
        or not count_conflicting_rows(frame, roles)
        or count_conflicting_rows(frame, roles, [epoch])
    ):
        return
    steps = roles.steps.copy()
    epochs = frame.coerce_to_floats(epoch)
    for rows in split_indices_by_group(frame.group_rows_by(roles.identity)):
        if (np.diff(epochs[rows]) < 0).any():  # several passes over the batch of one step
            return
        for index in np.flatnonzero((np.diff(epochs[rows]) > 0) & (np.diff(roles.steps[rows]) < 0)) + 1:
            earlier_steps = roles.steps[rows[index - 1]]
            if roles.steps[rows[index]] == 0:
                earlier_steps += 1
            steps[rows[index:]] += earlier_steps
    roles.steps = steps
    roles.notes.append(f"{roles.step} starts again in each {epoch}, so steps are counted through")
    roles.edits.keys["step"] = ROW_NUMBER


class _RunPieceSplitter:
    """Makes a piece of the rows of each run, split and benchmark. Rows without a step give a separate one."""

    def __init__(self, sheet: Sheet, frame: SourceFrame, roles: ColumnRoles) -> None:
        self.sheet, self.frame, self.roles = sheet, frame, roles
        self.values = {name: frame.coerce_to_floats(name) for name in roles.metrics}
        self.problems = _ProblemRows(frame, roles) if roles.has_problems else None
        empty = [name for name, column in self.values.items() if np.isnan(column).all()]
        empty = [name for name in empty if isinstance(sheet.rows, pd.DataFrame) or is_metric_name(name)]
        self.unused: dict[str, str] = dict.fromkeys(empty, SkipReason.EMPTY)
        for name in roles.metrics:
            if frame.parse_numbers(name) is None:
                self.unused[name] = frame.describe_first_non_number(name).replace(frame.source, sheet.file.name)
        skipped = {roles.step, roles.key, roles.value, roles.problem}
        self.settings = [
            name
            for name in frame.names
            if name not in skipped and normalize_column_name(name) not in BOOKKEEPING_COLUMNS
        ]
        self.settings = [name for name in self.settings if name not in self.values]

    def iter_pieces(self) -> Iterator[RunPiece]:
        frame, roles = self.frame, self.roles
        stepless = np.ones(len(frame), np.bool_) if roles.steps is None else np.isnan(roles.steps)
        for rows in split_indices_by_group(frame.group_rows_by(roles.identity)):
            stepped, final_rows = rows[~stepless[rows]], rows[stepless[rows]]
            curves = self._build_piece(stepped, True) if len(stepped) else None
            if curves is not None and len(final_rows):
                final_rows = self._select_final_rows(final_rows, curves)
            final = self._build_piece(final_rows, False) if len(final_rows) else None
            if curves is not None:
                yield curves
            if final is not None and (curves is None or final.run.metrics):
                yield final

    def _select_final_rows(self, rows: Ints, curves: RunPiece) -> Ints:
        """Those rows without a step that are the final result of a run that has steps."""
        filled = [rows[~np.isnan(column[rows])] for column in self.values.values()]
        metrics, step = self._list_filled_metrics(rows), self.roles.step
        # A step can have a name, such as "final".
        has_step_name = step is not None and bool((self.frame.get_text_column(step).codes[rows] >= 0).all())
        is_new = curves.run.metrics.keys().isdisjoint(filter(is_result_metric, metrics))
        is_final = max(map(len, filled)) <= 1 and (has_step_name or (is_new and any(map(is_result_metric, metrics))))
        if self.roles.has_problems or is_final:
            return rows
        if self.roles.key is not None and not count_conflicting_rows(self.frame, self.roles):
            return rows
        if any(map(len, filled)):
            self.roles.notes.append("left out rows without a step")
        if results := [
            name for name in metrics if is_result_metric(name) and not self._duplicates_curve_values(name, rows, curves)
        ]:
            self.roles.doubts.append(f"{self.frame.source} has {results[0]} in rows without a step. What are they?")
        return rows[:0]

    def _duplicates_curve_values(self, name: str, rows: Ints, curves: RunPiece) -> bool:
        """Whether these rows only have values that the curve has, too."""
        values = self.values[name][rows]
        return name in curves.run.metrics and bool(
            np.isin(values[~np.isnan(values)], curves.run.metrics[name][1]).all()
        )

    def _list_filled_metrics(self, rows: Ints) -> list[str]:
        return [name for name, column in self.values.items() if not np.isnan(column[rows]).all()]

    def _build_piece(self, rows: Ints, has_steps: bool) -> RunPiece:
        roles = self.roles
        steps = np.full(len(rows), PLACEHOLDER_STEP)
        if has_steps and roles.steps is not None:
            steps = roles.steps[rows].astype(np.int64)
        rows_by_metric = self._group_rows_by_metric(rows)
        series = self._build_series(rows, steps, rows_by_metric)
        scores: Mapping[str, ScoresByStep] = {}
        if self.problems is not None:
            series, scores = self.problems.compute_means(
                series, {name: rows[rows_by_metric.get(name, ...)] for name in series}
            )
        constants = {name: text for name in self.settings if (text := self._get_constant_value(name, rows)) is not None}
        split = constants.get(roles.split or "", "")
        if roles.split is not None and self.frame.parse_numbers(roles.split) is not None:  # such as is_eval
            split = "eval" if self.frame.coerce_to_floats(roles.split)[rows[0]] == 1 else "train"
        variant, seed = constants.get(roles.variant or ""), constants.get(roles.seed or "")
        dimensions = {name: constants[name] for name in roles.dimensions if name in constants}
        piece = RunPiece(
            self._build_run(series, constants),
            variant,
            seed,
            split,
            constants.get(roles.benchmark or "", ""),
            dimensions,
        )
        problems = frozenset[str]() if self.problems is None else self.problems.get_last_step_ids(rows, steps)
        return replace(piece, has_steps=has_steps, problems=problems, scores=scores, is_numbered=roles.is_numbered)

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

    def _group_rows_by_metric(self, rows: Ints) -> dict[str, Ints]:
        """In a table with a row for each value, the positions of each metric among these rows."""
        if self.roles.key is None or self.roles.value is None:
            return {}
        codes, names = self.frame.get_text_column(self.roles.key)
        coded = [(codes[rows[indices[0]]], indices) for indices in split_indices_by_group(codes[rows])]
        return {names[code] if code >= 0 else self.roles.value: indices for code, indices in coded}

    def _build_series(self, rows: Ints, steps: Ints, rows_by_metric: Mapping[str, Ints]) -> dict[str, StepSeries]:
        if rows_by_metric and self.roles.value is not None:
            return {
                name: (steps[indices], self.values[self.roles.value][rows[indices]])
                for name, indices in rows_by_metric.items()
            }
        series = {}
        part = slice(rows[0], rows[-1] + 1) if rows[-1] - rows[0] == len(rows) - 1 else rows  # a slice needs no copy
        for name, column in self.values.items():
            values = column[part]
            logged = (
                self._mask_rows_with_key(name, rows) if np.isnan(values).any() and not self.roles.has_problems else None
            )
            series[name] = (steps, values) if logged is None else (steps[logged], values[logged])
        return series

    def _mask_rows_with_key(self, name: str, rows: Ints) -> Mask | None:
        """Which rows of a log have this key. NaN in such a row may mean that training has broken down."""
        lines = self.sheet.rows
        if isinstance(lines, pd.DataFrame) or not self.sheet.is_log or not DIVERGENCE_METRIC.fullmatch(name):
            return None
        return np.array([name in lines[number - 1] for number in self.frame.table.index[rows]])

    def _note_repeated_steps(self, series: Mapping[str, StepSeries]) -> None:
        for steps, values in series.values():
            logged = steps[~np.isnan(values)]
            if len(np.unique(logged)) < len(logged):
                if has_several_per_step(logged):
                    self.roles.notes.append(StepRepair.AVERAGED)
                if (np.diff(logged) < 0).any() or not has_several_per_step(logged):
                    self.roles.notes.append(
                        StepRepair.RESTARTED if _step_counter_restarts(logged) else StepRepair.RESUMED
                    )

    def _get_constant_value(self, name: str, rows: Ints) -> str | None:
        """The value of a column if it is the same in all rows of a piece; otherwise None."""
        codes, texts = self.frame.get_text_column(name)
        filled = codes[rows]
        filled = filled[filled >= 0]
        if is_status_column(name) and name not in self.roles.used and self.problems is None:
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


def _step_counter_restarts(steps: Ints) -> bool:
    return bool(((np.diff(steps) < 0) & (steps[1:] <= steps[0])).any())


# --- problem rows -----------------------------------------------------------------------------------------------------
# Reads tables whose rows are problems or responses: the means over problems, and the result on each.


_PROMPT_COLUMNS = ("question", "prompt", "input")
_PROMPT_COLUMN_REGEX = re.compile(r"(\w+_)?(query|question|prompt|problem|instruction|puzzle)(_text|_statement)?")
_ID_COLUMN_REGEX = re.compile(r"(challenge|item|case|puzzle|query|data|test|q)_?(id|idx|index)")
_MIN_PROBLEMS, _MAX_RESPONSES = 6, 256  # different values of such a column, and rows for each


class _ProblemRows:
    """Names a problem by the column `roles.problem`, by another one with texts or ids, or by its position."""

    def __init__(self, frame: SourceFrame, roles: ColumnRoles) -> None:
        self._frame, self._roles = frame, roles
        forms = (_PROMPT_COLUMN_REGEX, _ID_COLUMN_REGEX)
        others = (name for form in forms for name in frame.names if _can_name_problems(frame, name, form))
        column = roles.problem or next(others, None)
        self._codes: Ints = frame.get_text_column(column).codes if column else np.full(len(frame), -1)
        texts = frame.list_unique_values(column) if column else []
        is_text = normalize_column_name(column or "") in _PROMPT_COLUMNS or any(map(is_problem_text, texts))
        self._ids = np.array(list(map(hash_prompt_to_id, texts)) if is_text else texts, object)
        self._other_ids = _find_fallback_ids(frame, self._codes) if is_text else None

    def compute_means(
        self, series: Mapping[str, StepSeries], rows: Mapping[str, Ints]
    ) -> tuple[dict[str, StepSeries], dict[str, ScoresByStep]]:
        """For each metric and step, the mean over problems, and each problem's score: the mean over its responses.

        rows: for each metric, the rows that its values are from.
        """
        roles, metrics, rows = self._roles, dict(series), dict(rows)
        counts = {normalize_column_name(name): name for name in series}
        correct = next((counts[key] for key in ("n_correct", "num_correct") if key in counts), None)
        total = next((counts[key] for key in ("n_samples", "num_samples", "n", "k") if key in counts), None)
        if correct and total and "accuracy" not in counts:
            with np.errstate(invalid="ignore", divide="ignore"):
                metrics["accuracy"] = series[correct][0], series[correct][1] / series[total][1]
            rows["accuracy"] = rows[correct]
            roles.edits.formulas["accuracy"] = f"{correct} / {total}"
        is_long = roles.key is not None or roles.problem is None
        lacking = [
            name for name, (_, values) in series.items() if is_result_metric(name) and 0 < np.isnan(values).mean() < 1
        ]
        roles.notes.append(f"values are means over {'rows' if is_long else f'problems ({roles.problem})'}")
        roles.notes += [f"rows without a value of {name} do not count in its mean" for name in lacking[:3]]
        means = {
            name: _average_per_step(steps, None if is_long else self._codes[rows[name]], values)
            for name, (steps, values) in metrics.items()
        }
        return means, {name: self._compute_problem_scores(rows[name], *logged) for name, logged in metrics.items()}

    def get_last_step_ids(self, rows: Ints, steps: Ints) -> frozenset[str]:
        """The problems of the last step, to check that runs have the same ones."""
        last = rows[steps == steps.max()]
        if self._roles.problem is None:
            return frozenset(map(str, range(len(last))))
        codes, texts = self._frame.get_text_column(self._roles.problem)
        return frozenset(texts[code][-MAX_SETTING_CHARS:] for code in np.unique(codes[last]) if code >= 0)

    def _compute_problem_scores(self, rows: Ints, steps: Ints, values: Floats) -> ScoresByStep:
        by_step: dict[int | None, LoggedProblemScores] = {}
        for indices in split_indices_by_group(steps):
            step = int(steps[indices[0]])
            codes = self._codes[rows[indices]]
            has_value = ~np.isnan(values[indices])
            if not has_value.any():
                continue
            results = values[indices][has_value]
            if (codes < 0).any():
                by_step[step] = LoggedProblemScores(
                    np.array(make_positional_ids(len(indices)), object)[has_value], results
                )
            else:
                problem_codes, problems = pd.factorize(codes[has_value])
                responses = np.bincount(problem_codes)
                other_ids = None if self._other_ids is None else self._other_ids[problems]
                means = np.bincount(problem_codes, results) / responses
                by_step[step] = LoggedProblemScores(self._ids[problems], means, responses, other_ids)
        return by_step


def _can_name_problems(frame: SourceFrame, name: str, form: re.Pattern[str]) -> bool:
    """Whether the column has such a name, and enough different values to name problems."""
    if not form.fullmatch(normalize_column_name(name.rpartition("/")[2])) or (
        form is _PROMPT_COLUMN_REGEX and frame.holds_numbers(name)
    ):
        return False
    return len(frame.list_unique_values(name)) >= max(_MIN_PROBLEMS, len(frame) / _MAX_RESPONSES)


def _find_fallback_ids(frame: SourceFrame, problems: Ints) -> ProblemIds | None:
    """The id of each problem, if a column has exactly one for each."""
    for name in filter(None, (frame.find_column((alias,)) for alias in INDEX_COLUMNS)):
        codes, texts = frame.get_text_column(name)
        is_complete = min(codes.min(), problems.min()) >= 0
        if is_complete and len(texts) == count_groups(problems) == count_groups(frame.group_rows_by([name], problems)):
            ids = np.empty(len(texts), object)
            ids[problems] = np.array(texts, object)[codes]
            return ids
    return None


def _average_per_step(steps: Ints, problems: Ints | None, values: Floats) -> StepSeries:
    means = pd.Series(values)
    if problems is not None:  # a row without an id is a separate problem
        ids = np.where(problems < 0, -1 - np.arange(len(problems)), problems)
        means = means.groupby([steps, ids]).mean().groupby(level=0).mean()
    else:
        means = means.groupby(steps).mean()
    return means.index.to_numpy(np.int64), np.asarray(means, np.float64)
