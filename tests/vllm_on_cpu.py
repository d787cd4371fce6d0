"""Runs the ordinary wheel of vLLM on a CPU, for the tests with the mark `vllm`. This is no test on a GPU.

vLLM's CPU platform takes the model runner of a GPU, and Triton's interpreter runs its kernels. The wheel lacks the
compiled operators of that platform, so plain PyTorch stands in for them. minrl passes the options of a GPU, and only
those for memory and compilation are replaced. As on a GPU, vLLM schedules asynchronously and splits prompts.

`tests.miniature.preload` installs `PATCHES` in each process of a test. They act only while `ACTIVE_VARIABLE` is set, so
other tests see that vLLM needs a GPU.
"""

import os
from contextlib import contextmanager
from functools import cache, partial
from unittest import mock

ACTIVE_VARIABLE = "TESTS_RUN_VLLM_ON_CPU"
# Triton reads its variable when it is imported, which transformers does, too. So they are set at the start of pytest.
VARIABLES = {"VLLM_TARGET_DEVICE": "cpu", "TRITON_INTERPRET": "1", "VLLM_CPU_OMP_THREADS_BIND": "nobind"}
GPU_BYTES = 24 * 2**30
CPU_OPTIONS = {
    "enforce_eager": True,
    "enable_sleep_mode": False,
    "kv_cache_memory_bytes": 2**24,
    "block_size": 32,
    "max_num_seqs": 64,
    "max_num_batched_tokens": 128,  # so few that prompts of the tests are split
    "kernel_config": {"enable_jit_warmup": False},
}
# Each sampled token takes about 10 ms. With these settings, a trial samples a few hundred.
FEW_TOKENS = (
    "trainer.steps=2",
    "rollout.prompts_per_step=4",
    "rollout.max_response_length=6",
    "evaluation.problems=2",
    "evaluation.k=2",
    "task.params.heldout_problems=4",
)


def _allow_vllm_without_gpu(machine):
    can_use_vllm = machine.can_use_vllm
    machine.can_use_vllm = lambda config: ACTIVE_VARIABLE in os.environ or can_use_vllm(config)


def _patch_isolation(module):
    isolate, import_class = module.VllmIsolation.__call__, module.import_vllm_class

    @contextmanager
    def isolate_without_compiling(isolation):
        import torch

        is_eager = ACTIVE_VARIABLE in os.environ and CPU_OPTIONS["enforce_eager"]
        with isolate(isolation), torch.compiler.set_stance("force_eager" if is_eager else "default"):
            yield

    def import_with_stand_ins():
        if ACTIVE_VARIABLE not in os.environ:
            return import_class()
        with mock.patch.dict(os.environ, CUDA_VISIBLE_DEVICES=""):  # or vLLM turns Triton off, for lack of a driver
            llm_class = import_class()
            _install_stand_ins()
        return partial(_start_on_cpu, llm_class)

    module.VllmIsolation.__call__, module.import_vllm_class = isolate_without_compiling, import_with_stand_ins


def _patch_settings(module):
    measure = module.measure_gpu_memory

    def measure_imagined_gpu(config):
        if ACTIVE_VARIABLE not in os.environ:
            return measure(config)
        with mock.patch("torch.cuda.mem_get_info", return_value=(GPU_BYTES, GPU_BYTES)):
            return measure(config)

    module.measure_gpu_memory = measure_imagined_gpu


PATCHES = {
    "minrl.config.machine": _allow_vllm_without_gpu,
    "minrl.trainer.sampling.vllm_isolation": _patch_isolation,
    "minrl.trainer.sampling.vllm_settings": _patch_settings,
}


def _start_on_cpu(llm_class, **options):
    """The CPU platform sets variables such as LD_PRELOAD, and disables `torch.set_num_threads`. Both are undone."""
    import torch

    compilation = options["compilation_config"] | {"custom_ops": ["none"]}
    with mock.patch.dict(os.environ), mock.patch.object(torch, "set_num_threads", torch.set_num_threads):
        return llm_class(**options | CPU_OPTIONS | {"compilation_config": compilation})


@cache
def _install_stand_ins():
    from minrl.core.garbage import freeze_imports

    with freeze_imports():
        from tests.vllm_operators import replace_cpu_operators

        replace_cpu_operators()
