"""LoRA on a tiny random model: the reference without a copy, merged weights, and what is saved of both."""

from __future__ import annotations

from pathlib import Path

import pytest
import torch
from torch import Tensor
from transformers import AutoModelForCausalLM, PreTrainedModel

from minrl.trainer.config import ModelConfig
from minrl.trainer.policy.lora import adapters_off, add_adapters, merged_weights, own_state, save_adapted, trained
from minrl.trainer.policy.model import build_model, character_tokenizer

pytest.importorskip("peft")  # in an environment that was made before LoRA

SHAPE = ModelConfig(hidden_size=32, intermediate_size=48, num_layers=2, num_heads=2, lora_rank=4, lora_alpha=32.0)
TOKENS = torch.arange(2, 26).view(2, 12)


def base() -> PreTrainedModel:
    return build_model(SHAPE, character_tokenizer(), seed=1).eval()


def adapted(moved: bool = True) -> PreTrainedModel:
    """With adapters that change the model, as after training."""
    model = base()
    add_adapters(model, SHAPE, seed=2)
    if moved:
        noise = torch.Generator().manual_seed(3)
        for name, parameter in trained(model).items():
            if ".lora_B." in name:
                parameter.data += 0.02 * torch.randn(parameter.shape, generator=noise)
    return model


@torch.no_grad()
def logits(model: PreTrainedModel) -> Tensor:
    return model(TOKENS).logits


def test_adapters_stand_beside_every_linear_layer_but_the_head() -> None:
    model = adapted(moved=False)
    beside = {name.partition(".lora_")[0] for name in trained(model)}
    projections = ("q", "k", "v", "o", "gate", "up", "down")
    assert {name.rpartition(".")[2] for name in beside} == {f"{name}_proj" for name in projections}
    assert len(beside) == 2 * len(projections)
    # Of rank 4 per layer: q, k, v, o 4 * (32 + 32) each, gate, up and down 4 * (32 + 48) each.
    assert sum(parameter.numel() for parameter in trained(model).values()) == 2 * (4 * 4 * 64 + 3 * 4 * 80)


def test_adapters_start_as_the_base_and_are_the_same_for_a_seed() -> None:
    assert torch.equal(logits(adapted(moved=False)), logits(base()))
    one, other = (own_state(adapted(moved=False)) for _ in range(2))
    assert all(torch.equal(value, other[name]) for name, value in one.items())
    assert any(value.any() for value in one.values())


def test_without_its_adapters_a_trained_policy_is_its_base_to_the_same_bits() -> None:
    model = adapted()
    trained_logits = logits(model)
    assert not torch.allclose(trained_logits, logits(base()), atol=1e-2)
    with adapters_off(model):
        assert torch.equal(logits(model), logits(base()))
    assert torch.equal(logits(model), trained_logits)
    assert trained(model), "adapters can be trained again"


def test_merged_weights_fit_the_base_and_compute_the_same() -> None:
    model, plain = adapted(), base()
    found = dict(merged_weights(model))
    assert list(found) == [name for name, _ in plain.named_parameters(remove_duplicate=False)]
    plain.load_state_dict(found)
    torch.testing.assert_close(logits(plain), logits(model), rtol=0, atol=1e-5)
    # By hand: W + alpha / rank * B A.
    layer = model.get_submodule("model.layers.1.mlp.down_proj")
    by_hand = layer.base_layer.weight + 8 * layer.lora_B["default"].weight @ layer.lora_A["default"].weight
    torch.testing.assert_close(found["model.layers.1.mlp.down_proj.weight"], by_hand)


def test_a_saved_policy_loads_merged_and_its_adapter_on_the_base(tmp_path: Path) -> None:
    from peft import PeftModel

    base().save_pretrained(tmp_path / "base")
    model = AutoModelForCausalLM.from_pretrained(tmp_path / "base")
    add_adapters(model, SHAPE, seed=2)
    for name, value in own_state(adapted()).items():
        model.state_dict()[name].copy_(value)
    save_adapted(model, tmp_path / "policy", own_state(model), merged_weights(model))
    expected = logits(model)
    merged = AutoModelForCausalLM.from_pretrained(tmp_path / "policy")
    torch.testing.assert_close(logits(merged), expected, rtol=0, atol=1e-5)
    assert not any("lora" in name for name in merged.state_dict())
    by_peft = PeftModel.from_pretrained(base(), tmp_path / "policy" / "adapter")
    torch.testing.assert_close(logits(by_peft), expected, rtol=0, atol=1e-6)
    by_transformers = AutoModelForCausalLM.from_pretrained(tmp_path / "policy" / "adapter")
    torch.testing.assert_close(logits(by_transformers), expected, rtol=0, atol=1e-6)
