"""Proposes the keys of a study file for the columns of a sheet, and finds the runs in its rows."""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from typing import Any

import numpy as np
import pandas as pd

from minrl.analysis.imports import LoggedRun
from minrl.analysis.imports.detection.parts import FilePart, FoundPiece
from minrl.analysis.imports.detection.roles import ColumnRoles, has_conflicting_rows, infer_column_roles
from minrl.analysis.imports.formats.frame import ATTEMPT, SourceFrame
from minrl.analysis.imports.formats.opener import ALL_COLUMNS, RUN_COLUMNS, FileOpener
from minrl.analysis.imports.formats.sheet import NoNumbersError, Sheet
from minrl.analysis.imports.groups import positions_in_group, split_indices_by_group
from minrl.analysis.imports.numbers import parse_seed
from minrl.analysis.imports.pieces import ImportDoubt
from minrl.analysis.imports.study_file.sheet_values import SheetValues, complete_run
from minrl.analysis.measures.name_words import is_result_metric
from minrl.analysis.runs.read_options import ROW_NUMBER, ReadOptions
from minrl.analysis.runs.stores.history import Ints
from minrl.core.errors import ConfigError
from minrl.core.tables import normalize_column_name

RUN_PER_COLUMN = "columns"  # for --variant: each column is a run
_SUMMARY_LABELS = ("mean", "average", "avg", "avg.", "macro_average", "macro_avg", "overall", "total", "median", "std")


@dataclass
class _Decisions:
    """What was decided about a table: notes for the user, open questions, and the cells of rows to leave out."""

    notes: list[str] = field(default_factory=list)
    questions: list[str] = field(default_factory=list)
    exclude: dict[str, list[str | None]] = field(default_factory=lambda: defaultdict(list))


def parse_sheet(sheet: Sheet, kind: str, file_format: str, options: ReadOptions, opener: FileOpener) -> FilePart:
    """The pieces in a sheet, and how a study file reads it.

    Raises `ConfigError` if it has no metric, or if it is unclear to which run a row belongs.
    """
    frame, decisions = opener.get_frame(sheet), _Decisions()
    keys: dict[str, Any] = {}
    if kind == "jsonl" and not sheet.file.stat().st_size:  # the log of a run that has failed
        piece = FoundPiece(LoggedRun("", frame.source, {}, {}), sheet=sheet)
        return FilePart(kind, file_format, [piece], sheet.file, sheet.file)
    if frame.table.empty:
        raise NoNumbersError(f"{frame.source} has no rows with values")
    if not (options.variant and frame.find_column((options.variant,))):
        columns = ALL_COLUMNS if options.variant == RUN_PER_COLUMN else RUN_COLUMNS
        if (melted := opener.get_frame(sheet, columns)) is not frame:
            frame, keys["columns"] = melted, columns
    roles, whole = infer_column_roles(frame, options, sheet.is_log), frame
    if ATTEMPT in (options.variant, options.seed) and frame.find_column((ATTEMPT,)) is None and roles.step:
        frame = frame.with_attempts(roles.step, roles.identity)
        roles = infer_column_roles(frame, options, sheet.is_log)
    roles.is_numbered |= options.seed == ATTEMPT
    if not roles.metrics:
        raise NoNumbersError(
            f"{frame.source} has no column of numbers that could be a metric; it has {frame.format_column_names()}"
        )
    frame = _number_equal_rows(_drop_summary_rows(frame, roles, decisions), roles, options, decisions)
    pieces = list(_iter_pieces(sheet, frame, roles, options, decisions))
    is_counted = sheet.is_counted or (roles.steps is not None and roles.step is None)
    if is_counted:
        decisions.notes.append("there are no steps, so rows are counted as steps")
    if sheet.replaced and not options.newest:
        decisions.questions.append(
            f"evaluations of one model in one folder differ in {', '.join(sheet.replaced)}. Does only the newest count "
            "(--newest)? Otherwise name the files, or give each evaluation its own folder."
        )
    keys["exclude"] = decisions.exclude
    if roles.key and roles.value:
        keys["pivot"] = {roles.key: roles.value}
    else:
        keys["settings"] = [name for name in whole.names if name not in roles.metrics and whole.holds_numbers(name)]
    return FilePart(
        kind,
        file_format,
        pieces,
        sheet.file,
        sheet.named_by or sheet.file,
        sheet.part,
        list(dict.fromkeys([*roles.notes, *decisions.notes])),
        is_counted=is_counted,
        columns=whole.names,
        roles=_list_role_columns(roles),
        name_column=roles.run,
        study_keys=keys,
        doubts=list(map(ImportDoubt, dict.fromkeys([*roles.questions, *decisions.questions]))),
    )


def _list_role_columns(roles: ColumnRoles) -> dict[str, str]:
    columns = {
        "variant": roles.variant,
        "repeat" if roles.is_numbered else "seed": roles.seed,
        "step": None if roles.steps is None else roles.step or ROW_NUMBER,
        "benchmark": roles.benchmark,
        "split": roles.split,
        "problem": (roles.problem or ROW_NUMBER) if roles.has_problems else None,
    }
    return {role: name for role, name in columns.items() if name}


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
            decisions.exclude[name] += totals
    for name in filter(None, (roles.variant or roles.run, roles.problem)):
        if (unnamed := is_used & (frame.get_text_column(name).codes < 0)).any():
            filled = unnamed & np.any([~np.isnan(frame.coerce_to_floats(metric)) for metric in roles.metrics], axis=0)
            if filled.any() and name != roles.problem:
                raise ConfigError(f"{frame.describe_row(int(filled.argmax()))} has no {name}: fill it in")
            if filled.any():
                decisions.questions.append(f"{frame.source} has rows without {name}. Do they only sum up the others?")
            is_used &= ~unnamed
            decisions.exclude[name].append(None)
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
        return frame
    if not as_repeats and options.step != ROW_NUMBER:
        as_repeats = bool(roles.variant or roles.run)
        if as_repeats and roles.seed:
            run = ", ".join(f"{name} {frame.table[name].iloc[int(position.argmax())]}" for name in roles.identity)
            raise ConfigError(
                f"{frame.source} has {position.max() + 1} rows for {run}, and no column tells them apart. If they "
                "are of different benchmarks, add a column for them; if the last one counts, add `--newest`; "
                f"if they follow each other in training, add `--step {ROW_NUMBER}`"
            )
        decisions.questions.append(
            f"{frame.source} has {position.max() + 1} rows for a run, without steps. Are they repeated runs "
            f"(--seed {ROW_NUMBER}), or steps (--step {ROW_NUMBER})?"
        )
    if as_repeats:
        roles.seed, roles.is_numbered = ROW_NUMBER, True
        return frame.with_table(frame.table.assign(**{ROW_NUMBER: position + 1}))
    roles.steps = np.asarray(position + 1, np.float64)
    return frame


def _iter_pieces(
    sheet: Sheet, frame: SourceFrame, roles: ColumnRoles, options: ReadOptions, decisions: _Decisions
) -> Iterator[FoundPiece]:
    """A piece for the rows of each run, split and benchmark. Final results next to steps give a separate one."""
    values = SheetValues(sheet, frame, roles.metrics, roles.key, (roles.step, roles.problem), roles.has_problems)
    identity = [name for name in roles.identity if name != roles.key]
    for group in split_indices_by_group(frame.group_rows_by(identity)):
        cells = {name: frame.get_text_column(name).get_text(group[0]) for name in identity}
        variant, run, seed, split, benchmark = (
            cells.get(name or "") or "" for name in (roles.variant, roles.run, roles.seed, roles.split, roles.benchmark)
        )
        if seed and parse_seed(seed) is None:
            raise ConfigError(f"{frame.source}: the seed {seed!r} must be a whole number")
        for rows, steps in _split_by_step(frame, roles, group, decisions):
            problems = (
                None if roles.problem is None else frame.get_text_column(roles.problem).codes[rows].astype(object)
            )
            piece = values.read_piece(rows, steps, problems, "last")
            yield FoundPiece(
                complete_run(replace(piece.run, name=run), sheet, {}),
                variant,
                parse_seed(seed),
                split,
                benchmark,
                {name: cells[name] or "" for name in roles.axes},
                piece.has_steps,
                piece.problems,
                is_numbered=roles.is_numbered,
                sheet=sheet,
                cells=cells,
            )
    if values.starts_again and not options.newest:
        decisions.questions.append(
            f"the step counter starts again in {frame.source}. Does the last attempt count (--newest), "
            f"or is each attempt a run (--seed {ATTEMPT} or --variant {ATTEMPT})?"
        )


def _split_by_step(
    frame: SourceFrame, roles: ColumnRoles, group: Ints, decisions: _Decisions
) -> Iterator[tuple[Ints, Ints | None]]:
    """The rows with their steps, and those whose step is a word such as ``final``. Asks about results in others."""
    if roles.steps is None or not (has_step := ~np.isnan(roles.steps[group])).any():
        yield group, None
        return
    yield group[has_step], roles.steps[group[has_step]].astype(np.int64)
    if has_step.all():
        return
    is_empty = frame.get_text_column(str(roles.step)).codes[group] < 0
    if (is_final := ~has_step & ~is_empty).any():
        yield group[is_final], None
    for name in filter(is_result_metric, roles.metrics):
        if not np.isnan(frame.coerce_to_floats(name)[group[is_empty]]).all():
            decisions.questions.append(f"{frame.source} has {name} in rows without a step. What are they?")
            return
