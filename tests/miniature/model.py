"""A random model with the proportions and the files of Qwen2.5-Math-7B."""

from pathlib import Path

import torch
from transformers import Qwen2Config, Qwen2ForCausalLM

from minrl.config.compose import compose
from minrl.trainer.models.build import build_character_tokenizer
from minrl.trainer.trial.forecast.shapes import read_decoder_shape
from tests.small_model import TEMPLATE

NARROWER = 56  # gives two heads of 32, the smallest size of vLLM
LARGEST_FILE_SHARE = 0.26  # 3.95 of 15.2 GB


def write_miniature_model(folder: Path, layers: int = 28) -> Path:
    """With fewer `layers` than the real model, each pass has fewer collectives, and takes less time."""
    real = read_decoder_shape(compose(["scale=paper_qwen_7b"]).model)
    tokenizer = build_character_tokenizer()
    tokenizer.chat_template = TEMPLATE
    config = Qwen2Config(
        vocab_size=real.vocab_size // NARROWER,
        hidden_size=real.hidden_size // NARROWER,
        intermediate_size=real.intermediate_size // NARROWER,
        num_hidden_layers=layers,
        num_attention_heads=2,
        num_key_value_heads=1,
        max_position_embeddings=real.max_positions,
        tie_word_embeddings=real.tied,
        eos_token_id=tokenizer.eos_token_id,
        pad_token_id=tokenizer.pad_token_id,
    )
    with torch.random.fork_rng(devices=[]):
        torch.manual_seed(0)
        model = Qwen2ForCausalLM(config)
    model.save_pretrained(folder, max_shard_size=int(4 * model.num_parameters() * LARGEST_FILE_SHARE))
    tokenizer.save_pretrained(folder)
    return folder
