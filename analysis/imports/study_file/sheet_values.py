"""Reads all metrics of a sheet, as people and trainers write them: with gaps, other cells, and repeated steps."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

import numpy as np

from minrl.analysis.imports import LoggedRun, StepSeries, has_several_per_step, sort_and_deduplicate
from minrl.analysis.imports.formats.frame import SourceFrame
from minrl.analysis.imports.formats.settings import MAX_SETTING_CHARS, normalize_model_key
from minrl.analysis.imports.formats.sheet import SERVER, Sheet, SkipReason
from minrl.analysis.imports.groups import split_indices_by_group
from minrl.analysis.imports.pieces import PLACEHOLDER_STEP, RunPiece
from minrl.analysis.imports.scores import ProblemIds, ScoresByStep, average_problems
from minrl.analysis.measures.name_words import (
    HELD_OUT_WORDS,
    has_word,
    is_accuracy_metric,
    is_metric_name,
    is_result_metric,
    is_status_column,
)
from minrl.analysis.runs.problems import make_positional_ids
from minrl.analysis.runs.stores.history import Floats, Ints
from minrl.core.errors import ConfigError
from minrl.core.tables import normalize_column_name
from minrl.core.terminal import escape_unprintable

BOOKKEEPING_COLUMNS = ("point", "timestamp", "runtime", "wall_time", "created", "date", "datetime")


class SheetValues:
    """Reads pieces of runs from the rows of a sheet. Detection looks at the values with it, too.

    metrics: their columns. key: the column that names the metric of each row, if there is one.
    varying: the columns of steps and problems. All others may be settings.
    notes: how it has read the pieces so far. starts_again: the step counter of one has gone back to its start.
    """

    def __init__(
        self,
        sheet: Sheet,
        frame: SourceFrame,
        metrics: Sequence[str],
        key: str | None,
        varying: Collection[str | None],
        has_problems: bool,
    ) -> None:
        self.notes: list[str] = []
        self.starts_again = False
        self._sheet, self._frame, self._key, self._has_problems = sheet, frame, key, has_problems
        self._values = {name: frame.coerce_to_floats(name) for name in metrics}
        self._have_gaps = {name for name, column in self._values.items() if np.isnan(column).any()}
        empty = [name for name in metrics if name in self._have_gaps and np.isnan(self._values[name]).all()]
        empty = [name for name in empty if sheet.has_key is None or is_metric_name(name)]
        self._unused: dict[str, str] = dict.fromkeys(empty, SkipReason.EMPTY)
        others = [name for name in frame.names if name not in self._values and name not in (key, *varying)]
        self._settings = [name for name in others if normalize_column_name(name) not in BOOKKEEPING_COLUMNS]
        for name in (*metrics, *filter(is_accuracy_metric, self._settings)):
            if frame.parse_numbers(name) is None and not has_problems:
                self._unused[name] = frame.describe_first_non_number(name).replace(frame.source, sheet.file.name)

    def read_piece(self, rows: Ints, steps: Ints | None, problems: ProblemIds | None, repeats: str | None) -> RunPiece:
        """The values in these rows of one run. Without `problems`, those of a sheet of problems count by position.

        repeats: the key of a study file. Without it, several final results for one metric raise `ConfigError`.
        """
        has_steps, steps = steps is not None, np.full(len(rows), PLACEHOLDER_STEP) if steps is None else steps
        series: dict[str, StepSeries] = {}
        scores: dict[str, ScoresByStep] = {}
        last_problems: set[str] = set()
        keys = None if self._key is None else self._frame.get_text_column(self._key)
        for part in [np.arange(len(rows))] if keys is None else split_indices_by_group(keys.codes[rows]):
            if not has_steps and not self._has_problems:
                part = self._select_final_rows(rows, part, repeats)
            key = keys and keys.get_text(rows[part[0]])
            curves = self._build_series(rows[part], steps[part], key)
            if self._has_problems:
                ids = _number_problems(steps[part]) if problems is None else problems[part]
                last_problems.update(ids[steps[part] == steps[part].max()])
                curves = self._average_problems(curves, ids, scores)
            series |= curves
        run = self._build_run(series, {name: text for name in self._settings if (text := self._get_cell(name, rows))})
        return RunPiece(run, has_steps=has_steps, problems=frozenset(last_problems), scores=scores)

    def _select_final_rows(self, rows: Ints, part: Ints, repeats: str | None) -> Ints:
        """Of several rows without a step that have the same metric, those that `repeats` keeps."""
        counts = ((~np.isnan(column[rows[part]])).sum() for column in self._values.values())
        if len(part) == 1 or repeats == "mean" or max(counts, default=0) < 2:
            return part
        if repeats is None:
            raise ConfigError(
                f"{self._frame.describe_row(rows[part[1]])} has a second result of its run: name the column that "
                "tells such rows apart as variant, seed, step, axis or condition, or add `repeats: last`"
            )
        self.notes.append(f"of several rows for one run, the {repeats} one counts")
        return part[:1] if repeats == "first" else part[-1:]

    def _build_series(self, rows: Ints, steps: Ints, key: str | None) -> dict[str, StepSeries]:
        """Each metric in these rows. NaN stays where a log has it, because training may have broken down there."""
        series, has_key = {}, self._sheet.has_key or {}
        part = slice(rows[0], rows[-1] + 1) if rows[-1] - rows[0] == len(rows) - 1 else rows  # a slice needs no copy
        for name, column in self._values.items():
            series[key or name] = steps, column[part]
            if name in has_key and self._sheet.is_log and not self._has_problems:
                logged = has_key[name].loc[self._frame.table.index[rows]].to_numpy()
                series[key or name] = steps[logged], column[part][logged]
        return series

    def _average_problems(
        self, series: Mapping[str, StepSeries], ids: ProblemIds, scores: dict[str, ScoresByStep]
    ) -> dict[str, StepSeries]:
        """The means over problems. Adds the result on each problem to `scores`."""
        means = {}
        for name, (steps, values) in series.items():
            if (filled := ~np.isnan(values)).any():
                means[name], scores[name] = average_problems(steps[filled], ids[filled], values[filled])
                if is_result_metric(name) and not filled.all():
                    self.notes.append(f"rows without a value of {name} do not count in its mean")
        return means

    def _build_run(self, series: Mapping[str, StepSeries], constants: Mapping[str, str]) -> LoggedRun:
        metrics, repeated = sort_and_deduplicate(series, self._sheet.is_log)
        is_averaged = False
        if repeated:
            self._note_repeated_steps(series)
            is_averaged = any(
                _has_averaged_duplicates(key, *curve, self._sheet.is_log) for key, curve in series.items()
            )
        settings = {**self._sheet.settings, **constants}
        return LoggedRun("", self._frame.source, settings, metrics, unused=self._unused, is_averaged=is_averaged)

    def _note_repeated_steps(self, series: Mapping[str, StepSeries]) -> None:
        for steps, values in series.values():
            logged = steps[~np.isnan(values)]
            if len(np.unique(logged)) == len(logged):
                continue
            if has_several_per_step(logged):
                self.notes.append("several rows for one step count with their mean")
            else:
                self.notes.append("the step counter goes back, as after a resume: the last attempt counts")
            self.starts_again |= bool(((np.diff(logged) < 0) & (logged[1:] <= logged[0])).any())

    def _get_cell(self, name: str, rows: Ints) -> str | None:
        """The value of a column if it is the same in all rows of a piece; otherwise None."""
        codes, texts = self._frame.get_text_column(name)
        filled = codes[rows]
        filled = filled[filled >= 0]
        if is_status_column(name) and not self._has_problems:
            filled = filled[-1:]  # the last one counts
        is_constant = len(filled) and (filled == filled[0]).all()
        return texts[filled[0]] if is_constant and len(texts[filled[0]]) <= MAX_SETTING_CHARS else None


def complete_run(run: LoggedRun, sheet: Sheet, config: Mapping[str, str]) -> LoggedRun:
    """Adds the settings in `config`, and the time of its file if it has none. Escapes control characters in names."""
    settings = normalize_model_key({**config, **normalize_model_key(run.settings)})
    return replace(
        run,
        name=escape_unprintable(run.name),
        settings={escape_unprintable(key): escape_unprintable(value) for key, value in settings.items()},
        metrics={escape_unprintable(key): series for key, series in run.metrics.items()},
        started_ms=run.started_ms or (0 if sheet.file == SERVER else round(1000 * sheet.file.stat().st_mtime)),
    )


def _number_problems(steps: Ints) -> ProblemIds:
    ids = np.empty(len(steps), object)
    for rows in split_indices_by_group(steps):
        ids[rows] = make_positional_ids(len(rows))
    return ids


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
