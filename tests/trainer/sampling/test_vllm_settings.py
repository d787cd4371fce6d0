"""The settings with which vLLM starts, and the requests that it then serves. Needs no vLLM."""

from dataclasses import replace

import pytest
import torch
from transformers import AutoConfig

from minrl.config.compose import compose
from minrl.core.errors import ConfigError
from minrl.trainer.sampling.vllm_settings import (
    EngineRequest,
    GpuMemory,
    choose_engine_settings,
    describe_architecture,
)
from minrl.trainer.sampling.vllm_sizes import ModelBytes, SamplingLoad, divide_vllm_memory
from minrl.trainer.trial.forecast.shapes import find_shipped_config_file

GIB = 2**30
TOKEN_BYTES = 12_288  # of Qwen2.5-0.5B: 24 layers, keys and values, 128 numbers of 2 bytes
STEP = SamplingLoad(responses=512, step_tokens=2048, longest_tokens=2048)
REQUEST = EngineRequest("{}", torch.bfloat16, 2048, 0, None, sleeps=False, has_temperature=False)
LONG_ROPE = {
    "rope_type": "longrope",
    "rope_theta": 1e4,
    "factor": 8.0,
    "original_max_position_embeddings": 4096,
    "short_factor": [1.0] * 32,
    "long_factor": [2.0] * 32,
}


def load_config(**changes):
    config = AutoConfig.from_pretrained(find_shipped_config_file("Qwen/Qwen2.5-0.5B-Instruct"))
    config.update(changes)
    return config


def choose(gpu_gib=140.0, free_gib=None, wanted_length=None, config=None, **changes):
    request, gpu = replace(REQUEST, **changes), GpuMemory(int(gpu_gib * GIB), (free_gib or gpu_gib) * GIB)
    return choose_engine_settings(request, config or load_config(), STEP, gpu, wanted_length or request.length)


@pytest.mark.parametrize("gpu_gib", [23.6, 140])
def test_the_cache_holds_a_whole_step_and_no_more(gpu_gib):
    settings = choose(gpu_gib)
    assert settings.max_running == 1024
    assert settings.cache_bytes == pytest.approx(512 * 2048 * TOKEN_BYTES)


def test_an_evaluation_takes_only_memory_that_is_free():
    assert choose(free_gib=10).gpu_share * 140 == pytest.approx(9)


def test_a_given_share_holds():
    half, quarter = choose(gpu_share=0.5), choose(gpu_share=0.25)
    assert half.to_options()["gpu_memory_utilization"] == 0.5
    assert half.cache_bytes - quarter.cache_bytes == pytest.approx(35 * GIB)
    with pytest.raises(ConfigError, match=r"=0.005 gives vLLM 0\.7 GiB, and it needs .* and a cache: set it higher"):
        choose(gpu_share=0.005)


@pytest.mark.parametrize(
    ("problems", "ranks", "memory_gib", "expected"),
    [
        (64, 1, 100, 1024),  # evaluations have more responses than the step
        (200, 1, 100, 2048),
        (200, 2, 100, 1024),
        (4096, 1, 100, 4096),
        (64, 1, 5, 512),  # each takes 2 MiB for its logits, and 4 MiB for a quarter of its 2,048 tokens
        (64, 1, 2, 256),
    ],
)
def test_as_many_responses_run_as_are_needed_and_fit(problems, ranks, memory_gib, expected):
    config = compose(
        ["scale=one_gpu", "engine=deepspeed", f"rollout.prompts_per_step={problems}", f"engine.ranks={ranks}"]
    )
    model = ModelBytes(fixed=GIB, response=2**21, token=2**13)
    layout = divide_vllm_memory(model, SamplingLoad.of_trial(config, 1024), memory_gib * GIB)
    assert layout.max_running == expected
    assert layout.cache_bytes == (memory_gib - 1) * GIB - expected * 2**21


def test_a_model_with_recurrent_layers_gets_half_of_the_gpu_and_few_responses():
    settings = choose(config=load_config(layer_types=["linear_attention"] * 24))
    assert (settings.gpu_share, settings.max_running) == (0.5, 256)


@pytest.mark.parametrize(
    ("length", "wanted", "expected"),
    [(100, 100, 4096), (2048, 4096, 4096), (2048, 5000, 8192), (2048, 40_000, 32_768)],
)
def test_the_length_is_one_of_few_and_has_room_for_later_evaluations(length, wanted, expected):
    assert choose(length=length, wanted_length=wanted).to_options()["max_model_len"] == expected


def test_a_small_cache_limits_the_length():
    roomy = choose(gpu_share=0.02)
    share = 0.02 - (roomy.cache_bytes - 3000 * TOKEN_BYTES) / (140 * GIB)
    assert choose(gpu_share=share, length=1000, wanted_length=1500).lengths[-1] == 1500
    assert choose(gpu_share=share, length=1000, wanted_length=5000).lengths[-1] == 1000


def test_a_later_evaluation_does_not_change_the_positions_of_training():
    """With longrope, vLLM's limit decides which factors all of its positions get."""
    config = load_config(rope_parameters=LONG_ROPE)
    short, long = (choose(config=config, length=length, wanted_length=9000) for length in (2048, 5000))
    assert short.lengths[-1] == 4096
    assert long.can_serve(replace(REQUEST, length=9000))
    assert not long.can_serve(REQUEST)


@pytest.mark.parametrize(
    ("changes", "is_served"),
    [
        ({}, True),
        ({"length": 4096, "adapter_rank": 4, "gpu_share": 0.5}, True),
        ({"length": 4097}, False),
        ({"adapter_rank": 16}, False),
        ({"gpu_share": 0.4}, False),
        ({"sleeps": True}, False),
        ({"has_temperature": True}, False),
        ({"dtype": torch.float32}, False),
        ({"architecture": "other"}, False),
    ],
)
def test_an_engine_serves_only_what_it_was_started_for(changes, is_served):
    assert choose(adapter_rank=8, gpu_share=0.5).can_serve(replace(REQUEST, **changes)) is is_served


def test_a_saved_policy_has_the_architecture_of_its_base(tmp_path):
    load_config(dtype=torch.float32, use_cache=False).save_pretrained(tmp_path)
    base = describe_architecture(load_config(), torch.bfloat16)
    assert describe_architecture(AutoConfig.from_pretrained(tmp_path), torch.bfloat16) == base
    assert describe_architecture(load_config(rms_norm_eps=1e-3), torch.bfloat16) != base
