"""Works around vLLM. `test_vllm_families.py` and `test_adapters.py` in tests/trainer/sampling need these."""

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


def release_weights(model: Any) -> None:
    """Frees the weights and adapters of a model that is no longer used.

    After a copy of weights, vLLM's table for reloading keeps the layers alive. Compiled code may keep them, too, so the
    tensors are emptied. Buffers stay, because vLLM shares the rotary embedding between models.
    """
    from vllm.model_executor.model_loader.reload.layerwise import LAYERWISE_INFO  # only inside `VllmIsolation`

    for layer in model.modules():
        weights = list(layer.parameters(recurse=False))
        if weights:
            LAYERWISE_INFO.pop(layer, None)
        if hasattr(layer, "adapter_sources"):
            weights += [layer.adapter_down, layer.adapter_up]
        for weight in weights:
            weight.data = weight.data.new_empty(0)
