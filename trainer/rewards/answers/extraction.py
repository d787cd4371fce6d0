"""Extracts the answer from a response, by the rule that the prompt asks for. Pure; linear in the text's length."""

import re

from minrl.trainer.models.thinking import split_at_thinking
from minrl.trainer.rewards.answers import ExtractionRule
from minrl.trainer.rewards.answers.boxed import PLACEHOLDER, extract_last_boxed
from minrl.trainer.rewards.answers.last_number import extract_last_number

OPENING_TAG, CLOSING_TAG = "<answer>", "</answer>"
_PLACEHOLDER_TAG = re.compile(f"{OPENING_TAG}{PLACEHOLDER}{CLOSING_TAG}")
# How a response continues if the model does not stop: with the next question of an exercise, or the next chat turn.
_LINE_START = r"\n[ \t]{0,9}(?:#+ *|\*\*)?"
_NEXT_QUESTION = re.compile(_LINE_START + r"(?:(?:Question|Problem|Exercise|Human|User|Q)(?:\*\*)? ?:|<\|im_start\|>)")
# A heading with a number may also be a step of the solution. So it counts only after a box, and not after any number.
_NEXT_AFTER_BOX = re.compile(
    rf"{_NEXT_QUESTION.pattern}|{_LINE_START}(?:Question|Problem|Exercise) #?\d{{1,4}}(?:\*\*)? ?:"
)


def extract_answer(response: str, rule: ExtractionRule) -> str | None:
    """The answer, stripped; None if the response has none in this form.

    Only the text after the thinking counts, so a response that never closes its thinking has no answer. If the model
    answers and continues with another question of its own, the text from there on does not count.
    """
    earlier, last = split_at_thinking(response)
    heading = _NEXT_AFTER_BOX if rule is ExtractionRule.last_box else _NEXT_QUESTION
    for text in (*earlier, last or ""):
        next_question = heading.search(text) if not heading.match(f"\n{text.lstrip()}") else None
        if (
            next_question
            and rule is not ExtractionRule.whole
            and (answer := _extract_by_rule(text[: next_question.start()], rule))
        ):
            return answer
    return None if last is None else _extract_by_rule(last, rule)


def _extract_by_rule(response: str, rule: ExtractionRule) -> str | None:
    match rule:
        case ExtractionRule.last_box:
            return extract_last_boxed(response)
        case ExtractionRule.last_number:
            return extract_last_number(response)
        case ExtractionRule.last_tag:
            return _extract_last_tagged(response)
        case ExtractionRule.last_line:
            return response.strip().rpartition("\n")[2].strip() or None
        case ExtractionRule.whole:
            return response.strip() or None


def format_as_response(answer: str, rule: ExtractionRule) -> str:
    """A response that contains only `answer`, in this form."""
    match rule:
        case ExtractionRule.last_box:
            return f"\\boxed{{{answer}}}"
        case ExtractionRule.last_tag:
            return f"{OPENING_TAG}{answer}{CLOSING_TAG}"
        case _:
            return answer


def _extract_last_tagged(text: str) -> str | None:
    """The text in the last tag, which may have several lines. As with boxes, the last tag must be closed."""
    _, opens, rest = _PLACEHOLDER_TAG.sub("", text).rpartition(OPENING_TAG)
    answer, closes, _ = rest.partition(CLOSING_TAG)
    return (answer.strip() or None) if opens and closes else None
