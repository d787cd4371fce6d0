"""Fits the training file's settings for columns to a benchmark with other columns, so that its path is enough."""

import re
from collections.abc import Sequence
from dataclasses import replace
from itertools import islice
from typing import Any

from minrl.core.errors import ConfigError
from minrl.trainer.data.column_detection import find_candidate_columns
from minrl.trainer.data.columns import SAMPLE_ROWS, ColumnSettings, RowReader, fill_default_columns
from minrl.trainer.data.layouts import STORY_COLUMN, RowSource, complete_column_settings
from minrl.trainer.data.templates import format_template_variable, is_template

_PLACEHOLDER = re.compile(r"\{\{\s*(\w+)\s*\}\}")


def fit_inherited_settings(
    source: str, columns: Sequence[str], read_rows: RowSource, given: ColumnSettings, is_recipe: bool = False
) -> ColumnSettings:
    """`given`, with as many of the settings in `given.inherited` as can read the file.

    A template around one column keeps its text, and gets the file's question in that place.
    """
    if not given.explicit_values.keys() & set(given.inherited):
        return given
    rows = [row for _, row in islice(read_rows(), SAMPLE_ROWS)]

    def fill(settings: ColumnSettings) -> ColumnSettings:
        completed = complete_column_settings(source, columns, read_rows, settings, is_recipe)
        return fill_default_columns(completed, source, columns, rows, is_recipe)

    def can_read(settings: ColumnSettings) -> bool:
        try:
            reader = RowReader(source, columns, read_rows, fill(settings))
            contents = [reader.read(*row) for row in reader.sample]
        except ConfigError:
            return False
        is_story_unused = not set(find_candidate_columns(columns, [[STORY_COLUMN]])) <= set(reader.question.columns)
        lacks_story = is_story_unused and "question" in given.inherited and settings.question is not None
        return not lacks_story and not all(content.fault or content.question is None for content in contents)

    def leave_out(*keys: str) -> ColumnSettings:
        unset: dict[str, Any] = {key: None for key in keys if key in given.inherited}
        if "choices" in unset:
            unset["answer_format"] = None
        return replace(given, **unset)

    answer_keys = ("answer", "choices", "answer_format")
    candidates = (given, leave_out(*answer_keys), leave_out("question"), leave_out("question", *answer_keys))
    fitted = next(filter(can_read, candidates), candidates[-1])
    if fitted.question is not None or not _has_one_placeholder(given.question):
        return fitted
    filled = fill(fitted)
    own = str(filled.question)
    own = own if is_template(own) else "{{" + format_template_variable(own) + "}}"
    template = _PLACEHOLDER.sub(lambda _: own, str(given.question))
    return replace(fitted, question=template, choices=filled.choices, is_question_detected=True)


def _has_one_placeholder(template: object) -> bool:
    names = set(_PLACEHOLDER.findall(str(template)))
    return len(names) == 1 and not is_template(_PLACEHOLDER.sub("", str(template)))
