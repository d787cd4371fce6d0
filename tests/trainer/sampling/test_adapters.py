"""Each sampler applies a LoRA adapter in bfloat16, both from the engine and from a saved policy."""

from contextlib import closing
from importlib.util import find_spec

import pytest
import torch

from minrl.trainer.config.compose import compose
from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.models.build import build_character_tokenizer, build_model
from minrl.trainer.models.lora import load_training_models, trainable_parameters
from minrl.trainer.models.saving import copy_base_model_files
from minrl.trainer.rollout import Problem
from minrl.trainer.sampling.build import build_sampler, build_saved_model_sampler

CPU = torch.device("cpu")
SETTINGS = ("model.num_layers=1", "model.num_heads=2", "model.lora_rank=3", "engine.dtype=bfloat16")
PROBLEMS = [Problem(f"p{i}", f"{i}+{7 * i}=", "", "set", "level") for i in range(8)]
NEEDS_VLLM = [pytest.mark.vllm, pytest.mark.skipif(find_spec("vllm") is None, reason="vLLM is not installed")]


def adapted_engine(config, base):
    build_model(config.model, build_character_tokenizer(), seed=1).save_pretrained(base)
    build_character_tokenizer().save_pretrained(base)
    policy, _ = load_training_models(base, torch.bfloat16, config, CPU)
    noise = torch.Generator().manual_seed(0)
    for parameter in trainable_parameters(policy).values():
        parameter.data += 0.02 * torch.randn(parameter.shape, generator=noise)
    return TorchEngine(policy, None, config.engine, config.optim, config.rollout.max_response_length, CPU)


def sample(generator):
    return [rollout for group in generator.sample(PROBLEMS, 2, seed=0) for rollout in group]


def distance(engine, rollouts):
    sampled = torch.cat([torch.tensor(rollout.logprobs) for rollout in rollouts])
    return (sampled - torch.cat(engine.score(rollouts).logprobs)).abs().mean()


@pytest.mark.parametrize("sampler", ["native", "transformers", pytest.param("vllm", marks=NEEDS_VLLM)])
def test_a_saved_policy_samples_exactly_like_its_trial(sampler, tmp_path):
    config, base, saved = compose([*SETTINGS, f"rollout={sampler}"]), tmp_path / "base", tmp_path / "policy"
    engine = adapted_engine(config, base)
    with closing(build_sampler(config, base, None, CPU, prompt_tokens=8)) as generator:
        untrained = sample(generator)
        generator.load_weights(engine.weights())
        in_trial = sample(generator)
    assert in_trial != untrained
    if sampler != "transformers":  # which returns no log-probabilities
        assert distance(engine, in_trial) < distance(engine, untrained) / 20
    engine.save_policy(saved)
    copy_base_model_files(base, saved)
    without_lora = compose(["model.num_heads=2", "engine.dtype=bfloat16", f"rollout={sampler}"])
    with closing(build_saved_model_sampler(without_lora, str(saved), CPU, prompt_tokens=8)) as generator:
        assert sample(generator) == in_trial


@pytest.mark.parametrize("sampler", [pytest.param("vllm", marks=NEEDS_VLLM)])
def test_adapters_that_vllm_cannot_apply_are_merged_with_one_warning(sampler, tmp_path, caplog):
    engine = adapted_engine(compose(SETTINGS), tmp_path)
    without_lora = compose([*SETTINGS, "model.lora_rank=0", f"rollout={sampler}"])
    with closing(build_sampler(without_lora, tmp_path, None, CPU, prompt_tokens=8)) as generator:
        untrained = sample(generator)
        generator.load_weights(engine.weights())
        assert distance(engine, sample(generator)) < distance(engine, untrained) / 20
    assert caplog.text.count("rollout=transformers") == 1
