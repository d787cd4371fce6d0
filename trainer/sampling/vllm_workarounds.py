"""Works around vLLM for families beyond Llama and Qwen. `tests/trainer/sampling/test_vllm_families.py` needs both."""

from __future__ import annotations

from typing import Any


def protect_transformers_classes() -> None:
    """Keeps vLLM from changing the classes of transformers, which the trainer uses in the same process.

    vLLM runs some families, such as OLMo 3, with transformers' class. It would replace the constructor of that class to
    compile it. So these families sample without compilation.
    """
    from vllm.model_executor.models.transformers.base import Base  # only inside `VllmIsolation`

    Base._decorate_for_torch_compile = lambda *_, **__: None


def reset_expert_kernels(model: Any) -> None:
    """Makes the CPU build rearrange new experts for its kernel. By itself, it does so only at its first load."""
    for layer in model.modules():
        method = getattr(layer, "quant_method", None)
        if method is not None and hasattr(method, "moe_kernel"):
            method.moe_kernel = None
