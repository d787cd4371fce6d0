"""Which tokens end a response. A model may have several EOS tokens.

They are listed in up to three places, and an instruction model often has more in one than in another. (Llama 3 ends a
turn with ``<|eot_id|>`` and a text with ``<|end_of_text|>``.) Samplers use different places:

- ``generate`` of transformers stops at the ``eos_token_id`` of generation_config.json, or of config.json if that file
  is missing (`adjust_generation_fn`). It never uses the tokenizer.
- vLLM stops at the tokenizer's end and at those of generation_config.json, even if it takes no sampling settings from
  there (``ModelConfig.try_get_generation_config``, ``SamplingParams.update_from_generation_config``). Here it has no
  tokenizer, and it does not read config.json, so it gets the missing ones as ``stop_token_ids``.

minrl uses all of them, so that all samplers stop at the same tokens. Otherwise a sampler would continue with another
turn, which would then be graded too.
"""

from collections.abc import Sequence
from functools import lru_cache
from pathlib import Path

from jinja2 import TemplateError
from transformers import GenerationConfig, PreTrainedConfig, PreTrainedTokenizerBase

from minrl.config.hub import must_load_from_cache
from minrl.core.errors import ConfigError
from minrl.trainer.models.config_files import HIDDEN_TOKEN_NAMES, NO_EOS_MESSAGE, TURN_END_TOKENS, parse_eos_token_ids

# Tokens around a turn of a chat. Base models write them too, and do not list them as ends.
TURN_START_TOKENS = frozenset(("<|im_start|>", "<start_of_turn>", "<|start_header_id|>"))
TEXT_END_TOKENS = frozenset(("<|endoftext|>", "<|end_of_text|>"))
TURN_MARKS = TURN_START_TOKENS | TURN_END_TOKENS | TEXT_END_TOKENS | {"<|end_header_id|>"}
USER_MARKS = frozenset(("<|user|>", "<\uff5cUser\uff5c>", "[INST]"))  # each begins a message of the user
MAX_ROLE_TOKENS = 6  # tokens after the start of a turn that are enough to spell its role


def get_eos_token_ids(
    generation: GenerationConfig | None, config: PreTrainedConfig, tokenizer: PreTrainedTokenizerBase
) -> tuple[int, ...]:
    """The EOS tokens of a model, without duplicates, the tokenizer's first.

    `generation` are the model's generation settings, from `read_generation_config` or a loaded model's
    ``generation_config``. Tokens outside the model's vocabulary are left out, because they are never sampled. Raises
    `ConfigError` for a model without any.
    """
    text_config = config.get_text_config(decoder=True)
    candidates = [
        tokenizer.eos_token_id,
        *(getattr(part, "eos_token_id", None) for part in (generation, config, text_config)),
    ]
    eos_ids = tuple(
        dict.fromkeys(token for value in candidates for token in parse_eos_token_ids(value, text_config.vocab_size))
    )
    if not eos_ids:
        raise ConfigError(f"the model {config.name_or_path or 'of this trial'} {NO_EOS_MESSAGE}")
    return eos_ids


def read_generation_config(model: Path | str, config: PreTrainedConfig) -> GenerationConfig:
    """The generation settings of a model that is not loaded: from its file, or else from its `config`."""
    try:
        return GenerationConfig.from_pretrained(model, local_files_only=must_load_from_cache(model))
    except OSError:
        return GenerationConfig.from_model_config(config)


def decode_response(tokenizer: PreTrainedTokenizerBase, response_ids: Sequence[int], ends: Sequence[int]) -> str:
    """The text to grade. It keeps special tokens such as ``</think>``, but none that ends, pads or begins a text.

    If the model ends its turn with a token that its files do not list as an end, the text ends there.
    """
    content_ids = response_ids[:-1] if response_ids and response_ids[-1] in ends else response_ids
    hidden = _find_hidden_token_ids(tokenizer)
    visible = [token for token in first_turn_tokens(tokenizer, content_ids) if token not in hidden]
    return str(tokenizer.decode(visible, skip_special_tokens=False))


def decode_transcript(tokenizer: PreTrainedTokenizerBase, tokens: Sequence[int], eos_ids: Sequence[int]) -> str:
    """The text of several turns and their replies, without the tokens that begin, end or pad messages."""
    hidden = _find_hidden_token_ids(tokenizer).union(eos_ids)
    return str(tokenizer.decode([token for token in tokens if token not in hidden], skip_special_tokens=False))


def find_turn_end_tokens(tokenizer: PreTrainedTokenizerBase) -> list[int]:
    """The tokens with which a model ends its turn, whether or not its files list them as EOS tokens."""
    known = {token for token, text in _find_turn_boundary_tokens(tokenizer).items() if text not in TURN_START_TOKENS}
    return sorted(known.union(find_template_end_token(tokenizer)))


def find_template_end_token(tokenizer: PreTrainedTokenizerBase) -> list[int]:
    """The special token that the chat template writes after the model's answer; empty if it writes none."""
    answer = "The model's answer"
    chat = [{"role": "user", "content": "A question"}, {"role": "assistant", "content": answer}]
    try:
        text = str(tokenizer.apply_chat_template(chat, tokenize=False))
    except TemplateError, TypeError, ValueError:  # there is no template, or it needs other arguments
        return []
    rest = text.partition(answer)[2].lstrip()
    added = tokenizer.added_tokens_decoder.items()
    return [token_id for token_id, token in added if token.special and rest.startswith(token.content)]


def first_turn_tokens(tokenizer: PreTrainedTokenizerBase, tokens: Sequence[int]) -> Sequence[int]:
    """The tokens before the model ends its turn, or begins one of the user."""
    marks = _find_turn_boundary_tokens(tokenizer)
    if marks.keys().isdisjoint(tokens):
        return tokens
    for index, token in enumerate(tokens):
        mark = marks.get(token)
        if mark in TURN_START_TOKENS:  # some models also begin their thinking and their answer with it
            role = str(tokenizer.decode(tokens[index + 1 : index + 1 + MAX_ROLE_TOKENS]))
            if role.startswith(("user", "system")):
                return tokens[:index]
        elif mark is not None:
            return tokens[:index]
    return tokens


@lru_cache(maxsize=8)
def _find_turn_boundary_tokens(tokenizer: PreTrainedTokenizerBase) -> dict[int, str]:
    """The tokens at which the model's turn may be over, with their texts."""
    boundaries = TURN_START_TOKENS | TURN_END_TOKENS | TEXT_END_TOKENS | USER_MARKS
    added = tokenizer.added_tokens_decoder.items()
    return {token_id: token.content for token_id, token in added if token.content in boundaries}


@lru_cache(maxsize=8)
def _find_hidden_token_ids(tokenizer: PreTrainedTokenizerBase) -> frozenset[int]:
    special_ids = (getattr(tokenizer, f"{name}_id") for name in HIDDEN_TOKEN_NAMES)
    added = tokenizer.added_tokens_decoder.items()
    fields = str((getattr(tokenizer, "response_template", None) or {}).get("fields"))
    hidden = TURN_MARKS - {start for start in TURN_START_TOKENS if start in fields}  # one may mark the thinking
    marks = (token_id for token_id, token in added if token.special and token.content in hidden)
    return frozenset(token for token in (*special_ids, *marks) if token is not None)
