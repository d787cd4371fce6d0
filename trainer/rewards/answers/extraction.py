"""Extracts the answer from a response, by the rule that the prompt asks for. Pure; linear in the text's length."""

from __future__ import annotations

import re

from minrl.trainer.models.thinking import split_at_thinking
from minrl.trainer.rewards.answers import Take
from minrl.trainer.rewards.answers.boxed import PLACEHOLDER, last_boxed
from minrl.trainer.rewards.answers.last_number import last_number

OPENS, CLOSES = "<answer>", "</answer>"
_MENTION = re.compile(f"{OPENS}{PLACEHOLDER}{CLOSES}")
# How a response continues if the model does not stop: with the next question of an exercise, or the next chat turn.
_LINE_START = r"\n[ \t]{0,9}(?:#+ *|\*\*)?"
_NEXT = re.compile(_LINE_START + r"(?:(?:Question|Problem|Exercise|Human|User|Q)(?:\*\*)? ?:|<\|im_start\|>)")
# A heading with a number may also be a step of the solution. So it counts only after a box, and not after any number.
_NEXT_AFTER_BOX = re.compile(rf"{_NEXT.pattern}|{_LINE_START}(?:Question|Problem|Exercise) #?\d{{1,4}}(?:\*\*)? ?:")


def taken(response: str, rule: Take) -> str | None:
    """The answer, stripped; None if the response has none in this form.

    Only the text after the thinking counts, so a response that never closes its thinking has no answer. If the model
    answers and continues with another question of its own, the text from there on does not count.
    """
    earlier, last = split_at_thinking(response)
    heading = _NEXT_AFTER_BOX if rule is Take.last_box else _NEXT
    for text in (*earlier, last or ""):
        next_question = heading.search(text) if not heading.match(f"\n{text.lstrip()}") else None
        if next_question and rule is not Take.whole and (answer := _taken(text[: next_question.start()], rule)):
            return answer
    return None if last is None else _taken(last, rule)


def _taken(response: str, rule: Take) -> str | None:
    match rule:
        case Take.last_box:
            return last_boxed(response)
        case Take.last_number:
            return last_number(response)
        case Take.last_tag:
            return _last_tagged(response)
        case Take.last_line:
            return response.strip().rpartition("\n")[2].strip() or None
        case Take.whole:
            return response.strip() or None


def given(answer: str, rule: Take) -> str:
    """A response that contains only `answer`, in this form."""
    match rule:
        case Take.last_box:
            return f"\\boxed{{{answer}}}"
        case Take.last_tag:
            return f"{OPENS}{answer}{CLOSES}"
        case _:
            return answer


def _last_tagged(text: str) -> str | None:
    """The text in the last tag, which may have several lines. As with boxes, the last tag must be closed."""
    _, opens, rest = _MENTION.sub("", text).rpartition(OPENS)
    answer, closes, _ = rest.partition(CLOSES)
    return (answer.strip() or None) if opens and closes else None
