"""What minrl assumes of vLLM's internals. tests/trainer/sampling shows that they work on a CPU.

These tests have what would otherwise fail silently, or only on a GPU.
"""

import inspect
from pkgutil import resolve_name
from unittest.mock import Mock

import pytest

from minrl.trainer.sampling.vllm_engine import SLEEP_TAGS
from minrl.trainer.sampling.vllm_isolation import (
    BATCH_INVARIANT_VARIABLE,
    VLLM_ENVIRONMENT,
    VllmIsolation,
    import_vllm_class,
)
from minrl.trainer.sampling.vllm_sizes import MAX_RUNNING
from tests.trainer.sampling.test_vllm_settings import choose

pytestmark = [
    pytest.mark.upstream,
    pytest.mark.vllm,
]


@pytest.fixture(autouse=True)
def isolated():
    with VllmIsolation()():
        import_vllm_class()
        yield


def test_variables():
    """vLLM ignores an unknown variable. vllm_isolation.py sets these."""
    assert {*VLLM_ENVIRONMENT, BATCH_INVARIANT_VARIABLE} <= resolve_name("vllm.envs:environment_variables").keys()


@pytest.mark.parametrize(
    ("name", "arguments"),
    [
        ("vllm:LLM.sleep", {"level"}),
        ("vllm:LLM.wake_up", {"tags"}),
        ("vllm:EngineArgs", {"enable_sleep_mode", "gpu_memory_utilization", "kv_cache_memory_bytes", "max_num_seqs"}),
    ],
)
def test_arguments_on_a_gpu(name, arguments):
    """vllm_engine.py and vllm_settings.py pass these."""
    assert arguments <= inspect.signature(resolve_name(name)).parameters.keys()


def test_a_gpu_processes_enough_tokens_at_once(monkeypatch):
    """vllm_settings.py sets only `max_num_seqs`. vLLM does not start if that exceeds its default number of tokens."""
    from vllm.engine import arg_utils
    from vllm.usage.usage_lib import UsageContext

    small_gpu = Mock(get_device_total_memory=lambda: 2**34, is_cpu=lambda: False, is_tpu=lambda: False)
    monkeypatch.setattr(arg_utils, "current_platform", small_gpu)
    tokens, _ = arg_utils.EngineArgs.get_batch_defaults(world_size=1)
    assert tokens[UsageContext.LLM_CLASS] >= 2 * MAX_RUNNING


def test_sleep_tags():
    """vllm_engine.py wakes each part by its name. A further part would stay asleep."""
    assert set(resolve_name("vllm.v1.executor.abstract:SLEEP_TAGS")) == set(SLEEP_TAGS)


@pytest.mark.parametrize("gpu_gib", [4, 8, 80])
def test_cuda_graphs_cover_all_running_responses(gpu_gib):
    """vllm_settings.py asks for them. vLLM's own limit is 512."""
    from vllm.config import CompilationConfig, CUDAGraphMode, VllmConfig

    options, config = choose(gpu_gib).to_options(), VllmConfig()
    config.model_config = Mock(enforce_eager=False)
    config.scheduler_config.max_num_seqs = running = options["max_num_seqs"]
    config.scheduler_config.max_num_batched_tokens = 2 * MAX_RUNNING
    graphs = CompilationConfig(cudagraph_mode=CUDAGraphMode.FULL_AND_PIECEWISE, **options["compilation_config"])
    config.compilation_config = graphs
    config._set_cudagraph_sizes()
    assert max(graphs.decode_cudagraph_capture_request_sizes) == running <= graphs.max_cudagraph_capture_size


def test_key_of_compiled_code():
    """vllm_loader.py puts the adapters' rank into `additional_config`, so that each rank compiles its own code."""
    config = resolve_name("vllm.config:VllmConfig")
    first, same, other = (config(additional_config={"rank": rank}).compile_factors() for rank in (4, 4, 8))
    assert first == same != other
