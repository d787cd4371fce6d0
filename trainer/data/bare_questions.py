"""The questions of a dataset without their template, by which copies are found however two sets phrase them."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from minrl.trainer.data.cell_text import flatten_to_texts
from minrl.trainer.data.column_detection import get_cell, parse_collection
from minrl.trainer.data.columns import Row, RowReader, find_question_columns
from minrl.trainer.data.multiple_choice import find_choice_index, parse_choices
from minrl.trainer.data.prepared import PreparedProblem
from minrl.trainer.data.source import DataSource

MIN_QUESTION_WORDS = 4  # shorter cells are only values, as in "What is {{a}} + {{b}}?"


def remove_template(source: DataSource, rows: Sequence[PreparedProblem]) -> list[PreparedProblem]:
    """These rows of `source`, each with only the cells that its question reads.

    Choices follow in alphabetical order, and the answer is the text of the correct one.
    """
    reader = source.reader
    if reader is None or not source.phrasing:
        return list(rows)
    return [_remove_row_template(reader, row, source.cells[row.id]) for row in rows]


def _remove_row_template(reader: RowReader, problem: PreparedProblem, row: Row) -> PreparedProblem:
    columns = [name for name in reader.question.columns if name not in reader.choices.columns]
    lines = flatten_to_texts([parse_collection(get_cell(row, name)) for name in columns])
    if not find_question_columns(columns) and len(" ".join(lines).split()) < MIN_QUESTION_WORDS:
        return problem
    answer = problem.answer
    if reader.answer_format is not None:
        with suppress(TypeError):  # the row has no choices
            choices = parse_choices(reader.choices.read(row, problem.id))
            index = find_choice_index(reader.answer.read(row, problem.id), choices, reader.answer_format)
            answer = answer if index is None else choices.texts[index]
            lines += sorted(choices.texts)
    return replace(problem, prompt="\n".join(line.strip() for line in lines), answer=answer)
