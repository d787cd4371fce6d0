"""Reads problems from data files directly, without `minrl data prepare`: verl's Parquet files, GSM8K and others."""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import islice
from pathlib import Path
from typing import Any, NamedTuple

from minrl.core.errors import ConfigError
from minrl.core.tables import open_table
from minrl.trainer.data.cell_text import cell_to_text, is_empty_cell
from minrl.trainer.data.cleaning.counts import MAX_LOST_SHARE
from minrl.trainer.data.column_detection import (
    DECIMAL_COMMA,
    MIN_MATCHING_SHARE,
    describe_corrupted_number,
    describe_list_answers,
    expand_nested_columns,
    extract_reference,
    find_system_column,
    is_conversation_column,
    is_numeric_answer,
    is_parsed_as_list,
    parse_chat_prompt,
    parse_messages,
    read_last_user_message,
    strip_format_instruction,
    uses_decimal_commas,
    warn_if_total_row,
)
from minrl.trainer.data.column_report import ColumnReport, build_column_report
from minrl.trainer.data.columns import (
    DEFAULT_COLUMNS,
    MIN_ROWS,
    ColumnSettings,
    Row,
    RowContent,
    RowReader,
    fill_default_columns,
    find_recipe_answer_columns,
)
from minrl.trainer.data.inherited_columns import fit_inherited_settings
from minrl.trainer.data.layouts import complete_column_settings
from minrl.trainer.data.prepared import (
    EXPRESSION,
    NUMBER,
    PROBLEMS_FILE,
    REQUIRED_COLUMNS,
    PreparedProblem,
    read_prepared_dataset,
)
from minrl.trainer.data.templates import is_template

SCHEMA_SAMPLE_ROWS = 20  # first rows, whose nested fields become columns
_NO_NUMBER = "unparsable_gold"
_FORMULA = re.compile(r"\\[a-z]|\w\s*[-+^=<>]\s*[\w{(]|[(\[].*,.*[)\]]|\d[a-z]\b|\d, +-?\d")


def is_raw_data_file(path: Path, settings: ColumnSettings = DEFAULT_COLUMNS) -> bool:
    """Whether `path` is a data file that was not prepared."""
    if settings.explicit_values and path.name != PROBLEMS_FILE:
        return path.is_file()
    return path.is_file() and not set(REQUIRED_COLUMNS) <= set(open_table(path).columns)


def is_prepared_folder(path: Path) -> bool:
    return (path / PROBLEMS_FILE).is_file()


class FileRow(NamedTuple):
    """A row with all its cells, for reward functions. `label` is such as "row 3"."""

    label: str
    cells: Row
    content: RowContent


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
    With `keeps_rows`, `rows` has the row of each problem, and `answer_columns` those that may have the reference.
    """

    path: Path
    problems: list[PreparedProblem]
    bad_rows: list[BadRow]
    expects: str
    reader: RowReader | None = None
    is_exact: bool = False
    list_note: str = ""
    with_requests: Mapping[str, str] = field(default_factory=dict)
    keeps_rows: bool = False
    rows: Sequence[FileRow] = ()
    answer_columns: Sequence[str] = ()

    @cached_property
    def questions(self) -> dict[str, str]:
        """The question of each problem, by id."""
        return {problem.id: problem.prompt for problem in self.problems}

    @cached_property
    def text_answer_ids(self) -> set[str]:
        """Among questions for numbers, those that ask for something else. A few words alone may be mistakes."""
        rows = [row for row in self.bad_rows if row.why == _NO_NUMBER and not describe_corrupted_number(row.answer)]
        answers = {row.answer for row in rows}
        is_intended = len(answers) >= MIN_ROWS or any(map(_FORMULA.search, answers))
        return {row.id for row in rows} if is_intended else set()

    def report_columns(self, roles: Mapping[str, Sequence[str]] | None = None) -> ColumnReport:
        assert self.reader is not None
        system = find_system_column(self.reader.columns)
        roles = {"system message": [system] if system else [], **(roles or {})}
        if self.keeps_rows:
            return build_column_report(self.reader, roles, "only for the reward function")
        report = build_column_report(self.reader, roles)
        if not self.list_note:
            return report
        if self.reader.has_list_answers():
            return report._replace(summary=f"{report.summary}; {self.list_note}")
        warning = f"{self.path}: {self.list_note}. To grade the text as it is, set task.params.checker=exact"
        return report._replace(warnings=[*report.warnings, warning])

    def require_valid_problems(self) -> None:
        """Raises `ConfigError` for a bad row, unless it repeats a question or asks for no number."""
        first_copies = drop_exact_duplicates(self.problems)
        repeats = {problem.id for problem in self.problems} - {problem.id for problem in first_copies}
        for row in self.bad_rows:
            if row.id not in repeats and row.id not in self.text_answer_ids:
                raise ConfigError(row.message)


def read_data_file(
    path: Path,
    expects: str | None = None,
    settings: ColumnSettings = DEFAULT_COLUMNS,
    is_exact: bool = False,
    keeps_rows: bool = False,
) -> DataFile:
    """Reads a file. expects: what the user says that its questions ask for.

    With `keeps_rows`, every row is a problem, with its white space and with the cell of its answer, which may be empty.
    The path may then be a prepared folder, too.

    Raises `ConfigError` if it is unclear which columns to use, and if many rows lack a question or an answer.
    """
    file = _read_rows(path, settings, is_exact, keeps_rows)
    problems, bad_rows = file.problems, file.bad_rows
    if len(bad_rows) > MAX_LOST_SHARE * (len(problems) + len(bad_rows)):
        raise ConfigError(bad_rows[0].message)
    if not problems:
        raise ConfigError(f"{path} has no rows below its header: add problems, or name another file")
    distinct = drop_exact_duplicates(problems)
    warn_if_total_row(path, distinct[-1].prompt)
    if is_exact or keeps_rows:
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


def open_row_reader(path: Path, settings: ColumnSettings, keeps_rows: bool = False) -> RowReader:
    """A reader for a file. Columns that `settings` do not name are found by their usual names."""
    table = None if is_prepared_folder(path) else open_table(path, has_header=settings.has_header)

    def read_rows() -> Iterator[tuple[str, Row]]:
        if table is None:
            for number, problem in enumerate(read_prepared_dataset(path), 1):
                yield f"row {number}", _problem_to_cells(problem)
            return
        for number, row in table.rows():
            yield f"row {number}", {column: row.get(column) for column in table.columns} if keeps_rows else row

    first_rows = [row for _, row in islice(read_rows(), SCHEMA_SAMPLE_ROWS)]
    columns = expand_nested_columns(list(first_rows[0]) if table is None else table.columns, first_rows)
    settings = fit_inherited_settings(str(path), columns, read_rows, settings, is_recipe=keeps_rows)
    settings = complete_column_settings(str(path), columns, read_rows, settings, is_recipe=keeps_rows)
    settings = fill_default_columns(settings, str(path), columns, first_rows, is_recipe=keeps_rows)
    return RowReader(str(path), columns, read_rows, settings)


def _problem_to_cells(problem: PreparedProblem) -> dict[str, Any]:
    """A row of a prepared set. Its prompt is a list of messages if it has earlier turns."""
    cells = {name: getattr(problem, name) for name in REQUIRED_COLUMNS}
    if problem.turns:
        cells["prompt"] = [{"role": role, "content": text} for role, text in (*problem.turns, ("user", problem.prompt))]
    return cells | {"tolerance": problem.tolerance, "system": problem.system}


def _read_rows(path: Path, given: ColumnSettings, is_exact: bool, keeps_rows: bool) -> DataFile:
    """The rows that have a question and an answer, and the others."""
    reader = open_row_reader(path, given, keeps_rows)
    settings, columns = reader.settings, reader.columns
    system = find_system_column(columns)
    solved = is_conversation_column(str(settings.question))
    unpack_lists = not is_exact and not keeps_rows and (not given.explicit_values or reader.has_list_answers())
    asked = (
        reader.question.columns[-1] if settings.is_question_detected and reader.question.columns else settings.question
    )
    named_columns = {"question": asked, "answer": settings.answer}  # for messages
    problems, bad_rows, unpacked, with_requests, rows = [], [], {}, {}, []
    for row_label, row in reader.read_rows():
        content = reader.read(row_label, row)
        part = "question"
        try:
            chat = parse_chat_prompt(content.question, row.get(system) if system else None, solved=solved)
            question = chat.question if is_template(settings.question) else strip_format_instruction(chat.question)
            part = "answer"
            reference = _read_reference(content.answer, is_exact, keeps_rows, unpack_lists)
        except TypeError as error:
            raise ConfigError(
                f"{path}, {row_label}: {error}: correct the file, or set {settings.name(part)} to a column or a "
                f"template. The columns are {', '.join(columns)}"
            ) from None
        if unpack_lists and is_parsed_as_list(content.answer):
            unpacked[row_label] = content.answer
        id = row_label.replace(" ", "-")
        whole = (_find_unchanged_question(content.question) if keeps_rows else None) or chat.question
        if whole and question != chat.question:
            with_requests[id] = whole
        elif question:
            question = whole
        if keeps_rows:
            if content.fault or not question:
                fault = content.fault or f"{path}, {row_label} has no question in {named_columns['question']!r}"
                raise ConfigError(f"{fault}: correct or remove the row")
            rows.append(FileRow(row_label, row, content))
        if question and (reference or keeps_rows):
            problems.append(PreparedProblem(id, question, reference, "data", "data", "", chat.system, chat.turns))
        else:
            missing = "answer" if question else "question"
            fault = content.fault or f"{path}, {row_label} has no {missing} in {named_columns[missing]!r}"
            cell = "" if is_empty_cell(content.answer) else str(content.answer)
            if question and cell:
                fault += f" ({cell[:40]!r} counts as empty, except with task.params.checker=exact)"
            message = f"{fault}: set {settings.name(missing)} to another column, {_suggest_prepare_command(path)}"
            bad_rows.append(BadRow(f"no_{missing}", id, reference or cell, message))
    list_note = describe_list_answers(unpacked) if unpacked else ""
    named = replace(settings, answer=settings.answer if given.answer == settings.answer else None)
    answers = find_recipe_answer_columns(columns, [row.cells for row in rows[:SCHEMA_SAMPLE_ROWS]], named)
    return DataFile(
        path, problems, bad_rows, EXPRESSION, reader, is_exact, list_note, with_requests, keeps_rows, rows, answers
    )


def _read_reference(cell: object, is_exact: bool, keeps_rows: bool, unpack_lists: bool) -> str:
    if keeps_rows:
        return "" if cell is None else str(cell).encode(errors="replace").decode()
    return (_exact_cell_text(cell) if is_exact else extract_reference(cell, unpack_lists)) or ""


def _find_unchanged_question(cell: object) -> str | None:
    """The question with the white space around it, which matters for a text that the model continues."""
    if isinstance(cell, str) and parse_messages(cell) is None:
        return cell.encode(errors="replace").decode()
    return read_last_user_message(cell)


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
    return BadRow(_NO_NUMBER, problem.id, problem.answer, message)


def _format_row_label(path: Path, problem: PreparedProblem) -> str:
    return f"{path}, {problem.id.replace('-', ' ')}"


def _suggest_prepare_command(path: Path) -> str:
    return f"correct the file, or run minrl data prepare own --source {path} --out FOLDER"
