"""Which models get PyTorch's kernel for packed sequences, and that it gives them the results of padded ones."""

import copy
from functools import cache

import pytest
import torch
import transformers
from torch._subclasses.fake_tensor import FakeTensorMode
from torch.utils._python_dispatch import TorchDispatchMode

from minrl.config import EngineConfig
from minrl.config.choices import Attention, Dtype
from minrl.core.errors import ConfigError
from minrl.core.rollout import Problem, Rollout
from minrl.trainer.models import attention
from minrl.trainer.models.attention import configure_attention, use_padded_attention, uses_packed_sequences
from minrl.trainer.models.attention_choice import AttentionKind
from minrl.trainer.models.collate import collate_for_model
from minrl.trainer.models.gradient_checkpointing import enable_gradient_checkpointing
from minrl.trainer.models.loading import build_meta_model
from minrl.trainer.models.packing_check import find_packing_obstacle
from minrl.trainer.models.tree_attention import TREE_ATTENTION
from minrl.trainer.models.varlen_attention import VARLEN_ATTENTION, defer_mask, varlen_attention_forward
from tests.flash_kernel_on_cpu import flash_kernel_on_cpu
from tests.hot_path import padded_scores
from tests.model_families import EXPERTS, FAMILIES, SLIDING, TEXT

pytestmark = pytest.mark.both_environments

CPU, CUDA = torch.device("cpu"), torch.device("cuda")
LATENT = {"q_lora_rank": 16, "kv_lora_rank": 16, "qk_rope_head_dim": 8, "qk_nope_head_dim": 16, "v_head_dim": 16}
MODELS = {name: (family.architecture, family.config) for name, family in FAMILIES.items()} | {
    "sliding_qwen2": ("Qwen2ForCausalLM", TEXT | SLIDING | {"use_sliding_window": True}),
    "own_scale": ("GraniteForCausalLM", TEXT | {"attention_multiplier": 0.5, "num_attention_heads": 4}),
    "learned_positions": ("GPT2LMHeadModel", {"vocab_size": 128, "n_embd": 64, "n_layer": 2, "n_head": 2}),
    "window_only_in_mask": (
        "Qwen2MoeForCausalLM",
        TEXT | SLIDING | EXPERTS | {"use_sliding_window": True, "shared_expert_intermediate_size": 32},
    ),
    "smaller_values": ("DeepseekV3ForCausalLM", TEXT | LATENT | {"num_key_value_heads": 2, "head_dim": 8}),
    "positions_from_two": ("RobertaForCausalLM", TEXT | {"is_decoder": True}),
    "soft_cap": ("Gemma2ForCausalLM", TEXT),
    "odd_heads": ("MistralForCausalLM", TEXT | {"head_dim": 20}),
    "bidirectional": ("Gemma3ForCausalLM", TEXT | SLIDING | {"use_bidirectional_attention": True}),
}
SHARED = ["llama3", "qwen2_5", "qwen3", "qwen3_moe"]
PADDED = [name for name, family in FAMILIES.items() if not family.packs]
PADDED += ["positions_from_two", "soft_cap", "odd_heads", "bidirectional"]
PACKED = [name for name in MODELS if name not in SHARED + PADDED]
PROBLEM = Problem("p", "p", "1", "set", "easy")
# Shorter than the sliding window of 8, as long, one longer, and much longer.
ROLLOUTS = [Rollout(PROBLEM, n, (5 + n, 6), tuple(range(4 * n, 5 * n)), "", "stop") for n in (7, 1, 19, 6)]


@cache
def _build_once(name):
    architecture, settings = MODELS[name]
    settings = copy.deepcopy({key: value for key, value in settings.items() if key != "quantization_config"})
    model_class = getattr(transformers, architecture)
    torch.manual_seed(0)
    model = model_class(model_class.config_class(**settings))
    for tensor in model.state_dict().values():
        tensor.uniform_(0.2, 0.8) if tensor.dim() < 2 else tensor.normal_(std=0.1)
    return model.eval()


def build(name):
    return copy.deepcopy(_build_once(name))


@pytest.fixture
def ampere(monkeypatch):
    monkeypatch.setattr(torch.cuda, "get_device_capability", lambda _: (8, 0))
    monkeypatch.setattr(attention, "is_flash_attn_2_available", lambda: False)


def compute_values_and_gradient(model, device=CPU):
    model.zero_grad()
    batch = collate_for_model(model, ROLLOUTS, device)
    logprobs, entropies = padded_scores(model, batch, 64)
    (logprobs.sum() + 0.3 * entropies.sum()).backward()
    gradient = torch.cat([weight.grad.flatten() for weight in model.parameters() if weight.grad is not None])
    return logprobs.detach(), entropies.detach(), gradient


def assert_same(found, expected, tolerance):
    for value, wanted in zip(found, expected, strict=True):
        assert (value - wanted).norm() <= tolerance * wanted.norm()


@pytest.mark.usefixtures("ampere")
@pytest.mark.parametrize("name", PACKED)
def test_packed_sequences_have_the_values_and_gradients_of_padded_ones(name):
    model = build(name)
    expected = compute_values_and_gradient(model)
    configure_attention(model, EngineConfig(), CUDA)
    assert model.config._attn_implementation == VARLEN_ATTENTION
    with flash_kernel_on_cpu():
        assert_same(compute_values_and_gradient(model), expected, 1e-5)


@pytest.mark.usefixtures("ampere")
@pytest.mark.parametrize("name", SHARED + PADDED)
def test_other_models_share_prompts_or_stay_padded(name):
    model = build(name)
    padded = model.config._attn_implementation
    configure_attention(model, EngineConfig(), CUDA)
    assert model.config._attn_implementation == (TREE_ATTENTION if name in SHARED else padded)


@pytest.mark.parametrize("name", [*FAMILIES, "soft_cap", "odd_heads"])
def test_a_model_without_weights_gets_the_same_answer(name):
    obstacle = find_packing_obstacle(build_meta_model(build(name).config), AttentionKind.varlen)
    assert (obstacle is None) == (name not in PADDED)


@pytest.mark.parametrize(
    ("config", "device", "capability"),
    [
        (EngineConfig(), CPU, (8, 0)),
        (EngineConfig(dtype=Dtype.bfloat16), CPU, (8, 0)),
        (EngineConfig(dtype=Dtype.float32), CUDA, (8, 0)),
        (EngineConfig(attention=Attention.sdpa), CUDA, (8, 0)),
        (EngineConfig(), CUDA, (7, 5)),
    ],
)
def test_sequences_stay_padded_where_the_kernel_cannot_or_must_not_run(monkeypatch, config, device, capability):
    monkeypatch.setattr(torch.cuda, "get_device_capability", lambda _: capability)
    model = build("olmo3")
    configure_attention(model, config, device)
    assert not uses_packed_sequences(model)


def test_autocast_and_recomputed_layers_give_the_kernel_one_dtype():
    """OLMo's norms make queries and keys float32, and values stay bfloat16."""
    model = build("olmo3")
    expected = compute_values_and_gradient(model)
    model.set_attn_implementation(VARLEN_ATTENTION)
    enable_gradient_checkpointing(model)
    with flash_kernel_on_cpu(), torch.autocast("cpu", torch.bfloat16):
        assert_same(compute_values_and_gradient(model), expected, 0.05)


def test_a_direct_call_with_padding_on_the_left_keeps_its_mask_and_window():
    model = build("gemma3_text")
    tokens = torch.arange(2, 30).view(2, -1)
    mask = (torch.arange(14) >= torch.tensor([[0], [3]])).long()
    expected = model(input_ids=tokens, attention_mask=mask).logits
    model.set_attn_implementation(VARLEN_ATTENTION)
    assert torch.equal(model(input_ids=tokens, attention_mask=mask).logits, expected)


def test_a_model_with_a_soft_cap_samples_with_it():
    model = build("soft_cap")
    model.set_attn_implementation(VARLEN_ATTENTION)
    with use_padded_attention(model):
        assert model.config._attn_implementation == "eager"


@pytest.mark.parametrize(("name", "packs"), [("olmo3", True), ("soft_cap", True), ("window_only_in_mask", False)])
def test_flash_attn_takes_a_soft_cap_but_no_window_that_it_is_not_told(name, packs):
    assert (find_packing_obstacle(build(name), AttentionKind.flash) is None) == packs


def test_required_flash_attn_names_what_it_lacks():
    with pytest.raises(ConfigError, match="convolutions"):
        attention.require_flash_support(build("lfm2"))


def add_tiny_leak(model):
    model.model.layers[0].mlp.register_forward_hook(lambda _, inputs, states: states + 1e-9 * states.cumsum(1))


def ignore_positions(model):
    model.model.embed_tokens.register_forward_hook(lambda _, inputs, states: states + torch.arange(9)[:, None])


def add_sinks(model):
    def pass_sinks(_, arguments, options):
        return arguments, options | {"s_aux": torch.zeros(2)}

    model.model.layers[1].self_attn.register_forward_pre_hook(pass_sinks, with_kwargs=True)


@pytest.mark.parametrize("kind", [AttentionKind.flash, AttentionKind.varlen])
@pytest.mark.parametrize(
    ("change", "reason"), [(add_tiny_leak, "mixes"), (ignore_positions, "positions"), (add_sinks, "s_aux")]
)
def test_the_measurement_finds_what_no_module_shows(change, reason, kind):
    model = build("qwen3").bfloat16()
    assert find_packing_obstacle(model, kind) is None
    change(model)
    assert reason in find_packing_obstacle(model, kind)


class OperatorCalls(TorchDispatchMode):
    def __init__(self):
        super().__init__()
        self.calls = {}

    def __torch_dispatch__(self, operator, types, arguments=(), options=None):
        names = [argument.name for argument in operator._schema.arguments]
        self.calls[operator.__name__] = dict(zip(names, arguments, strict=False))
        return operator(*arguments, **options or {})


@pytest.mark.skipif(torch.version.cuda is None, reason="PyTorch is built without CUDA")
@pytest.mark.parametrize(("window", "window_size"), [(None, [-1, 0]), (512, [511, 0])])
def test_the_real_operator_takes_these_arguments_on_fake_cuda_tensors(window, window_size):
    """Gemma 3 1B's heads. `pick_device` turns cuDNN's attention off, too."""
    flash_only = torch.nn.attention.sdpa_kernel(torch.nn.attention.SDPBackend.FLASH_ATTENTION)
    with flash_only, FakeTensorMode(), OperatorCalls() as operators:
        query, key, value = (torch.empty(1, heads, 100, 256, device=CUDA, dtype=torch.bfloat16) for heads in (4, 1, 1))
        boundaries = torch.empty(3, device=CUDA, dtype=torch.int32)
        states, _ = varlen_attention_forward(
            None, query, key, value, defer_mask(local_size=window), cu_seq_lens_q=boundaries, max_length_q=60, scaling=2
        )
    assert (states.shape, states.dtype, states.device.type) == ((1, 100, 4, 256), torch.bfloat16, "cuda")
    call = operators.calls["_varlen_attn.default"]
    assert (call["query"].shape, call["key"].shape) == ((100, 4, 256), (100, 1, 256))
    assert (call["window_size"], call["is_causal"], call["scale"]) == (window_size, window is None, 2)


@pytest.mark.gpu
@pytest.mark.skipif(not torch.cuda.is_available(), reason="no CUDA device")
@pytest.mark.parametrize("name", PACKED)
def test_the_kernel_on_a_gpu_agrees_with_padded_sequences(name):
    model = build(name).to(CUDA)

    def compute_in_bfloat16():
        with torch.autocast("cuda", torch.bfloat16):
            return compute_values_and_gradient(model, CUDA)

    exact, padded = compute_values_and_gradient(model, CUDA), compute_in_bfloat16()
    model.set_attn_implementation(VARLEN_ATTENTION)
    for value, rounded, wanted in zip(compute_in_bfloat16(), padded, exact, strict=True):
        assert (value - wanted).norm() <= 3 * (rounded - wanted).norm() + 0.01 * wanted.norm()
