"""Reads a local model's small files: chat template, EOS tokens, positions, heads.

This needs neither torch nor transformers, so a dry run or the first second of a command can report problems that a
trial would have. Whatever the files leave open is decided when the model is loaded: `trainer.models.eos_tokens` and
`prompts`.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime
from functools import cache, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from minrl.core.errors import ConfigError

if TYPE_CHECKING:
    from jinja2 import Environment

NO_EOS_MESSAGE = (
    "names no EOS token, in generation_config.json, config.json or its tokenizer, so that every response would "
    "run to rollout.max_response_length: add eos_token_id to its generation_config.json"
)


# Parts of class names with a language-model head.
LM_HEAD_CLASS_MARKERS = ("ForCausalLM", "LMHead", "ForConditionalGeneration")
# Some templates insert today's date (Llama 3.x). Then a trial that runs tomorrow would have other prompts than its
# baseline. So the date is always this one, which the same templates use if they do not know the date.
TEMPLATE_DATE = datetime(2024, 7, 26)
# The tokens that are never part of a response's text.
HIDDEN_TOKEN_NAMES = ("eos_token", "pad_token", "bos_token", "unk_token")
TURN_END_TOKENS = frozenset(("<|im_end|>", "<end_of_turn>", "<|eot_id|>"))


class RefusedError(Exception):
    """A chat template rejects these messages. The text is the template's own message."""


def require_eos_token(folder: Path) -> None:
    """Raises `ConfigError` if the model has no EOS token at which a response could stop."""
    configuration = read_model_json(folder, "config.json")
    configs = [configuration, *_iter_text_configs(configuration)]
    vocab_size = next((content["vocab_size"] for content in configs if "vocab_size" in content), sys.maxsize)
    configs.append(read_model_json(folder, "generation_config.json"))
    if any(parse_eos_token_ids(content.get("eos_token_id"), vocab_size) for content in configs):
        return
    if any(
        read_model_json(folder, name).get("eos_token") for name in ("tokenizer_config.json", "special_tokens_map.json")
    ):
        return
    # Imported here because it takes seconds. Older files leave out defaults of their model type (Llama: token 2).
    from transformers import AutoConfig, AutoTokenizer

    try:
        hf_config = AutoConfig.from_pretrained(folder, trust_remote_code=False).get_text_config(decoder=True)
        tokenizer = AutoTokenizer.from_pretrained(folder, trust_remote_code=False)
    except OSError, ValueError, KeyError:  # loading the model reports this error
        return
    if not parse_eos_token_ids(
        [getattr(hf_config, "eos_token_id", None), tokenizer.eos_token_id], hf_config.vocab_size
    ):
        raise ConfigError(f"the model in {folder} {NO_EOS_MESSAGE}")


def parse_eos_token_ids(value: object, vocab_size: int) -> list[int]:
    """The tokens in an ``eos_token_id``, which may be one token, several or none.

    Tokens outside the model's vocabulary are left out, because they are never sampled. Some tokenizers have their own
    end token whatever the model's vocabulary, and older files write a negative number for none.
    """
    listed = value if isinstance(value, list | tuple) else [value]
    return [token for token in listed if isinstance(token, int) and 0 <= token < vocab_size]


def read_context_length(folder: Path) -> int | None:
    """The context length, for prompt and response together; None if config.json sets no limit."""
    configuration = read_model_json(folder, "config.json")
    for content in (configuration, *_iter_text_configs(configuration)):
        for name in ("max_position_embeddings", "n_positions"):
            if isinstance(content.get(name), int):
                return int(content[name])
    return None


def read_architectures(folder: Path) -> list[str]:
    """The model classes that config.json names; empty if it names none."""
    class_names = read_model_json(folder, "config.json").get("architectures")
    return [name for name in class_names if isinstance(name, str)] if isinstance(class_names, list) else []


def require_lm_head(folder: Path) -> None:
    """Raises `ConfigError` for a model that was saved without a language-model head.

    transformers would load it with a randomly initialised head, and only log a warning.
    """
    class_names = read_architectures(folder)
    if class_names and not any(part in name for name in class_names for part in LM_HEAD_CLASS_MARKERS):
        raise ConfigError(
            f"the model in {folder} is a {' or '.join(class_names)}, which cannot generate text: give one that is "
            "...ForCausalLM in its config.json"
        )


def has_recurrent_layers(configuration: Mapping[str, Any]) -> bool:
    """Whether a config.json has layers that keep a state instead of keys and values, such as convolutions."""
    for content in (configuration, *_iter_text_configs(configuration)):
        if {"linear_attention", "conv", "mamba"}.intersection(content.get("layer_types") or ()):
            return True
        if any("conv" in key.split("_") for key in content):
            return True
    return False


def read_chat_template(folder: Path, kwargs: Mapping[str, Any] | None = None) -> str | None:
    """The chat template that transformers uses, from chat_template.jinja or the tokenizer's configuration.

    If there are several, this is the one named default. None if there is none. A `chat_template` in `kwargs`
    replaces it.
    """
    if kwargs and "chat_template" in kwargs:
        return str(kwargs["chat_template"])
    if (folder / "chat_template.jinja").is_file():
        return (folder / "chat_template.jinja").read_text()
    stored = read_model_json(folder, "tokenizer_config.json").get("chat_template")
    if isinstance(stored, list):
        stored = next((entry.get("template") for entry in stored if entry.get("name") == "default"), None)
    return stored if isinstance(stored, str) else None


def render_chat_from_files(
    folder: Path, messages: Iterable[Mapping[str, str]], kwargs: Mapping[str, Any] | None = None
) -> str | None:
    """The text that a local model's chat template makes of messages and arguments; None if the model has no template.

    Also None if this function cannot render the template, which transformers may still be able to. Raises
    `RefusedError` if the template itself rejects the messages.
    """
    text = read_chat_template(folder, kwargs)
    if text is None:
        return None
    from jinja2 import TemplateError

    variables = {"messages": list(messages), "add_generation_prompt": True, "tools": None, "documents": None}
    try:
        return (
            _get_jinja_environment()
            .from_string(text)
            .render({**variables, **_read_special_tokens(folder), **(kwargs or {})})
        )
    except TemplateError, TypeError, ValueError, LookupError, ArithmeticError:
        return None


@cache
def find_template_variables(text: str) -> frozenset[str] | None:
    """The variables that a chat template reads; None if it cannot be parsed, which rendering it reports."""
    from jinja2 import TemplateError, nodes

    try:
        return frozenset(
            name.name for name in _get_jinja_environment().parse(text).find_all(nodes.Name) if name.ctx == "load"
        )
    except TemplateError:
        return None


@cache
def _get_jinja_environment() -> Environment:
    # Imported here because few trials need it. The setup is that of `apply_chat_template` in transformers.
    from jinja2 import nodes
    from jinja2.ext import Extension, loopcontrols
    from jinja2.parser import Parser
    from jinja2.sandbox import ImmutableSandboxedEnvironment

    class Generation(Extension):
        """``{% generation %}`` marks the assistant's text. Its content is rendered unchanged."""

        tags = {"generation"}  # noqa: RUF012 (jinja2's own convention)

        def parse(self, parser: Parser) -> list[nodes.Node]:
            next(parser.stream)
            return parser.parse_statements(("name:endgeneration",), drop_needle=True)

    def raise_exception(message: object) -> None:
        raise RefusedError(str(message))

    environment = ImmutableSandboxedEnvironment(
        trim_blocks=True, lstrip_blocks=True, extensions=[Generation, loopcontrols]
    )
    environment.filters["tojson"] = partial(json.dumps, ensure_ascii=False)
    environment.globals |= {"raise_exception": raise_exception, "strftime_now": TEMPLATE_DATE.strftime}
    return environment


def read_model_json(folder: Path, name: str) -> dict[str, Any]:
    """The JSON object in a file of the model; empty if there is no such file.

    Raises `ConfigError` for a damaged one.
    """
    try:
        content = json.loads((folder / name).read_text())
    except FileNotFoundError:
        return {}
    except ValueError as error:
        raise ConfigError(f"{folder / name} holds no JSON: it is damaged, so fetch the model again") from error
    if not isinstance(content, dict):
        raise ConfigError(f"{folder / name} does not hold a JSON object: it is damaged, so fetch the model again")
    return content


def _iter_text_configs(configuration: Mapping[str, Any]) -> Iterator[Mapping[str, Any]]:
    """The text settings of a multimodal model."""
    text_config = configuration.get("text_config")
    if isinstance(text_config, dict):
        yield text_config


def _read_special_tokens(folder: Path) -> dict[str, str]:
    entries = read_model_json(folder, "special_tokens_map.json") | read_model_json(folder, "tokenizer_config.json")
    texts = {name: value.get("content") if isinstance(value, dict) else value for name, value in entries.items()}
    return {name: text for name, text in texts.items() if name.endswith("_token") and isinstance(text, str)}
