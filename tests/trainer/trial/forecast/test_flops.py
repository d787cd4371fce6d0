"""The operations that the forecast counts are those of the model."""

import dataclasses

import torch

from minrl.config import ModelConfig
from minrl.trainer.models.build import build_character_tokenizer, build_model
from minrl.trainer.trial.forecast.shapes import read_decoder_shape


def test_operations_of_a_pass_are_those_of_its_products() -> None:
    """Counted by torch itself on one sequence: every matrix product of the layers and the head, and attention's."""
    from torch.utils.flop_counter import FlopCounterMode

    length, config = 16, ModelConfig(hidden_size=32, intermediate_size=64, num_layers=2, num_heads=4, num_kv_heads=4)
    model = build_model(config, build_character_tokenizer(), 0)
    model.set_attn_implementation("eager")  # of the fused one torch counts nothing on a CPU
    counter = FlopCounterMode(display=False)
    with counter, torch.no_grad():
        model(torch.arange(2, 2 + length)[None])
    sizes = dataclasses.replace(read_decoder_shape(config), vocab_size=model.config.vocab_size)
    # The counter takes attention for every pair of tokens, minrl only for those that a token sees.
    assert counter.get_total_flops() == sizes.forward_flops(length, length, length)
