"""Turns problems into the tokens that every generator starts from."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import replace
from datetime import datetime
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from minrl.core.errors import ConfigError
from minrl.trainer.policy.folder import RefusedError, rendered, template
from minrl.trainer.rollout import Problem

if TYPE_CHECKING:
    from transformers import PreTrainedTokenizerBase

# Some templates insert today's date (Llama 3.x). Then a trial that runs tomorrow would have other prompts than its
# baseline. So the date is always this one, which the same templates use if they do not know the date.
DATE = datetime(2024, 7, 26)
_NOW = re.compile(r"""strftime_now\(\s*(['"])(.*?)\1\s*\)""")
_MARKS = re.compile(r"<[^<>\s]{1,40}>|\[/?[A-Z_]+\]")  # <|im_start|>, [INST]
_ROLE = re.compile(r"(?:^|(?<=\s))(?:system|developer|user|human)\s*(?:\n|$)", re.IGNORECASE)
TEXTS_AT_ONCE = 4096  # bounds the memory of a batch; a larger one is no faster


class PromptText(NamedTuple):
    """A prompt as the tokenizer gets it: with the model's chat template (`framed`), or as plain text."""

    text: str
    framed: bool


def encode_prompt(tokenizer: PreTrainedTokenizerBase, problem: Problem) -> list[int]:
    """`encode_prompts` for one problem."""
    return encode_prompts(tokenizer, [problem])[0]


def encode_prompts(tokenizer: PreTrainedTokenizerBase, problems: Sequence[Problem]) -> list[list[int]]:
    """The token ids of each prompt, unpadded.

    With a chat template, a prompt has the special tokens that the template writes. Plain text has those that the
    tokenizer adds. So no prompt has two beginning-of-sequence tokens. Raises `ConfigError` if a problem needs something
    that the model lacks (see `trainer.rollout.Problem`).
    """
    return encode_texts(tokenizer, prompt_texts(tokenizer, problems))


def prompt_texts(tokenizer: PreTrainedTokenizerBase, problems: Sequence[Problem]) -> list[PromptText]:
    """The text of each problem for the tokenizer. Raises `ConfigError` like `encode_prompts`."""
    has_template = _has_template(tokenizer)
    model = tokenizer.name_or_path or "the model"
    framed = [is_framed(problem, has_template, model) for problem in problems]
    asked = [problem for problem, is_chat in zip(problems, framed, strict=True) if is_chat]
    for problem in {each.system: each for each in reversed(asked)}.values():
        _check_told(problem, model, lambda changed: _frame(tokenizer, changed, model))
    return [
        PromptText(_frame(tokenizer, problem, model), True) if is_chat else PromptText(problem.prompt, False)
        for problem, is_chat in zip(problems, framed, strict=True)
    ]


def frame_of(tokenizer: PreTrainedTokenizerBase, problem: Problem) -> str:
    """The text around a problem's prompt, with ``{prompt}`` in its place.

    It shows what a template adds by itself. Some add a system text if the messages have none, for example.
    """
    mark = "\x00"  # occurs in no template
    [prompt] = prompt_texts(tokenizer, [replace(problem, prompt=mark)])
    return prompt.text.replace(mark, "{prompt}")


def added_text(frame: str) -> str:
    """The system text that a chat template adds by itself, taken from a result of `frame_of`; may be empty."""
    before = _MARKS.sub(" ", frame.partition("{prompt}")[0])
    words = _ROLE.sub(" ", before).split()
    return " ".join(words) if len(words) > 2 else ""  # fewer words are markers, such as ### Instruction:


def recorded_frame(tokenizer: PreTrainedTokenizerBase, problem: Problem) -> dict[str, str | None]:
    """For a trial's record: the frame, and the system text that the template adds; None if the task sets one itself."""
    frame = frame_of(tokenizer, problem)
    return {"prompt_frame": frame, "system_text": added_text(frame) if problem.system is None else None}


def encode_texts(tokenizer: PreTrainedTokenizerBase, prompts: Sequence[PromptText]) -> list[list[int]]:
    """The token ids of each text. The tokenizer adds its special tokens only to texts without a template."""
    encoded: list[list[int]] = [[] for _ in prompts]
    for framed in (False, True):
        rows = [row for row, prompt in enumerate(prompts) if prompt.framed == framed]
        for start in range(0, len(rows), TEXTS_AT_ONCE):
            batch = rows[start : start + TEXTS_AT_ONCE]
            texts = [prompts[row].text for row in batch]
            for row, ids in zip(batch, tokenizer(texts, add_special_tokens=not framed)["input_ids"], strict=True):
                encoded[row] = list(ids)
    return encoded


def is_framed(problem: Problem, has_template: bool, model: str) -> bool:
    """Whether the template of `model` is used for the problem, and not plain text.

    Raises `ConfigError` for a problem that needs a template if there is none, and for plain text with a system text.
    """
    if problem.chat is False:
        if problem.system is not None:
            raise ConfigError(
                f"problem {problem.id} has a system text, which only a chat has, and is plain text (chat=False): "
                "leave the system text out, or let chat be True"
            )
        return False
    if not has_template and (problem.chat or problem.system is not None):
        raise ConfigError(
            f"the tokenizer of {model} has no chat template, and the task's prompts are chat messages: take a model "
            "with one (chat_template.jinja in its folder), or set task.params.chat=false and task.params.system=null "
            "for plain text"
        )
    return has_template


def check_framing(folder: Path, problems: Sequence[Problem]) -> None:
    """Raises `ConfigError` if a local model's template cannot take a problem, judging by its files.

    Tries one of each kind.
    """
    has_template = template(folder) is not None
    kinds = {(problem.chat, problem.system): problem for problem in reversed(problems)}
    for problem in kinds.values():
        if is_framed(problem, has_template, str(folder)):
            _check_told(problem, str(folder), lambda changed: _rendered(folder, changed))


def _rendered(folder: Path, problem: Problem) -> str | None:
    """`_frame` from the model's files alone; None if they are not enough to render the template."""
    try:
        return rendered(folder, _messages(problem))
    except RefusedError as error:
        raise _refused(problem, str(folder), str(error)) from error


def _frame(tokenizer: PreTrainedTokenizerBase, problem: Problem, model: str) -> str:
    """The text that the chat template makes of a problem, up to the start of the model's answer."""
    # Imported here because transformers has loaded it by now, and plain text needs neither.
    from jinja2 import TemplateError

    try:
        template = _with_fixed_date(str(tokenizer.get_chat_template()))
        messages = _messages(problem)
        return str(
            tokenizer.apply_chat_template(messages, chat_template=template, add_generation_prompt=True, tokenize=False)
        )
    except TemplateError as error:
        raise _refused(problem, model, str(error)) from error


@cache
def _with_fixed_date(template: str) -> str:
    return _NOW.sub(lambda found: repr(DATE.strftime(found[2])), template)


def _check_told(problem: Problem, model: str, frame: Callable[[Problem], str | None]) -> None:
    """Raises `ConfigError` for a template that silently drops the prompt or the system text.

    Such a template gives the same result for another text. Searching the result for the text would not work: a prompt
    may happen to contain the system text, and a template may trim its input.
    """
    text = frame(problem)
    if text is None:
        return
    if text == frame(replace(problem, prompt=f"{problem.prompt}.")):
        raise _refused(problem, model, "it leaves the prompt itself out")
    if problem.system is not None and text == frame(replace(problem, system=f"{problem.system}.")):
        raise _refused(problem, model, "it leaves the system text out")


def _messages(problem: Problem) -> list[dict[str, str]]:
    system = [] if problem.system is None else [{"role": "system", "content": problem.system}]
    return [*system, {"role": "user", "content": problem.prompt}]


def _refused(problem: Problem, model: str, said: str) -> ConfigError:
    remedy = "take another model"
    if problem.system is not None:
        remedy = (
            "set task.params.system=null (put its text into the instruction), or take a model whose template has one"
        )
    said = " ".join(said.split())
    return ConfigError(
        f"the chat template of {model} does not take the prompt of problem {problem.id} ({said}): {remedy}"
    )


def _has_template(tokenizer: PreTrainedTokenizerBase) -> bool:
    held = tokenizer.chat_template
    return "default" in held if isinstance(held, dict) else held is not None
