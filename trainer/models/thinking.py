"""Separates what a model thinks from what it answers. Pure; linear in the text's length.

If a prompt ends with an opening tag, put that tag before the response: ``problem.thinking_tag + response``.
"""

import re
from typing import NamedTuple

# Each opening tag with the tag after which the answer begins.
THINKING_TAGS = {
    "<think>": "</think>",  # Qwen3, DeepSeek-R1, SmolLM3, Olmo 3 Think, GLM, Nemotron
    "<thinking>": "</thinking>",
    "[THINK]": "[/THINK]",  # Magistral
    "<|channel|>analysis": "<|channel|>final<|message|>",  # gpt-oss
    "<|channel|>commentary": "<|channel|>final<|message|>",
    "<|channel>thought": "<channel|>",  # Gemma 4
}
_TAG = re.compile("|".join(map(re.escape, {**THINKING_TAGS, **dict.fromkeys(THINKING_TAGS.values())})))
_OPEN_AT_END = re.compile(rf"({'|'.join(map(re.escape, THINKING_TAGS))})(?:<\|message\|>)?\s*\Z")


class VisibleText(NamedTuple):
    """A response without its thinking.

    `earlier` are the texts before each thinking part. `last` is the text after all of them; None if one stays open.
    """

    earlier: list[str]
    last: str | None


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


def close_open_thinking(tag: str, response: str) -> str:
    """Puts the closing tag before `response`, if the prompt ends with `tag` and the response never closes it."""
    return f"{THINKING_TAGS[tag]}\n\n{response}" if tag and text_after_thinking(tag + response) is None else response


def has_thinking_tag(text: str) -> bool:
    return _TAG.search(text) is not None


def find_trailing_thinking_tag(prompt: str) -> str:
    """The opening tag with which a prompt ends, so that the response starts as thinking; empty if there is none."""
    match = _OPEN_AT_END.search(prompt)
    return match[1] if match else ""
