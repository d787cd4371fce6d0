"""Writes a Qwen2 model of a real shape with random weights, whose responses have lengths like real ones.

Each token ends the response with the same chance. For that, the first value of the residual stream is a large constant
that no layer reads or changes. Through the tied head, it adds a fixed amount to the logit of the EOS token.
"""

import math
from pathlib import Path

import torch
from tokenizers.pre_tokenizers import ByteLevel
from transformers import AutoConfig, AutoModelForCausalLM, PreTrainedModel, Qwen2Tokenizer

from minrl.config import ModelConfig
from minrl.trainer.trial.forecast.shapes import find_model_config_file

CONSTANT = 1024.0
EOS = "<|endoftext|>"
CHAT_TEMPLATE = (
    "{% for message in messages %}{{ message.role }}: {{ message.content }}<|endoftext|>\n{% endfor %}"
    "{% if add_generation_prompt %}assistant: {% endif %}"
)


def write_random_model(like: ModelConfig, mean_length: float, folder: Path) -> None:
    assert like.path is not None
    config = AutoConfig.from_pretrained(find_model_config_file(like.path))
    tokenizer = _build_tokenizer(config.vocab_size)
    config.bos_token_id, config.eos_token_id, config.pad_token_id = None, tokenizer.eos_token_id, None
    torch.manual_seed(0)
    with torch.device("cuda" if torch.cuda.is_available() else "cpu"):  # a CPU takes a minute for 1.5 B numbers
        model = AutoModelForCausalLM.from_config(config, dtype=torch.bfloat16)
    _fix_chance_of_eos(model, 1 / mean_length)
    model.save_pretrained(folder)
    tokenizer.save_pretrained(folder)


@torch.no_grad()
def _fix_chance_of_eos(model: PreTrainedModel, chance: float) -> None:
    config, decoder = model.config, model.model
    # After the last norm, the constant adds 1 to each logit, and more to that of the EOS token.
    decoder.norm.weight[0] = 1 / (CONSTANT * math.sqrt(config.hidden_size))
    decoder.embed_tokens.weight[:, 0] = CONSTANT
    decoder.embed_tokens.weight[config.eos_token_id, 0] *= 1 + math.log(config.vocab_size * chance / (1 - chance))
    for layer in decoder.layers:
        layer.input_layernorm.weight[0] = layer.post_attention_layernorm.weight[0] = 0
        layer.self_attn.o_proj.weight[0] = layer.mlp.down_proj.weight[0] = 0


def _build_tokenizer(vocab_size: int) -> Qwen2Tokenizer:
    """It encodes each byte as a token. The other tokens decode as numbers."""
    tokens = [EOS, *sorted(ByteLevel.alphabet())]
    tokens += [f"Ġ{number}" for number in range(len(tokens), vocab_size)]
    vocabulary = {token: index for index, token in enumerate(tokens)}
    return Qwen2Tokenizer(vocab=vocabulary, merges=[], eos_token=EOS, pad_token=EOS, chat_template=CHAT_TEMPLATE)
