"""Starts vLLM's model without reading any file of weights. Import it only inside `VllmIsolation`.

All weights come from a model that transformers has loaded. So vLLM gets them as the trainer has them: dequantized,
without the parts for images, and with any adapter.
"""

from typing import Any

from vllm.config import get_current_vllm_config
from vllm.model_executor.model_loader import register_model_loader
from vllm.model_executor.model_loader.dummy_loader import DummyModelLoader

from minrl.trainer.sampling.vllm_adapters import add_adapters

LOAD_FORMAT = "minrl"
RANK_KEY = "minrl_adapter_rank"


def build_loader_options(adapter_rank: int) -> dict[str, Any]:
    """The options of `vllm.LLM`. `additional_config` also keys its compiled code."""
    return {"load_format": LOAD_FORMAT, "additional_config": {RANK_KEY: adapter_rank}}


@register_model_loader(LOAD_FORMAT)
class EmptyModelLoader(DummyModelLoader):  # type: ignore[misc]
    """Gives the model random weights, and adapters of zeros."""

    def load_weights(self, model: Any, model_config: Any) -> None:
        super().load_weights(model, model_config)
        if rank := get_current_vllm_config().additional_config[RANK_KEY]:
            add_adapters(model, rank)
