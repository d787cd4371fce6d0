r"""Finds the question and the reference answer in a table if the user names no columns.

verl, DAPO and most datasets for RL have the question in ``prompt``, as a list of messages, and the reference answer in
``reward_model.ground_truth``.
"""

import ast
import json
import logging
import math
import re
import warnings
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

from minrl.core.errors import ConfigError
from minrl.core.notes import print_note_once
from minrl.core.rollout import Turn
from minrl.core.tables import normalize_column_name
from minrl.core.values import pluralize
from minrl.trainer.data.cell_text import cell_to_text, format_answer_cell
from minrl.trainer.data.questions import GSM8K_ANSWER_MARK
from minrl.trainer.models.templated_prompts import is_templated_prompt
from minrl.trainer.rewards.answers.boxed import MAX_ANSWER_CHARACTERS
from minrl.trainer.rewards.answers.dates import is_date
from minrl.trainer.rewards.answers.parsed_answers import NumberAnswer, TimeOrRatio
from minrl.trainer.rewards.answers.parsing import parse_reference

log = logging.getLogger(__name__)

DECIMAL_COMMA = "a decimal comma"
_TOTAL_ROW_LABELS = ("total", "totals", "grand total", "sum", "average", "mean", "summe", "gesamt")
MIN_MATCHING_SHARE = (
    0.9  # smallest share of numbers among the references for which the dataset counts as asking for numbers
)
GROUND_TRUTH_COLUMN = "reward_model.ground_truth"
CONVERSATION_COLUMNS = ("messages", "conversations")
# The first group with a column in the table counts. Two columns of the same group are ambiguous.
QUESTION_COLUMNS = (
    ("question", "problem"),
    ("prompt", "query"),
    ("instruction", "input", "text", "body"),
    CONVERSATION_COLUMNS,
    ("content",),
)
ANSWER_COLUMNS = (
    (
        "answer",
        "final_answer",
        "ground_truth",
        GROUND_TRUTH_COLUMN,
        "expected_answer",
        "reference_answer",
        "correct_answer",
    ),
    ("target", "gold", "label", "result"),
    ("solution", "output", "response", "completion"),
)
ANSWER_KEY_COLUMNS = ("answerKey", "answer_key", "answer_index")  # of multiple-choice questions
SYSTEM_COLUMNS = (("system", "system_prompt", "system_message"),)
PREVIEW_ROWS, PREVIEW_CHARS = 2, 30  # for messages: number of first rows, and characters of a cell

_ROLES = {
    **dict.fromkeys(("system", "developer"), "system"),
    **dict.fromkeys(("user", "human"), "user"),
    **dict.fromkeys(("assistant", "gpt", "model", "bot"), "assistant"),
    **dict.fromkeys(("tool", "observation"), "tool"),
}
_MEMBER = r"""'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"|-?\d+(?:\.\d*)?"""
_NUMPY_ARRAY = re.compile(rf"\s*\[\s*(?:{_MEMBER})(?:\s+(?:{_MEMBER}))+\s*\]\s*")
_IN_BRACKETS = re.compile(r"\(\s*\$?\s*[\d.,]+\s*\)")
_BETWEEN_THOUSANDS = r"[.'\u2019\s]"  # where the comma marks decimals: 1.001,5 or 1 001,5
_WITH_DECIMAL_COMMA = re.compile(
    rf"(?P<whole>[-+]?(?:\d+|\d{{1,3}}(?:{_BETWEEN_THOUSANDS}\d{{3}})+)),(?P<decimals>\d+)(?:\s?[%€])?"
)
# Requests for a form of answer that datasets put around a question. They are removed, because minrl adds its own
# `instruction`, and the two would contradict each other. From the scripts that create the datasets of verl and DAPO,
# and from Qwen's model cards.
_FORMAT_INSTRUCTIONS = (
    re.compile(
        r"Solve the following math problem step by step\. The last line of your response should be of the form "
        r"Answer: \$answer \(without quotes\) where \$answer is the answer to the problem\.\s*(.*?\S)\s*"
        r"(?:Remember to put your answer on its own line after \"Answer:\"\.)?",
        re.DOTALL | re.IGNORECASE,
    ),
    re.compile(
        r"(.*?\S)\s*Let's think step by step and output the final answer (?:after \"####\"|within \\boxed\{\})\.",
        re.DOTALL,
    ),
    re.compile(r"(.*?\S)\s*Please reason step by step,? and put your final answer within \\boxed\{\}\.", re.DOTALL),
)  # fmt: skip


class ChatPrompt(NamedTuple):
    """The messages of a row's prompt. `question` is the user's last message; None if it is empty."""

    system: str | None
    turns: tuple[Turn, ...]
    question: str | None


def parse_chat_prompt(value: object, system: object = None, *, solved: bool = False) -> ChatPrompt:
    """The system message, the earlier turns and the question in a cell, which has a text or a list of messages.

    - `system`: the row's cell in a column of system messages (`SYSTEM_COLUMNS`)
    - `solved`: whether a last message of the assistant is the solution (`is_conversation_column`). It is then left out,
      with a warning.

    Raises TypeError for what cannot be a prompt: images, tool calls, two different system messages, no question.
    """
    system_message = cell_to_text(system)
    messages = parse_messages(value)
    if messages is None:
        return ChatPrompt(system_message, (), _parse_question(value))
    turns = [_message_to_turn(message) for message in messages]
    if turns[0].role == "system":
        inline_system = turns.pop(0).content
        if system_message is not None and system_message != inline_system.strip():
            raise TypeError("two different system messages, in the messages and in a column, instead of one")
        system_message = inline_system
    if solved and turns and turns[-1].role == "assistant":
        turns.pop()
        _warn_solutions_dropped()
    if turns and turns[-1].role == "assistant":
        raise TypeError("a last message of the assistant instead of the user's question")
    if not turns or turns[-1].role != "user":
        raise TypeError("messages that do not end with the user's question")
    return ChatPrompt(system_message, tuple(turns[:-1]), _parse_question(turns[-1].content))


def parse_response(value: object) -> str | None:
    """The text in a cell, or its last message; None if it is empty. Raises TypeError if it is no response."""
    if messages := parse_messages(value):
        role, value = _message_to_turn(messages[-1])
        if role != "assistant":
            raise TypeError("messages that do not end with the assistant's response")
    text = cell_to_text(value)
    return value.encode(errors="replace").decode() if text and isinstance(value, str) else text


def _parse_question(value: object) -> str | None:
    """The text in a cell. A finished prompt keeps its white space, because the model continues it."""
    if isinstance(value, str) and is_templated_prompt(value):
        return value.encode(errors="replace").decode()
    return cell_to_text(value)


def read_last_user_message(value: object) -> str | None:
    """The user's last message in a cell, with its white space; None if the cell has no such message."""
    turns = map(_message_to_turn, reversed(parse_messages(value) or []))
    return next((turn.content for turn in turns if turn.role == "user"), None)


def is_conversation_column(column: str) -> bool:
    """Whether a column has whole conversations, as datasets for SFT do, and not only prompts."""
    return bool(find_candidate_columns([column], [CONVERSATION_COLUMNS]))


def strip_format_instruction(question: str | None) -> str | None:
    """Removes a known instruction about the answer's format from around a question."""
    first_match = next(
        (match for pattern in _FORMAT_INSTRUCTIONS if question and (match := pattern.fullmatch(question))), None
    )
    return first_match[1] if first_match else question


def describe_removed_requests(questions: Sequence[str]) -> str:
    """Reports what `strip_format_instruction` removes from these questions."""
    before, _, after = questions[0].partition(strip_format_instruction(questions[0]) or "")
    rows = pluralize(len(questions), "row")
    return (
        f"task.params.instruction replaces the request for an answer format in {rows}, "
        f"such as {(before.strip() or after.strip())[:80]!r}"
    )


def find_system_column(columns: Sequence[str]) -> str | None:
    """The column of system messages, if there is one. Raises `ConfigError` if there are several."""
    candidates = find_candidate_columns(columns, SYSTEM_COLUMNS)
    if len(candidates) > 1:
        raise ConfigError(
            f"both {' and '.join(candidates[:2])} may hold the system message: rename or remove one column"
        )
    return candidates[0] if candidates else None


@cache
def _warn_solutions_dropped() -> None:
    log.warning("the data has conversations that end with the assistant's solution: it is left out of the prompts")


def extract_reference(value: object, unpack_lists: bool = True) -> str | None:
    """The reference answer in a cell. In a solution like GSM8K's, it is the text after the last ``####``.

    If the cell has fields, it is the one with a usual name for answers. With `unpack_lists`, the text ``['2', '3']``
    is read as a list, and becomes ``2, 3``.
    """
    if isinstance(value, Mapping):
        names = find_candidate_columns(list(value), ANSWER_COLUMNS)
        if len(names) != 1:
            raise TypeError(f"the fields {', '.join(value)} instead of one answer")
        return extract_reference(value[names[0]], unpack_lists)
    if isinstance(value, str) and GSM8K_ANSWER_MARK in value:
        value = value.rpartition(GSM8K_ANSWER_MARK)[2]
    if unpack_lists and isinstance(value, str) and re.match(r"\s*\[[\"']", value):
        value = _parse_literal(value)
    return format_answer_cell(_parse_float_repr(value))


def is_parsed_as_list(value: object) -> bool:
    """Whether `extract_reference` reads a text in this cell as a list."""
    try:
        return "[" in str(value) and extract_reference(value) != extract_reference(value, unpack_lists=False)
    except TypeError:  # the row is reported as unusable
        return False


def describe_list_answers(answers: Mapping[str, object]) -> str:
    """Reports the answers that were read as lists. `answers` has their cells by place."""
    row_label, cell = next(iter(answers.items()))
    return (
        f"the answer is read as a list in {pluralize(len(answers), 'row')}: in {row_label}, {str(cell)[:80]!r} becomes "
        f"{(extract_reference(cell) or '')[:80]!r}"
    )


def _parse_float_repr(value: object) -> object:
    """Converts a printed float such as "27.0" to a number, so that all file formats give the answer 27."""
    if isinstance(value, str):
        with suppress(ValueError):
            number = float(value)
            if math.isfinite(number) and repr(number) == value.strip():
                return number
    return value


def is_numeric_answer(text: str) -> bool:
    """Whether a reference can answer a question for a number. (5) cannot, because accountants write -5 like this."""
    if len(text) > MAX_ANSWER_CHARACTERS:
        return False
    return not _IN_BRACKETS.fullmatch(text) and any(
        isinstance(getattr(parsed, "value", parsed), NumberAnswer | TimeOrRatio)
        for parsed in parse_reference(text, True)
    )


def uses_decimal_commas(references: Sequence[str]) -> bool:
    """Whether the references are numbers, some of them with a decimal comma, which would be read as a list of two."""
    non_numeric = [text for text in references if not is_numeric_answer(text)]
    unexplained = sum(DECIMAL_COMMA not in describe_corrupted_number(text) for text in non_numeric)
    return unexplained < len(non_numeric) and unexplained <= (1 - MIN_MATCHING_SHARE) * len(references)


def describe_corrupted_number(text: str) -> str:
    """Describes how a spreadsheet or a program may have corrupted a number. Empty if there is no sign of that."""
    if is_date(text):
        return "a date: a spreadsheet makes one of 1-5 or 1/5"
    if _IN_BRACKETS.fullmatch(text):
        return "5 or, as accountants write it, -5: leave the brackets out".replace("5", text.strip("() "))
    if match := _WITH_DECIMAL_COMMA.fullmatch(text):
        whole = re.sub(_BETWEEN_THOUSANDS, "", match["whole"])
        return f"{DECIMAL_COMMA}: write {whole}.{match['decimals']}"
    return "a truth value" if text.lower() in ("true", "false") else ""


def warn_if_total_row(path: Path, question: str) -> None:
    """Warns if the question of a table's last row is the label of a spreadsheet's sum."""
    if question.strip(" :").casefold() in _TOTAL_ROW_LABELS:
        print_note_once(
            f"the last row of {path} has the question {question!r}, and counts as a problem: remove it if it is a sum"
        )


def find_candidate_columns(columns: Sequence[str], groups: Sequence[Sequence[str]]) -> list[str]:
    """Returns the columns that match the first group of names with any match. Several results are ambiguous."""
    for group in groups:
        keys = {normalize_column_name(name) for name in group}
        if candidates := [column for column in columns if normalize_column_name(column) in keys]:
            return candidates
    return []


def resolve_column_name(name: str, columns: Sequence[str]) -> str | None:
    """The column with this name, or else the only one that differs just in case or spaces."""
    if name in columns:
        return name
    candidates = [column for column in columns if normalize_column_name(column) == normalize_column_name(name)]
    return candidates[0] if len(candidates) == 1 else None


def expand_nested_columns(columns: Iterable[str], rows: Iterable[Mapping[str, Any]]) -> list[str]:
    """The columns, each followed by the dotted names of fields in its cells, like ``reward_model.ground_truth``."""
    rows = list(rows)
    names: list[str] = []
    for column in columns:
        fields = dict.fromkeys(
            key for row in rows if isinstance(cell := parse_nested_cell(row.get(column)), dict) for key in cell
        )
        names += [
            column,
            *expand_nested_columns([f"{column}.{key}" for key in fields], [_flatten_cell(column, row) for row in rows]),
        ]
    return names


def get_cell(row: Mapping[str, Any], name: str) -> Any:
    """The value of a column, or of a field in it by its dotted name; None if the row has none."""
    if name in row or "." not in name:
        return row.get(name)
    column, _, rest = name.partition(".")
    nested = parse_nested_cell(row.get(column))
    return get_cell(nested, rest) if isinstance(nested, dict) else None


def format_row_preview(columns: Sequence[str], rows: Sequence[Mapping[str, Any]]) -> str:
    """The content of the first rows by column, for messages: ``question ('1+1?', '2+2?'), answer ('2', '4')``."""

    def format_cell(value: object) -> str:
        if value is None:
            return "empty"
        text = " ".join(str(value).split())
        return repr(text if len(text) <= PREVIEW_CHARS else f"{text[:PREVIEW_CHARS]}...")

    return ", ".join(
        f"{name} ({', '.join(format_cell(get_cell(row, name)) for row in rows[:PREVIEW_ROWS])})" for name in columns
    )


def make_unclear_column_error(role: str, candidates: Sequence[str], preview: str, source: str) -> ConfigError:
    """The error if it is unclear which column has the `role`: the question or the answer."""
    reason = f"both {' and '.join(candidates[:2])} may hold" if candidates else "no column has a usual name for"
    return ConfigError(f"{source}: {reason} the {role}; add --{role}-column NAME. Its first rows: {preview}")


def parse_messages(value: object) -> list[Mapping[str, Any]] | None:
    value = parse_nested_cell(value)
    if not isinstance(value, list | tuple) or not value:
        return None
    is_chat = all(isinstance(message, Mapping) and ("role" in message or "from" in message) for message in value)
    return list(value) if is_chat else None


def _message_to_turn(message: Mapping[str, Any]) -> Turn:
    """A message in the form of OpenAI (role, content) or of ShareGPT (from, value)."""
    role = str(message.get("role") or message.get("from")).lower()
    if role not in _ROLES:
        raise TypeError(f"a message with the role {role!r} instead of system, user, assistant or tool")
    if message.get("tool_calls") or message.get("function_call"):
        raise TypeError("a message with tool calls instead of a text")
    content = message.get("value") if message.get("content") is None else message["content"]
    parts = content if isinstance(content, list | tuple) else [content]
    return Turn(_ROLES[role], "".join(map(_content_part_to_text, parts)))


def _content_part_to_text(part: object) -> str:
    """A message's text, or one of its parts, such as ``{"type": "text", "text": "1+1?"}``. White space stays."""
    if isinstance(part, Mapping):
        if part.get("type") not in (None, "text", "input_text", "output_text") or "text" not in part:
            raise TypeError(f"a message with a part of the type {part.get('type')!r} instead of a text")
        part = part["text"]
    return part.encode(errors="replace").decode() if isinstance(part, str) else cell_to_text(part) or ""


def parse_nested_cell(value: object) -> object:
    """Parses a cell that has a dictionary, or a list of them, as JSON or Python text. Other values stay."""
    return _parse_literal(value) if isinstance(value, str) and re.match(r"""\s*(?:\[\s*)?\{\s*['"]""", value) else value


def parse_collection(value: object) -> object:
    """The list or dictionary in a text, in JSON or as Python or NumPy prints it. Other values stay as they are."""
    if not isinstance(value, str) or not value.lstrip().startswith(("[", "{")):
        return value
    text = f"[{', '.join(re.findall(_MEMBER, value))}]" if _NUMPY_ARRAY.fullmatch(value) else value
    with warnings.catch_warnings(action="ignore"):  # about backslashes of LaTeX
        parsed = _parse_literal(text)
    return parsed if isinstance(parsed, list | dict) else value


def _parse_literal(text: str) -> object:
    """The value of a text in JSON or as Python prints it; the text itself if it is neither."""
    for parse in (json.loads, ast.literal_eval):
        with suppress(ValueError, TypeError, SyntaxError, RecursionError, MemoryError):
            return parse(text.strip())
    return text


def _flatten_cell(column: str, row: Mapping[str, Any]) -> dict[str, Any]:
    cell = parse_nested_cell(row.get(column))
    return {f"{column}.{key}": value for key, value in cell.items()} if isinstance(cell, dict) else {}
