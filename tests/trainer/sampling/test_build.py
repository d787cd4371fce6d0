"""Which generator a configuration gets."""

import logging
from pathlib import Path

import pytest
import torch
from transformers import GPT2Config, GPT2LMHeadModel, PreTrainedModel

from minrl.config import ModelConfig, TrialConfig
from minrl.config.compose import compose
from minrl.core.rollout import Problem
from minrl.trainer.models.build import build_character_tokenizer, build_model
from minrl.trainer.sampling import RolloutSource
from minrl.trainer.sampling.build import build_sampler
from minrl.trainer.sampling.native_backend import NativeBackend
from minrl.trainer.sampling.transformers_backend import TransformersBackend

PROBLEM = Problem("p", "12+7=", "19", "set", "level")


def saved(model: PreTrainedModel, folder: Path) -> Path:
    tokenizer = build_character_tokenizer()
    model.generation_config.eos_token_id = tokenizer.eos_token_id
    model.save_pretrained(folder)
    tokenizer.save_pretrained(folder)
    return folder


def build(folder: Path, policy: PreTrainedModel | None, *overrides: str) -> RolloutSource:
    config: TrialConfig = compose([*overrides])
    return build_sampler(config, folder, policy, torch.device("cpu"), prompt_tokens=5)


def drawn(generator: RolloutSource) -> list[tuple[tuple[int, ...], tuple[float, ...] | None]]:
    return [(rollout.response_ids, rollout.logprobs) for rollout in generator.sample([PROBLEM], 3, seed=0)[0]]


def test_native_samples_from_the_engines_own_policy_or_from_a_copy(tmp_path: Path) -> None:
    shape = ModelConfig(hidden_size=32, intermediate_size=32, num_layers=1, num_heads=2)
    policy = build_model(shape, build_character_tokenizer(), seed=1)
    folder = saved(policy, tmp_path)
    shared, apart = (build(folder, each, "rollout=native") for each in (policy, None))
    assert isinstance(shared.backend, NativeBackend)
    assert isinstance(apart.backend, NativeBackend)
    assert drawn(shared) == drawn(apart)
    with torch.no_grad():
        policy.get_input_embeddings().weight.mul_(-1)
    changed = drawn(shared)
    assert changed != drawn(apart)
    apart.backend.load_weights((name, parameter.detach()) for name, parameter in policy.named_parameters())
    assert changed == drawn(apart)


def test_an_unsupported_model_falls_back_to_transformers_with_a_warning(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    tokenizer = build_character_tokenizer()
    policy = GPT2LMHeadModel(GPT2Config(vocab_size=len(tokenizer), n_layer=1, n_head=2, n_embd=8))
    folder = saved(policy, tmp_path)
    with caplog.at_level(logging.WARNING):
        generator = build(folder, policy, "rollout=native")
    assert isinstance(generator.backend, TransformersBackend)
    assert "does not support this model, the layers of this gpt2 are not like Llama's" in caplog.text
    assert len(generator.sample([PROBLEM], 2, seed=0)[0]) == 2


def test_choosing_transformers_gives_no_warning(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    policy = build_model(ModelConfig(hidden_size=32, num_layers=1, num_heads=2), build_character_tokenizer(), seed=1)
    with caplog.at_level(logging.WARNING):
        assert isinstance(build(saved(policy, tmp_path), policy, "rollout=transformers").backend, TransformersBackend)
    assert not caplog.text
