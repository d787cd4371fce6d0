"""vLLM samples from the trained weights of each family that the dry run accepts for it."""

from contextlib import closing
from importlib.util import find_spec

import pytest
import torch

from minrl.trainer.config.compose import compose
from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.models.lora import load_training_models
from minrl.trainer.sampling.build import build_sampler
from tests.model_families import FAMILIES, update_once, write_family
from tests.trainer.sampling.test_adapters import CPU, distance, sample

pytestmark = [pytest.mark.vllm, pytest.mark.skipif(find_spec("vllm") is None, reason="vLLM is not installed")]
SAMPLED = [
    pytest.param(name, marks=() if family.has_experts else pytest.mark.thorough)
    for name, family in FAMILIES.items()
    if family.vllm
]


@pytest.mark.parametrize("name", SAMPLED)
def test_vllm_has_the_log_probabilities_of_the_trained_policy(name, tmp_path):
    base = write_family(FAMILIES[name], tmp_path)
    settings = [f"model.path={base}", "rollout=vllm", "rollout.max_response_length=12"]
    with closing(build_sampler(compose(settings), base, None, CPU, prompt_tokens=32)) as generator:
        for rank in (0, 4):
            config = compose([*settings, f"model.lora_rank={rank}"])
            engine = TorchEngine(
                *load_training_models(base, torch.float32, config, CPU), config.engine, config.optim, 12, CPU
            )
            update_once(engine, lr=1e-2)
            assert distance(engine, sample(generator)) > 1e-2
            generator.load_weights(engine.weights())
            assert distance(engine, sample(generator)) < 1e-5
