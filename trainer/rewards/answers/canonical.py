"""Gives equal answers one canonical form, to count votes. Pure. It is fast, but uses no algebra."""

from minrl.trainer.rewards.answers.boxed import MAX_ANSWER_CHARACTERS
from minrl.trainer.rewards.answers.notation import normalize_latex
from minrl.trainer.rewards.answers.parsed_answers import (
    ChoiceAnswer,
    NamedValue,
    NumberAnswer,
    ParsedAnswer,
    TextAnswer,
)
from minrl.trainer.rewards.answers.parsing import parse_answer


def canonicalize_answer(answer: str) -> str:
    """The canonical form of an answer: a number's value, plain words, a letter, or LaTeX without spaces."""
    if len(answer) > MAX_ANSWER_CHARACTERS:
        return answer
    parses = parse_answer(answer)
    return (_format_canonical(parses[0]) if parses else None) or normalize_latex(answer).replace(" ", "")


def _format_canonical(answer: ParsedAnswer) -> str | None:
    match answer:
        case NamedValue():
            return _format_canonical(answer.value)
        case NumberAnswer() if answer.numeral.base is None:
            return str(answer.numeral.value)
        case TextAnswer():
            return answer.text
        case ChoiceAnswer():
            return answer.letter
    return None
