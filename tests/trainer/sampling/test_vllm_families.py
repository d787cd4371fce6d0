"""vLLM samples from the trained weights of each family in the manual."""

from contextlib import closing

import pytest
import torch
from safetensors.torch import load_file

from minrl.config.compose import compose
from minrl.core.errors import SyncError
from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.models.generation_defaults import save_generation_defaults
from minrl.trainer.models.lora import load_training_models
from minrl.trainer.models.saving import copy_base_model_files
from minrl.trainer.sampling import vllm_engine
from minrl.trainer.sampling.build import build_sampler
from minrl.trainer.sampling.vllm_isolation import VllmIsolation
from tests.model_families import FAMILIES, GEMMA4_TOKENS, load_declared_class, update_once, write_family
from tests.trainer.sampling.test_adapters import CPU, distance, sample
from tests.vllm_on_cpu import CPU_OPTIONS

pytestmark = pytest.mark.vllm
SAMPLED = [pytest.param(name, marks=() if name == "qwen3_5_moe" else pytest.mark.release) for name in FAMILIES]


def sample_text(generator):
    """Gemma 4 reads a placeholder for an image or a sound as padding in transformers, and as itself in vLLM."""
    rollouts = [each for each in sample(generator) if not set(each.response_ids) & set(GEMMA4_TOKENS.values())]
    assert len(rollouts) >= 3
    return rollouts


@pytest.mark.parametrize("dtype", ["float32", pytest.param("bfloat16", marks=pytest.mark.release)])
@pytest.mark.parametrize("name", SAMPLED)
def test_vllm_has_the_log_probabilities_of_the_trained_policy(name, dtype, tmp_path, monkeypatch):
    """In bfloat16, vLLM keeps the adapters of LoRA apart from the weights."""
    monkeypatch.setitem(CPU_OPTIONS, "kv_cache_memory_bytes", 2**27)
    base = write_family(FAMILIES[name], tmp_path)
    settings = [f"model.path={base}", "rollout=vllm", "rollout.max_response_length=12", f"engine.dtype={dtype}"]
    ranks, rounding = ((0, 4), 1e-5) if dtype == "float32" else ((4,), 2e-2)
    started = compose([*settings, f"model.lora_rank={ranks[0]}"])
    with closing(build_sampler(started, base, None, CPU, prompt_tokens=32)) as generator:
        for rank in ranks:
            config = compose([*settings, f"model.lora_rank={rank}"])
            models = load_training_models(base, getattr(torch, dtype), config, CPU)
            engine = TorchEngine(*models, config.engine, config.optim, 12, CPU)
            generator.backend.load_weights(engine.weights())
            before = distance(engine, sample_text(generator))
            update_once(engine, lr=1e-2)
            stale = distance(engine, sample_text(generator))
            generator.backend.load_weights(engine.weights())
            after = distance(engine, sample_text(generator))
            assert max(before, after) < min(rounding, stale / 3)
        isolation = generator.backend._engine._isolation
        transfer = isolation.iter_with_trainer_groups
        monkeypatch.setattr(isolation, "iter_with_trainer_groups", lambda weights: transfer(with_other_norms(weights)))
        with pytest.raises(SyncError, match="other weights"):
            generator.backend.load_weights(engine.weights())


def with_other_norms(weights):
    return ((name, weight + 1 if name.endswith("norm.weight") else weight) for name, weight in weights)


def save_trained_policy(name, folder):
    base, policy = write_family(FAMILIES[name], folder / "base"), folder / "policy"
    (base / "generation_config.json").write_text('{"do_sample": true, "top_k": 2, "repetition_penalty": 1.1}')
    config = compose([f"model.path={base}", "model.lora_rank=8", "rollout.temperature=0.7"])
    engine = TorchEngine(*load_training_models(base, torch.float32, config, CPU), config.engine, config.optim, 12, CPU)
    update_once(engine, lr=1e-2)
    engine.save_policy(policy)
    copy_base_model_files(base, policy)
    save_generation_defaults(policy, config.rollout, [1, 9])
    return policy


@pytest.mark.parametrize("name", ["qwen3", "qwen3_5", "qwen3_5_moe", "qwen3_vl", "gemma3", "gemma4", "ministral3"])
def test_vllm_maps_a_saved_adapter_to_the_layers_of_the_checkpoint(name, tmp_path):
    """vLLM skips tensors with other names."""
    if "vision_config" in FAMILIES[name].config:
        pytest.importorskip("torchvision")
    policy = save_trained_policy(name, tmp_path)
    with VllmIsolation()():
        from vllm import ModelRegistry
        from vllm.lora.utils import parse_fine_tuned_lora_name
        from vllm.model_executor.models.utils import WeightsMapper

        model_class = ModelRegistry.models[FAMILIES[name].architecture].load_model_cls()
    mapper = getattr(model_class, "hf_to_vllm_mapper", None) or WeightsMapper()
    weights = mapper.apply_list(list(load_file(policy / "model.safetensors")))
    for tensor in load_file(policy / "adapter" / "adapter_model.safetensors"):
        layer, _ = parse_fine_tuned_lora_name(tensor, mapper)
        assert f"{layer}.weight" in weights


def test_vllm_takes_the_settings_of_training_as_its_defaults(tmp_path):
    policy = save_trained_policy("qwen3", tmp_path)
    with VllmIsolation()():
        from vllm.config import ModelConfig

        config = ModelConfig(str(policy))
        assert config.get_diff_sampling_param() == {"temperature": 0.7, "top_k": 0}
        assert config.try_get_generation_config()["eos_token_id"] == [1, 9]


@pytest.mark.release
def test_vllm_serves_a_saved_adapter_with_its_own_lora(tmp_path, monkeypatch):
    policy, base, tokens = save_trained_policy("qwen3", tmp_path), tmp_path / "base", [5, 6, 7]
    start = vllm_engine._start_vllm
    lora = {"enable_lora": True, "max_logprobs": 128}
    monkeypatch.setattr(vllm_engine, "_start_vllm", lambda options: start(options | lora))
    config = compose([f"model.path={base}", "rollout=vllm", "engine.dtype=bfloat16", "rollout.max_response_length=12"])
    expected = load_declared_class(policy)(torch.tensor([tokens])).logits[0, -1].log_softmax(-1).tolist()
    gaps = []
    with (
        closing(build_sampler(config, base, None, CPU, prompt_tokens=32)) as sampler,
        sampler.backend._engine._isolation(),
    ):
        from vllm import SamplingParams
        from vllm.lora.request import LoRARequest

        params = SamplingParams(max_tokens=1, logprobs=128, detokenize=False)
        for request in (LoRARequest("trained", 1, str(policy / "adapter")), None):
            [result] = sampler.backend._engine._llm.generate({"prompt_token_ids": tokens}, params, lora_request=request)
            [logprobs] = result.outputs[0].logprobs
            gaps.append(max(abs(entry.logprob - expected[token]) for token, entry in logprobs.items()))
    assert gaps[0] < 0.02 < 0.1 < gaps[1]
