"""Reads problems from data files directly, without `minrl data prepare`: verl's Parquet files, GSM8K and others."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import cache
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from minrl.core.errors import ConfigError
from minrl.core.tables import open_table
from minrl.trainer.data.cell_text import is_empty, text_of
from minrl.trainer.data.cleaning.counts import MOST_LOST
from minrl.trainer.data.column_detection import (
    DECIMAL_COMMA,
    MOSTLY,
    QUESTIONS,
    choose,
    damage,
    describe_unpacked,
    field,
    has_solutions,
    is_unpacked,
    mostly_decimal_commas,
    names_a_number,
    read_chat,
    reference_text,
    report_total,
    system_column,
    with_nested,
    without_frame,
)
from minrl.trainer.data.column_report import ColumnReport, report_columns
from minrl.trainer.data.columns import SAMPLE_ROWS, USUAL_COLUMNS, ColumnSettings, RowReader, complete_settings
from minrl.trainer.data.prepared import COLUMNS, EXPRESSION, NUMBER, PROBLEMS, SYSTEM, TURNS, PreparedProblem
from minrl.trainer.models.templated_prompts import is_templated_prompt

TOP = 20  # first rows, whose nested fields become columns


def is_raw(path: Path, settings: ColumnSettings = USUAL_COLUMNS) -> bool:
    """Whether `path` is a data file that was not prepared."""
    if settings.explicit_values and path.name != PROBLEMS:
        return path.is_file()
    return path.is_file() and not set(COLUMNS) <= set(open_table(path).columns)


class BadRow(NamedTuple):
    """A row that cannot become a problem. `why` is a field of `Counts`, and `message` is the error for the user."""

    why: str
    id: str
    answer: str
    message: str


@dataclass(frozen=True)
class DataFile:
    """The rows of a file, with repeated ones, and what their questions ask for.

    `is_exact`: whether the references are the unchanged cells. `list_note` reports those that were read as lists.
    """

    path: Path
    problems: list[PreparedProblem]
    bad_rows: list[BadRow]
    expects: str
    reader: RowReader | None = None
    is_exact: bool = False
    list_note: str = ""

    def report_columns(self) -> ColumnReport:
        assert self.reader is not None
        system = system_column(self.reader.columns)
        report = report_columns(self.reader, {"system message": [system] if system else []})
        if not self.list_note:
            return report
        if self.reader.has_list_answers():
            return report._replace(summary=f"{report.summary}; {self.list_note}")
        warning = f"{self.path}: {self.list_note}. To grade the text as it is, set task.params.checker=exact"
        return report._replace(warnings=[*report.warnings, warning])

    def require_valid_problems(self) -> list[PreparedProblem]:
        """The problems with ``task.clean=false``. Raises `ConfigError` for a bad row, unless it repeats a question."""
        problems = first_copies(self.problems)
        repeats = {problem.id for problem in self.problems} - {problem.id for problem in problems}
        for row in self.bad_rows:
            if row.id not in repeats:
                raise ConfigError(row.message)
        return problems


def read_data_file(
    path: Path, expects: str | None = None, settings: ColumnSettings = USUAL_COLUMNS, is_exact: bool = False
) -> DataFile:
    """Reads a file. expects: what the user says that its questions ask for.

    Raises `ConfigError` if it is unclear which columns to use, and if many rows lack a question or an answer.
    """
    file = _read_rows(path, settings, is_exact)
    problems, bad_rows = file.problems, file.bad_rows
    if len(bad_rows) > MOST_LOST * (len(problems) + len(bad_rows)):
        raise ConfigError(bad_rows[0].message)
    if not problems:
        raise ConfigError(f"{path} has no rows below its header: add problems, or name another file")
    distinct = first_copies(problems)
    report_total(path, distinct[-1].prompt)
    if is_exact:
        return file
    numbers = set(filter(names_a_number, {problem.answer for problem in problems}))
    non_numeric = [problem for problem in distinct if problem.answer not in numbers]
    with_comma = next((problem for problem in non_numeric if DECIMAL_COMMA in damage(problem.answer)), None)
    if with_comma and expects != EXPRESSION and mostly_decimal_commas([problem.answer for problem in distinct]):
        raise ConfigError(
            f"{_place(path, with_comma)}: {with_comma.answer!r} seems to have {damage(with_comma.answer)}. If such "
            "answers are lists, add task.params.expects=expression"
        )
    if len(non_numeric) > (1 - MOSTLY) * len(distinct):
        return file
    if expects != EXPRESSION:
        bad_rows += [_no_number(path, problem) for problem in problems if problem.answer not in numbers]
    return replace(file, bad_rows=bad_rows, expects=NUMBER)


def _read_rows(path: Path, settings: ColumnSettings, is_exact: bool) -> DataFile:
    """The rows that have a question and an answer, and the others."""
    table = open_table(path, has_header=settings.has_header)
    has_settings = bool(settings.explicit_values)
    first_rows = [row for _, row in islice(table.rows(), TOP)]
    columns = with_nested(table.columns, first_rows)
    settings = complete_settings(settings, str(path), columns, first_rows)
    reader = RowReader(str(path), columns, lambda: ((f"row {number}", row) for number, row in table.rows()), settings)
    system = system_column(table.columns)
    solved = has_solutions(str(settings.question))
    # Stored trials have no settings for columns, and must keep their references.
    unpack_lists = not is_exact and (not has_settings or reader.has_list_answers())
    problems, bad_rows, unpacked = [], [], {}
    for number, row in table.rows():
        content = reader.read(f"row {number}", row)
        part = "question"
        try:
            chat = read_chat(content.question, row.get(system) if system else None, solved=solved)
            question = without_frame(chat.question)
            part = "answer"
            reference = _read_exact(content.answer) if is_exact else reference_text(content.answer, unpack_lists)
        except TypeError as error:
            raise ConfigError(
                f"{path}, row {number}: {error}: correct the file, or set {settings.name(part)} to a column or a "
                f"template. The columns are {', '.join(columns)}"
            ) from None
        if unpack_lists and is_unpacked(content.answer):
            unpacked[f"row {number}"] = content.answer
        id = f"row-{number}"
        if question and reference:
            problems.append(PreparedProblem(id, question, reference, "data", "data", "", chat.system, chat.turns))
        else:
            missing = "answer" if question else "question"
            fault = content.fault or f"{path}, row {number} has no {missing} in {getattr(settings, missing)!r}"
            cell = "" if is_empty(content.answer) else str(content.answer)
            if question and cell:
                fault += f" ({cell[:40]!r} counts as empty, except with task.params.checker=exact)"
            message = f"{fault}: set {settings.name(missing)} to another column, {_prepare(path)}"
            bad_rows.append(BadRow(f"no_{missing}", id, reference or cell, message))
    list_note = describe_unpacked(unpacked) if unpacked else ""
    return DataFile(path, problems, bad_rows, EXPRESSION, reader, is_exact, list_note)


def _read_exact(cell: object) -> str | None:
    """The cell as Python prints it, without white space around it."""
    return None if is_empty(cell) else text_of(str(cell))


def first_copies(problems: Sequence[PreparedProblem]) -> list[PreparedProblem]:
    """Keeps the first of all problems that have exactly the same messages."""
    first: dict[object, PreparedProblem] = {}
    for problem in problems:
        first.setdefault((problem.system, problem.turns, problem.prompt), problem)
    return list(first.values())


def _no_number(path: Path, problem: PreparedProblem) -> BadRow:
    cause = damage(problem.answer) or "the other answers are numbers"
    message = f"{_place(path, problem)}: {problem.answer!r} is no number ({cause}): {_prepare(path)}"
    return BadRow("unparsable_gold", problem.id, problem.answer, message)


def _place(path: Path, problem: PreparedProblem) -> str:
    return f"{path}, {problem.id.replace('-', ' ')}"


@cache
def has_chats(path: Path) -> bool:
    """Whether a row of a dataset has a system message or earlier turns. False for a missing or unusable one."""
    try:
        table = open_table(path / PROBLEMS if path.is_dir() else path)
        if set(COLUMNS) <= set(table.columns):
            return not {SYSTEM, TURNS}.isdisjoint(table.columns)
        first_rows = [row for _, row in islice(table.rows(), TOP)]
        [question], system = choose(with_nested(table.columns, first_rows), QUESTIONS), system_column(table.columns)
        solved = has_solutions(question)
        chats = (
            read_chat(field(row, question), row.get(system) if system else None, solved=solved)
            for _, row in table.rows()
        )
        return any(chat.system is not None or chat.turns for chat in chats)
    except (ConfigError, OSError, TypeError, ValueError):  # loading the task reports this
        return False


@cache
def find_finished_prompt(path: Path, column: str) -> str | None:
    """A finished chat prompt among the first rows of a dataset, in `column` or else in one with a usual name."""
    file = path / PROBLEMS if path.is_dir() else path
    try:
        if not file.is_file():
            return None
        table = open_table(file)
        names = [column] if column else {*choose(table.columns, QUESTIONS), *choose(table.columns, [["prompt"]])}
        for _, row in islice(table.rows(), SAMPLE_ROWS):
            for name in names:
                chat = read_chat(field(row, name), solved=has_solutions(name))
                if chat.question and is_templated_prompt(chat.question):
                    return chat.question
    except (ConfigError, OSError, TypeError, ValueError):  # loading the task reports this
        return None
    return None


def _prepare(path: Path) -> str:
    return f"correct the file, or run minrl data prepare own --source {path} --out FOLDER"
