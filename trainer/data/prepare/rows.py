"""Turns rows of a published data set into problems. The columns are chosen once per source. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Literal

from minrl.core.errors import ConfigError
from minrl.trainer.data.cell_text import answer_text, text_of, tolerance_text
from minrl.trainer.data.column_detection import (
    ANSWER_KEYS,
    ANSWERS,
    GROUND_TRUTH,
    QUESTIONS,
    WORKED_OUT,
    choose,
    has_solutions,
    names_a_number,
    read_chat,
    reference_text,
    resolve,
    system_column,
    unclear,
    without_frame,
)
from minrl.trainer.data.prepare.published_datasets import OWN, DataSet
from minrl.trainer.data.prepared import NUMBER, PreparedProblem
from minrl.trainer.rewards.answers.boxed import last_boxed

Why = Literal["no_question", "no_answer", "no_match", "unparsable_gold"]


@dataclass(frozen=True)
class Reading:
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
class Unusable:
    """A row that cannot become a problem: the reason, its id, and the content of its answer column."""

    why: Why
    id: str
    answer: str


def choose_columns(name: str, described: DataSet, columns: Sequence[str], where: str, shown: str = "") -> Reading:
    """Chooses the column for each field of a data set.

    Raises `ConfigError` if `columns` lacks a question, an answer or solution, or a column that identifies the set.
    `shown` is the content of the first rows, for that message.
    """

    def first(candidates: Sequence[str]) -> str | None:
        exact = next((candidate for candidate in candidates if candidate in columns), None)
        return exact or next((found for each in candidates if (found := resolve(each, columns))), None)

    question = next((asked for names in described.question if (asked := _all(names, columns))), None)
    answer, solution = first(described.answer), first(described.solution)
    incomplete = question is None or (answer is None and solution is None)
    if incomplete and not described.is_own and {"prompt", GROUND_TRUTH} <= set(columns):
        question, answer = ("prompt",), GROUND_TRUTH  # a published set in verl's layout
    if described.is_own and not described.question[0]:
        question = (_usual("question", QUESTIONS, columns, where, shown),)
    if described.is_own and not described.answer:
        others = [column for column in columns if column not in (question or ())]
        answer = _usual("answer", (*ANSWERS, ANSWER_KEYS), others, where, shown)
    hint = "name one of these" if name == OWN else "is it another set?"
    found = f"{where} has {', '.join(columns) or 'no columns'}: {hint}"
    if question is None:
        wanted = " or ".join(" and ".join(names) for names in described.question)
        raise ConfigError(f"{name} needs a column {wanted} for the question, but {found}")
    if answer is None and solution is None:
        wanted = " or ".join((*described.answer, *described.solution))
        raise ConfigError(f"{name} needs a column {wanted} for the answer, but {found}")
    lacking = [column for column in described.needs if first([column]) is None and answer != GROUND_TRUTH]
    if lacking:
        raise ConfigError(f"{name} has a column {lacking[0]}, but {found}")
    return Reading(
        question,
        answer,
        solution if answer is None else None,
        first(described.id),
        first(described.source),
        first(described.difficulty),
        first(described.tolerance),
        system_column([each for each in columns if each not in (*question, answer, solution)]),
    )


def _all(names: Sequence[str], columns: Sequence[str]) -> tuple[str, ...] | None:
    found = tuple(each for name in names if (each := resolve(name, columns)))
    return found if len(found) == len(names) > 0 else None


def _usual(what: str, groups: Sequence[Sequence[str]], columns: Sequence[str], where: str, shown: str) -> str:
    found = choose(columns, groups)
    if len(found) != 1:
        raise unclear(what, found, shown, where)
    return found[0]


def problem_of(
    row: Mapping[str, Any], reading: Reading, described: DataSet, name: str, number: int, unpack_lists: bool = True
) -> PreparedProblem | Unusable:
    """The problem in a row, or why there is none. `number` is the row's, and gives an id if the set has none.

    Raises TypeError for a value of a type that such a column never has.
    """
    id = _value(row, reading.id) or f"{name}-{number}"
    system = None if reading.system is None else row[reading.system]
    chats = [read_chat(row[column], system, solved=has_solutions(column)) for column in reading.question]
    if any(chat.turns or chat.system != chats[0].system for chat in chats[1:]):
        raise TypeError("a conversation instead of a further part of the question")
    parts = [without_frame(chat.question) for chat in chats]
    told, reference = _reference(row, reading, described, unpack_lists)
    if not all(parts):
        return Unusable("no_question", id, told)
    if reference is None:
        return Unusable("no_match" if told and described.pattern else "no_answer", id, told)
    misses = described.form and not re.fullmatch(described.form, reference)
    if misses or WORKED_OUT in reference or (described.expects == NUMBER and not names_a_number(reference)):
        return Unusable("unparsable_gold", id, told)
    prompt = _joined([part for part in parts if part])
    published = row[reading.question[0]]
    if described.keeps_spaces and isinstance(published, str) and published.strip() == prompt:
        prompt = published
    return PreparedProblem(
        id=id,
        prompt=prompt,
        answer=reference,
        source=_value(row, reading.source) or name,
        difficulty=_level(_value(row, reading.difficulty)) or name,
        tolerance=tolerance_text(row[reading.tolerance]) if reading.tolerance else "",
        system=chats[0].system,
        turns=chats[0].turns,
    )


def _reference(
    row: Mapping[str, Any], reading: Reading, described: DataSet, unpack_lists: bool
) -> tuple[str, str | None]:
    """The content of the row's answer column, and the reference answer in it."""
    if reading.answer is None:
        assert reading.solution is not None
        told = text_of(row[reading.solution]) or ""
        reference = last_boxed(told)
    else:
        value = row[reading.answer]
        if described.pattern is not None and reading.answer != GROUND_TRUTH:
            reference = answer_text(_last_match(described.pattern, text_of(value) or ""))
        else:
            plain = described.is_own or reading.answer == GROUND_TRUTH
            reference = reference_text(value, unpack_lists) if plain else answer_text(value)
        told = str("" if row[reading.answer] is None else row[reading.answer]).strip()
    return told, described.corrections.get(reference, reference) if reference else None


def _last_match(pattern: str, text: str) -> str | None:
    """The last match's first group, or the whole match if the pattern has no group."""
    matches = list(re.finditer(pattern, text))
    if not matches:
        return None
    last = matches[-1]
    return last.group(1 if last.re.groups else 0)


def _joined(parts: Sequence[str]) -> str:
    """Joins the parts of a question.

    A part without punctuation at its end gets a full stop, as in published evaluations.
    """
    *before, last = parts
    return " ".join([*(part if part[-1] in ".!?:;," else f"{part}." for part in before), last])


def _value(row: Mapping[str, Any], column: str | None) -> str | None:
    return None if column is None else text_of(row[column])


def _level(value: str | None) -> str | None:
    """The difficulty as text.

    ``Level 3`` and ``3`` are the same, and ``Level ?`` (three problems of MATH) is unknown.
    """
    level = (value or "").removeprefix("Level").strip()
    return "unknown" if level == "?" else level or None
