"""`engine.fused`: the norms and activations of a decoder, each as one kernel from `torch.compile`. `head` has its own.

Only pure functions are compiled. The linear layers are called as before, so autocast, adapters and DeepSpeed's hooks
still work. Liger-Kernel fuses the same operations, but has no CPU build with which they could be tested.
"""

from collections.abc import Callable
from functools import cache, partial
from typing import Any

import torch
from torch import Tensor
from transformers import PreTrainedModel

from minrl.trainer.models.family import get_family
from minrl.trainer.models.linker_path import quote_torch_library_path

RECOMPILE_LIMIT = 256  # of one function: each model has several, by its types and by what needs a gradient


def _rms_norm(states: Tensor, weight: Tensor, epsilon: float, dtype: torch.dtype | None) -> Tensor:
    states_fp32 = states.float()
    normalized = states_fp32 * torch.rsqrt(states_fp32.pow(2).mean(-1, keepdim=True) + epsilon)
    result = weight * normalized.to(states.dtype)
    return result if dtype is None else result.to(dtype)


def _swiglu(gate: Tensor, up: Tensor) -> Tensor:
    return torch.nn.functional.silu(gate) * up


@cache
def compile_once[Result](function: Callable[..., Result]) -> Callable[..., Result]:
    quote_torch_library_path()
    limit: dict[str, Any] = {"recompile_limit": RECOMPILE_LIMIT}  # torch's types lack this argument
    return torch.compile(function, dynamic=True, fullgraph=True, **limit)


def _norm_forward(norm: Any, states: Tensor, feeds_projections: bool) -> Tensor:
    """Under autocast, each projection that reads the result would round it, and store its own copy."""
    is_rounded = feeds_projections and torch.is_autocast_enabled(states.device.type)
    rows, dtype = states.reshape(-1, states.shape[-1]), torch.bfloat16 if is_rounded else None
    normalized: Tensor = compile_once(_rms_norm)(rows, norm.weight, norm.variance_epsilon, dtype)
    return normalized.view(states.shape)


def _mlp_forward(mlp: Any, states: Tensor) -> Tensor:
    gate = mlp.gate_proj(states)
    up = mlp.up_proj(states)
    output: Tensor = mlp.down_proj(compile_once(_swiglu)(gate.flatten(), up.flatten()).view(gate.shape))
    return output


def enable_fused_kernels(model: PreTrainedModel) -> None:
    """Makes the layers of `model` use these kernels, if they are like Llama's. They compile at its first passes."""
    if not get_family(model.config.to_dict()).has_llama_layers:
        return
    for name, module in model.named_modules():
        class_name = type(module).__name__
        if class_name.endswith("RMSNorm"):
            module.forward = partial(_norm_forward, module, feeds_projections=name.endswith("layernorm"))
        elif class_name.endswith("MLP"):
            module.forward = partial(_mlp_forward, module)
