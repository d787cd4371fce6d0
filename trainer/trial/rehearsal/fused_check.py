"""Compares `engine.fused` with the plain operations on one layer of the model's shape: its gradient, and its time."""

import copy
import time
from dataclasses import dataclass
from pathlib import Path

import torch
from torch import Tensor
from transformers import AutoModelForCausalLM, PreTrainedModel

from minrl.config import TrialConfig
from minrl.config.device import pick_device
from minrl.trainer.models.attention import get_compute_dtype
from minrl.trainer.models.build import load_hf_config
from minrl.trainer.models.family import get_family
from minrl.trainer.models.fused_kernels import enable_fused_kernels
from minrl.trainer.trial.rehearsal.job import RehearsalError

SEQUENCE_LENGTH = 256  # tokens in a row
CPU_TOKENS = 1024  # a CPU needs no more for its full speed
REPEATS = 5
TOLERANCE = {torch.float32: 1e-4, torch.bfloat16: 0.05}  # of the gradient's norm; a fused kernel rounds less often


@dataclass(frozen=True)
class FusedLayerComparison:
    """The difference of the gradients as a share of their norm, and how many times as fast the fused layer is."""

    gradient_difference: float
    speed: float


def has_fused_layers(base: Path) -> bool:
    """Otherwise only the head is fused, which the check of the whole gradient covers."""
    return get_family(load_hf_config(base).to_dict()).has_llama_layers


def compare_fused_with_unfused(config: TrialConfig, base: Path) -> FusedLayerComparison:
    """Raises `RehearsalError` if the gradients differ by more than rounding."""
    device = pick_device(config)
    dtype = get_compute_dtype(config.engine, device)
    tokens = config.engine.micro_batch_tokens
    if device.type == "cpu":
        tokens = min(tokens, CPU_TOKENS)
    with torch.random.fork_rng(devices=[]):
        torch.manual_seed(0)
        plain = _build_one_layer_model(base).to(device, dtype)
        length = min(SEQUENCE_LENGTH, tokens)
        states, weights = torch.randn(2, tokens // length, length, plain.config.hidden_size).to(device, dtype)
    fused = copy.deepcopy(plain)
    enable_fused_kernels(fused)
    expected = _compute_gradient(plain, states, weights)
    difference = ((_compute_gradient(fused, states, weights) - expected).norm() / expected.norm()).item()
    if not difference <= TOLERANCE[dtype]:
        raise RehearsalError(f"engine.fused changes a layer's gradient by {difference:.1%}: set engine.fused=false")
    return FusedLayerComparison(
        difference, _time_forward_backward(plain, states, weights) / _time_forward_backward(fused, states, weights)
    )


def _build_one_layer_model(base: Path) -> PreTrainedModel:
    """A model with one layer of the base model's shape, random weights, and almost no vocabulary."""
    shape = load_hf_config(base)
    shape.num_hidden_layers = 1
    shape.vocab_size = 8
    shape.pad_token_id = None
    if getattr(shape, "layer_types", None):
        shape.layer_types = shape.layer_types[:1]
    return AutoModelForCausalLM.from_config(shape, attn_implementation="sdpa").eval()


def _compute_gradient(model: PreTrainedModel, states: Tensor, weights: Tensor) -> Tensor:
    """The layer's flattened gradient of its output times `weights`. `states` and `weights` are [B, T, H]."""
    output = model.base_model(inputs_embeds=states, use_cache=False).last_hidden_state
    gradients = torch.autograd.grad((output * weights).sum(), list(model.base_model.layers.parameters()))
    return torch.cat([gradient.flatten() for gradient in gradients]).float()


def _time_forward_backward(model: PreTrainedModel, states: Tensor, weights: Tensor) -> float:
    """The fastest of several forward and backward passes."""
    times = []
    for _ in range(REPEATS):
        start = time.perf_counter()
        _compute_gradient(model, states, weights)[0].item()  # waits for the GPU
        times.append(time.perf_counter() - start)
    return min(times)
