"""Guesses whether the first row of a table is its header. The result only leads to messages. Pure."""

import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from minrl.trainer.data.column_detection import QUESTION_COLUMNS, find_candidate_columns

_NAMED_FORMATS = {".json", ".jsonl", ".ndjson", ".parquet", ".arrow", ".feather"}
_QUESTION = re.compile(r"(?:\S+ ){6}|\S+ \S+ .*\?$|.*\uff1f|.*\d ?[+*=] ?\d")
_NAME = re.compile(r"[A-Za-z0-9_.]+")


def lacks_header(source: str, columns: Sequence[str], rows: Sequence[Mapping[str, Any]]) -> bool:
    """Whether a column's name looks like a question, or is a frequent value of that column."""
    if _NAMED_FORMATS.intersection(Path(source).suffixes) or find_candidate_columns(columns, QUESTION_COLUMNS[:1]):
        return False
    return any(
        _QUESTION.match(name) or sum(row.get(name) == name for row in rows) > max(1, len(rows) / 10) for name in columns
    )


def starts_with_column_name(questions: Sequence[object]) -> bool:
    """Whether the first cell in a column of questions is the column's name."""
    first, *others = map(str, questions)
    is_only_word = others and _NAME.fullmatch(first) and not any(map(_NAME.fullmatch, others))
    return bool(is_only_word or find_candidate_columns([first], QUESTION_COLUMNS))
