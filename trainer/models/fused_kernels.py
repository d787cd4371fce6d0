"""`engine.fused`: the norms and activations of a decoder, each as one kernel from `torch.compile`.

Only pure functions are compiled. The linear layers are called as before, so autocast, adapters and DeepSpeed's hooks
still work. Liger-Kernel fuses the same operations, but has no CPU build with which they could be tested.
"""

from collections.abc import Callable
from functools import cache
from types import MethodType
from typing import Any

import torch
from torch import Tensor
from transformers import PreTrainedModel

from minrl.core.errors import ConfigError
from minrl.trainer.models.linker_path import quote_torch_library_path

FUSED_MODEL_TYPES = ("llama", "qwen2", "qwen3")
RECOMPILE_LIMIT = 256  # of one function: each model has several, by its types and by what needs a gradient


def _rms_norm(states: Tensor, weight: Tensor, epsilon: float) -> Tensor:
    states_fp32 = states.float()
    normalized = states_fp32 * torch.rsqrt(states_fp32.pow(2).mean(-1, keepdim=True) + epsilon)
    return weight * normalized.to(states.dtype)


def _swiglu(gate: Tensor, up: Tensor) -> Tensor:
    return torch.nn.functional.silu(gate) * up


@cache
def _compile_once(function: Callable[..., Tensor]) -> Callable[..., Tensor]:
    quote_torch_library_path()
    limit: dict[str, Any] = {"recompile_limit": RECOMPILE_LIMIT}  # torch's types lack this argument
    return torch.compile(function, dynamic=True, fullgraph=True, **limit)


def _norm_forward(norm: Any, states: Tensor) -> Tensor:
    rows = states.reshape(-1, states.shape[-1])
    return _compile_once(_rms_norm)(rows, norm.weight, norm.variance_epsilon).view(states.shape)


def _mlp_forward(mlp: Any, states: Tensor) -> Tensor:
    gate = mlp.gate_proj(states)
    up = mlp.up_proj(states)
    output: Tensor = mlp.down_proj(_compile_once(_swiglu)(gate.flatten(), up.flatten()).view(gate.shape))
    return output


def enable_fused_kernels(model: PreTrainedModel) -> None:
    """Makes `model` use the fused kernels, which compile at its first passes. Raises `ConfigError` for other models."""
    hf_config = model.config
    if hf_config.model_type not in FUSED_MODEL_TYPES or hf_config.hidden_act != "silu":
        raise ConfigError(
            f"engine.fused supports the model types {', '.join(FUSED_MODEL_TYPES)}, and not {hf_config.model_type}: "
            "set engine.fused=false"
        )
    for module in model.modules():
        class_name = type(module).__name__
        if class_name.endswith("RMSNorm"):
            module.forward = MethodType(_norm_forward, module)
        elif class_name.endswith("MLP"):
            module.forward = MethodType(_mlp_forward, module)
