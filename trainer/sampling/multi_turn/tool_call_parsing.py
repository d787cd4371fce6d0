"""Reads tool calls from what the model wrote, and checks their arguments.

In a chat, a response template parses the text. Plain text has another form: ``[add(12, 7)]``.
Any text gives a result here. What cannot be run becomes a malformed call, whose result says why.
"""

from __future__ import annotations

import ast
import json
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any

from jsonschema import Draft202012Validator
from jsonschema.exceptions import best_match

from minrl.core.rollout import CallError, ToolCall
from minrl.trainer.custom_code.return_values import truncate_for_message
from minrl.trainer.custom_code.tools import ToolSchema
from minrl.trainer.models.response_templates import Message, ResponseTemplate
from minrl.trainer.models.thinking import text_after_thinking

_PLAIN_CALL = re.compile(r"(?<!\\)\[(\w+)\(")  # not LaTeX's \[f(x)


def make_malformed_call(reason: str, name: str = "") -> ToolCall:
    return ToolCall(name, result=f"Error: {reason}", error=CallError.malformed)


def list_calls(message: Message | None) -> list[tuple[Any, Any]] | None:
    """The name and the arguments of each call in a message of a chat. None if one cannot be read."""
    if message is None:
        return None
    try:
        calls = [call.get("function", call) for call in message.get("tool_calls") or ()]
        return [(call["name"], call.get("arguments", call.get("parameters", {}))) for call in calls]
    except AttributeError, LookupError, TypeError:  # valid JSON of another shape
        return None


class ToolCallParser:
    """Parses tool calls, and validates them against the tools' schemas."""

    def __init__(self, schemas: Sequence[ToolSchema]) -> None:
        self._parameters = {schema["function"]["name"]: schema["function"]["parameters"] for schema in schemas}
        self._validators = {name: Draft202012Validator(schema) for name, schema in self._parameters.items()}

    def validate_chat_calls(self, message: Message | None, template: ResponseTemplate) -> list[ToolCall]:
        is_xml = template.get("fields", {}).get("tool_calls", {}).get("content") == "xml-inline"
        if (calls := list_calls(message)) is None:
            return [make_malformed_call("the call cannot be read. It needs the name of a tool and its arguments")]
        return [self._validate_call(name, arguments, is_xml) for name, arguments in calls]

    def parse_plain_text(self, text: str) -> list[ToolCall]:
        """Parses the tool call at the end of a plain-text turn, which has at most one."""
        visible = (text_after_thinking(text) or "").rstrip()
        starts = list(_PLAIN_CALL.finditer(visible))
        known = [start for start in starts if start[1] in self._parameters]
        if not known and not (starts and visible.endswith(")]")):
            return []
        start = (known or starts)[0]
        try:
            positional, keywords = _parse_literal_arguments(visible[start.start() :])
        except SyntaxError, ValueError, TypeError, RecursionError, MemoryError:
            return [make_malformed_call("the call cannot be read")]
        names = list(self._parameters.get(start[1], {}).get("properties", ()))
        arguments = dict(zip(names, positional, strict=False)) | keywords
        if known and len(arguments) < len(positional) + len(keywords):
            return [make_malformed_call("too many arguments", start[1])]
        return [self._validate_call(start[1], arguments)]

    def _validate_call(self, name: Any, arguments: Any, is_xml: bool = False) -> ToolCall:
        if not isinstance(name, str) or name not in self._parameters:
            return make_malformed_call(
                f"unknown tool {truncate_for_message(str(name))}. The tools are {', '.join(self._parameters)}"
            )
        properties = self._parameters[name].get("properties", {})
        arguments = _coerce_to_schema_type(arguments, {"type": "object"})
        if not isinstance(arguments, dict):
            return make_malformed_call("the arguments must be an object", name)
        for key in arguments:
            if key not in properties:
                return make_malformed_call(f"unknown argument {truncate_for_message(str(key))}", name)
        values = {key: _coerce_to_schema_type(value, properties[key], is_xml) for key, value in arguments.items()}
        validator = self._validators[name]
        # transformers marks optional values with "nullable", which JSON Schema does not know.
        errors = [
            error
            for error in validator.iter_errors(values)
            if error.instance is not None or "nullable" not in error.schema
        ]
        if (error := best_match(errors)) is not None:
            location = f"{error.path[0]}: " if error.path else ""
            return make_malformed_call(location + truncate_for_message(error.message), name)
        return ToolCall(name, values)


def _parse_literal_arguments(text: str) -> tuple[list[Any], dict[str, Any]]:
    """The positional and keyword arguments of a call such as ``[add(12, b=7)]``. Nothing is run."""
    match ast.parse(text, mode="eval").body:
        case ast.List(elts=[ast.Call(func=ast.Name(), args=positional, keywords=keywords)]):
            values = [ast.literal_eval(node) for node in positional]
            return values, {str(node.arg): ast.literal_eval(node.value) for node in keywords}
    raise ValueError("not a single call")


def _coerce_to_schema_type(value: Any, schema: Mapping[str, Any], is_xml: bool = False) -> Any:
    """The value in the type that the schema asks for, if possible. In XML, all values are text."""
    types = schema.get("type") or [option.get("type") for option in schema.get("anyOf", ())]
    if isinstance(types, str):
        types = [types]
    if is_xml and value in ("null", "None") and (schema.get("nullable") or "null" in types):
        return None
    if isinstance(value, str) and types and "string" not in types:
        with suppress(ValueError, RecursionError):
            value = json.loads({"True": "true", "False": "false", "None": "null"}.get(value, value))
    if isinstance(value, float) and value.is_integer() and "integer" in types and "number" not in types:
        return int(value)
    return value
