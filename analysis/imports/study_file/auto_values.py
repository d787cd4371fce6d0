"""Reads the values of a source with ``metrics: auto``: all columns of numbers, and all that a tracker has logged."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

import numpy as np
import pandas as pd

from minrl.analysis.imports import LoggedRun
from minrl.analysis.imports.formats.frame import ATTEMPT, SourceFrame
from minrl.analysis.imports.formats.opener import FileOpener
from minrl.analysis.imports.formats.sheet import Sheet
from minrl.analysis.imports.groups import TextColumn, split_indices_by_group
from minrl.analysis.imports.pieces import RunPiece
from minrl.analysis.imports.scores import ProblemIds, is_problem_text
from minrl.analysis.imports.study_file.counts import ImportCounts
from minrl.analysis.imports.study_file.description import StudyFileSource
from minrl.analysis.imports.study_file.reader import PlacedRows, RunKey, place_rows
from minrl.analysis.imports.study_file.rows import match_spellings, melt_columns, open_source
from minrl.analysis.imports.study_file.sheet_values import SheetValues, complete_run
from minrl.analysis.imports.study_file.table import FINAL, FINAL_STEP, NO_STEP, FileTable
from minrl.analysis.runs.problems import hash_prompt_to_id
from minrl.analysis.runs.read_options import ROW_NUMBER
from minrl.analysis.runs.stores.history import Ints
from minrl.core.errors import ConfigError
from minrl.core.tables import normalize_column_name

_LOG = "log of the row"  # a copy of the column of the key ``log``, which other keys cannot change


@dataclass(frozen=True)
class _OpenedSheet:
    """table: all columns except the metrics, which `values` reads. A tracker's run has only its steps there."""

    sheet: Sheet
    table: FileTable
    values: SheetValues | None = None


def read_auto_pieces(
    source: StudyFileSource, opener: FileOpener, counts: ImportCounts, notes: list[str]
) -> Iterator[tuple[RunKey, RunPiece]]:
    """A piece for each log of a run, split and benchmark. Appends to `notes` how it has read them."""
    sheets = [_open_sheet(sheet, table, source, opener) for sheet, table in open_source(source, opener, counts)]
    placed = place_rows(source, [opened.table for opened in sheets], counts)
    rows, problem_ids = placed.rows, _list_problem_ids(placed)
    columns = [
        TextColumn(placed.runs, [""] * len(placed.run_keys)),
        TextColumn(placed.parts, [""] * len(placed.part_keys)),
    ]
    columns += [rows.get_text_column(_LOG)] if _LOG in rows else []
    for group in split_indices_by_group(rows.group_rows_by(columns, rows.table_of)[0]):
        opened, part = sheets[rows.table_of[group[0]]], placed.part_keys[placed.parts[group[0]]]
        sheet, config = opened.sheet, opener.read_config(opened.sheet.file.parent, source.config)
        label = (_LOG in rows and rows.get_text_column(_LOG).get_text(group[0])) or (sheet.run and sheet.run.name)
        for used in _split_by_step(placed, group, problem_ids, counts, notes):
            steps = placed.steps[used] if placed.steps[used[0]] > FINAL_STEP else None
            if opened.values is None:
                piece = RunPiece(_select_steps(sheet.run, steps))
            else:
                ids = None if problem_ids is None else problem_ids[placed.roles["problem"].codes[used]]
                piece = opened.values.read_piece(rows.position[used], steps, ids, source.repeats)
            counts.used += len(used)
            run = complete_run(piece.run, sheet, config)
            name = label or (sheet.named_by or sheet.file).stem
            yield (
                placed.run_keys[placed.runs[used[0]]],
                replace(piece, run=run, split=part.split, benchmark=part.benchmark, label=name),
            )
    for opened in sheets:
        notes += [*opened.sheet.notes, *(opened.values.notes if opened.values else ())]


def _open_sheet(sheet: Sheet, table: FileTable, source: StudyFileSource, opener: FileOpener) -> _OpenedSheet:
    step = source.roles.get("step", "step")
    if sheet.run is not None:
        steps = np.unique(np.concatenate([steps for steps, _ in sheet.run.metrics.values()] or [np.zeros(1, np.int64)]))
        return _OpenedSheet(sheet, _with_columns(table, {step or "step": steps}, pd.RangeIndex(1, len(steps) + 1)))
    frame = opener.get_frame(sheet, source.columns)
    if (melted := melt_columns(frame.table, sheet.file, source)) is not frame.table:
        frame = frame.with_table(melted)
    spellings = match_spellings(frame.names, source)
    by_spelling = {spellings.get(name, name): name for name in frame.names}
    step_column, problem = by_spelling.get(step or ""), source.roles.get("problem", "problem")
    varying = step_column, by_spelling.get(problem or "")
    key, value = (by_spelling.get(name) for name in source.pivot) if source.pivot else (None, None)
    referenced = [by_spelling[name] for name in source.referenced_columns if name in by_spelling]
    if ATTEMPT in source.referenced_columns and ATTEMPT not in by_spelling and step_column:
        frame = frame.with_attempts(step_column, [name for name in referenced if name not in (*varying, value)])
    skipped = {*referenced, *source.settings}
    metrics = [value] if value else [name for name in frame.names if name not in skipped and frame.holds_numbers(name)]
    others = set(frame.names).difference(metrics)
    cells = {
        spellings.get(name, name): _read_cells(frame, name, name == step_column)
        for name in frame.names
        if name in others
    }
    if source.log in cells:
        cells[_LOG] = cells[source.log]
    has_problems = varying[1] is not None or problem == ROW_NUMBER
    values = SheetValues(sheet, frame, metrics, key, varying, has_problems)
    return _OpenedSheet(sheet, _with_columns(table, cells, frame.table.index), values)


def _with_columns(table: FileTable, cells: Mapping[str, np.ndarray], index: pd.Index) -> FileTable:
    """The table with these columns, which replace the settings of the same names."""
    settings = {name: text for name, text in table.settings.items() if name not in cells or name in table.fixed}
    series = {name: pd.Series(column, dtype=column.dtype) for name, column in cells.items()}
    return replace(table, rows=pd.DataFrame(series, pd.RangeIndex(len(index))).set_axis(index), settings=settings)


def _read_cells(frame: SourceFrame, name: str, is_step: bool) -> np.ndarray:
    """A column as texts, or as steps. Words for a missing value are empty cells."""
    steps = frame.parse_steps(name) if is_step else None
    if steps is not None and not np.isnan(steps).any():
        return steps
    codes, texts = frame.get_text_column(name)
    if steps is None:
        return np.asarray(np.array([*texts, None], object)[codes])
    return np.where(np.isnan(steps) & (codes >= 0), FINAL, steps.astype(object))


def _list_problem_ids(placed: PlacedRows) -> ProblemIds | None:
    """The id for each code of the role ``problem``; None if no column names the problems."""
    if "problem" not in placed.roles or placed.has_positional_problems:
        return None
    texts = placed.roles["problem"].texts
    is_text = normalize_column_name(placed.source.roles.get("problem") or "") in ("question", "prompt", "input")
    is_text = is_text or any(map(is_problem_text, texts))
    return np.array([*(map(hash_prompt_to_id, texts) if is_text else texts), ""], object)


def _split_by_step(
    placed: PlacedRows, group: Ints, problem_ids: ProblemIds | None, counts: ImportCounts, notes: list[str]
) -> list[Ints]:
    """The rows of a log that have a step, and its final results. Next to steps, rows with an empty one are left out."""
    if problem_ids is not None and 0 < (is_lacking := placed.roles["problem"].codes[group] < 0).mean() < 1:
        row = placed.rows.describe_row(group[is_lacking.argmax()])
        raise ConfigError(f"{row} has no problem, and other rows of its run have one: exclude one kind")
    steps = placed.steps[group]
    if not (has_step := steps > FINAL_STEP).any():
        return [group]
    if num_empty := int((steps == NO_STEP).sum()):
        counts.exclude("step (no value)", num_empty)
        notes.append("left out rows without a step")
    return [rows for rows in (group[has_step], group[steps == FINAL_STEP]) if len(rows)]


def _select_steps(run: LoggedRun | None, steps: Ints | None) -> LoggedRun:
    """A tracker's run at the steps that the filters have kept."""
    assert run is not None
    if steps is None:
        raise ConfigError(f"{run.source} has a step for each value: remove the key step")
    masks = {key: np.isin(logged, steps) for key, (logged, _) in run.metrics.items()}
    if all(mask.all() for mask in masks.values()):
        return run
    metrics = {key: (run.metrics[key][0][mask], run.metrics[key][1][mask]) for key, mask in masks.items() if mask.any()}
    return replace(run, metrics=metrics)
