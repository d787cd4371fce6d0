"""What vLLM needs, without vLLM."""

from typing import Any

import pytest
import torch
from transformers import AutoConfig

from minrl.config import RolloutConfig
from minrl.core.errors import ConfigError
from minrl.trainer.sampling.vllm_limits import WORKSPACE_BYTES, choose_max_running_responses
from minrl.trainer.sampling.vllm_sampler import build_gpu_options
from minrl.trainer.trial.forecast.shapes import find_shipped_config_file

GIB = 2**30
STEP = RolloutConfig(n=8, prompts_per_step=64, max_response_length=1024, gpu_memory_utilization=0.5)
WEIGHT_BYTES = 2 * 494_032_768  # of Qwen2.5-0.5B


def build_options(gpu_gib: float, shared: bool = False, **changes: Any) -> dict[str, Any]:
    hf_config = AutoConfig.from_pretrained(find_shipped_config_file("Qwen/Qwen2.5-0.5B-Instruct"), **changes)
    return build_gpu_options(STEP, hf_config, torch.bfloat16, int(gpu_gib * GIB), 1, shared)


def test_a_gpu_of_24_gb_runs_a_whole_step_at_once() -> None:
    options = build_options(23.6)
    assert options["max_num_seqs"] >= STEP.prompts_per_step * STEP.n
    assert "kv_cache_memory_bytes" not in options


@pytest.mark.parametrize(
    ("problems", "ranks", "free_gib", "token_bytes", "expected"),
    [
        (64, 1, 60, 12_288, 1024),  # evaluations have more responses than the step
        (256, 1, 60, 12_288, 2048),
        (256, 2, 60, 12_288, 1024),
        (4096, 1, 170, 12_288, 4096),
        (64, 1, 9, 12_288, 512),  # 3 GiB for the logits, at 6 MiB for each response
        (64, 1, 19, 131_072, 512),  # 32 MiB of cache for each response
        (64, 1, 1, 131_072, 256),
    ],
)
def test_as_many_responses_run_as_are_needed_and_fit(
    problems: int, ranks: int, free_gib: int, token_bytes: int, expected: int
) -> None:
    config = RolloutConfig(n=8, prompts_per_step=problems, max_response_length=1024)
    assert choose_max_running_responses(config, ranks, free_gib * GIB, token_bytes) == expected


def test_a_model_with_recurrent_layers_keeps_the_default() -> None:
    assert "max_num_seqs" not in build_options(80, layer_types=["linear_attention"] * 24)


def test_on_a_shared_gpu_the_cache_has_what_weights_and_work_leave() -> None:
    assert build_options(8, shared=True)["kv_cache_memory_bytes"] == 4 * GIB - WORKSPACE_BYTES - WEIGHT_BYTES
    large = build_options(80, shared=True)
    assert (large["max_num_seqs"], large["kv_cache_memory_bytes"]) == (1024, 40 * GIB - 6 * GIB - WEIGHT_BYTES)
    with pytest.raises(ConfigError, match=r"gives vLLM 1\.0 GiB, and it needs 2\.4 GiB and a cache: set it higher"):
        build_options(2, shared=True)
