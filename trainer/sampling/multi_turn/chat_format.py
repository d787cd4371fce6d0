"""The tokens between two turns of the model, and the form in which it calls tools.

Sampled tokens are never decoded and encoded again, which could change them. Instead, the chat template renders the
conversation with a mark in place of the model's message. What follows that message is encoded and appended. So the
separators are the template's own, but earlier turns stay as they were sampled, even if the template would rewrite them.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property
from os.path import commonprefix
from typing import TYPE_CHECKING, Any

from minrl.core.errors import ConfigError, MissingError
from minrl.trainer.custom_code.tools import Schema
from minrl.trainer.models.config_files import TURN_ENDS
from minrl.trainer.models.eos_tokens import find_template_end_token
from minrl.trainer.models.prompts import has_chat_template, render_chat, template_takes_tools
from minrl.trainer.rollout import PlayedTurn, Problem, ToolCall
from minrl.trainer.sampling.multi_turn.tool_call_parsing import (
    JSON_IN_TAGS,
    KNOWN_TEMPLATES,
    CallReader,
    ResponseTemplate,
    malformed,
    parse_calls,
)

if TYPE_CHECKING:
    from transformers import PreTrainedTokenizerBase

MARK = "MarkOfTheModelsTurn"
BREAK = "\ue000"  # a private character. Inside the text of a special token, it keeps that text from becoming the token
CLOSING = TURN_ENDS | {"<|eom_id|>", "<|end|>", "<|return|>", "<turn|>"}  # any of these can stand for another
QUESTION = Problem("example", "A question", "", "", "")
REPLY = "A reply"
Message = Mapping[str, Any]


class Dialogue:
    """tokenizer: `offer_tools` has given it the `schemas`. ends: the tokens that end a turn.

    response_template: the task's own, in place of the tokenizer's.
    """

    def __init__(
        self,
        tokenizer: PreTrainedTokenizerBase,
        ends: Sequence[int],
        schemas: Sequence[Schema],
        response_template: ResponseTemplate | None = None,
    ) -> None:
        self._tokenizer = tokenizer
        self._schemas = schemas
        self._reader = CallReader(schemas)
        self._own_template = response_template
        self._model = tokenizer.name_or_path or "the model"
        self._ends = _any_of({self._text([token]) for token in (*ends, *find_template_end_token(tokenizer))} | CLOSING)
        self._specials = _any_of({token.content for token in tokenizer.added_tokens_decoder.values() if token.special})

    def is_chat(self, problem: Problem) -> bool:
        return problem.chat is not False and has_chat_template(self._tokenizer)

    # --- calls --------------------------------------------------------------------------------------------------------

    def calls(self, problem: Problem, tag: str, text: str, tokens: Sequence[int]) -> tuple[ToolCall, ...]:
        """The calls in a turn with this text and these tokens. tag: the one that has opened its thinking, if any."""
        if not self._schemas:
            return ()
        if not self.is_chat(problem):
            return tuple(self._reader.in_plain_text(tag + text))
        calls = self._reader.in_chat(self._tokenizer, self._response_template, tag + self._text(tokens))
        if len(calls) > 1 and not self._takes_several_calls:
            return (malformed("call one tool at a time"),)
        return tuple(calls)

    @cached_property
    def _response_template(self) -> ResponseTemplate:
        """The task's, the tokenizer's, or else a known one that reads back a call as the chat template writes it."""
        if not hasattr(self._tokenizer, "get_response_parser"):
            raise MissingError("tools in a chat need transformers 5.13 or later: upgrade it")
        if given := self._own_template or getattr(self._tokenizer, "response_template", None):
            return dict(given)
        if not template_takes_tools(self._tokenizer):
            return JSON_IN_TAGS
        name = self._schemas[0]["function"]["name"]
        text = self._render([*QUESTION.messages, *self._messages(PlayedTurn("", (ToolCall(name, result="1"),)))])
        prompt = self._render(QUESTION.messages)
        end = self._ends.search(text, text.find(MARK))
        shared = commonprefix([prompt.removesuffix("<think>\n"), text])  # noqa: RUF071
        written = text[len(shared) : end.end() if end else None]
        for template in KNOWN_TEMPLATES:
            try:
                if parse_calls(self._tokenizer, template, written) == [(name, {"text": MARK})]:
                    return template
            except ValueError:
                continue
        raise ConfigError(
            f"the form in which {self._model} calls tools is unknown: give the task an attribute response_template, or "
            "add one to the model's tokenizer_config.json (docs/reference/turns.md)"
        )

    @cached_property
    def _takes_several_calls(self) -> bool:
        call = ToolCall(self._schemas[0]["function"]["name"], result="1")
        try:
            self._render([*QUESTION.messages, *self._messages(PlayedTurn("", (call, call)))])
        except ConfigError:
            return False
        return True

    # --- tokens between turns -----------------------------------------------------------------------------------------

    def between(self, problem: Problem, turn: PlayedTurn, end: int | None) -> tuple[int, ...]:
        """What the model reads after this turn, up to the start of its next one.

        end: the token with which it has ended the turn; None after a stop string. A reply then continues the model's
        message, but the results of a chat's tool calls always come as the template writes them.
        """
        sampled = "" if end is None else self._text([end])
        if self.is_chat(problem) and (end is not None or turn.calls):
            return self._encode(sampled, self._after_turn(problem, turn, sampled))
        text = "".join(f"[{call.result}]" for call in turn.calls) if turn.calls else turn.reply
        return self._encode(sampled, self._as_text(text))

    def _after_turn(self, problem: Problem, turn: PlayedTurn, sampled: str) -> str:
        """The template's text after the model's message, without a closing token that the model has `sampled`."""
        _, mark, rest = self._render([*problem.messages, *self._messages(turn)]).rpartition(MARK)
        closing = self._ends.search(rest)
        is_closed = closing is not None and self._closes_turns
        if not mark or (not is_closed and turn.calls and template_takes_tools(self._tokenizer)):
            raise ConfigError(f"the chat template of {self._model} has no end for the model's turn: use another model")
        if closing is None or not is_closed:
            return rest
        if closing[0] == sampled or {closing[0], sampled} <= CLOSING:
            return rest[closing.end() :]
        return rest[closing.start() :]

    @cached_property
    def _closes_turns(self) -> bool:
        """Whether the template writes an end token between the model's message and the next one."""
        text = self._render([*QUESTION.messages, *self._messages(PlayedTurn("", reply=REPLY))])
        return self._ends.search(text, text.find(MARK), text.find(REPLY)) is not None

    def _messages(self, turn: PlayedTurn) -> list[Message]:
        """The model's message, which ends with `MARK`, and the messages that answer it."""
        if not turn.calls:
            return [{"role": "assistant", "content": MARK}, {"role": "user", "content": self._as_text(turn.reply)}]
        results = [self._as_text(call.result) for call in turn.calls]
        if not template_takes_tools(self._tokenizer):
            content = "\n".join(f"<tool_response>\n{result}\n</tool_response>" for result in results)
            return [{"role": "assistant", "content": MARK}, {"role": "user", "content": content}]
        calls, answers = [], []
        for place, (call, result) in enumerate(zip(turn.calls, results, strict=True)):
            number = f"call{place:05}"  # Mistral's templates need nine characters
            name = call.name or "unknown"
            calls.append({"id": number, "type": "function", "function": {"name": name, "arguments": {"text": MARK}}})
            answers.append({"role": "tool", "tool_call_id": number, "name": name, "content": result})
        return [{"role": "assistant", "content": "", "tool_calls": calls}, *answers]

    def _as_text(self, content: str | None) -> str:
        """A result or reply may repeat what the model wrote. It must not end a message or begin another."""
        text = (content or "").encode(errors="replace").decode()  # JSON can have half of a character
        text = text.replace(MARK, MARK[0] + BREAK + MARK[1:])
        return self._specials.sub(lambda found: found[0][0] + BREAK + found[0][1:], text)

    def _encode(self, before: str, text: str) -> tuple[int, ...]:
        """The tokens of `text` after the special token `before`, on which some tokenizers make spaces depend."""
        pieces = [before, *(before + text).split(BREAK)]
        known, *encoded = self._tokenizer(pieces, add_special_tokens=False)["input_ids"]
        tokens = [token for piece in encoded for token in piece]
        return tuple(tokens[len(known) :])

    def _render(self, messages: Sequence[Message]) -> str:
        from jinja2 import TemplateError  # here, because plain text does not need it

        try:
            return render_chat(self._tokenizer, messages)
        except (TemplateError, TypeError) as error:
            said = " ".join(str(error).split())
            raise ConfigError(
                f"the chat template of {self._model} rejects the turns of this task ({said}): use another model"
            ) from error

    def _text(self, tokens: Sequence[int]) -> str:
        return str(self._tokenizer.decode(tokens, skip_special_tokens=False))

    # --- before training ----------------------------------------------------------------------------------------------

    def notes(self, problem: Problem) -> Iterator[str]:
        """Tries the template, and says what the user should know. Raises `ConfigError` if it cannot be used."""
        if not self.is_chat(problem):
            return
        turns = [PlayedTurn("", reply=REPLY)]
        if self._schemas:
            _ = self._response_template
            turns.append(PlayedTurn("", (ToolCall(self._schemas[0]["function"]["name"], result=REPLY),)))
            if not template_takes_tools(self._tokenizer):
                yield "the model's chat template has no tools, so minrl describes them in the first message of the user"
        for turn in turns:
            if REPLY not in self._after_turn(problem, turn, ""):
                raise ConfigError(f"the chat template of {self._model} leaves replies out: use another model")
        if self._rewrites(problem):
            yield (
                "the model's chat template rewrites earlier turns, for example without their thinking. In episodes, "
                "the model reads them as it wrote them"
            )

    def _rewrites(self, problem: Problem) -> bool:
        """Whether a later prompt does not begin with an earlier one and the answer to it."""
        prompt = self._render(problem.messages)
        opening = "" if prompt.rstrip().endswith(("<think>", "</think>")) else "<think>\n"
        thinking = "" if prompt.rstrip().endswith("</think>") else "A thought\n</think>\n\n"
        answer = {"role": "assistant", "content": f"{opening}{thinking}An answer"}
        later = self._render([*problem.messages, answer, {"role": "user", "content": REPLY}])
        return not later.startswith(prompt + answer["content"])


def _any_of(texts: set[str]) -> re.Pattern[str]:
    longest_first = sorted(filter(None, texts), key=lambda text: (-len(text), text))
    return re.compile("|".join(map(re.escape, longest_first)) or "(?!)")
