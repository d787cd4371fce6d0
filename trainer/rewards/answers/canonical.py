"""Gives equal answers one canonical form, to count votes. Pure. It is fast, but uses no algebra."""

from __future__ import annotations

from minrl.trainer.rewards.answers.boxed import MAX_ANSWER_CHARACTERS
from minrl.trainer.rewards.answers.notation import clean
from minrl.trainer.rewards.answers.reader import read
from minrl.trainer.rewards.answers.readings import Choice, Named, Quantity, Reading, Words


def canonical(answer: str) -> str:
    """The canonical form of an answer: a number's value, plain words, a letter, or LaTeX without spaces."""
    if len(answer) > MAX_ANSWER_CHARACTERS:
        return answer
    parses = read(answer)
    return (_spelled(parses[0]) if parses else None) or clean(answer).replace(" ", "")


def _spelled(answer: Reading) -> str | None:
    match answer:
        case Named():
            return _spelled(answer.value)
        case Quantity() if answer.numeral.base is None:
            return str(answer.numeral.value)
        case Words():
            return answer.text
        case Choice():
            return answer.letter
    return None
