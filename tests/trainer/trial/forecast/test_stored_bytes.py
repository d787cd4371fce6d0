"""What a forward pass stores on a GPU, compared with the forecast. The engine's own code chooses the pass.

The CUDA tensors are fake: they have shapes and types, but no values. A backward pass would need a driver.
"""

import dataclasses
import itertools
import json
import random

import pytest
import torch
from torch._subclasses.fake_tensor import FakeTensorMode
from transformers import AutoModelForCausalLM

from minrl.config.compose import compose
from minrl.core.rollout import Problem, Rollout
from minrl.trainer.engines.passes import BatchPacker, make_autocast
from minrl.trainer.models.attention import configure_attention
from minrl.trainer.models.collate import collate_for_model
from minrl.trainer.models.gradient_checkpointing import enable_gradient_checkpointing
from minrl.trainer.models.loading import load_hf_config
from minrl.trainer.models.logprobs import response_hidden_states
from minrl.trainer.models.lora import add_lora_adapters
from minrl.trainer.trial.forecast.estimate import estimate_trial_resources
from minrl.trainer.trial.forecast.memory import GIB, RESERVED_GIB, forecast_attention, forecast_stored_bytes
from minrl.trainer.trial.forecast.recomputation import fit_to_gpu
from minrl.trainer.trial.forecast.shapes import read_decoder_shape

pytestmark = pytest.mark.skipif(not torch.backends.cuda.is_built(), reason="needs PyTorch's CUDA build")

CUDA = torch.device("cuda", 0)
SIZE_KEYS = ("hidden_size", "intermediate_size", "num_attention_heads", "num_key_value_heads", "head_dim")
FAMILIES = {
    "llama": (2048, 8192, 32, 32, 64),  # SmolLM2-1.7B
    "qwen2": (1536, 8960, 12, 2, 128),  # Qwen2.5-1.5B
    "qwen3": (1024, 3072, 16, 8, 128),  # Qwen3-0.6B
}
PACKED_FAMILIES = {  # they get no tree attention
    "mistral": (4096, 14336, 32, 8, 128),  # Mistral-7B
    "gemma3_text": (1152, 6912, 4, 1, 256),  # Gemma 3 1B
    "olmo2": (2048, 8192, 16, 16, 128),  # OLMo 2 1B
}
LENGTHS = {"short": (100, 400), "long": (900, 20)}  # the most tokens of a prompt, and of a response


@pytest.fixture(autouse=True)
def _mock_gpu(monkeypatch):
    """Without a driver, PyTorch turns autocast off and takes its slowest attention. An Ampere GPU takes this kernel."""

    def flash_attention(query, key, value, *, is_causal, scale, **_):
        tensors = (tensor.bfloat16() for tensor in (query, key, value))
        return torch.ops.aten._scaled_dot_product_flash_attention(*tensors, is_causal=is_causal, scale=scale)[0]

    monkeypatch.setattr("minrl.trainer.models.tree_attention.scaled_dot_product_attention", flash_attention)
    monkeypatch.setattr("torch.amp.autocast_mode.torch.cuda.amp.common.amp_definitely_not_available", lambda: False)
    monkeypatch.setattr("torch.cuda.is_bf16_supported", lambda *_, **__: True)
    monkeypatch.setattr("torch.cuda.get_device_capability", lambda *_: (8, 0))


def write_config(folder, family, layers):
    sizes = dict(zip(SIZE_KEYS, (FAMILIES | PACKED_FAMILIES)[family], strict=True))
    others = {"vocab_size": 49152, "max_position_embeddings": 8192, "tie_word_embeddings": True}
    (folder / "config.json").write_text(
        json.dumps({"model_type": family, "num_hidden_layers": layers} | sizes | others)
    )
    return f"model.path={folder}"


def sample_rollouts(problems, n, prompt, response, shortest=0.25):
    """Problems have between the share `shortest` of these lengths, and all of them. So do the responses to one."""
    rng, problem = random.Random(0), Problem("p", "", "", "set", "level")

    def tokens(first, most):
        return (first, *[7] * (round(rng.uniform(shortest, 1) * most) - 1))

    rollouts = []
    for number in range(problems):
        ids, most = tokens(number, prompt), rng.uniform(shortest, 1) * response
        rollouts += [Rollout(problem, index, ids, tokens(index, most), "", "stop") for index in range(n)]
    return rollouts


def to_fake_cuda(value):
    if isinstance(value, torch.Tensor):
        return torch.empty(value.shape, dtype=value.dtype, device=CUDA)
    if dataclasses.is_dataclass(value):
        return type(value)(*(to_fake_cuda(getattr(value, field.name)) for field in dataclasses.fields(value)))
    return value


def measure_first_pass(config, rollouts):
    """The bytes of the first micro-batch's activations, and the forecast for its tokens and copies."""
    engine, dtype = config.engine, torch.bfloat16 if config.model.lora_rank else torch.float32
    with torch.device("meta"):
        model = AutoModelForCausalLM.from_config(load_hf_config(config.model.path), dtype=dtype).eval()
        if config.model.lora_rank:
            add_lora_adapters(model, config.model, 0)
    configure_attention(model, engine, CUDA)
    if engine.gradient_checkpointing:
        enable_gradient_checkpointing(model, engine.stored_layers)
    micro_batch = BatchPacker(engine, CUDA).split(model, rollouts, range(len(rollouts)))[0]
    batch = collate_for_model(model, [rollouts[row] for row in micro_batch.rows], torch.device("meta"))
    stored = {}

    def store(tensor):
        stored[tensor.untyped_storage()._cdata] = tensor.detach()  # held, so that no other takes its place

    with FakeTensorMode(allow_non_fake_inputs=True):
        for module in model.modules():
            for name, weight in module.named_parameters(recurse=False):
                module._parameters[name] = torch.nn.Parameter(to_fake_cuda(weight), weight.requires_grad)
            module._buffers.update({name: to_fake_cuda(buffer) for name, buffer in module._buffers.items()})
        with torch.autograd.graph.saved_tensors_hooks(store, lambda tensor: tensor), make_autocast(engine, CUDA):
            assert response_hidden_states(model, to_fake_cuda(batch)).is_cuda
    for weight in model.parameters():
        stored.pop(weight.untyped_storage()._cdata, None)
    weight_shapes = {weight.shape[::-1] for weight in model.parameters() if weight.dim() == 2}
    casts = sum(tensor.nbytes for tensor in stored.values() if tensor.shape in weight_shapes)  # autocast's
    activations = sum(tensor.untyped_storage().nbytes() for tensor in stored.values()) - casts
    tokens = batch.input_ids.numel()
    copies = len(batch.sharing.rows.tokens) - tokens if batch.sharing else 0
    each = forecast_stored_bytes(config, read_decoder_shape(config.model))
    return activations, tokens * each.token + copies * each.copy


QUICK = [("llama", "long", 16, 32, False), ("qwen2", "short", 4, 0, True), ("qwen3", "long", 8, 0, False)]
GRID = [
    pytest.param(*values, marks=() if values in QUICK else pytest.mark.release)
    for values in itertools.product(FAMILIES, LENGTHS, (4, 8, 16), (0, 32), (False, True))
]


@pytest.mark.parametrize(("family", "lengths", "n", "lora_rank", "recompute"), GRID)
def test_a_pass_stores_what_is_forecast(family, lengths, n, lora_rank, recompute, tmp_path):
    """A trial's forecast is for a full pass, and groups of different sizes fill one.

    With recomputation, the one stored layer stands for the one that the backward pass computes again.
    """
    settings = [write_config(tmp_path, family, layers=4), f"rollout.n={n}", f"model.lora_rank={lora_rank}"]
    settings += ["engine.micro_batch_tokens=8192", f"engine.gradient_checkpointing={recompute}"]
    config = compose(["scale=one_gpu", *settings, f"engine.stored_layers={int(recompute)}"])
    prompt, response = LENGTHS[lengths]
    stored, for_pass = measure_first_pass(config, sample_rollouts(32, n, prompt, response))
    for_trial = estimate_trial_resources(config, prompt).memory.activations
    print(f"stored / forecast: {stored / for_pass:.3f} for this pass, {stored / for_trial:.3f} for the trial")
    assert stored == pytest.approx(for_pass, rel=0.03)
    assert 0.85 * for_trial <= stored <= 1.02 * for_trial


@pytest.mark.long
@pytest.mark.parametrize("lora_rank", [0, 32])
@pytest.mark.parametrize("family", PACKED_FAMILIES)
def test_a_packed_pass_stores_about_what_is_forecast(family, lora_rank, tmp_path):
    settings = [write_config(tmp_path, family, layers=2), f"model.lora_rank={lora_rank}"]
    config = compose(["scale=one_gpu", *settings, "engine.gradient_checkpointing=false"])
    assert forecast_attention(config, read_decoder_shape(config.model)).packs
    stored, _ = measure_first_pass(config, sample_rollouts(32, 8, *LENGTHS["long"]))
    forecast = estimate_trial_resources(config).memory.activations
    print(f"stored / forecast: {stored / forecast:.3f}")
    assert stored == pytest.approx(forecast, rel=0.15)


@pytest.mark.long
def test_the_chosen_settings_fit_with_long_prompts_and_short_responses(tmp_path):
    settings = [write_config(tmp_path, "llama", layers=24), "model.lora_rank=32", "rollout.n=16"]
    config = fit_to_gpu(compose(["scale=one_gpu", *settings]), 23.5)
    assert not config.engine.gradient_checkpointing
    activations, _ = measure_first_pass(config, sample_rollouts(32, 16, 900, 20, shortest=1))
    memory = estimate_trial_resources(config).memory
    assert activations <= memory.activations
    assert (memory.weights + activations) / GIB + RESERVED_GIB < 0.8 * 23.5
