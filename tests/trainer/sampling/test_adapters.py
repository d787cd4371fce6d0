"""Each sampler applies a LoRA adapter in bfloat16, both from the engine and from a saved policy."""

import gc
import shutil
import weakref
from contextlib import closing
from dataclasses import replace
from unittest.mock import Mock

import pytest
import torch

from minrl.config.compose import compose
from minrl.core.errors import ConfigError, SyncError
from minrl.core.rollout import Problem
from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.evaluation.evaluated_model import resolve_evaluated_model
from minrl.trainer.evaluation.policy_sampler import open_policy_samplers
from minrl.trainer.models.build import build_character_tokenizer, build_model
from minrl.trainer.models.lora import load_training_models, trainable_parameters
from minrl.trainer.models.saving import copy_base_model_files
from minrl.trainer.sampling.build import build_sampler, build_saved_model_sampler
from minrl.trainer.trial.rehearsal.adapter_check import AdapterComparison, compare_large_adapter
from minrl.trainer.trial.rehearsal.job import RehearsalError
from tests import vllm_on_cpu
from tests.hot_path import with_weights
from tests.simulated_gpu import break_adapters, discard_tensors

CPU = torch.device("cpu")
SETTINGS = (
    "model.num_layers=1",
    "model.num_heads=2",
    "model.lora_rank=3",
    "engine.dtype=bfloat16",
    "rollout.max_response_length=8",
)
PROBLEMS = [Problem(f"p{i}", f"{i}+{7 * i}=", "", "set", "level") for i in range(4)]


def adapted_engine(config, base, size=0.02):
    build_model(config.model, build_character_tokenizer(), seed=1).save_pretrained(base)
    build_character_tokenizer().save_pretrained(base)
    policy, _ = load_training_models(base, torch.bfloat16, config, CPU)
    noise = torch.Generator().manual_seed(0)
    for parameter in trainable_parameters(policy).values():
        parameter.data += size * torch.randn(parameter.shape, generator=noise)
    return TorchEngine(policy, None, config.engine, config.optim, config.rollout.max_response_length, CPU)


def sample(generator):
    return [rollout for group in generator.sample(PROBLEMS, 2, seed=0) for rollout in group]


def distance(engine, rollouts):
    sampled = torch.cat([torch.tensor(rollout.logprobs) for rollout in rollouts])
    return (sampled - torch.cat(engine.score(rollouts).logprobs)).abs().mean()


@pytest.mark.parametrize("sampler", ["native", "transformers", pytest.param("vllm", marks=pytest.mark.vllm)])
def test_a_saved_policy_samples_exactly_like_its_trial(sampler, tmp_path):
    config, base, saved = compose([*SETTINGS, f"rollout={sampler}"]), tmp_path / "base", tmp_path / "policy"
    engine = adapted_engine(config, base)
    with closing(build_sampler(config, base, None, CPU, prompt_tokens=8)) as generator:
        untrained = sample(with_weights(generator, base) if sampler == "vllm" else generator)
        generator.backend.load_weights(engine.weights())
        in_trial = sample(generator)
    assert in_trial != untrained
    assert distance(engine, in_trial) < distance(engine, untrained) / 20
    engine.save_policy(saved)
    copy_base_model_files(base, saved)
    without_lora = compose(
        ["model.num_heads=2", "rollout.max_response_length=8", "engine.dtype=bfloat16", f"rollout={sampler}"]
    )
    with closing(build_saved_model_sampler(without_lora, str(saved), CPU, prompt_tokens=8)) as generator:
        assert sample(generator) == in_trial


@pytest.mark.parametrize("sampler", [pytest.param("vllm", marks=pytest.mark.vllm)])
def test_adapters_that_vllm_cannot_apply_are_only_merged_in_float32(sampler, tmp_path):
    def open_without_lora(dtype):
        config = compose([*SETTINGS, "model.lora_rank=0", f"rollout={sampler}", f"engine.dtype={dtype}"])
        return closing(build_sampler(config, tmp_path, None, CPU, prompt_tokens=8))

    engine = adapted_engine(compose(SETTINGS), tmp_path)
    with open_without_lora("bfloat16") as generator, pytest.raises(ConfigError, match="set rollout=transformers"):
        generator.backend.load_weights(engine.weights())
    with open_without_lora("float32") as generator:
        untrained = sample(with_weights(generator, tmp_path))
        generator.backend.load_weights(engine.weights())
        assert distance(engine, sample(generator)) < distance(engine, untrained) / 20


@pytest.mark.parametrize("dtype", ["bfloat16", "float32"])
@pytest.mark.parametrize("sampler", ["native", "transformers", pytest.param("vllm", marks=pytest.mark.vllm)])
def test_one_sampler_evaluates_adapters_and_their_base_like_merged_models(sampler, dtype, tmp_path):
    base, sizes = tmp_path / "base", {"first": 0.02, "second": 0.04, "untrained": 0.0}
    config = compose(
        ["model.num_heads=2", "rollout.max_response_length=8", f"engine.dtype={dtype}", f"rollout={sampler}"]
    )
    for name, size in sizes.items():
        adapted_engine(compose(SETTINGS), base, size).save_policy(tmp_path / name, False)
    adapted_engine(compose(SETTINGS), base, sizes["second"]).save_policy(tmp_path / "merged")
    copy_base_model_files(base, tmp_path / "merged")
    models = {
        name: resolve_evaluated_model(str(tmp_path / name), tmp_path)
        for name in ("untrained", "first", "base", "second", "merged")
    }
    assert len({model.identity for model in models.values()}) == len(models)
    used, texts = {}, {}
    with open_policy_samplers(models.values()) as samplers:
        for name, model in models.items():
            used[name] = samplers.load_policy(model, config, prompt_tokens=8)
            texts[name] = [rollout.response for rollout in sample(used[name])]
    if sampler == "vllm":
        assert len({id(each.backend._engine) for each in used.values()}) == 1
    assert texts["base"] != texts["first"] != texts["second"] == texts["merged"]
    if dtype == "bfloat16":  # in float32, only the adapters' base is rounded
        assert texts["base"] == texts["untrained"]
    shutil.rmtree(base)
    with pytest.raises(ConfigError, match=str(base)):
        resolve_evaluated_model(str(tmp_path / "first"), tmp_path)


@pytest.mark.parametrize("sampler", [pytest.param("vllm", marks=pytest.mark.vllm)])
def test_vllm_reads_adapters_back_and_frees_its_layers(sampler, tmp_path, monkeypatch):
    config = compose([*SETTINGS, f"rollout={sampler}"])
    engine = adapted_engine(config, tmp_path)
    with closing(build_sampler(config, tmp_path, None, CPU, prompt_tokens=8)) as generator:
        monkeypatch.setattr("minrl.trainer.sampling.vllm_adapters.set_adapters", lambda model, adapters: None)
        with pytest.raises(SyncError, match="q_proj"):
            generator.backend.load_weights(engine.weights())
        monkeypatch.undo()
        generator.backend.load_weights(engine.weights())
        sample(generator)
        [layer] = generator.backend._engine._llm.apply_model(
            lambda model: weakref.ref(model.model.layers[0].self_attn.qkv_proj)
        )
        [kept] = generator.backend._engine._llm.apply_model(
            lambda model: model.model.layers[0].mlp.down_proj
        )  # as compiled code may
    gc.collect()
    assert layer() is None
    assert kept.weight.numel() == kept.adapter_up.numel() == 0


@pytest.mark.parametrize("fault", [pytest.param(fault, marks=pytest.mark.vllm) for fault in ("zeroed", "stale")])
def test_the_rehearsal_finds_a_wrong_adapter_in_vllm_after_a_sleep(fault, tmp_path, monkeypatch):
    config = compose([*SETTINGS, "rollout=vllm"])
    engine = adapted_engine(config, tmp_path, size=1e-4)
    with closing(build_sampler(config, tmp_path, None, CPU, prompt_tokens=8)) as generator:
        llm = generator.backend._engine._llm
        generator.backend._sleeps = True
        llm.sleep = lambda level: llm.apply_model(lambda model: discard_tensors(model.model.layers[0].mlp))
        llm.wake_up = lambda tags: None
        generator.follow(engine)
        before = sample(generator)
        [sound] = compare_large_adapter(engine, generator, config, before[0].prompt_ids)
        assert sample(generator) == before
        break_adapters(fault, monkeypatch)
        [broken] = compare_large_adapter(engine, generator, config, before[0].prompt_ids)
    sound.check()
    assert sound.is_conclusive
    with pytest.raises(RehearsalError):
        broken.check()


@pytest.mark.vllm
@pytest.mark.parametrize("architecture", ["qwen2", pytest.param("llama", marks=pytest.mark.release)])
def test_vllm_compiles_its_model_with_the_adapters_but_not_the_trainers(architecture, tmp_path, monkeypatch):
    """For these families, both use the same class of transformers, which vLLM changes."""
    monkeypatch.setitem(vllm_on_cpu.CPU_OPTIONS, "enforce_eager", False)
    monkeypatch.setenv("VLLM_CPU_CI_ENV", "1")  # traces the model, but builds no kernels
    monkeypatch.setenv("VLLM_CACHE_ROOT", str(tmp_path / "cache"))
    config = compose([*SETTINGS, "rollout=vllm", f"model.architecture={architecture}"])
    earlier, tokens = adapted_engine(config, tmp_path), torch.tensor([[5, 6, 7]])
    expected = earlier.policy(tokens).logits
    with closing(build_sampler(config, tmp_path, None, CPU, prompt_tokens=8)) as generator:
        later = adapted_engine(config, tmp_path / "later")
        [comparison] = compare_large_adapter(later, generator, config, (5, 6, 7))
        [decoder] = generator.backend._engine._llm.apply_model(lambda model: model.model)
        assert decoder.compiled
        for policy in (earlier.policy, later.policy):
            [own], hook = (
                [module for module in policy.modules() if type(module) is type(decoder)],
                Mock(return_value=None),
            )
            with torch.compiler.set_stance("fail_on_recompile"), own.register_forward_hook(hook):
                assert torch.equal(policy(tokens).logits, expected)
            hook.assert_called_once()  # ZeRO-3 works with hooks
            assert not any(type(module).__module__.startswith("vllm") for module in policy.modules())
    comparison.check()
    assert comparison.is_conclusive


def test_an_adapter_that_rounding_hides_is_not_checked():
    hidden = AdapterComparison(difference=0.05, effect=0.06, rounding=0.04)
    hidden.check()
    assert not hidden.is_conclusive
    with pytest.raises(RehearsalError):
        replace(hidden, difference=float("nan")).check()
