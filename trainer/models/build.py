"""Builds and loads policies and tokenizers, in Hugging Face's own classes.

So all tools that load these can load ours.
"""

from __future__ import annotations

import string
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

import torch
from tokenizers import Tokenizer, decoders, models, pre_tokenizers
from transformers import (
    AutoModelForCausalLM,
    AutoTokenizer,
    LlamaConfig,
    PreTrainedConfig,
    PreTrainedModel,
    PreTrainedTokenizerBase,
    PreTrainedTokenizerFast,
    Qwen2Config,
)
from transformers.utils import logging as transformers_logging

from minrl.config.hub import must_load_from_cache
from minrl.trainer.models.attention import configure_attention, get_compute_dtype
from minrl.trainer.models.cpu_kernels import use_fast_cpu_kernels
from minrl.trainer.models.fused_kernels import enable_fused_kernels
from minrl.trainer.models.gradient_checkpointing import enable_gradient_checkpointing
from minrl.trainer.models.loading import load_checked_model, translate_loading_errors
from minrl.trainer.models.loading import load_hf_config as load_hf_config
from minrl.trainer.models.logit_transforms import detect_logit_transform
from minrl.trainer.models.prompts import set_template_kwargs

if TYPE_CHECKING:
    from minrl.config import EngineConfig, ModelConfig

transformers_logging.disable_progress_bar()  # a bar for loading 38 tensors only clutters the logs

PAD, EOS = "<pad>", "<eos>"
ROUND_TRIP_TEXT = "What is 12 + 3?\nIt is 15"
CHARACTERS = string.digits + string.ascii_letters + string.punctuation + " \n"


def build_character_tokenizer() -> PreTrainedTokenizerFast:
    """One token per printable ASCII character, plus padding and end of sequence. Pads on the left, as generation needs.

    This is a byte-level BPE without merges, because `AutoTokenizer` builds a byte-level BPE from the vocabulary of
    every qwen2 model. From a plain table of characters, that would lose spaces and line ends. The unknown token is set
    for the same reason: otherwise `AutoTokenizer` would add one outside the model's vocabulary.
    """
    vocabulary = {token: index for index, token in enumerate([PAD, EOS, *map(_to_byte_level_token, CHARACTERS)])}
    tokenizer = Tokenizer(models.BPE(vocabulary, merges=[], unk_token=PAD))
    tokenizer.pre_tokenizer = pre_tokenizers.ByteLevel(add_prefix_space=False, use_regex=False)
    tokenizer.decoder = decoders.ByteLevel()
    return PreTrainedTokenizerFast(
        tokenizer_object=tokenizer, pad_token=PAD, eos_token=EOS, unk_token=PAD, padding_side="left"
    )


def _to_byte_level_token(character: str) -> str:
    """The printable character that stands for `character` in a byte-level BPE."""
    [(token, _)] = pre_tokenizers.ByteLevel(add_prefix_space=False, use_regex=False).pre_tokenize_str(character)
    return token


def build_model(config: ModelConfig, tokenizer: PreTrainedTokenizerBase, seed: int) -> PreTrainedModel:
    """A randomly initialised Qwen2 or Llama model of the configured shape. Equal seeds give equal weights."""
    hf_config = build_hf_config(config, len(tokenizer))
    hf_config.eos_token_id = tokenizer.eos_token_id
    hf_config.pad_token_id = tokenizer.pad_token_id
    with torch.random.fork_rng(devices=[]):
        torch.manual_seed(seed)
        return AutoModelForCausalLM.from_config(hf_config, attn_implementation="sdpa", dtype=torch.float32)


def build_hf_config(config: ModelConfig, vocab_size: int) -> PreTrainedConfig:
    """The configured shape as a Hugging Face configuration."""
    family = {"qwen2": Qwen2Config, "llama": LlamaConfig}[config.architecture]
    return family(
        vocab_size=vocab_size,
        hidden_size=config.hidden_size,
        intermediate_size=config.intermediate_size,
        num_hidden_layers=config.num_layers,
        num_attention_heads=config.num_heads,
        num_key_value_heads=config.num_kv_heads or config.num_heads,
        max_position_embeddings=config.max_positions,
        initializer_range=config.initializer_range,
        rope_parameters={"rope_type": "default", "rope_theta": config.rope_theta},
        tie_word_embeddings=config.tie_embeddings,
        bos_token_id=None,
        eos_token_id=None,
        pad_token_id=None,
    )


def load_policy(path: Path | str, dtype: torch.dtype) -> PreTrainedModel:
    """The model in a Hugging Face folder or of a hub name, ready to train. Raises `ConfigError` if there is none."""
    model = load_checked_model(path, dtype)
    detect_logit_transform(model)
    return model


def load_policy_for_training(
    path: Path | str, dtype: torch.dtype, config: EngineConfig, device: torch.device
) -> PreTrainedModel:
    """The model in `path` with the configured attention and gradient checkpointing.

    It is not moved to `device`, which only says where it will run.
    """
    use_fast_cpu_kernels(get_compute_dtype(config, device), device)
    policy = load_policy(path, dtype)
    configure_attention(policy, config, device)
    if config.gradient_checkpointing:
        enable_gradient_checkpointing(policy, config.stored_layers)
    if config.fused:
        enable_fused_kernels(policy)
    return policy


def load_policy_and_reference(
    path: Path | str, dtype: torch.dtype, config: EngineConfig, device: torch.device
) -> tuple[PreTrainedModel, PreTrainedModel]:
    """Policy and reference, both from `path`. Only the policy has gradient checkpointing."""
    policy = load_policy_for_training(path, dtype, config, device)
    reference = load_policy(path, dtype)
    configure_attention(reference, config, device)
    if config.fused:
        enable_fused_kernels(reference)
    return policy, reference


def load_tokenizer(path: Path | str, template_kwargs: Mapping[str, Any] | None = None) -> PreTrainedTokenizerBase:
    """The model's tokenizer, padding on the left. Without a padding token, it pads with its end of sequence.

    `template_kwargs` are for its chat template. Raises `ConfigError` if there is no tokenizer.
    """
    with translate_loading_errors(path):
        tokenizer = AutoTokenizer.from_pretrained(
            path, padding_side="left", trust_remote_code=False, local_files_only=must_load_from_cache(path)
        )
    if not _round_trips_text(tokenizer):
        tokenizer = _load_from_tokenizer_json(path) or tokenizer
    if tokenizer.pad_token_id is None:
        tokenizer.pad_token = tokenizer.eos_token
    if template_kwargs:
        set_template_kwargs(tokenizer, template_kwargs)
    return tokenizer


def _round_trips_text(tokenizer: PreTrainedTokenizerBase) -> bool:
    """Whether ordinary text is the same after encoding and decoding."""
    try:
        tokens = tokenizer.encode(ROUND_TRIP_TEXT, add_special_tokens=False)
    except Exception:  # `tokenizers` raises a plain Exception for a word that a small vocabulary lacks
        return False
    return str(tokenizer.decode(tokens)).strip() == ROUND_TRIP_TEXT


def _load_from_tokenizer_json(path: Path | str) -> PreTrainedTokenizerBase | None:
    """The tokenizer exactly as tokenizer.json defines it; None if there is no such file, or it changes text, too.

    transformers builds a tokenizer by the class that its configuration names. Some byte-level tokenizers name Llama's
    class, and then lose all spaces.
    """
    try:
        tokenizer = PreTrainedTokenizerFast.from_pretrained(
            path, padding_side="left", local_files_only=must_load_from_cache(path)
        )
    except OSError, ValueError, ImportError:
        return None
    return tokenizer if _round_trips_text(tokenizer) else None
