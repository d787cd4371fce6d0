"""The operations that the GPU benchmarks count are those of the model."""

import dataclasses

import pytest
import torch

from benchmarks.gpu.rig import TINY, count_update_flops, make_random_groups
from minrl.trainer.models.build import build_character_tokenizer, build_model
from minrl.trainer.trial.forecast.shapes import read_decoder_shape


def test_operations_of_a_pass_are_those_of_its_products() -> None:
    """Counted by torch itself on one sequence: every matrix product of the layers and the head, and attention's."""
    from torch.utils.flop_counter import FlopCounterMode

    length, config = 16, dataclasses.replace(TINY, num_kv_heads=4)
    model = build_model(config, build_character_tokenizer(), 0)
    model.set_attn_implementation("eager")  # of the fused one torch counts nothing on a CPU
    counter = FlopCounterMode(display=False)
    with counter, torch.no_grad():
        model(torch.arange(2, 2 + length)[None])
    sizes = dataclasses.replace(read_decoder_shape(config), vocab_size=model.config.vocab_size)
    # The counter takes attention for every pair of tokens, minrl only for those that a token sees.
    assert counter.get_total_flops() == sizes.forward_flops(length, length, length)


def test_operations_of_an_update_are_three_forward_passes() -> None:
    sizes = TINY.shape
    groups = make_random_groups([5, 5, 5, 5], 3, 100, 4)
    assert count_update_flops(sizes, groups) == pytest.approx(3 * 4 * sizes.forward_flops(8, 5, 4))
