"""Makes minrl take its GPU branches on a CPU. This is no test on a GPU.

Tensors report `cuda` (`FakeDeviceMode`), and an operation that mixes devices fails. vLLM samples on the CPU, and gloo
replaces NCCL. CUDA's kernels, graphs, streams and memory are not simulated. Devices are not checked in backward passes,
in other threads, or inside vLLM and DeepSpeed. `engine.fused` is not supported.
"""

import json
import math
import os
import sys
from collections.abc import Callable, Iterator
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest
import torch
from torch import Tensor, nn
from torch.utils import checkpoint
from torch.utils._pytree import tree_leaves

from minrl.trainer.algorithm.fake_device import DeviceMismatch, FakeDeviceMode

EVENTS_VARIABLE = "SIMULATED_GPU_EVENTS"
CUDA_ANSWERS = {
    "is_available": True,
    "device_count": 2,
    "mem_get_info": (23 * 2**30, 24 * 2**30),
    "get_device_capability": (8, 9),
    "get_device_name": "simulated",
}
# Other processes, such as the answer checkers, must not import torch.
SITECUSTOMIZE = """
import sys

if "minrl.trainer.trial.rehearsal.stages" in sys.orig_argv or "minrl.trainer.trial.rank_worker" in sys.orig_argv:
    from tests.simulated_gpu import start_simulation

    start_simulation()
"""


def simulate_in_rehearsals(folder: Path, patch: pytest.MonkeyPatch, fault: str = "") -> None:
    """For rehearsals with `folder` on their PYTHONPATH. fault: a line of code that their processes run first."""
    (folder / "sitecustomize.py").write_text(f"{SITECUSTOMIZE}    {fault}\n")
    patch.setenv(EVENTS_VARIABLE, str(folder / "simulated_gpu.jsonl"))
    patch.delenv("CUDA_VISIBLE_DEVICES", raising=False)
    patch.setenv("MINRL_GPUS_RESERVED", "1")  # tests that run at the same time must not wait for each other
    _report_gpus(patch)


def read_events(kind: str) -> list[Any]:
    events = map(json.loads, Path(os.environ[EVENTS_VARIABLE]).read_text().splitlines())
    return [event[kind] for event in events if kind in event]


def _log_event(kind: str, value: object) -> None:
    with open(os.environ[EVENTS_VARIABLE], "a") as file:
        file.write(json.dumps({kind: value}) + "\n")


def start_simulation() -> None:
    """Lasts until this process ends."""
    from minrl.trainer.engines import deepspeed_shard, weight_average
    from minrl.trainer.models.cpu_kernels import use_fast_cpu_kernels
    from minrl.trainer.sampling import vllm_engine

    device, patch = FakeDeviceMode("cuda:0"), pytest.MonkeyPatch()
    device.found = _RaisingList()
    _report_gpus(patch)
    _redirect_torch_to_cpu(patch)
    round_like_cublas(patch)
    streams = SimpleNamespace(Stream=Mock(), current_stream=Mock(), stream=nullcontext)
    patch.setattr(weight_average, "torch", SimpleNamespace(cuda=streams, lerp=torch.lerp))
    use_fast_cpu_kernels(torch.bfloat16, torch.device("cpu"))
    load_vllm = _on_true_device(vllm_engine.import_vllm_class)
    patch.setattr(vllm_engine, "import_vllm_class", lambda: partial(_start_vllm, load_vllm()))
    patch.setenv("DS_ACCELERATOR", "cpu")
    patch.setattr(
        deepspeed_shard,
        "_initialize_deepspeed",
        partial(_start_deepspeed, deepspeed_shard._initialize_deepspeed, device),
    )
    device.__enter__()


class _RaisingList(list[DeviceMismatch]):
    def append(self, mixed: DeviceMismatch) -> None:
        _log_event("mixed", mixed.operation)  # in case a caller catches the error
        raise RuntimeError(f"{mixed.operation} mixes tensors of the simulated GPU and the CPU")


def _report_gpus(patch: pytest.MonkeyPatch) -> None:
    """Only minrl sees the GPUs. Other libraries would call CUDA."""

    def replace_query(name: str) -> None:
        original = getattr(torch.cuda, name)

        def query(*args: Any, **kwargs: Any) -> Any:
            caller = sys._getframe(1).f_globals.get("__package__") or ""
            return CUDA_ANSWERS[name] if caller.startswith("minrl") else original(*args, **kwargs)

        patch.setattr(torch.cuda, name, query)

    for name in CUDA_ANSWERS:
        replace_query(name)


def _redirect_torch_to_cpu(patch: pytest.MonkeyPatch) -> None:
    init_autocast, is_autocast_enabled = torch.autocast.__init__, torch.is_autocast_enabled
    init_process_group = torch.distributed.init_process_group

    def init_cpu_autocast(self: torch.autocast, device_type: str, *args: Any, **kwargs: Any) -> None:
        init_autocast(self, "cpu", *args, **kwargs)

    def init_gloo_group(backend: str, **kwargs: Any) -> None:
        _log_event("backend", backend)
        init_process_group(backend.replace("nccl", "gloo"), **kwargs)

    patch.setattr(torch.autocast, "__init__", init_cpu_autocast)
    patch.setattr(torch, "is_autocast_enabled", lambda *_: is_autocast_enabled("cpu"))
    patch.setattr(torch.distributed, "init_process_group", init_gloo_group)
    # A recomputed layer sees the true device, which torch would compare with the simulated one.
    patch.setitem(checkpoint._allowed_determinism_checks_to_fns, "default", lambda x: (x.shape, x.dtype))
    patch.setattr(checkpoint, "_infer_device_type", lambda *_: "cpu")


def round_like_cublas(patch: pytest.MonkeyPatch) -> None:
    """As measured on an H200: `addmm` rounds its product before it adds, and `mm` with `out_dtype` does not."""
    mm, addmm = torch.mm, torch.addmm

    def multiply(a: Tensor, b: Tensor, out_dtype: torch.dtype | None = None, **options: Any) -> Tensor:
        if out_dtype is None:
            return mm(a, b, **options)
        assert a.dtype == b.dtype
        with torch.autocast("cpu", enabled=False):
            return mm(a.to(out_dtype), b.to(out_dtype))

    def multiply_and_add(added: Tensor, a: Tensor, b: Tensor, **options: Any) -> Tensor:
        return added + mm(a, b) if a.is_cuda and not options else addmm(added, a, b, **options)

    patch.setattr(torch, "mm", multiply)
    patch.setattr(torch, "addmm", multiply_and_add)


def _on_true_device(function: Callable[..., Any]) -> Callable[..., Any]:
    def call(*args: Any, **kwargs: Any) -> Any:
        with torch._C.DisableTorchFunction(), torch.compiler.set_stance("force_eager"):
            return function(*args, **kwargs)

    return call


def _start_vllm(llm_class: Callable[..., Any], **options: Any) -> Any:
    """Only the worker's sleep is replaced, so vLLM's scheduler and executor still track what sleeps."""
    llm = _on_true_device(llm_class)(**options)
    worker = llm.llm_engine.engine_core.engine_core.model_executor.driver_worker.worker
    runner = worker.model_runner

    def sleep(level: int) -> None:
        assert options["enable_sleep_mode"]
        assert level == 2
        _log_event("discarded", discard_tensors(runner.get_model()))

    @torch.inference_mode()
    def wake_up(tags: list[str]) -> None:
        if "weights" in tags:  # what was written during the sleep is lost, too
            discard_tensors(runner.get_model())
        if "kv_cache" in tags:
            for cache in runner.kv_caches:
                cache.zero_()

    worker.sleep, worker.wake_up = sleep, wake_up
    for name in (
        "generate",
        "start_weight_update",
        "update_weights",
        "finish_weight_update",
        "apply_model",
        "sleep",
        "wake_up",
    ):
        setattr(llm, name, _on_true_device(getattr(llm, name)))
    return llm


@torch.inference_mode()
def discard_tensors(model: nn.Module) -> list[str]:
    """Destroys all tensors but registered buffers, and returns the names of these attributes.

    That is stricter than vLLM's level-2 sleep, which discards parameters and the cache, but keeps minrl's adapters.
    """
    saved = [(buffer, buffer.clone()) for buffer in model.buffers()]
    names = set()
    for module in model.modules():
        for name, tensor in _list_unsaved_tensors(module):
            tensor.fill_(math.nan if tensor.is_floating_point() else 0)
            names.add(name)
    for buffer, values in saved:  # an attribute may share its memory
        buffer.copy_(values)
    return sorted(names)


def break_adapters(fault: str, patch: pytest.MonkeyPatch | None = None) -> None:
    """After each copy and its checks, vLLM's adapters become "zeroed", or "stale": those of the copy before."""
    from minrl.trainer.sampling.vllm_backend import VllmBackend

    load_weights = VllmBackend.load_weights
    previous: dict[tuple[nn.Module, str], Tensor] = {}

    @torch.inference_mode()
    def overwrite(model: nn.Module) -> None:
        for layer in model.modules():
            for name in vars(layer).keys() & {"adapter_down", "adapter_up"}:
                given = getattr(layer, name).clone()
                getattr(layer, name).copy_(previous.get((layer, name), given) if fault == "stale" else 0 * given)
                previous[layer, name] = given

    def load_and_overwrite(sampler: VllmBackend, weights: Any) -> None:
        load_weights(sampler, weights)
        sampler._engine._llm.apply_model(overwrite)

    (patch or pytest.MonkeyPatch()).setattr(VllmBackend, "load_weights", load_and_overwrite)


def _list_unsaved_tensors(module: nn.Module) -> Iterator[tuple[str, Tensor]]:
    yield from module.named_parameters(recurse=False)
    for name, value in vars(module).items():
        if name not in ("_parameters", "_buffers"):
            yield from ((name, leaf) for leaf in tree_leaves(value) if isinstance(leaf, Tensor))


def _start_deepspeed(initialize: Callable[..., Any], device: FakeDeviceMode, root: nn.Module, *args: Any) -> Any:
    engine = _on_true_device(initialize)(root, *args)
    step, optimizer = engine.step, engine.optimizer.optimizer
    _log_event("deepspeed", [engine.global_rank, engine.zero_optimization_stage(), str(next(root.parameters()).dtype)])

    def place_on_device() -> None:
        masters = [weight for group in optimizer.param_groups for weight in group["params"]]
        moments = [value for state in optimizer.state.values() for key, value in state.items() if key != "step"]
        tensors = [*root.parameters(), *root.buffers(), *masters, *moments]
        device._marked.update(tensor.untyped_storage() for tensor in tensors)

    def step_on_device() -> None:
        step()
        place_on_device()

    engine.step, engine.backward = _on_true_device(step_on_device), _on_true_device(engine.backward)
    place_on_device()
    return engine
