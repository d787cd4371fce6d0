"""Multiple-choice questions: reads their choices, shows them with letters, and finds the letter of a reference."""

import hashlib
import re
from collections.abc import Mapping, Sequence
from string import ascii_uppercase
from typing import Any, NamedTuple

from minrl.trainer.data.cell_text import cell_to_text
from minrl.trainer.data.column_detection import MIN_MATCHING_SHARE, parse_collection

LETTERS = ascii_uppercase
LETTER_REQUEST = "Answer with the letter of the correct choice."
ANSWER_FORMATS = {
    "letter": "the letter of a choice",
    "text": "the text of a choice",
    "index0": "an index from 0",
    "index1": "an index from 1",
}
_TRUTH_VALUES = {"true": "yes", "false": "no"}
_ANSWER_CUE = re.compile(r"\s*\n(?:Answer|A):\s*\Z")
_LABEL = r"[(\[]?{}\s?[).:\]\u3001\uff0e]\s*"
_MARKUP = re.compile(r"\\(?:text|math)(?:bf|rm|it)?|\\[,;! ]|[\s{}$*\\]")


class AnswerChoices(NamedTuple):
    """The choices of a row. `labels` are the row's own, if it has any."""

    texts: Sequence[str]
    labels: Sequence[str] = ()


def parse_choices(value: object) -> AnswerChoices:
    """The choices in a cell. Raises TypeError if it has none."""
    cell: Any = parse_collection(value)
    labels: Sequence[object] = ()
    if isinstance(cell, str):
        cell = _split_at_letters(cell)
    elif isinstance(cell, Mapping) and "text" in cell:
        cell, labels = cell["text"], cell.get("label") or ()
    elif isinstance(cell, Mapping) and all(len(str(key)) == 1 for key in cell):
        labels = sorted(cell)
        cell = [cell[label] for label in labels]
    elif isinstance(cell, list) and all(isinstance(choice, Mapping) and "text" in choice for choice in cell):
        cell, labels = [choice["text"] for choice in cell], [choice["label"] for choice in cell if "label" in choice]
    if not isinstance(cell, list | tuple):
        raise TypeError(f"{str(cell)[:40]!r} instead of a list of choices")
    texts = [cell_to_text(choice) or "" for choice in cell]
    while texts and not texts[-1]:  # a table has as many columns as its longest question needs
        texts.pop()
    if not 2 <= len(texts) <= len(LETTERS):
        raise TypeError(f"a list of {len(texts)} instead of 2 to {len(LETTERS)} choices")
    unlabelled = [re.sub(f"(?i)^{_LABEL.format(LETTERS[index])}", "", text) for index, text in enumerate(texts)]
    if all(short != text for short, text in zip(unlabelled, texts, strict=True)) and any(unlabelled):
        return AnswerChoices(unlabelled, list(LETTERS[: len(texts)]))
    return AnswerChoices(texts, [str(label).upper() for label in labels][: len(texts)])


def _split_at_letters(text: str) -> list[str] | str:
    """The parts of ``a ) 38 , b ) 27``, with their letters. Any other text is returned as it is."""
    if not re.match(rf"(?i)\s*{_LABEL.format('A')}", text):
        return text
    parts = [text]
    for letter in LETTERS[1:]:
        *before, rest = re.split(rf"(?i)[,;]?\s+(?={_LABEL.format(letter)})", parts.pop(), maxsplit=1)
        parts += [*before, rest]
        if not before:
            break
    return parts


def format_choices(texts: Sequence[str]) -> str:
    return "\n".join(f"{LETTERS[index]}. {text}" for index, text in enumerate(texts))


def are_choices_in_question(question: str, choices: AnswerChoices) -> bool:
    """Whether the question has each choice after its letter, or the choices are only these letters."""
    if all(text.strip("(). ").upper() == LETTERS[index] for index, text in enumerate(choices.texts)):
        return True
    return all(text in question for text in choices.texts) and all(
        re.search(rf"(?i)\b{_LABEL.format(LETTERS[index])}{re.escape(text)}", question)
        for index, text in enumerate(choices.texts)
    )


def append_choices(question: str, texts: Sequence[str]) -> str:
    """The question with its choices. A last line "Answer:" stays at the end."""
    cue = _ANSWER_CUE.search(question)
    start, end = (question[: cue.start()], cue[0]) if cue else (question.rstrip(), "")
    return f"{start}\n{format_choices(texts)}\n{LETTER_REQUEST}{end}"


def make_choice_permutation(question: str, texts: Sequence[str]) -> list[int]:
    """A random order of the choices that depends only on the row."""
    keys = [hashlib.sha256(ascii((question, sorted(texts), text)).encode()).digest() for text in texts]
    return sorted(range(len(texts)), key=keys.__getitem__)


def find_choice_index(reference: object, choices: AnswerChoices, answer_format: str) -> int | None:
    """The position of the choice that a reference names in this format; None if it names none."""
    if (
        isinstance(members := parse_collection(reference), list)
        and len(members) == 1
        and reference not in choices.texts
    ):
        reference = members[0]
    try:
        text = cell_to_text(reference)
    except TypeError:
        return None
    if text is None:
        return None
    if answer_format == "letter":
        labels = choices.labels or list(LETTERS[: len(choices.texts)])
        label = text.strip("(). ").upper()
        return labels.index(label) if label in labels else None
    if answer_format == "text":
        return _find_choice_by_text(text, choices.texts)
    number = re.fullmatch(r"([0-9]{1,2})(?:\.0)?", text)
    index = int(number[1]) - (answer_format == "index1") if number else -1
    return index if 0 <= index < len(choices.texts) else None


def _find_choice_by_text(reference: str, texts: Sequence[str]) -> int | None:
    if reference in texts:
        return texts.index(reference)
    for index, text in enumerate(texts):
        unlabelled = re.sub(f"^{_LABEL.format(LETTERS[index])}", "", reference).casefold()
        if text.casefold() in (unlabelled, _TRUTH_VALUES.get(unlabelled)):
            return index
    return None


def find_answer_formats(rows: Sequence[tuple[object, AnswerChoices]]) -> list[str]:
    """The formats that fit all of these references, or else nearly all. Formats that choose alike count once."""
    positions = {name: tuple(find_choice_index(*row, name) for row in rows) for name in ANSWER_FORMATS}
    readable = sum(any(position is not None for position in row) for row in zip(*positions.values(), strict=True))
    fits = {name: len(rows) - chosen.count(None) for name, chosen in positions.items()}
    likely = [name for name in ANSWER_FORMATS if fits[name] >= MIN_MATCHING_SHARE * len(rows)]
    distinct: dict[tuple[int | None, ...], str] = {}
    for name in [name for name in likely if fits[name] == readable] or likely:
        distinct.setdefault(positions[name], name)
    return list(distinct.values())


def reduce_to_letter(answer: str, prompt: str) -> str:
    """The capital letter, if the answer is one letter, alone or with the text that the prompt has for it.

    The answer checker does not know the choices. It reads ``(B) -5`` as a formula, and ``B. Vitamin C`` as two choices.
    """
    labelled = re.compile(r"\(?([A-Za-z])(?:[).:](.*?))?\.?")
    match = labelled.fullmatch(_MARKUP.sub("", answer))
    if match is None:
        return answer
    lines = filter(None, (labelled.fullmatch(_MARKUP.sub("", line).casefold()) for line in prompt.splitlines()))
    if not match[2] or (match[1].lower(), match[2].casefold()) in (line.groups() for line in lines):
        return match[1].upper()
    return answer
