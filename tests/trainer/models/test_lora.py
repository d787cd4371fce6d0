"""LoRA on a tiny random model: the reference without a copy, merged weights, and what is saved of both."""

from pathlib import Path

import pytest
import torch
from torch import Tensor
from transformers import AutoConfig, AutoModelForCausalLM, PreTrainedModel

from minrl.config import ModelConfig
from minrl.trainer.algorithm.fake_device import FakeDeviceMode
from minrl.trainer.models.adapter_weights import LoraAdapter, linear_with_adapter
from minrl.trainer.models.build import build_character_tokenizer, build_model
from minrl.trainer.models.lora import (
    add_lora_adapters,
    checkpoint_state_dict,
    copy_weights,
    disable_adapters,
    iter_merged_weights,
    iter_policy_weights,
    load_policy_copy,
    trainable_parameters,
)
from minrl.trainer.models.lora_files import (
    load_unmerged_weights,
    merge_saved_adapter,
    read_saved_adapter_rank,
    save_lora_policy,
)
from tests.simulated_gpu import round_like_cublas

pytest.importorskip("peft")  # in an environment that was made before LoRA

SHAPE = ModelConfig(hidden_size=32, intermediate_size=48, num_layers=2, num_heads=2, lora_rank=4, lora_alpha=32.0)
TOKENS = torch.arange(2, 26).view(2, 12)


def base() -> PreTrainedModel:
    return build_model(SHAPE, build_character_tokenizer(), seed=1).eval()


def of_kind(kind: str, dtype: torch.dtype, **settings: int) -> PreTrainedModel:
    sizes = {"hidden_size": 32, "intermediate_size": 48, "num_hidden_layers": 2, "num_attention_heads": 2}
    shape = AutoConfig.for_model(kind, vocab_size=50, num_key_value_heads=2, **sizes, **settings)
    with torch.random.fork_rng():
        torch.manual_seed(1)
        model = AutoModelForCausalLM.from_config(shape, dtype=torch.bfloat16).eval()
    return model.float() if dtype is torch.float32 else model


def adapted(moved: bool = True, model: PreTrainedModel | None = None, size: float = 0.02) -> PreTrainedModel:
    """With adapters that change the model, as after training."""
    model = model or base()
    add_lora_adapters(model, SHAPE, seed=2)
    if moved:
        noise = torch.Generator().manual_seed(3)
        for name, parameter in trainable_parameters(model).items():
            if ".lora_B." in name:
                parameter.data += size * torch.randn(parameter.shape, generator=noise)
    return model


@torch.no_grad()
def logits(model: PreTrainedModel) -> Tensor:
    return model(TOKENS).logits


def test_adapters_stand_beside_every_linear_layer_but_the_head() -> None:
    model = adapted(moved=False)
    beside = {name.partition(".lora_")[0] for name in trainable_parameters(model)}
    projections = ("q", "k", "v", "o", "gate", "up", "down")
    assert {name.rpartition(".")[2] for name in beside} == {f"{name}_proj" for name in projections}
    assert len(beside) == 2 * len(projections)
    # Of rank 4 per layer: q, k, v, o 4 * (32 + 32) each, gate, up and down 4 * (32 + 48) each.
    assert sum(parameter.numel() for parameter in trainable_parameters(model).values()) == 2 * (4 * 4 * 64 + 3 * 4 * 80)


def test_adapters_start_as_the_base_and_are_the_same_for_a_seed() -> None:
    assert torch.equal(logits(adapted(moved=False)), logits(base()))
    one, other = (checkpoint_state_dict(adapted(moved=False)) for _ in range(2))
    assert all(torch.equal(value, other[name]) for name, value in one.items())
    assert any(value.any() for value in one.values())


def test_without_its_adapters_a_trained_policy_is_its_base_to_the_same_bits() -> None:
    model = adapted()
    trained_logits = logits(model)
    assert not torch.allclose(trained_logits, logits(base()), atol=1e-2)
    with disable_adapters(model):
        assert torch.equal(logits(model), logits(base()))
    assert torch.equal(logits(model), trained_logits)
    assert trainable_parameters(model), "adapters can be trained again"


def test_merged_weights_fit_the_base_and_compute_the_same() -> None:
    model, plain = adapted(), base()
    found = dict(iter_merged_weights(model))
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
    add_lora_adapters(model, SHAPE, seed=2)
    for name, value in checkpoint_state_dict(adapted()).items():
        model.state_dict()[name].copy_(value)
    save_lora_policy(model, tmp_path / "policy", checkpoint_state_dict(model), iter_merged_weights(model))
    expected = logits(model)
    merged = AutoModelForCausalLM.from_pretrained(tmp_path / "policy")
    torch.testing.assert_close(logits(merged), expected, rtol=0, atol=1e-5)
    assert not any("lora" in name for name in merged.state_dict())
    by_peft = PeftModel.from_pretrained(base(), tmp_path / "policy" / "adapter")
    torch.testing.assert_close(logits(by_peft), expected, rtol=0, atol=1e-6)
    by_transformers = AutoModelForCausalLM.from_pretrained(tmp_path / "policy" / "adapter")
    torch.testing.assert_close(logits(by_transformers), expected, rtol=0, atol=1e-6)


# --- bfloat16 ---------------------------------------------------------------------------------------------------------

# GPT-2 has transposed weights, biases and LayerNorm, and peft warns about the first.
KINDS = ["qwen2", pytest.param("gpt2", marks=pytest.mark.filterwarnings("ignore:fan_in_fan_out"))]


def share_kept(change: Tensor, exact: Tensor) -> float:
    return ((change.double() * exact).sum() / exact.square().sum()).item()


@pytest.mark.parametrize("has_bias", [False, True])
def test_a_small_change_survives_the_product_but_neither_merging_nor_a_later_sum(has_bias: bool) -> None:
    noise = torch.Generator().manual_seed(0)
    shapes = [(2048, 64), (256, 64), (256,), (4, 64), (256, 4)]
    x, weight, bias, down, up = (torch.randn(shape, generator=noise).bfloat16() for shape in shapes)
    bias = 8 * bias if has_bias else None
    adapter = LoraAdapter(down, 1e-4 * up)
    exact = x.double() @ (adapter.up.double() @ adapter.down.double()).T
    before = linear_with_adapter(x, weight, bias, None)
    assert share_kept(linear_with_adapter(x, weight, bias, adapter) - before, exact) == pytest.approx(1, abs=0.05)
    merged = (weight + adapter.weight_change()).bfloat16()
    assert share_kept(linear_with_adapter(x, merged, bias, None) - before, exact) < 0.3
    assert share_kept((before + exact.bfloat16()) - before, exact) < 0.3


def test_a_small_change_survives_the_rounding_of_a_gpu(monkeypatch: pytest.MonkeyPatch) -> None:
    round_like_cublas(monkeypatch)
    noise = torch.Generator().manual_seed(0)
    with FakeDeviceMode("cuda:0"):
        shapes = [(2048, 64), (256, 64), (4, 64), (256, 4)]
        x, weight, down, up = (torch.randn(shape, generator=noise).to("cuda:0", torch.bfloat16) for shape in shapes)
        adapter = LoraAdapter(down, 1e-4 * up)
        exact = x.double() @ adapter.weight_change().double().T
        before = linear_with_adapter(x, weight, None, None)
        assert share_kept(linear_with_adapter(x, weight, None, adapter) - before, exact) == pytest.approx(1, abs=0.05)
        assert share_kept(torch.addmm(exact.bfloat16(), x, weight.T) - before, exact) < 0.3
        assert torch.equal(linear_with_adapter(x, weight, None, LoraAdapter(down, 0 * up)), before)


@pytest.mark.parametrize("kind", KINDS)
def test_in_bfloat16_an_untrained_policy_is_its_reference_also_with_biases(kind: str) -> None:
    model = adapted(moved=False, model=of_kind(kind, torch.bfloat16))
    for name, parameter in model.named_parameters():
        if name.endswith(".bias"):
            parameter.data.fill_(0.3)
    untrained = logits(model)
    with disable_adapters(model):
        assert torch.equal(logits(model), untrained)


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("tied", [False, True])
def test_in_bfloat16_copies_and_saved_policies_compute_the_same_bits(kind: str, tied: bool, tmp_path: Path) -> None:
    model = adapted(model=of_kind(kind, torch.bfloat16, tie_word_embeddings=tied), size=5e-5)
    save_lora_policy(model, tmp_path, checkpoint_state_dict(model), iter_policy_weights(model))
    assert AutoModelForCausalLM.from_pretrained(tmp_path, dtype="auto").dtype is torch.float32
    assert [read_saved_adapter_rank(tmp_path, dtype) for dtype in (torch.bfloat16, torch.float32)] == [4, 0]
    for weights in (iter_policy_weights(model), load_unmerged_weights(tmp_path, torch.bfloat16)):
        copied = load_policy_copy(tmp_path, torch.bfloat16, 4)
        assert not torch.equal(logits(copied), logits(model))
        copy_weights(copied, weights)
        assert torch.equal(logits(copied), logits(model))


def test_an_adapter_of_a_release_that_trained_the_rounded_sum_is_merged_to_that_sum(tmp_path: Path) -> None:
    of_kind("qwen2", torch.bfloat16).save_pretrained(tmp_path / "base")
    model = adapted(model=of_kind("qwen2", torch.bfloat16), size=2e-4)
    policy = tmp_path / "policy"
    save_lora_policy(model, policy, checkpoint_state_dict(model), None)
    (policy / "adapter" / "rounding.json").write_text('{"dtype": "bfloat16"}')
    merge_saved_adapter(policy, str(tmp_path / "base"))
    layer = model.get_submodule("model.layers.1.mlp.down_proj")
    down, up = (part["default"].weight.bfloat16().double() for part in (layer.lora_A, layer.lora_B))
    saved = AutoModelForCausalLM.from_pretrained(policy, dtype="auto").model.layers[1].mlp.down_proj.weight
    assert torch.equal(saved, (layer.base_layer.weight.double() + 8 * up @ down).bfloat16())
    assert read_saved_adapter_rank(policy, torch.bfloat16) == 0


@pytest.mark.parametrize("kind", KINDS)
def test_in_bfloat16_gradients_are_those_of_peft_in_float32(kind: str) -> None:
    narrow, wide = (adapted(model=of_kind(kind, dtype)) for dtype in (torch.bfloat16, torch.float32))
    wide.load_state_dict(checkpoint_state_dict(narrow), strict=False)
    with torch.autocast("cpu", torch.bfloat16):
        loss = narrow(TOKENS, labels=TOKENS).loss
    (loss + wide(TOKENS, labels=TOKENS).loss).backward()
    for ours, theirs in zip(trainable_parameters(narrow).values(), trainable_parameters(wide).values(), strict=True):
        assert ours.grad is not None
        assert theirs.grad is not None
        assert (ours.grad - theirs.grad).norm() < 0.03 * theirs.grad.norm()


def test_experts_get_no_adapters_even_if_a_dense_layer_has_the_same_names() -> None:
    experts = {"num_experts": 2, "num_experts_per_tok": 1, "moe_intermediate_size": 8, "mlp_only_layers": [0]}
    model = of_kind("qwen3_moe", torch.float32, **experts)
    add_lora_adapters(model, SHAPE, seed=2)
    assert {name.split(".")[2] for name in trainable_parameters(model) if ".mlp." in name} == {"0"}
    assert any("experts" in name for name, _ in model.named_parameters())
