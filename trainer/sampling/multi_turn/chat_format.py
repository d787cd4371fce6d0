"""The tokens between two turns of the model, and the form in which it calls tools.

Sampled tokens are never decoded and encoded again, which could change them. Instead, the chat template renders the
conversation with a mark in place of the model's message. What follows that message is encoded and appended. So the
separators are the template's own, but earlier turns stay as they were sampled, even if the template would rewrite them.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from os.path import commonprefix
from typing import TYPE_CHECKING, Any

from minrl.config.chat_template import RESPONSE_TEMPLATE_KEY
from minrl.core.errors import ConfigError
from minrl.core.rollout import PlayedTurn, Problem, ToolCall
from minrl.trainer.custom_code.tools import ToolSchema
from minrl.trainer.models.config_files import TURN_END_TOKENS
from minrl.trainer.models.eos_tokens import find_template_end_token
from minrl.trainer.models.prompts import has_chat_template, render_chat, template_supports_tools
from minrl.trainer.models.response_templates import JSON_IN_TAGS, KNOWN_TEMPLATES, ResponseTemplate, parse_message
from minrl.trainer.sampling.multi_turn.tool_call_parsing import ToolCallParser, list_calls, make_malformed_call

if TYPE_CHECKING:
    from transformers import PreTrainedTokenizerBase

TURN_MARK = "MarkOfTheModelsTurn"
BREAK = "\ue000"  # a private character. Inside the text of a special token, it keeps that text from becoming the token
# Any of these can stand for another.
CLOSING_TOKENS = TURN_END_TOKENS | {"<|eom_id|>", "<|end|>", "<|return|>", "<|call|>", "<turn|>"}
EXAMPLE_PROBLEM = Problem("example", "A question", "", "", "")
EXAMPLE_REPLY = "A reply"
_INCOMPLETE_TAG = re.compile(r"<[^<>\s]*\Z")
Message = Mapping[str, Any]


class ChatFormat:
    """Parses a model's tool calls, and encodes what it reads between its turns.

    Args:
        tokenizer: Must already have the `schemas` (`set_tool_schemas`).
        eos_ids: The tokens that end a turn.
        schemas: The JSON schemas of the task's tools.
        response_template: The task's template, which replaces the tokenizer's.
    """

    def __init__(
        self,
        tokenizer: PreTrainedTokenizerBase,
        eos_ids: Sequence[int],
        schemas: Sequence[ToolSchema],
        response_template: ResponseTemplate | None = None,
    ) -> None:
        self._tokenizer = tokenizer
        self._schemas = schemas
        self._reader = ToolCallParser(schemas)
        self._task_template = response_template
        self._model = tokenizer.name_or_path or "the model"
        self._turn_end_pattern = _compile_alternatives(
            {self._decode([token]) for token in (*eos_ids, *find_template_end_token(tokenizer))} | CLOSING_TOKENS
        )
        self._special_token_pattern = _compile_alternatives(
            {token.content for token in tokenizer.added_tokens_decoder.values() if token.special}
        )

    def is_chat(self, problem: Problem) -> bool:
        return problem.chat is not False and has_chat_template(self._tokenizer)

    # --- calls --------------------------------------------------------------------------------------------------------

    def add_tool_calls(self, turn: PlayedTurn, problem: Problem, text: str, tokens: Sequence[int]) -> PlayedTurn:
        """Adds the calls in this text or these tokens of the turn. problem: has the turn's `thinking_tag`."""
        if not self._schemas:
            return turn
        if not self.is_chat(problem):
            return replace(turn, calls=tuple(self._reader.parse_plain_text(problem.thinking_tag + text)))
        template = self._response_template
        message = parse_message(self._tokenizer, problem.thinking_tag + self._decode(tokens), "", template)
        calls = self._reader.validate_chat_calls(message, template)
        if len(calls) > 1 and not self._supports_parallel_calls:
            calls = [make_malformed_call("call one tool at a time")]
        if message is not None and isinstance(message["content"], str):
            message["content"] = self._turn_end_pattern.sub("", message["content"]).strip()
        return replace(turn, calls=tuple(calls), message=turn.message or message)

    @cached_property
    def _response_template(self) -> ResponseTemplate:
        """The template for parsing tool calls: the task's, the tokenizer's, or else a known one.

        A known template fits if it parses a call as the chat template writes it.
        """
        if declared := self._task_template or getattr(self._tokenizer, "response_template", None):
            return dict(declared)
        if not template_supports_tools(self._tokenizer):
            return JSON_IN_TAGS
        name = self._schemas[0]["function"]["name"]
        text = self._render(
            [*EXAMPLE_PROBLEM.messages, *self._build_turn_messages(PlayedTurn("", (ToolCall(name, result="1"),)))]
        )
        prompt = self._render(EXAMPLE_PROBLEM.messages)
        end = self._turn_end_pattern.search(text, text.find(TURN_MARK))
        shared = commonprefix([prompt.removesuffix("<think>\n"), text])  # noqa: RUF071
        shared = _INCOMPLETE_TAG.sub("", shared)  # the prompt's <think> and the call's <tool_call> begin alike
        call_text = text[len(shared) : end.end() if end else None]
        for template in KNOWN_TEMPLATES:
            if list_calls(parse_message(self._tokenizer, call_text, "", template)) == [(name, {"text": TURN_MARK})]:
                return template
        raise ConfigError(
            f"the form in which {self._model} calls tools is unknown: give its response template with "
            f"{RESPONSE_TEMPLATE_KEY}=FILE (docs/reference/turns.md)"
        )

    @cached_property
    def _supports_parallel_calls(self) -> bool:
        call = ToolCall(self._schemas[0]["function"]["name"], result="1")
        try:
            self._render([*EXAMPLE_PROBLEM.messages, *self._build_turn_messages(PlayedTurn("", (call, call)))])
        except ConfigError:
            return False
        return True

    # --- tokens between turns -----------------------------------------------------------------------------------------

    def encode_between_turns(self, problem: Problem, turn: PlayedTurn, end: int | None) -> tuple[int, ...]:
        """What the model reads after this turn, up to the start of its next one.

        end: the token with which it has ended the turn; None after a stop string. A reply then continues the model's
        message, but the results of a chat's tool calls always come as the template writes them.
        """
        sampled = "" if end is None else self._decode([end])
        if self.is_chat(problem) and (end is not None or turn.calls):
            return self._encode_after_token(sampled, self._render_after_turn(problem, turn, sampled))
        text = "".join(f"[{call.result}]" for call in turn.calls) if turn.calls else turn.reply
        return self._encode_after_token(sampled, self._escape_special_tokens(text))

    def _render_after_turn(self, problem: Problem, turn: PlayedTurn, sampled: str) -> str:
        """The template's text after the model's message, without a closing token that the model has `sampled`."""
        _, mark, rest = self._render([*problem.messages, *self._build_turn_messages(turn)]).rpartition(TURN_MARK)
        closing = self._turn_end_pattern.search(rest)
        is_closed = closing is not None and self._closes_turns
        if not mark or (not is_closed and turn.calls and template_supports_tools(self._tokenizer)):
            raise ConfigError(f"the chat template of {self._model} has no end for the model's turn: use another model")
        if closing is None or not is_closed:
            return rest
        if closing[0] == sampled or {closing[0], sampled} <= CLOSING_TOKENS:
            return rest[closing.end() :]
        return rest[closing.start() :]

    @cached_property
    def _closes_turns(self) -> bool:
        """Whether the template writes an end token between the model's message and the next one."""
        text = self._render(
            [*EXAMPLE_PROBLEM.messages, *self._build_turn_messages(PlayedTurn("", reply=EXAMPLE_REPLY))]
        )
        return self._turn_end_pattern.search(text, text.find(TURN_MARK), text.find(EXAMPLE_REPLY)) is not None

    def _build_turn_messages(self, turn: PlayedTurn) -> list[Message]:
        """The model's message, which ends with `TURN_MARK`, and the messages that answer it."""
        if not turn.calls:
            return [
                {"role": "assistant", "content": TURN_MARK},
                {"role": "user", "content": self._escape_special_tokens(turn.reply)},
            ]
        results = [self._escape_special_tokens(call.result) for call in turn.calls]
        if not template_supports_tools(self._tokenizer):
            content = "\n".join(f"<tool_response>\n{result}\n</tool_response>" for result in results)
            return [{"role": "assistant", "content": TURN_MARK}, {"role": "user", "content": content}]
        calls, answers = [], []
        for index, (call, result) in enumerate(zip(turn.calls, results, strict=True)):
            call_id = f"call{index:05}"  # Mistral's templates need nine characters
            name = call.name or "unknown"
            calls.append(
                {"id": call_id, "type": "function", "function": {"name": name, "arguments": {"text": TURN_MARK}}}
            )
            answers.append({"role": "tool", "tool_call_id": call_id, "name": name, "content": result})
        return [{"role": "assistant", "content": "", "tool_calls": calls}, *answers]

    def _escape_special_tokens(self, content: str | None) -> str:
        """Escapes special tokens in a result or reply, which may repeat what the model wrote.

        Otherwise the text could end a message or begin another.
        """
        text = (content or "").encode(errors="replace").decode()  # JSON can have half of a character
        text = text.replace(TURN_MARK, TURN_MARK[0] + BREAK + TURN_MARK[1:])
        return self._special_token_pattern.sub(lambda match: match[0][0] + BREAK + match[0][1:], text)

    def _encode_after_token(self, before: str, text: str) -> tuple[int, ...]:
        """The tokens of `text` after the special token `before`, on which some tokenizers make spaces depend."""
        pieces = [before, *(before + text).split(BREAK)]
        before_ids, *encoded = self._tokenizer(pieces, add_special_tokens=False)["input_ids"]
        tokens = [token for piece in encoded for token in piece]
        return tuple(tokens[len(before_ids) :])

    def _render(self, messages: Sequence[Message]) -> str:
        from jinja2 import TemplateError  # here, because plain text does not need it

        try:
            return render_chat(self._tokenizer, messages)
        except (TemplateError, TypeError) as error:
            reason = " ".join(str(error).split())
            raise ConfigError(
                f"the chat template of {self._model} rejects the turns of this task ({reason}): use another model"
            ) from error

    def _decode(self, tokens: Sequence[int]) -> str:
        return str(self._tokenizer.decode(tokens, skip_special_tokens=False))

    # --- before training ----------------------------------------------------------------------------------------------

    def check_template(self, problem: Problem) -> Iterator[str]:
        """Tries the template, and says what the user should know. Raises `ConfigError` if it cannot be used."""
        if not self.is_chat(problem):
            return
        turns = [PlayedTurn("", reply=EXAMPLE_REPLY)]
        if self._schemas:
            _ = self._response_template
            turns.append(PlayedTurn("", (ToolCall(self._schemas[0]["function"]["name"], result=EXAMPLE_REPLY),)))
            if not template_supports_tools(self._tokenizer):
                yield "the model's chat template has no tools, so minrl describes them in the first message of the user"
        for turn in turns:
            if EXAMPLE_REPLY not in self._render_after_turn(problem, turn, ""):
                raise ConfigError(f"the chat template of {self._model} leaves replies out: use another model")
        if self._rewrites_earlier_turns(problem):
            yield (
                "the model's chat template rewrites earlier turns, for example without their thinking. In episodes, "
                "the model reads them as it wrote them"
            )

    def _rewrites_earlier_turns(self, problem: Problem) -> bool:
        """Whether a later prompt does not begin with an earlier one and the answer to it."""
        prompt = self._render(problem.messages)
        opening = "" if prompt.rstrip().endswith(("<think>", "</think>")) else "<think>\n"
        thinking = "" if prompt.rstrip().endswith("</think>") else "A thought\n</think>\n\n"
        answer = {"role": "assistant", "content": f"{opening}{thinking}An answer"}
        later = self._render([*problem.messages, answer, {"role": "user", "content": EXAMPLE_REPLY}])
        return not later.startswith(prompt + answer["content"])


def _compile_alternatives(texts: set[str]) -> re.Pattern[str]:
    longest_first = sorted(filter(None, texts), key=lambda text: (-len(text), text))
    return re.compile("|".join(map(re.escape, longest_first)) or "(?!)")
