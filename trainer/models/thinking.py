"""Separates what a model thinks from what it answers. Pure; linear in the text's length.

Graders read `with_usual_tags(problem, response)`, so they need to know only the tags below.
"""

import re
from typing import NamedTuple

from minrl.core.errors import ConfigError
from minrl.core.rollout import Problem

# Patterns of the start and the end of a model's thinking. Without the first, each response starts in it.
type ThinkingMarks = tuple[tuple[str, str], ...]
OPENING_TAG, CLOSING_TAG = "<think>", "</think>"

# Each opening tag with the tag after which the answer begins. Many templates that use them show them nowhere.
THINKING_TAGS = {
    OPENING_TAG: CLOSING_TAG,  # Qwen3, DeepSeek-R1, SmolLM3, Olmo 3 Think, GLM, Nemotron
    "<thinking>": "</thinking>",
    "[THINK]": "[/THINK]",  # Magistral
    "<|channel|>analysis": "<|channel|>final<|message|>",  # gpt-oss
    "<|channel|>commentary": "<|channel|>final<|message|>",
    "<|channel>thought": "<channel|>",  # Gemma 4
    "<|inner_prefix|>": "<|inner_suffix|>",  # Apertus
    "◁think▷": "◁/think▷",  # Kimi-VL
}
_TAG = re.compile("|".join(map(re.escape, {**THINKING_TAGS, **dict.fromkeys(THINKING_TAGS.values())})))
_OPEN_AT_END = re.compile(rf"({'|'.join(map(re.escape, THINKING_TAGS))})(?:<\|message\|>)?\s*\Z")
_AFTER_ROLE = re.compile(r"\bassistant\b[\s:|>\]]*([<\[◁][^\n]*\s*[^\n]*)\Z", re.IGNORECASE)
QUESTION_END_CHARS = 16


class VisibleText(NamedTuple):
    """A response without its thinking.

    `earlier` are the texts before each thinking part. `last` is the text after all of them; None if one stays open.
    """

    earlier: list[str]
    last: str | None


def with_usual_tags(problem: Problem, response: str) -> str:
    """The response after the tag with which its prompt ends, and with `<think>` for the model's own marks."""
    text = problem.thinking_tag + response
    for opening, closing in problem.thinking_marks:
        text = _replace_marks(text, opening or re.escape(OPENING_TAG), closing)
    return text


def _replace_marks(text: str, opening: str, closing: str) -> str:
    """A closing mark counts only after an opening one, because some also end the answer."""
    patterns = re.compile(opening, re.DOTALL), re.compile(closing, re.DOTALL)
    parts, start, is_open = [], 0, False
    while (mark := patterns[is_open].search(text, start)) and mark[0]:
        parts += [text[start : mark.start()], CLOSING_TAG if is_open else OPENING_TAG]
        start, is_open = mark.end(), not is_open
    return "".join([*parts, text[start:]])


def split_at_thinking(response: str) -> VisibleText:
    """The texts around the thinking parts. A closing tag alone also ends one: all text before it was thinking.

    >>> split_at_thinking("<think>Perhaps 1.</think>7")
    VisibleText(earlier=[''], last='7')
    """
    earlier: list[str] = []
    start = 0
    closing_tag = None
    for match in _TAG.finditer(response):
        tag = match[0]
        if tag in THINKING_TAGS and closing_tag is None:
            earlier.append(response[start : match.start()])
            closing_tag = THINKING_TAGS[tag]
        elif tag not in THINKING_TAGS and closing_tag in (None, tag):
            start, closing_tag = match.end(), None
    return VisibleText(earlier, None if closing_tag else response[start:])


def text_after_thinking(response: str) -> str | None:
    """The text after the last thinking part, or all if there is none. None if a thinking part is never closed."""
    return split_at_thinking(response).last


def close_open_thinking(problem: Problem, response: str) -> str:
    """Puts the closing tag before `response`, if the prompt opens the thinking and the response never closes it."""
    tag = problem.thinking_tag
    if not tag or text_after_thinking(with_usual_tags(problem, response)) is not None:
        return response
    if tag not in THINKING_TAGS:
        raise ConfigError(f"the prompt ends with {tag!r}, so each example for fine-tuning must close its thinking")
    return f"{THINKING_TAGS[tag]}\n\n{response}"


def has_thinking_tag(text: str) -> bool:
    return _TAG.search(text) is not None


def find_trailing_thinking_tag(prompt: str, marks: ThinkingMarks = (), question: str = "") -> str:
    """The opening tag that a prompt leaves open, so that the response starts as thinking; empty if there is none.

    Words may follow a tag that stands after the `question`, or right after the assistant's name.
    """
    if match := _OPEN_AT_END.search(prompt):
        return match[1]
    header = _find_header(prompt, question)
    for opening, closing in marks:
        if match := re.search(rf"({opening or closing})\s*\Z", prompt, re.DOTALL):
            return match[1] if opening else ""
        if not opening:
            return "" if re.search(closing, header, re.DOTALL) else OPENING_TAG
        if (match := re.search(opening, header, re.DOTALL)) and not re.search(
            closing, header[match.end() :], re.DOTALL
        ):
            return match[0]
    tags = [tag for tag in _TAG.findall(header) if tag in THINKING_TAGS]
    return tags[-1] if tags and text_after_thinking(header) is None else ""


def _find_header(prompt: str, question: str) -> str:
    """The end of a prompt that is not the user's text."""
    if match := _AFTER_ROLE.search(prompt):
        return match[1]
    end = question.strip()[-QUESTION_END_CHARS:]
    return prompt.rpartition(end)[2] if end and end in prompt else ""
