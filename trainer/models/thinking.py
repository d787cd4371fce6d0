"""Separates what a model thinks from what it answers. Pure; linear in the text's length.

If a prompt ends with an opening tag, put that tag before the response: ``problem.thinking_tag + response``.
"""

from __future__ import annotations

import re
from typing import NamedTuple

# Each opening tag with the tag after which the answer begins.
TAGS = {
    "<think>": "</think>",  # Qwen3, DeepSeek-R1, SmolLM3, Olmo 3 Think, GLM, Nemotron
    "<thinking>": "</thinking>",
    "[THINK]": "[/THINK]",  # Magistral
    "<|channel|>analysis": "<|channel|>final<|message|>",  # gpt-oss
    "<|channel|>commentary": "<|channel|>final<|message|>",
    "<|channel>thought": "<channel|>",  # Gemma 4
}
_TAG = re.compile("|".join(map(re.escape, {**TAGS, **dict.fromkeys(TAGS.values())})))
_OPEN_AT_END = re.compile(rf"({'|'.join(map(re.escape, TAGS))})(?:<\|message\|>)?\s*\Z")


class Spoken(NamedTuple):
    """A response without its thinking.

    `earlier` are the texts before each thinking part. `last` is the text after all of them; None if one stays open.
    """

    earlier: list[str]
    last: str | None


def without_thinking(response: str) -> Spoken:
    """The texts around the thinking parts. A closing tag alone also ends one: all text before it was thinking.

    >>> without_thinking("<think>Perhaps 1.</think>7")
    Spoken(earlier=[''], last='7')
    """
    earlier, start, awaited = list[str](), 0, None
    for found in _TAG.finditer(response):
        tag = found[0]
        if tag in TAGS and awaited is None:
            earlier.append(response[start : found.start()])
            awaited = TAGS[tag]
        elif tag not in TAGS and awaited in (None, tag):
            start, awaited = found.end(), None
    return Spoken(earlier, None if awaited else response[start:])


def after_thinking(response: str) -> str | None:
    """The text after the last thinking part, or all if there is none. None if a thinking part is never closed."""
    return without_thinking(response).last


def closed(tag: str, response: str) -> str:
    """The response to a prompt that ends with `tag`, after the closing tag if it would otherwise be all thinking."""
    return f"{TAGS[tag]}\n\n{response}" if tag and after_thinking(tag + response) is None else response


def has_thinking_tag(text: str) -> bool:
    return _TAG.search(text) is not None


def tag_at_end(prompt: str) -> str:
    """The opening tag with which a prompt ends, so that the response starts as thinking; empty if there is none."""
    found = _OPEN_AT_END.search(prompt)
    return found[1] if found else ""
