"""Parses a response into a message, with thinking, content and calls. transformers does it, by a response template.

Few tokenizers bring one. The templates here are for the tool calls of the others.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from minrl.config.chat_template import RESPONSE_TEMPLATE_KEY
from minrl.core.errors import ConfigError

if TYPE_CHECKING:
    from transformers import PreTrainedTokenizerBase

ResponseTemplate = Mapping[str, Any]
Message = dict[str, Any]
_NAMED_CALL = {"name": "{name}", "arguments": "{content}"}
_JSON_VALUE = r'"(?:\\.|[^"\\])*"|(?:"(?:\\.|[^"\\])*"|[^"])+?(?=,\s*\w+=|\s*\Z)'


def _make_template(calls: Mapping[str, Any], **others: Mapping[str, Any]) -> ResponseTemplate:
    content = {"repeats": True, "join": "\n"}  # or a text after a call would replace the one before it
    usual = {"reasoning_content": {"open": "<think>", "close_pattern": r"</think>\s*"}, "content": content}
    fields = {**(others or usual), "tool_calls": {**calls, "repeats": True}}
    return {"defaults": {"role": "assistant"}, "start_anchor": "assistant", "fields": fields}


JSON_IN_TAGS = _make_template({"open": "<tool_call>", "close": "</tool_call>", "content": "json"})  # Qwen2.5, Qwen3
XML_IN_TAGS = _make_template(  # Qwen3-Coder, Qwen3.5, Nemotron
    {
        "open_pattern": r"<tool_call>\s*(?:<function=(?P<name>[^>\n]+)>)?",
        "close_pattern": r"(?:</function>\s*)?</tool_call>",
        "content": "xml-inline",
        "content_args": {"tag_pattern": r"<parameter=(?P<key>[^>\n]+)>\n?(?P<value>.*?)\n?</parameter>"},
        "transform": _NAMED_CALL,
    }
)
JSON_ALONE = _make_template(  # Llama 3
    {
        "open_pattern": r'\A\s*(?:<\|python_tag\|>)?(?=\{\s*"(?:name|type)")',
        "close_pattern": r"<\|eo[tm]_id\|>|\Z",
        "content": "json",
    }
)
CALLS_IN_LINES = _make_template(  # OLMo 3: name(key=JSON, ...), one in each line
    {
        "open_pattern": r"(?:<function_calls>\s*|(?<=<function_calls>.*\))\n)(?P<name>[\w.-]+)\(",
        "close_pattern": r"\)(?:\s*</function_calls>|(?=\n[\w.-]+\())",
        "content": "xml-inline",
        "content_args": {"tag_pattern": rf"(?P<key>\w+)=(?P<value>{_JSON_VALUE})", "value_parser": {"name": "json"}},
        "transform": _NAMED_CALL,
    }
)
CHANNELS = _make_template(  # gpt-oss names the tool before or after the channel
    {
        "open_pattern": r"(?:<\|channel\|>\w+ )?to=functions\.(?P<name>[\w-]+).{0,64}?<\|message\|>",
        "close_pattern": r"<\|call\|>|<\|end\|>|\Z",
        "content": "json",
        "transform": _NAMED_CALL,
    },
    thinking={"open": "<|channel|>analysis<|message|>", "close": "<|end|>"},
    content={"open": "<|channel|>final<|message|>", "close": ["<|return|>", "<|end|>"]},
)
KNOWN_TEMPLATES = (JSON_IN_TAGS, XML_IN_TAGS, JSON_ALONE, CALLS_IN_LINES, CHANNELS)


def set_response_template(tokenizer: PreTrainedTokenizerBase, text: str) -> None:
    """Replaces the tokenizer's template by one in JSON. Raises `ConfigError` if transformers rejects it."""
    template = json.loads(text)
    try:
        tokenizer.get_response_parser(template, prefix="")
    except ValueError as error:
        raise ConfigError(f"{RESPONSE_TEMPLATE_KEY} is invalid: {error}") from error
    tokenizer.response_template = template


def parse_message(
    tokenizer: PreTrainedTokenizerBase,
    response: str | Sequence[int],
    prompt: str | Sequence[int],
    template: ResponseTemplate | None = None,
) -> Message | None:
    """By `template`, or else the tokenizer's. None without any, and if the response does not fit it."""
    template = template or getattr(tokenizer, "response_template", None)
    if template is None or not response:
        return None
    text, prefix = (each if isinstance(each, str) else list(each) for each in (response, prompt))
    try:
        message: Message = tokenizer.parse_response(text, dict(template), prefix=prefix)
    except ValueError, AttributeError, LookupError, TypeError, RecursionError:  # also valid JSON of another shape
        return None
    content = message.get("content") or ""
    return message | {
        "content": content.removesuffix(tokenizer.eos_token or "") if isinstance(content, str) else content
    }
