"""Finds the marks around a model's thinking: in its response template, or else in its chat template and its tokens."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from functools import lru_cache
from os.path import commonprefix
from typing import TYPE_CHECKING, Any

from minrl.config.chat_template import RESPONSE_TEMPLATE_KEY
from minrl.core.errors import ConfigError
from minrl.trainer.models.thinking import ThinkingMarks, has_thinking_tag, text_after_thinking

if TYPE_CHECKING:
    from transformers import PreTrainedTokenizerBase

THINKING_FIELDS = ("reasoning_content", "thinking", "reasoning", "thought")  # of a message
QUESTION, THOUGHT, ANSWER = "MarkOfQuestion", "MarkOfThought", "MarkOfAnswer"
MAX_HEADER_CHARS = 64  # between the end of the thinking and the start of the answer
_THINKING_NAME = r"[^\s<>\[\]◁▷/'\"]*(?:think|thought|reason)[^\s<>\[\]◁▷'\"]*"
_CLOSING_TAG = re.compile(rf"([<\[◁]\|?)/({_THINKING_NAME}[>\]▷])", re.IGNORECASE)
_TRAILING_OPENING_TAG = re.compile(rf"[<\[◁]{_THINKING_NAME}[>\]▷](?=\s*\Z)", re.IGNORECASE)
_START_TAG = re.compile(rf"(<\|?(?:start|begin)_({_THINKING_NAME}>))", re.IGNORECASE)
_LAST_TAG = re.compile(r"[<\[◁][^<\[◁]*\Z")


def find_thinking_marks(tokenizer: PreTrainedTokenizerBase) -> ThinkingMarks:
    """Empty if the model has no thinking, or only in the usual tags. Raises `ConfigError` if it has no clear end."""
    template = getattr(tokenizer, "response_template", None) or {}
    fields = template.get("fields", {})
    content, model = fields.get("content", {}), tokenizer.name_or_path or "the model"
    if names := [name for name in fields if _is_thinking_field(name, "content" in fields)]:
        return tuple(marks for name in names for marks in _read_marks(fields[name], content, model))
    return _learn_marks(tokenizer, repr(tokenizer.chat_template))


def _is_thinking_field(name: str, has_content: bool) -> bool:
    """Next to the answer in `content`, any text is thinking. Otherwise its name must say so."""
    return name not in ("content", "role", "tool_calls") and (has_content or bool(re.fullmatch(_THINKING_NAME, name)))


def _read_marks(thinking: Mapping[str, Any], content: Mapping[str, Any], model: str) -> ThinkingMarks:
    opening, closing, answer = (
        _get_pattern(thinking, "open"),
        _get_pattern(thinking, "close"),
        _get_pattern(content, "open"),
    )
    if answer:
        closing = f"(?:{closing})(?:.{{0,{MAX_HEADER_CHARS}}}?(?:{answer}))?|{answer}" if closing else answer
    if not closing:
        raise _make_unknown_end_error(model)
    marks = "" if opening.startswith("(?=") else opening, closing  # a lookahead is no mark
    try:
        for pattern in marks:
            re.compile(pattern)
    except re.PatternError as error:
        raise ConfigError(
            f"Python's re cannot read the marks of thinking in the response template of {model} ({error}): "
            f"give a simpler one with {RESPONSE_TEMPLATE_KEY}=FILE"
        ) from error
    return (marks,)


def _get_pattern(field: Mapping[str, Any], side: str) -> str:
    literals = field.get(side) or ()
    return field.get(f"{side}_pattern") or "|".join(map(_escape, [literals] if isinstance(literals, str) else literals))


def _escape(mark: str) -> str:
    """Models are not exact in the spaces around their marks."""
    return r"\s*".join(map(re.escape, mark.split())) or re.escape(mark)


@lru_cache(maxsize=8)
def _learn_marks(tokenizer: PreTrainedTokenizerBase, template: str) -> ThinkingMarks:
    """template: only for the key of the cache."""
    from minrl.trainer.models.eos_tokens import decode_response  # here, because it brings transformers

    model = tokenizer.name_or_path or "the model"
    prompt = _render(tokenizer)
    whole = _render(tokenizer, {"role": "assistant", "content": ANSWER, **dict.fromkeys(THINKING_FIELDS, THOUGHT)})
    before, thought, rest = whole.partition(THOUGHT)
    if not thought or ANSWER not in rest:
        marks = tuple(_pair_named_tags(template + " ".join(map(str, tokenizer.added_tokens_decoder.values()))))
        tag = _TRAILING_OPENING_TAG.search(prompt)
        if tag and not has_thinking_tag(tag[0]) and _escape(tag[0]) not in dict(marks):
            raise _make_unknown_end_error(model)
        return marks

    def as_response(text: str) -> str:
        return decode_response(tokenizer, tokenizer.encode(text, add_special_tokens=False), ends=())

    opening, closing = _find_opening(prompt, before), as_response(rest.partition(ANSWER)[0])
    if text_after_thinking(before + THOUGHT) is None and text_after_thinking(before + closing + ANSWER):
        return ()
    if not closing.strip() or (opening and opening in closing and opening != closing.strip()):
        raise _make_unknown_end_error(model)
    return ((_escape(as_response(opening)), _escape(closing)),)


def _render(tokenizer: PreTrainedTokenizerBase, *answer: Mapping[str, str]) -> str:
    """What the chat template writes after a question, with thinking turned on; empty if it cannot."""
    from jinja2 import TemplateError

    messages = [{"role": "user", "content": QUESTION}, *answer]
    options = {"add_generation_prompt": not answer, "enable_thinking": True, "thinking": True}
    try:
        return str(tokenizer.apply_chat_template(messages, tokenize=False, **options)).rpartition(QUESTION)[2]
    except TemplateError, TypeError, ValueError:  # there is no template, or it needs other arguments
        return ""


def _find_opening(prompt: str, before_thought: str) -> str:
    """What the model writes between the prompt and its thought. If that is nothing, the prompt's last tag."""
    shared = len(commonprefix([prompt, before_thought]))  # noqa: RUF071
    tag = _LAST_TAG.search(before_thought[:shared])
    is_inside_tag = tag is not None and not re.search(r"[>\]▷]", tag[0])
    if tag is not None and (is_inside_tag or not before_thought[shared:].strip()):
        shared = tag.start()
    return before_thought[shared:].strip()


def _pair_named_tags(text: str) -> Iterator[tuple[str, str]]:
    """Tags such as ``</seed:think>`` or ``<|END_THINKING|>``, each after the one that it closes."""
    for bracket, name in dict.fromkeys(_CLOSING_TAG.findall(text)):
        if not has_thinking_tag(bracket + name):
            yield _escape(bracket + name), _escape(f"{bracket}/{name}")
    for opening, name in dict.fromkeys(_START_TAG.findall(text)):
        if closing := re.search(rf"<\|?end_{re.escape(name)}", text, re.IGNORECASE):
            yield _escape(opening), _escape(closing[0])


def _make_unknown_end_error(model: str) -> ConfigError:
    return ConfigError(
        f"{model} thinks before it answers, and minrl cannot find where its thinking ends, so a guess in it would be "
        f"rewarded: give its response template with {RESPONSE_TEMPLATE_KEY}=FILE (docs/reference/models.md)"
    )
