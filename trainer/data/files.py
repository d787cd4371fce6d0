"""Reads problems from data files directly, without `minrl data prepare`: verl's Parquet files, GSM8K and others."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from minrl.core.errors import ConfigError
from minrl.core.tables import open_table
from minrl.trainer.data.cell_text import cell_to_text, is_empty_cell
from minrl.trainer.data.cleaning.counts import MAX_LOST_SHARE
from minrl.trainer.data.column_detection import (
    DECIMAL_COMMA,
    MIN_MATCHING_SHARE,
    QUESTION_COLUMNS,
    describe_corrupted_number,
    describe_list_answers,
    expand_nested_columns,
    extract_reference,
    find_candidate_columns,
    find_system_column,
    get_cell,
    is_conversation_column,
    is_numeric_answer,
    is_parsed_as_list,
    parse_chat_prompt,
    read_last_user_message,
    strip_format_instruction,
    uses_decimal_commas,
    warn_if_total_row,
)
from minrl.trainer.data.column_report import ColumnReport, build_column_report
from minrl.trainer.data.columns import DEFAULT_COLUMNS, SAMPLE_ROWS, ColumnSettings, RowReader, fill_default_columns
from minrl.trainer.data.prepared import (
    EXPRESSION,
    NUMBER,
    PROBLEMS_FILE,
    REQUIRED_COLUMNS,
    SYSTEM_COLUMN,
    TURNS_COLUMN,
    PreparedProblem,
)
from minrl.trainer.data.templates import is_template
from minrl.trainer.models.templated_prompts import is_templated_prompt

SCHEMA_SAMPLE_ROWS = 20  # first rows, whose nested fields become columns


def is_raw_data_file(path: Path, settings: ColumnSettings = DEFAULT_COLUMNS) -> bool:
    """Whether `path` is a data file that was not prepared."""
    if settings.explicit_values and path.name != PROBLEMS_FILE:
        return path.is_file()
    return path.is_file() and not set(REQUIRED_COLUMNS) <= set(open_table(path).columns)


class BadRow(NamedTuple):
    """A row that cannot become a problem. `why` is a field of `RowCounts`, and `message` is the error for the user."""

    why: str
    id: str
    answer: str
    message: str


@dataclass(frozen=True)
class DataFile:
    """The rows of a file, with repeated ones, and what their questions ask for.

    `is_exact`: whether the references are the unchanged cells. `list_note` reports those that were read as lists.
    Questions are compared without their request for an answer format. `with_requests` has their whole texts, by id.
    """

    path: Path
    problems: list[PreparedProblem]
    bad_rows: list[BadRow]
    expects: str
    reader: RowReader | None = None
    is_exact: bool = False
    list_note: str = ""
    with_requests: Mapping[str, str] = field(default_factory=dict)

    def report_columns(self, roles: Mapping[str, Sequence[str]] | None = None) -> ColumnReport:
        assert self.reader is not None
        system = find_system_column(self.reader.columns)
        report = build_column_report(self.reader, {"system message": [system] if system else [], **(roles or {})})
        if not self.list_note:
            return report
        if self.reader.has_list_answers():
            return report._replace(summary=f"{report.summary}; {self.list_note}")
        warning = f"{self.path}: {self.list_note}. To grade the text as it is, set task.params.checker=exact"
        return report._replace(warnings=[*report.warnings, warning])

    def require_valid_problems(self) -> list[PreparedProblem]:
        """The problems with ``task.clean=false``. Raises `ConfigError` for a bad row, unless it repeats a question."""
        problems = drop_exact_duplicates(self.problems)
        repeats = {problem.id for problem in self.problems} - {problem.id for problem in problems}
        for row in self.bad_rows:
            if row.id not in repeats:
                raise ConfigError(row.message)
        return problems


def read_data_file(
    path: Path, expects: str | None = None, settings: ColumnSettings = DEFAULT_COLUMNS, is_exact: bool = False
) -> DataFile:
    """Reads a file. expects: what the user says that its questions ask for.

    Raises `ConfigError` if it is unclear which columns to use, and if many rows lack a question or an answer.
    """
    file = _read_rows(path, settings, is_exact)
    problems, bad_rows = file.problems, file.bad_rows
    if len(bad_rows) > MAX_LOST_SHARE * (len(problems) + len(bad_rows)):
        raise ConfigError(bad_rows[0].message)
    if not problems:
        raise ConfigError(f"{path} has no rows below its header: add problems, or name another file")
    distinct = drop_exact_duplicates(problems)
    warn_if_total_row(path, distinct[-1].prompt)
    if is_exact:
        return file
    numbers = set(filter(is_numeric_answer, {problem.answer for problem in problems}))
    non_numeric = [problem for problem in distinct if problem.answer not in numbers]
    with_comma = next(
        (problem for problem in non_numeric if DECIMAL_COMMA in describe_corrupted_number(problem.answer)), None
    )
    if with_comma and expects != EXPRESSION and uses_decimal_commas([problem.answer for problem in distinct]):
        raise ConfigError(
            f"{_format_row_label(path, with_comma)}: {with_comma.answer!r} seems to have "
            f"{describe_corrupted_number(with_comma.answer)}. If such answers are lists, add "
            "task.params.expects=expression"
        )
    if len(non_numeric) > (1 - MIN_MATCHING_SHARE) * len(distinct):
        return file
    if expects != EXPRESSION:
        bad_rows += [_make_non_numeric_row(path, problem) for problem in problems if problem.answer not in numbers]
    return replace(file, bad_rows=bad_rows, expects=NUMBER)


def open_row_reader(path: Path, settings: ColumnSettings) -> RowReader:
    """A reader for a file. Columns that `settings` do not name are found by their usual names."""
    table = open_table(path, has_header=settings.has_header)
    first_rows = [row for _, row in islice(table.rows(), SCHEMA_SAMPLE_ROWS)]
    columns = expand_nested_columns(table.columns, first_rows)
    settings = fill_default_columns(settings, str(path), columns, first_rows)
    return RowReader(str(path), columns, lambda: ((f"row {number}", row) for number, row in table.rows()), settings)


def _read_rows(path: Path, settings: ColumnSettings, is_exact: bool) -> DataFile:
    """The rows that have a question and an answer, and the others."""
    has_settings = bool(settings.explicit_values)
    reader = open_row_reader(path, settings)
    settings, columns = reader.settings, reader.columns
    system = find_system_column(columns)
    solved = is_conversation_column(str(settings.question))
    # Stored trials have no settings for columns, and must keep their references.
    unpack_lists = not is_exact and (not has_settings or reader.has_list_answers())
    problems, bad_rows, unpacked, with_requests = [], [], {}, {}
    for row_label, row in reader.read_rows():
        content = reader.read(row_label, row)
        part = "question"
        try:
            chat = parse_chat_prompt(content.question, row.get(system) if system else None, solved=solved)
            question = chat.question if is_template(settings.question) else strip_format_instruction(chat.question)
            part = "answer"
            reference = (
                _exact_cell_text(content.answer) if is_exact else extract_reference(content.answer, unpack_lists)
            )
        except TypeError as error:
            raise ConfigError(
                f"{path}, {row_label}: {error}: correct the file, or set {settings.name(part)} to a column or a "
                f"template. The columns are {', '.join(columns)}"
            ) from None
        if unpack_lists and is_parsed_as_list(content.answer):
            unpacked[row_label] = content.answer
        id = row_label.replace(" ", "-")
        if chat.question and question != chat.question:
            with_requests[id] = chat.question
        if question and reference:
            problems.append(PreparedProblem(id, question, reference, "data", "data", "", chat.system, chat.turns))
        else:
            missing = "answer" if question else "question"
            fault = content.fault or f"{path}, {row_label} has no {missing} in {getattr(settings, missing)!r}"
            cell = "" if is_empty_cell(content.answer) else str(content.answer)
            if question and cell:
                fault += f" ({cell[:40]!r} counts as empty, except with task.params.checker=exact)"
            message = f"{fault}: set {settings.name(missing)} to another column, {_suggest_prepare_command(path)}"
            bad_rows.append(BadRow(f"no_{missing}", id, reference or cell, message))
    list_note = describe_list_answers(unpacked) if unpacked else ""
    return DataFile(path, problems, bad_rows, EXPRESSION, reader, is_exact, list_note, with_requests)


def _exact_cell_text(cell: object) -> str | None:
    """The cell as Python prints it, without white space around it."""
    return None if is_empty_cell(cell) else cell_to_text(str(cell))


def drop_exact_duplicates(problems: Sequence[PreparedProblem]) -> list[PreparedProblem]:
    """Keeps the first of all problems that have exactly the same messages."""
    first: dict[object, PreparedProblem] = {}
    for problem in problems:
        first.setdefault((problem.system, problem.turns, problem.prompt), problem)
    return list(first.values())


def _make_non_numeric_row(path: Path, problem: PreparedProblem) -> BadRow:
    cause = describe_corrupted_number(problem.answer) or "the other answers are numbers"
    message = (
        f"{_format_row_label(path, problem)}: {problem.answer!r} is no number ({cause}): "
        f"{_suggest_prepare_command(path)}"
    )
    return BadRow("unparsable_gold", problem.id, problem.answer, message)


def _format_row_label(path: Path, problem: PreparedProblem) -> str:
    return f"{path}, {problem.id.replace('-', ' ')}"


@cache
def has_chat_context(path: Path) -> bool:
    """Whether a row of a dataset has a system message or earlier turns. False for a missing or unusable one."""
    try:
        table = open_table(path / PROBLEMS_FILE if path.is_dir() else path)
        if set(REQUIRED_COLUMNS) <= set(table.columns):
            return not {SYSTEM_COLUMN, TURNS_COLUMN}.isdisjoint(table.columns)
        first_rows = [row for _, row in islice(table.rows(), SCHEMA_SAMPLE_ROWS)]
        [question], system = (
            find_candidate_columns(expand_nested_columns(table.columns, first_rows), QUESTION_COLUMNS),
            find_system_column(table.columns),
        )
        solved = is_conversation_column(question)
        chats = (
            parse_chat_prompt(get_cell(row, question), row.get(system) if system else None, solved=solved)
            for _, row in table.rows()
        )
        return any(chat.system is not None or chat.turns for chat in chats)
    except (ConfigError, OSError, TypeError, ValueError):  # loading the task reports this
        return False


@cache
def find_finished_prompt(path: Path, column: str) -> str | None:
    """A finished chat prompt among the first rows of a dataset, in `column` or else in one with a usual name."""
    file = path / PROBLEMS_FILE if path.is_dir() else path
    try:
        if not file.is_file():
            return None
        table = open_table(file)
        names = (
            [column]
            if column
            else {
                *find_candidate_columns(table.columns, QUESTION_COLUMNS),
                *find_candidate_columns(table.columns, [["prompt"]]),
            }
        )
        for _, row in islice(table.rows(), SAMPLE_ROWS):
            for name in names:
                chat = parse_chat_prompt(get_cell(row, name), solved=is_conversation_column(name))
                if chat.question and is_templated_prompt(chat.question):
                    return chat.question
    except (ConfigError, OSError, TypeError, ValueError):  # loading the task reports this
        return None
    return None


@cache
def has_padded_user_message(file: Path, column: str) -> bool:
    """Whether a question in the first rows is a message with white space around it. column: empty for a usual name."""
    try:
        table = open_table(file)
        names = [column] if column else find_candidate_columns(table.columns, [["prompt"], *QUESTION_COLUMNS])
        cells = (get_cell(row, name) for _, row in islice(table.rows(), SAMPLE_ROWS) for name in names)
        texts = filter(None, map(read_last_user_message, cells))
        return any(text != text.strip() and not is_templated_prompt(text) for text in texts)
    except (ConfigError, OSError, TypeError, ValueError):  # loading the task reports this
        return False


def _suggest_prepare_command(path: Path) -> str:
    return f"correct the file, or run minrl data prepare own --source {path} --out FOLDER"
