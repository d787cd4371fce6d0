"""What vLLM needs, without vLLM."""

from __future__ import annotations

import pytest
import torch

from minrl.core.errors import ConfigError
from minrl.trainer.config import ModelConfig
from minrl.trainer.models.build import architecture
from minrl.trainer.sampling.vllm_limits import WORK_BYTES, left_for_cache
from minrl.trainer.trial.forecast.shapes import shape_of


def test_on_a_shared_gpu_the_cache_has_what_weights_and_work_leave() -> None:
    model = ModelConfig(hidden_size=128, num_layers=2, num_heads=2)
    shape = architecture(model, 100)
    weights = (
        2 * shape_of(ModelConfig(path="nobody/no-model", hidden_size=128, num_layers=2, vocab_size=100)).parameters
    )
    assert left_for_cache(2**31, shape, torch.bfloat16) == 2**31 - WORK_BYTES - weights
    with pytest.raises(ConfigError, match=r"gives vLLM 1\.0 GiB, and it needs 1\.5 GiB and a cache: set it higher"):
        left_for_cache(2**30, shape, torch.bfloat16)
