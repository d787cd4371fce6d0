"""One spelling for equal answers, to count votes. Pure. This is fast, but does not find equal formulas by algebra."""

from __future__ import annotations

from minrl.trainer.rewards.answers.boxed import MAX_ANSWER_CHARACTERS
from minrl.trainer.rewards.answers.notation import clean
from minrl.trainer.rewards.answers.reader import read
from minrl.trainer.rewards.answers.readings import Choice, Named, Quantity, Reading, Words


def canonical(answer: str) -> str:
    """The answer in one spelling: numbers by value, plain words and letters, or clean LaTeX without spaces."""
    if len(answer) > MAX_ANSWER_CHARACTERS:
        return answer
    readings = read(answer)
    return (_spelled(readings[0]) if readings else None) or clean(answer).replace(" ", "")


def _spelled(reading: Reading) -> str | None:
    match reading:
        case Named():
            return _spelled(reading.value)
        case Quantity() if reading.numeral.base is None:
            return str(reading.numeral.value)
        case Words():
            return reading.text
        case Choice():
            return reading.letter
    return None
