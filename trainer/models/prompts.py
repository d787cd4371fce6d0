"""Turns problems into the tokens that every sampler starts from."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from difflib import get_close_matches
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from minrl.config.chat_template import CHAT_TEMPLATE_KEY, TEMPLATE_NAMES
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.rollout import Continuation, Problem, Turn
from minrl.records.environment import TrialEnvironment
from minrl.trainer.models.config_files import (
    TEMPLATE_DATE,
    RefusedError,
    find_template_variables,
    read_chat_template,
    render_chat_from_files,
)
from minrl.trainer.models.response_templates import set_response_template
from minrl.trainer.models.templated_prompts import BOS_MARK, is_templated_prompt
from minrl.trainer.models.thinking import find_trailing_thinking_tag
from minrl.trainer.models.thinking_marks import find_thinking_marks

if TYPE_CHECKING:
    from transformers import PreTrainedTokenizerBase

_STRFTIME_NOW = re.compile(r"""strftime_now\(\s*(['"])(.*?)\1\s*\)""")
_MARKS = re.compile(r"<[^<>\s]{1,40}>|\[/?[A-Z_]+\]")  # <|im_start|>, [INST]
_ROLE = re.compile(r"(?:^|(?<=\s))(?:system|developer|user|human)\s*(?:\n|$)", re.IGNORECASE)
TOKENIZER_BATCH_SIZE = 4096  # bounds the memory of a batch; a larger one is no faster
TAIL_TOKENS = 64  # last tokens of a prompt, which are searched for a tag that opens the thinking
SETTING = "model.chat_template_kwargs"
_KWARGS_ATTR = "minrl_template_kwargs"  # the attribute of a tokenizer that holds them; it is not saved
_TOOLS_ATTR = "minrl_tools"  # the same for the JSON schemas of the task's tools
FALLBACK_TOOL_PROMPT = (  # for chat templates without tools
    "You can call these tools:\n{tools}\n\nTo call one, write:\n"
    '<tool_call>{{"name": "NAME", "arguments": {{"ARGUMENT": VALUE}}}}</tool_call>\n\n'
)
_RESERVED_VARIABLES = frozenset(("messages", "add_generation_prompt"))  # the template's variables that minrl sets


class PromptText(NamedTuple):
    """A prompt as the tokenizer gets it: with the model's chat template (`framed`), or as plain text."""

    text: str
    framed: bool


def set_template_kwargs(tokenizer: PreTrainedTokenizerBase, kwargs: Mapping[str, Any]) -> None:
    """Passes `kwargs` to the chat template in all prompts that this tokenizer encodes here.

    Templates among them replace its own. Raises `ConfigError` for an argument that the chat template never reads.
    """
    if "chat_template" in kwargs:
        tokenizer.chat_template = kwargs["chat_template"]
    text = str(tokenizer.get_chat_template()) if has_chat_template(tokenizer) else None
    check_template_kwargs(text, kwargs, tokenizer.name_or_path or "the model")
    if "response_template" in kwargs:
        set_response_template(tokenizer, kwargs["response_template"])
    setattr(tokenizer, _KWARGS_ATTR, dict(kwargs))


def set_tool_schemas(tokenizer: PreTrainedTokenizerBase, schemas: Sequence[Mapping[str, Any]]) -> None:
    """Describes these tools in all chat prompts that this tokenizer encodes here."""
    if schemas and "tools" in getattr(tokenizer, _KWARGS_ATTR, {}):
        raise ConfigError(f"{SETTING}.tools cannot be set, because the task has tools: leave it out")
    setattr(tokenizer, _TOOLS_ATTR, list(schemas))


def template_supports_tools(tokenizer: PreTrainedTokenizerBase) -> bool:
    """Whether the chat template describes the offered tools by itself."""
    tools = getattr(tokenizer, _TOOLS_ATTR, None)
    return bool(tools) and "tools" in (find_template_variables(str(tokenizer.get_chat_template(tools=tools))) or ())


def render_chat(tokenizer: PreTrainedTokenizerBase, messages: Sequence[Mapping[str, Any]]) -> str:
    """The text that the chat template makes of messages, up to the start of the model's next one.

    Raises jinja's `TemplateError` if the template rejects them.
    """
    tools = getattr(tokenizer, _TOOLS_ATTR, None) or None
    template = _with_fixed_date(str(tokenizer.get_chat_template(tools=tools)))
    options: dict[str, Any] = {"chat_template": template, "add_generation_prompt": True, "tokenize": False}
    messages = list(messages)
    if template_supports_tools(tokenizer):
        options["tools"] = tools
    elif tools:
        first = next(index for index, message in enumerate(messages) if message["role"] == "user")
        described = "\n".join(json.dumps(tool["function"], ensure_ascii=False) for tool in tools)
        content = FALLBACK_TOOL_PROMPT.format(tools=described) + messages[first]["content"]
        messages[first] = {"role": "user", "content": content}
    return str(tokenizer.apply_chat_template(messages, **getattr(tokenizer, _KWARGS_ATTR, {}) | options))


def check_template_kwargs(text: str | None, kwargs: Mapping[str, Any], model: str) -> None:
    """Raises `ConfigError` for an argument without effect. `text` is the chat template of `model`, if it has one."""
    if "chat_template" in kwargs:
        if text is None:
            raise ConfigError(f"{CHAT_TEMPLATE_KEY} is set, but {model} reads only plain text: set model.path, too")
        if (variables := find_template_variables(text)) is None or "messages" not in variables:
            fault = "is not valid Jinja" if variables is None else "never reads `messages`"
            raise ConfigError(f"{CHAT_TEMPLATE_KEY} {fault}: correct the template")
    if "response_template" in kwargs and text is None:
        raise ConfigError(f"model.response_template is set, but {model} has no chat template: leave it out")
    for name in sorted(kwargs.keys() - TEMPLATE_NAMES):
        if text is None:
            raise ConfigError(f"{SETTING}.{name} is set, but {model} has no chat template: leave it out")
        if name in _RESERVED_VARIABLES:
            raise ConfigError(f"{SETTING}.{name} cannot be set, because minrl sets it: leave it out")
        if (variables := find_template_variables(text)) is not None and name not in variables:
            hint = (
                did_you_mean(name, get_close_matches(name, variables - _RESERVED_VARIABLES, cutoff=2 / 3))
                or ": leave it out"
            )
            raise ConfigError(f"the chat template of {model} never reads {SETTING}.{name}{hint}")


def with_thinking_tags(
    tokenizer: PreTrainedTokenizerBase, problems: Sequence[Problem], prompts: Sequence[Sequence[int]]
) -> list[Problem]:
    """The problems with the model's `thinking_marks`, and a `thinking_tag` where the encoded prompt opens the thinking.

    Raises `ConfigError` for a chat in which the end of the thinking is unknown.
    """
    tagged = []
    for problem, prompt in zip(problems, prompts, strict=True):
        marks = () if problem.chat is False or isinstance(problem, Continuation) else find_thinking_marks(tokenizer)
        tail = str(tokenizer.decode(prompt[-TAIL_TOKENS:], skip_special_tokens=False))
        tag = find_trailing_thinking_tag(tail, marks, problem.prompt)
        is_unchanged = (tag, marks) == (problem.thinking_tag, problem.thinking_marks)
        tagged.append(problem if is_unchanged else replace(problem, thinking_tag=tag, thinking_marks=marks))
    return tagged


def encode_response_prefix(tokenizer: PreTrainedTokenizerBase, problem: Problem) -> tuple[int, ...]:
    """The tokens of a problem's response prefix. Raises `ConfigError` if it is neither text nor token ids."""
    prefix = problem.prefix
    if isinstance(prefix, str):
        return tuple(tokenizer(prefix, add_special_tokens=False)["input_ids"]) if prefix else ()
    size = len(tokenizer)
    if not isinstance(prefix, tuple) or not all(isinstance(token, int) and 0 <= token < size for token in prefix):
        raise ConfigError(
            f"the prefix of problem {problem.id} must be a text, or a tuple of token ids such as response.tokens[:8]"
        )
    return prefix


def encode_prompt(tokenizer: PreTrainedTokenizerBase, problem: Problem) -> list[int]:
    """`encode_prompts` for one problem."""
    return encode_prompts(tokenizer, [problem])[0]


def encode_prompts(tokenizer: PreTrainedTokenizerBase, problems: Sequence[Problem]) -> list[list[int]]:
    """The token ids of each prompt, unpadded.

    With a chat template, a prompt has the special tokens that the template writes. Plain text has those that the
    tokenizer adds. So no prompt has two beginning-of-sequence tokens. Raises `ConfigError` if a problem needs something
    that the model lacks (see `core.rollout.Problem`).
    """
    return encode_texts(tokenizer, render_prompts(tokenizer, problems))


def render_prompts(tokenizer: PreTrainedTokenizerBase, problems: Sequence[Problem]) -> list[PromptText]:
    """The text of each problem for the tokenizer. Raises `ConfigError` like `encode_prompts`."""
    has_template = has_chat_template(tokenizer)
    model = tokenizer.name_or_path or "the model"
    framed = [uses_chat_template(problem, has_template, model) for problem in problems]
    if problems and not any(framed) and (kwargs := getattr(tokenizer, _KWARGS_ATTR, None)):
        raise _make_plain_text_error(kwargs)
    for problem in one_problem_per_chat_layout(
        problem for problem, is_chat in zip(problems, framed, strict=True) if is_chat
    ):
        _check_no_message_dropped(problem, model, lambda changed: _apply_chat_template(tokenizer, changed, model))
    return [
        PromptText(_apply_chat_template(tokenizer, problem, model), True)
        if is_chat
        else _make_plain_prompt(tokenizer, problem.prompt)
        for problem, is_chat in zip(problems, framed, strict=True)
    ]


def _make_plain_prompt(tokenizer: PreTrainedTokenizerBase, prompt: str) -> PromptText:
    """A prompt without the model's template. A finished one with a BOS token gets no second one."""
    has_bos = bool(BOS_MARK.match(prompt)) and prompt.startswith(str(tokenizer.bos_token))
    return PromptText(prompt, has_bos and is_templated_prompt(prompt))


def render_prompt_frame(tokenizer: PreTrainedTokenizerBase, problem: Problem) -> str:
    """The text around a problem's prompt, with ``{prompt}`` in its place.

    It shows what a template adds by itself. Some add a system text if the messages have none, for example.
    """
    mark = "\x00"  # occurs in no template
    [prompt] = render_prompts(tokenizer, [replace(problem, prompt=mark)])
    return prompt.text.replace(mark, "{prompt}")


def extract_default_system_text(frame: str) -> str:
    """The system text that a chat template adds by itself, taken from a result of `render_prompt_frame`; may be
    empty.
    """
    before = _MARKS.sub(" ", frame.partition("{prompt}")[0])
    words = _ROLE.sub(" ", before).split()
    return " ".join(words) if len(words) > 2 else ""  # fewer words are markers, such as ### Instruction:


def build_prompt_frame_record(tokenizer: PreTrainedTokenizerBase, problem: Problem) -> TrialEnvironment:
    """For a trial's record: the frame, and the system text that the template adds; None if the task sets one itself."""
    added = (
        extract_default_system_text(render_prompt_frame(tokenizer, replace(problem, turns=())))
        if problem.system is None
        else None
    )
    return {"prompt_frame": render_prompt_frame(tokenizer, problem), "system_text": added}


def encode_texts(tokenizer: PreTrainedTokenizerBase, prompts: Sequence[PromptText]) -> list[list[int]]:
    """The token ids of each text. The tokenizer adds its special tokens only to texts without a template."""
    encoded: list[list[int]] = [[] for _ in prompts]
    for framed in (False, True):
        rows = [row for row, prompt in enumerate(prompts) if prompt.framed == framed]
        for start in range(0, len(rows), TOKENIZER_BATCH_SIZE):
            batch = rows[start : start + TOKENIZER_BATCH_SIZE]
            texts = [prompts[row].text for row in batch]
            for row, ids in zip(batch, tokenizer(texts, add_special_tokens=not framed)["input_ids"], strict=True):
                encoded[row] = list(ids)
    return encoded


def uses_chat_template(problem: Problem, has_template: bool, model: str) -> bool:
    """Whether the template of `model` is used for the problem, and not plain text.

    Raises `ConfigError` for a problem that needs a template if there is none, and for plain text with a system text.
    """
    is_chat = problem.system is not None or bool(problem.turns)
    if problem.chat is False:
        if is_chat:
            what = "earlier turns" if problem.system is None else "a system text"
            raise ConfigError(
                f"problem {problem.id} has {what}, which only a chat has, and is plain text (chat=False): "
                "leave that out, or let chat be True"
            )
        return False
    if not has_template and (problem.chat or is_chat):
        raise ConfigError(
            f"the tokenizer of {model} has no chat template, and the task's prompts are chat messages: take a model "
            f"with one, set {CHAT_TEMPLATE_KEY}=FILE, or set task.params.chat=false and task.params.system=null "
            "for plain text"
        )
    return has_template


def check_chat_template(folder: Path, problems: Sequence[Problem], kwargs: Mapping[str, Any] | None = None) -> None:
    """Raises `ConfigError` if a local model's template cannot take a problem or an argument, judging by its files.

    Tries one problem of each kind.
    """
    text, template_kwargs = read_chat_template(folder, kwargs), kwargs or {}
    check_template_kwargs(text, template_kwargs, str(folder))
    framed = [
        problem
        for problem in one_problem_per_chat_layout(problems)
        if uses_chat_template(problem, text is not None, str(folder))
    ]
    if problems and template_kwargs and not framed:
        raise _make_plain_text_error(template_kwargs)
    for problem in framed:
        _check_no_message_dropped(
            problem, str(folder), lambda changed: render_prompt_from_files(folder, changed, template_kwargs)
        )


def render_prompt_from_files(folder: Path, problem: Problem, kwargs: Mapping[str, Any]) -> str | None:
    """The whole prompt, from a model's files alone; None if they are not enough to render the template."""
    if not uses_chat_template(problem, read_chat_template(folder, kwargs) is not None, str(folder)):
        return problem.prompt
    try:
        return render_chat_from_files(folder, problem.messages, kwargs)
    except RefusedError as error:
        raise _make_template_error(problem, str(folder), str(error)) from error


def one_problem_per_chat_layout(problems: Iterable[Problem]) -> list[Problem]:
    """The first problem for each sequence of roles."""
    kinds: dict[object, Problem] = {}
    for problem in problems:
        kinds.setdefault((problem.chat, problem.system is None, *(role for role, _ in problem.turns)), problem)
    return list(kinds.values())


def _apply_chat_template(tokenizer: PreTrainedTokenizerBase, problem: Problem, model: str) -> str:
    """The text that the chat template makes of a problem, up to the start of the model's answer."""
    # Imported here because transformers has loaded it by now, and plain text needs neither.
    from jinja2 import TemplateError

    try:
        return render_chat(tokenizer, problem.messages)
    except TemplateError as error:
        raise _make_template_error(problem, model, str(error)) from error


@cache
def _with_fixed_date(template: str) -> str:
    return _STRFTIME_NOW.sub(lambda match: repr(TEMPLATE_DATE.strftime(match[2])), template)


def _check_no_message_dropped(problem: Problem, model: str, render: Callable[[Problem], str | None]) -> None:
    """Raises `ConfigError` for a template that silently drops the prompt, the system text or an earlier turn.

    Such a template gives the same result for another text. Searching the result for the text would not work: a prompt
    may happen to contain the system text, and a template may trim its input.
    """
    text = render(problem)
    if text is None:
        return
    if text == render(replace(problem, prompt=f"{problem.prompt}.")):
        raise _make_template_error(problem, model, "it leaves the prompt itself out")
    if problem.system is not None and text == render(replace(problem, system=f"{problem.system}.")):
        raise _make_template_error(problem, model, "it leaves the system text out")
    for index, (role, content) in enumerate(problem.turns):
        turns = (*problem.turns[:index], Turn(role, f"{content}."), *problem.turns[index + 1 :])
        if text == render(replace(problem, turns=turns)):
            raise _make_template_error(problem, model, f"it leaves an earlier message with the role {role} out")


def _make_plain_text_error(kwargs: Mapping[str, Any]) -> ConfigError:
    setting = next((f"model.{name}" for name in sorted(TEMPLATE_NAMES) if name in kwargs), SETTING)
    return ConfigError(
        f"{setting} is set, but the task's prompts are plain text: leave it out, or set task.params.chat=true"
    )


def _make_template_error(problem: Problem, model: str, reason: str) -> ConfigError:
    remedy = f"take another model, or another template with {CHAT_TEMPLATE_KEY}"
    if problem.system is not None:
        remedy = (
            "set task.params.system=null or remove the data's system message (put its text into the instruction), or "
            "take a model whose template has one"
        )
    reason = " ".join(reason.split())
    return ConfigError(
        f"the chat template of {model} does not take the prompt of problem {problem.id} ({reason}): {remedy}"
    )


def has_chat_template(tokenizer: PreTrainedTokenizerBase) -> bool:
    stored = tokenizer.chat_template
    return "default" in stored if isinstance(stored, dict) else stored is not None
