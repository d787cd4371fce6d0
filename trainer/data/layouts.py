"""Reads the usual layouts of benchmarks without settings: equal columns, a story before the question, and choices.

A layout is used only if the file would otherwise be rejected. So it never changes how an accepted file is read.
"""

import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from itertools import islice

from minrl.core.errors import ConfigError
from minrl.core.tables import normalize_column_name
from minrl.trainer.data.cell_text import is_empty_cell
from minrl.trainer.data.column_detection import find_candidate_columns, get_cell, parse_messages, parse_nested_cell
from minrl.trainer.data.column_report import require_whole_question
from minrl.trainer.data.columns import (
    MIN_ROWS,
    SAMPLE_ROWS,
    ColumnSettings,
    Row,
    RowReader,
    fill_default_columns,
    find_answer_columns,
    find_question_columns,
)
from minrl.trainer.data.templates import format_template_variable

STORY_COLUMN = "body"  # of word problems, whose question continues it
_PASSAGE_COLUMNS = (STORY_COLUMN, "passage", "context", "story", "article", "paragraph")
_CHOICE_COLUMNS = ("choices", "options", "question.choices")
_STEM_COLUMNS = ("question.stem", "question_stem")
_CHOICE_SERIES = re.compile(r"(?:(?:option|choice)_?)?[a-j]|(?:option|choice)_?\d")
_WRONG_CHOICE_SERIES = re.compile(r"(?:distractor|incorrect_answer)_?\d")

type RowSource = Callable[[], Iterable[tuple[str, Row]]]


def complete_column_settings(
    source: str, columns: Sequence[str], read_rows: RowSource, given: ColumnSettings, is_recipe: bool = False
) -> ColumnSettings:
    """`given` with the settings that the file's layout needs. Unchanged if it needs none, or if it is unclear."""
    free = [name for name in columns if not any(_names_column(text, name) for text in given.other_fields)]
    passages = find_candidate_columns(free, [_PASSAGE_COLUMNS])
    rows = [row for _, row in islice(read_rows(), SAMPLE_ROWS)]
    plain = _choose_among_equal_columns(columns, rows, read_rows, given, is_recipe)
    extended = plain
    if given.choices is None and (choices := _find_choices(free, rows, plain)) is not None:
        extended = replace(extended, choices=choices)
        if given.question is None and (stems := find_candidate_columns(columns, [_STEM_COLUMNS])):
            extended = replace(extended, question=stems[0], is_question_detected=True)
    layouts = [] if extended is plain else [extended]
    questions = [extended.question] if extended.question else find_question_columns(columns, is_recipe)
    if given.question is None and len(passages) == len(questions) == 1 and passages != questions:
        parts = passages[0], questions[0]
        if all(_is_text_column(name, rows) for name in parts):
            template = _build_passage_template(*parts)
            layouts += [replace(base, question=template, is_question_detected=True) for base in (plain, *layouts)]

    def is_clear(settings: ColumnSettings) -> bool:
        try:
            filled = fill_default_columns(settings, source, columns, rows, is_recipe)
            reader = RowReader(source, columns, read_rows, filled)
            require_whole_question(reader, {"others": [name for name in columns if name not in free]})
        except ConfigError:  # the caller reads the file with `plain`, and reports why that fails
            return False
        contents = [reader.read(*row) for row in reader.sample]
        has_answers = is_recipe or not all(is_empty_cell(content.answer) for content in contents)
        if not has_answers or any(isinstance(parse_nested_cell(content.question), dict) for content in contents):
            return False
        return settings.choices == given.choices or _names_choices_clearly(reader)

    return next(filter(is_clear, [plain, *layouts]), plain) if layouts else plain


def _names_column(setting: str, column: str) -> bool:
    return bool(re.search(rf"(?<!\w){re.escape(column)}(?!\w)", setting))


def _choose_among_equal_columns(
    columns: Sequence[str], rows: Sequence[Row], read_rows: RowSource, settings: ColumnSettings, is_recipe: bool
) -> ColumnSettings:
    if settings.question is None and (name := _find_only_content(find_question_columns(columns, is_recipe), read_rows)):
        settings = replace(settings, question=name, is_question_detected=True)
    if settings.answer is None and not is_recipe:
        others = [name for name in columns if name != settings.question]
        if name := _find_only_content(find_answer_columns(others, rows, settings), read_rows):
            settings = replace(settings, answer=name)
    return settings


def _find_only_content(names: Sequence[str], read_rows: RowSource) -> str | None:
    """The first of several columns that is filled wherever one of them is, if their cells agree in all rows."""
    if len(names) < 2:
        return None
    complete = list(names)
    for _, row in read_rows():
        cells = {name: _spell_cell(cell) for name in names if not is_empty_cell(cell := get_cell(row, name))}
        complete = [name for name in complete if name in cells or not cells]
        if len(set(cells.values())) > 1 or not complete:
            return None
    return complete[0]


def _spell_cell(cell: object) -> str:
    """The cell as text, in which all white space is equal, and 27.0 is 27."""
    return re.sub(r"^(-?\d+)\.0$", r"\1", " ".join(str(cell).split()))


def _find_choices(columns: Sequence[str], rows: Sequence[Row], settings: ColumnSettings) -> str | list[str] | None:
    """The value of the setting `choices`, by the names of the columns."""
    if lists := find_candidate_columns(columns, [_CHOICE_COLUMNS]):
        return lists[0] if len(lists) == 1 else None

    def list_series(pattern: re.Pattern[str]) -> list[str]:
        names = (name for name in columns if pattern.fullmatch(normalize_column_name(name)))
        return sorted(names, key=normalize_column_name)

    if len(series := list_series(_CHOICE_SERIES)) > 1:
        return series
    answers = find_answer_columns(columns, rows, settings)
    wrong = list_series(_WRONG_CHOICE_SERIES)
    return [*answers, *wrong] if wrong and len(answers) == 1 else None


def _names_choices_clearly(reader: RowReader) -> bool:
    """Whether each reference names a choice. In a few rows, small numbers may be the answers themselves."""
    if reader.answer_format is None or any(reader.read(*row).fault for row in reader.sample):
        return False
    return not reader.answer_format.startswith("index") or len(reader.sample) >= MIN_ROWS


def _is_text_column(name: str, rows: Sequence[Row]) -> bool:
    cells = [cell for row in rows if not is_empty_cell(cell := get_cell(row, name))]
    return all(isinstance(cell, str) and parse_messages(cell) is None for cell in cells)


def _build_passage_template(passage_column: str, question_column: str) -> str:
    """A passage gets its own line. A story is joined as by `minrl data prepare`, with a full stop if it lacks one."""
    passage, question = map(format_template_variable, (passage_column, question_column))
    is_story = normalize_column_name(passage_column) == STORY_COLUMN
    separator = f'{{{{"" if ({passage}|trim)[-1:] in ".!?:;," else "."}}}} ' if is_story else "\n"
    before = f"{{% if {passage} and {question}|trim %}}{{{{{passage}|trim}}}}{separator}{{% endif %}}"
    return f"{before}{{{{{question}|trim}}}}"
