"""Lets vLLM load weights from another folder than that of its config.json. Import it only inside `VllmIsolation`.

The folder of config.json is part of the key of vLLM's compiled code, and a loader's settings are not.
"""

import copy
from collections.abc import Iterator
from typing import Any

from torch import Tensor
from vllm.config import get_current_vllm_config
from vllm.model_executor.model_loader import register_model_loader
from vllm.model_executor.model_loader.default_loader import DefaultModelLoader

from minrl.trainer.sampling.vllm_adapters import add_adapters

LOAD_FORMAT = "minrl"
RANK_KEY = "minrl_adapter_rank"


def build_loader_options(weights: str, adapter_rank: int) -> dict[str, Any]:
    """The options of `vllm.LLM`. weights: a folder or a Hub name. `additional_config` also keys its compiled code."""
    return {
        "load_format": LOAD_FORMAT,
        "model_loader_extra_config": {"weights": weights},
        "additional_config": {RANK_KEY: adapter_rank},
    }


@register_model_loader(LOAD_FORMAT)
class FolderModelLoader(DefaultModelLoader):  # type: ignore[misc]
    """Loads the weights as usual, and adds adapters of zeros."""

    def __init__(self, load_config: Any) -> None:
        self._weights = load_config.model_loader_extra_config["weights"]
        default_config = copy.copy(load_config)
        default_config.load_format, default_config.model_loader_extra_config = "hf", {}
        super().__init__(default_config)

    def get_all_weights(self, model_config: Any, model: Any) -> Iterator[tuple[str, Tensor]]:
        with_weights = copy.copy(model_config)
        with_weights.model = self._weights
        yield from super().get_all_weights(with_weights, model)

    def load_weights(self, model: Any, model_config: Any) -> None:
        super().load_weights(model, model_config)
        if rank := get_current_vllm_config().additional_config[RANK_KEY]:
            add_adapters(model, rank)
