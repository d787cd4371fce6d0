"""Checks what vLLM would reject only after minutes of loading, or of training a toy model. Does not import vLLM."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from functools import cache
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Any

from minrl.core.errors import ConfigError

if TYPE_CHECKING:
    import torch
    from transformers import PretrainedConfig

    from minrl.config import RolloutConfig

# What vLLM needs on a GPU in addition to weights and cache: activations, and the logits of 256 responses.
WORKSPACE_BYTES = 3 * 2**29
# Responses that run at once on a GPU: vLLM's defaults below an H100 and from there on, and half of the 8,192 tokens
# that it processes at once, which also have to include new prompts.
MIN_RUNNING, USUAL_RUNNING, MAX_RUNNING = 256, 1024, 4096
MAX_WORKSPACE_SHARE = 1 / 3  # of the memory next to the weights; the rest is the cache
MEAN_CACHED_SHARE = 1 / 4  # of the length limit: a running response is half written, and ends at about half the limit


def choose_max_running_responses(config: RolloutConfig, ranks: int, free_bytes: float, token_bytes: int) -> int:
    """vLLM's `max_num_seqs` on a GPU: all of a rank's responses in a step, and more for evaluations, if they fit.

    vLLM takes the logits of that many responses from its cache. So a larger number than the cache holds would only
    cost. free_bytes: vLLM's share of the memory, without its weights. token_bytes: of one token in the cache.
    """
    wanted = min(MAX_RUNNING, max(USUAL_RUNNING, math.ceil(config.prompts_per_step / ranks) * config.n))
    workspace = compute_workspace_bytes(1)
    cached = MEAN_CACHED_SHARE * config.max_response_length * token_bytes
    fitting = min(free_bytes / (workspace + cached), MAX_WORKSPACE_SHARE * free_bytes / workspace)
    return max(MIN_RUNNING, min(wanted, int(fitting)))


def compute_workspace_bytes(running_responses: int) -> int:
    return WORKSPACE_BYTES * running_responses // MIN_RUNNING


def count_weight_bytes(hf_config: PretrainedConfig, dtype: torch.dtype) -> int:
    # Imported here because it takes seconds, and the checks of a configuration do not need it.
    from minrl.trainer.models.loading import build_meta_model

    return int(sum(parameter.numel() for parameter in build_meta_model(hf_config).parameters())) * dtype.itemsize


def compute_kv_cache_budget(memory: int, weights: int, running_responses: int) -> int:
    """Bytes for the cache in vLLM's share of a GPU's `memory`. Raises `ConfigError` if nothing is left for it."""
    needed = weights + compute_workspace_bytes(running_responses)
    if (cache_bytes := memory - needed) <= 0:
        raise ConfigError(
            f"rollout.gpu_memory_utilization gives vLLM {memory / 2**30:.1f} GiB, and it needs "
            f"{needed / 2**30:.1f} GiB and a cache: set it higher, with fewer trials on a GPU"
        )
    return cache_bytes


def check_deterministic_support(same_bits: bool) -> None:
    """Raises `ConfigError` if vLLM's kernels for `same_bits` would break the training engine in the same process.

    On GPUs of compute capability 8 (A100, A10, L4, RTX 30 and 40) vLLM replaces PyTorch's matrix products by ones
    without a backward pass.
    """
    if not same_bits:
        return
    import torch  # here, because it takes seconds and most checks do not need it

    if torch.cuda.get_device_capability()[0] == 8:
        raise ConfigError(
            f"trainer.deterministic=true does not work with rollout=vllm on {torch.cuda.get_device_name()}: set "
            "rollout=native, or trainer.deterministic=false"
        )


def check_vllm_model_config(configuration: Mapping[str, Any]) -> None:
    """Raises `ConfigError` for a model whose weights minrl cannot hand to vLLM. Takes its config.json."""
    remedy = "set rollout=transformers and rollout.sleep=false"
    if isinstance(configuration.get("text_config"), dict):
        raise ConfigError(f"rollout=vllm does not support models that also read images, such as this one: {remedy}")
    if configuration.get("quantization_config"):
        raise ConfigError(f"rollout=vllm does not support quantized models: use the unquantized one, or {remedy}")


def check_vllm_architecture(names: Sequence[str]) -> None:
    """Raises `ConfigError` if vLLM supports none of the `architectures` of a model, and cannot use transformers' class.

    `names` are from config.json. Without names or without vLLM, nothing can be checked.
    """
    registry = _read_vllm_registry_source()
    if not names or registry is None or any(f'"{name}"' in registry for name in names):
        return
    # Imported here because it takes seconds, and nearly every model is in vLLM's own list.
    import transformers

    classes = [getattr(transformers, name, None) for name in names]
    if not any(model_class is not None and _is_vllm_compatible_class(model_class) for model_class in classes):
        raise ConfigError(f"vLLM has no model {' or '.join(names)}: set rollout=transformers, or take another model")


def _is_vllm_compatible_class(model: type) -> bool:
    """Whether vLLM can run transformers' own class. It decides this in ``_try_resolve_transformers``."""
    return any(
        getattr(model, name, lambda: False)() for name in ("is_backend_compatible", "_can_set_attn_implementation")
    )


@cache
def _read_vllm_registry_source() -> str | None:
    """The source file in which vLLM lists its models, because importing it takes ten seconds."""
    spec = find_spec("vllm")
    file = (
        None if spec is None or spec.origin is None else Path(spec.origin).parent / "model_executor/models/registry.py"
    )
    return file.read_text() if file is not None and file.is_file() else None
