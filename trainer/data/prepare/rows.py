"""Turns rows of a published dataset into problems. The columns are chosen once per source. Pure."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Literal

from minrl.core.errors import ConfigError
from minrl.trainer.data.cell_text import cell_to_text, format_answer_cell, format_tolerance_cell
from minrl.trainer.data.column_detection import (
    ANSWER_COLUMNS,
    ANSWER_KEY_COLUMNS,
    GROUND_TRUTH_COLUMN,
    QUESTION_COLUMNS,
    extract_reference,
    find_candidate_columns,
    find_system_column,
    is_conversation_column,
    is_numeric_answer,
    make_unclear_column_error,
    parse_chat_prompt,
    resolve_column_name,
    strip_format_instruction,
)
from minrl.trainer.data.prepare.published_datasets import CUSTOM_DATASET, DatasetSpec
from minrl.trainer.data.prepared import NUMBER, PreparedProblem
from minrl.trainer.data.questions import GSM8K_ANSWER_MARK
from minrl.trainer.data.templates import is_template
from minrl.trainer.rewards.answers.boxed import extract_last_boxed

DropReason = Literal["no_question", "no_answer", "no_match", "unparsable_gold"]


@dataclass(frozen=True)
class ColumnMapping:
    """The column of a source for each field; None if it has none. `solution` is used only without an `answer`."""

    question: Sequence[str]
    answer: str | None
    solution: str | None
    id: str | None
    source: str | None
    difficulty: str | None
    tolerance: str | None
    system: str | None = None

    @property
    def columns(self) -> list[str]:
        """The columns to read."""
        named = (*self.question, self.answer, self.solution, self.id, self.source, self.difficulty, self.tolerance)
        return list(dict.fromkeys(name for name in (*named, self.system) if name is not None))


@dataclass(frozen=True)
class UnusableRow:
    """A row that cannot become a problem: the reason, its id, and the content of its answer column."""

    why: DropReason
    id: str
    answer: str


def choose_columns(
    name: str, spec: DatasetSpec, columns: Sequence[str], source: str, preview: str = ""
) -> ColumnMapping:
    """Chooses the column for each field of a dataset.

    Raises `ConfigError` if `columns` lacks a question, an answer or solution, or a column that identifies the set.
    `preview` is the content of the first rows, for that message.
    """

    def find_first_column(candidates: Sequence[str]) -> str | None:
        exact = next((candidate for candidate in candidates if candidate in columns), None)
        return exact or next(
            (column for candidate in candidates if (column := resolve_column_name(candidate, columns))), None
        )

    question = next((resolved for names in spec.question if (resolved := _resolve_all_columns(names, columns))), None)
    answer, solution = find_first_column(spec.answer), find_first_column(spec.solution)
    incomplete = question is None or (answer is None and solution is None)
    if incomplete and not spec.is_own and {"prompt", GROUND_TRUTH_COLUMN} <= set(columns):
        question, answer = ("prompt",), GROUND_TRUTH_COLUMN  # a published set in verl's layout
    if spec.is_own and not spec.question[0]:
        question = (_require_default_column("question", QUESTION_COLUMNS, columns, source, preview),)
    if spec.is_own and not spec.answer:
        others = [column for column in columns if column not in (question or ())]
        answer = _require_default_column("answer", (*ANSWER_COLUMNS, ANSWER_KEY_COLUMNS), others, source, preview)
    hint = "name one of these" if name == CUSTOM_DATASET else "is it another set?"
    available = f"{source} has {', '.join(columns) or 'no columns'}: {hint}"
    if question is None:
        wanted = " or ".join(" and ".join(names) for names in spec.question)
        raise ConfigError(f"{name} needs a column {wanted} for the question, but {available}")
    if answer is None and solution is None:
        wanted = " or ".join((*spec.answer, *spec.solution))
        raise ConfigError(f"{name} needs a column {wanted} for the answer, but {available}")
    missing = [column for column in spec.needs if find_first_column([column]) is None and answer != GROUND_TRUTH_COLUMN]
    if missing:
        raise ConfigError(f"{name} has a column {missing[0]}, but {available}")
    return ColumnMapping(
        question,
        answer,
        solution if answer is None else None,
        find_first_column(spec.id),
        find_first_column(spec.source),
        find_first_column(spec.difficulty),
        find_first_column(spec.tolerance),
        find_system_column([column for column in columns if column not in (*question, answer, solution)]),
    )


def _resolve_all_columns(names: Sequence[str], columns: Sequence[str]) -> tuple[str, ...] | None:
    resolved = tuple(column for name in names if (column := resolve_column_name(name, columns)))
    return resolved if len(resolved) == len(names) > 0 else None


def _require_default_column(
    role: str, groups: Sequence[Sequence[str]], columns: Sequence[str], source: str, preview: str
) -> str:
    candidates = find_candidate_columns(columns, groups)
    if len(candidates) != 1:
        raise make_unclear_column_error(role, candidates, preview, source)
    return candidates[0]


def row_to_problem(
    row: Mapping[str, Any],
    mapping: ColumnMapping,
    spec: DatasetSpec,
    name: str,
    number: int,
    unpack_lists: bool = True,
    with_requests: list[str] | None = None,
) -> PreparedProblem | UnusableRow:
    """The problem in a row, or why there is none. `number` is the row's, and gives an id if the set has none.

    A question that loses its request for an answer format is appended to `with_requests`.
    Raises TypeError for a value of a type that such a column never has.
    """
    id = _get_cell_text(row, mapping.id) or f"{name}-{number}"
    system = None if mapping.system is None else row[mapping.system]
    chats = [
        parse_chat_prompt(row[column], system, solved=is_conversation_column(column)) for column in mapping.question
    ]
    if any(chat.turns or chat.system != chats[0].system for chat in chats[1:]):
        raise TypeError("a conversation instead of a further part of the question")
    parts = [chat.question for chat in chats]
    if not is_template(mapping.question[0]):
        whole, parts = parts, list(map(strip_format_instruction, parts))
        if with_requests is not None:
            with_requests += [text for text in whole if text and text not in parts]
    raw_answer, reference = _read_reference(row, mapping, spec, unpack_lists)
    if not all(parts):
        return UnusableRow("no_question", id, raw_answer)
    if reference is None:
        return UnusableRow("no_match" if raw_answer and spec.pattern else "no_answer", id, raw_answer)
    has_wrong_form = spec.form and not re.fullmatch(spec.form, reference)
    if (
        has_wrong_form
        or GSM8K_ANSWER_MARK in reference
        or (spec.expects == NUMBER and not is_numeric_answer(reference))
    ):
        return UnusableRow("unparsable_gold", id, raw_answer)
    prompt = _join_question_parts([part for part in parts if part])
    published = row[mapping.question[0]]
    if spec.keeps_spaces and isinstance(published, str) and published.strip() == prompt:
        prompt = published
    return PreparedProblem(
        id=id,
        prompt=prompt,
        answer=reference,
        source=_get_cell_text(row, mapping.source) or name,
        difficulty=_normalize_difficulty(_get_cell_text(row, mapping.difficulty)) or name,
        tolerance=format_tolerance_cell(row[mapping.tolerance]) if mapping.tolerance else "",
        system=chats[0].system,
        turns=chats[0].turns,
    )


def _read_reference(
    row: Mapping[str, Any], mapping: ColumnMapping, spec: DatasetSpec, unpack_lists: bool
) -> tuple[str, str | None]:
    """The content of the row's answer column, and the reference answer in it."""
    if mapping.answer is None:
        assert mapping.solution is not None
        raw_answer = cell_to_text(row[mapping.solution]) or ""
        reference = extract_last_boxed(raw_answer)
    else:
        value = row[mapping.answer]
        if spec.pattern is not None and mapping.answer != GROUND_TRUTH_COLUMN:
            reference = format_answer_cell(_last_match(spec.pattern, cell_to_text(value) or ""))
        else:
            plain = spec.is_own or mapping.answer == GROUND_TRUTH_COLUMN
            reference = extract_reference(value, unpack_lists) if plain else format_answer_cell(value)
        raw_answer = str("" if row[mapping.answer] is None else row[mapping.answer]).strip()
    return raw_answer, spec.corrections.get(reference, reference) if reference else None


def _last_match(pattern: str, text: str) -> str | None:
    """The last match's first group, or the whole match if the pattern has no group."""
    matches = list(re.finditer(pattern, text))
    if not matches:
        return None
    last = matches[-1]
    return last.group(1 if last.re.groups else 0)


def _join_question_parts(parts: Sequence[str]) -> str:
    """Joins the parts of a question.

    A part without punctuation at its end gets a full stop, as in published evaluations.
    """
    *before, last = parts
    return " ".join([*(part if part[-1] in ".!?:;," else f"{part}." for part in before), last])


def _get_cell_text(row: Mapping[str, Any], column: str | None) -> str | None:
    return None if column is None else cell_to_text(row[column])


def _normalize_difficulty(value: str | None) -> str | None:
    """The difficulty as text.

    ``Level 3`` and ``3`` are the same, and ``Level ?`` (three problems of MATH) is unknown.
    """
    level = (value or "").removeprefix("Level").strip()
    return "unknown" if level == "?" else level or None
