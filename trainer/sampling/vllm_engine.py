"""A vLLM engine in this process: it takes weights and tokens, and returns tokens.

It needs a GPU. The tests run it on a CPU (`tests/vllm_on_cpu.py`), and `tests/upstream/test_vllm.py` has what this code
assumes of vLLM. vLLM is imported in functions and isolated (`vllm_isolation`), because it changes the process that
imports it.
"""

import logging
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from importlib.metadata import version
from pathlib import Path
from typing import Any

import torch
from torch import Tensor

from minrl.config.device import update_peak_gpu_memory
from minrl.core.errors import ConfigError, SyncError
from minrl.core.file_hashes import hash_json
from minrl.core.files import write_atomically
from minrl.core.locks import hold_file_lock
from minrl.core.values import join_truncated
from minrl.trainer.models.adapter_weights import LoraAdapter, NamedWeights, pair_with_adapters
from minrl.trainer.sampling.backend import SampledTokens, TokenRequest
from minrl.trainer.sampling.vllm_isolation import VllmIsolation, import_vllm_class
from minrl.trainer.sampling.vllm_settings import EngineSettings
from minrl.trainer.sampling.vllm_stopping import generate_until_stop
from minrl.trainer.sampling.vllm_weights import TransferCheck, release_weights, strip_owners

log = logging.getLogger(__name__)

SLEEP_TAGS = ("weights", "kv_cache")  # what sleep mode removes from the GPU, by the names for wake_up
UNCOMPILED_OPTIONS = ("gpu_memory_utilization", "kv_cache_memory_bytes", "logprobs_mode")


class VllmEngine:
    """Starts without weights, so call `load_weights` first.

    Raises `ConfigError` if vLLM cannot run the model. `close` ends the engine, and then the process can start another.

    Attributes:
        has_weights: It has not discarded them since it last got them.
        has_failed: A call has raised an error, so that requests or parts of weights may be left in the engine.
    """

    def __init__(self, settings: EngineSettings) -> None:
        self.settings = settings
        self.has_failed = False
        self._isolation = VllmIsolation()
        self.has_weights = False
        self._check = TransferCheck(settings.request.dtype)
        self._asleep: set[str] = set()
        self._adaptable: set[str] = set()  # names of weights
        started_at = time.perf_counter()
        with self._isolation():
            import_vllm_class()
            from minrl.trainer.sampling.vllm_adapters import list_adaptable_weights
            from minrl.trainer.sampling.vllm_loader import build_loader_options

            options = settings.to_options() | build_loader_options(settings.request.adapter_rank)
            folder = _write_architecture(settings.request.architecture)
            with _wait_for_first_compilation(folder, options):
                self._llm = _start_vllm({"model": str(folder), **options})
            [self._adaptable] = self._llm.apply_model(list_adaptable_weights)
        log.info(
            "started vLLM in %.1f s: %d responses at once, of up to %d tokens with their prompts, %.1f GiB of cache%s",
            time.perf_counter() - started_at,
            settings.max_running,
            settings.lengths[-1],
            settings.cache_bytes / 2**30,
            ", asleep during updates" if settings.request.sleeps else "",
        )

    def generate(self, requests: Sequence[TokenRequest], keeps_cache: bool = False) -> list[SampledTokens]:
        """keeps_cache: the prefixes of the last call stay. They would change the last bits of a resumed trial."""
        if not self.has_weights:
            raise SyncError("vLLM was not given weights since it started, or since it discarded them")
        with self._use_vllm():
            from vllm import SamplingParams

            self._wake(*SLEEP_TAGS)
            if not keeps_cache:
                self._llm.reset_prefix_cache()
            inputs = [{"prompt_token_ids": list(request.prompt)} for request in requests]
            vocab_size = self._llm.model_config.get_vocab_size()
            params = [SamplingParams(**_list_params(request, vocab_size)) for request in requests]
            if any(request.stop_check for request in requests):
                outputs = generate_until_stop(self._llm, inputs, params, [request.stop_check for request in requests])
            else:
                outputs = [output.outputs[0] for output in self._llm.generate(inputs, params, use_tqdm=False)]
            return [_read_output(output) for output in outputs]

    def load_weights(self, weights: NamedWeights) -> None:
        """Copies `weights`, in layer order and with tied ones under each of their names.

        Raises `SyncError` if vLLM has other weights afterwards.
        """
        self.has_weights = False
        adapters: dict[str, LoraAdapter] = {}
        with self._use_vllm():
            from minrl.trainer.sampling.vllm_adapters import find_mismatched_adapters, set_adapters

            self._wake("weights")
            self._llm.apply_model(self._check.mark_weights)
            base_weights = self._check.record_weights(self._split_off_adapters(weights, adapters))
            self._llm.start_weight_update()
            self._llm.update_weights(
                {"update_info": {"weights": self._isolation.iter_with_trainer_groups(base_weights)}}
            )
            self._llm.finish_weight_update()
            [differing] = self._llm.apply_model(self._check.find_mismatched_weights)
            if self._adaptable:
                self._llm.apply_model(partial(set_adapters, adapters=adapters))
                differing += self._llm.apply_model(partial(find_mismatched_adapters, adapters=adapters))[0]
            self._llm.reset_prefix_cache()
            if differing:
                raise SyncError(
                    f"after a copy, vLLM has other weights than the trained policy: {join_truncated(differing, 3)}"
                )
        self.has_weights = True

    def forget_weights(self) -> None:
        """Makes sure that the next user of this engine gives it weights before it samples."""
        self.has_weights = False

    def sleep(self) -> None:
        """Frees the memory of the cache and the weights. The next call that needs a part wakes it up."""
        with self._use_vllm():
            update_peak_gpu_memory()
            self._wake(*SLEEP_TAGS)  # vLLM cannot fall asleep while a part of it sleeps
            self._llm.sleep(level=2)
        self._asleep = set(SLEEP_TAGS)
        self.forget_weights()

    def close(self) -> None:
        """Frees the engine's memory."""
        with self._isolation():
            with suppress(RuntimeError):  # after lack of memory, which is the error to report
                self._wake(*SLEEP_TAGS)  # CUDA's allocator would release sleeping memory a second time
                self._llm.apply_model(release_weights)
            self._llm.llm_engine.engine_core.shutdown()
            del self._llm

    @contextmanager
    def _use_vllm(self) -> Iterator[None]:
        try:
            with self._isolation():
                yield
        except BaseException:
            self.has_failed = True
            raise

    def _split_off_adapters(
        self, weights: NamedWeights, adapters: dict[str, LoraAdapter]
    ) -> Iterator[tuple[str, Tensor]]:
        """Yields the weights, and puts their adapters into `adapters`. Only float32 can merge an adapter."""
        for name, weight, adapter in pair_with_adapters(weights):
            if adapter is None:
                yield name, weight
            elif strip_owners(name) in self._adaptable:
                adapters[strip_owners(name)] = adapter
                yield name, weight
            elif self.settings.request.dtype is torch.float32:
                yield name, weight + adapter.weight_change()
            else:
                raise ConfigError(
                    f"vLLM cannot apply the LoRA adapter of {name} separately, and merging it in bfloat16 would lose "
                    "small updates: set rollout=transformers, or engine.dtype=float32"
                )

    def _wake(self, *parts: str) -> None:
        if self._asleep.intersection(parts):  # vLLM frees torch's cache when it wakes up
            update_peak_gpu_memory()
        for part in parts:
            if part in self._asleep:
                self._llm.wake_up(tags=[part])
                self._asleep.discard(part)


def _list_params(request: TokenRequest, vocab_size: int) -> dict[str, Any]:
    return {
        "temperature": request.sampling.temperature,
        "top_p": request.sampling.top_p,
        "top_k": request.sampling.top_k,
        "max_tokens": request.limit,
        "stop_token_ids": [token for token in sorted(request.stop_tokens) if token < vocab_size],
        "ignore_eos": True,  # the request has all stop tokens
        "seed": request.seed,
        "logprobs": 0 if request.needs_logprobs else None,  # 0 is only that of the sampled token
        "detokenize": False,
        "flat_logprobs": True,
    }


def _read_output(output: Any) -> SampledTokens:
    tokens = tuple(output.token_ids)
    logprobs = None if output.logprobs is None else tuple(output.logprobs.logprobs[:])
    assert logprobs is None or len(logprobs) == len(tokens)
    return SampledTokens(tokens, logprobs, output.finish_reason == "stop")


def _write_architecture(architecture: str) -> Path:
    """A folder in vLLM's cache with this config.json. It names no EOS token, because each request has its own."""
    from vllm import envs

    folder = Path(envs.VLLM_CACHE_ROOT, "minrl", hash_json(architecture)).absolute()
    folder.mkdir(parents=True, exist_ok=True)
    for name, content in (("generation_config.json", "{}"), ("config.json", architecture)):
        if not (folder / name).is_file() or (folder / name).read_text() != content:
            write_atomically(folder / name, content)
    return folder


@contextmanager
def _wait_for_first_compilation(folder: Path, options: Mapping[str, Any]) -> Iterator[None]:
    """Of the engines that start together with an empty cache, one compiles, and the others then find its code."""
    compiled = {name: value for name, value in options.items() if name not in UNCOMPILED_OPTIONS}
    gpu = torch.cuda.get_device_name() if torch.cuda.is_available() else None
    marker = folder / f"compiled-{hash_json([compiled, gpu, version('vllm'), version('torch')])}"
    with hold_file_lock(marker.with_suffix(".lock")):
        if not marker.exists():
            yield
            marker.touch()
            return
    yield


def _start_vllm(options: dict[str, Any]) -> Any:
    """Errors of vLLM become a one-line `ConfigError`."""
    from vllm.distributed import cleanup_dist_env_and_memory

    with ExitStack() as after_failure:
        after_failure.callback(cleanup_dist_env_and_memory)  # or no later engine of this process could start
        try:
            llm = import_vllm_class()(**options)
        except ValueError as error:
            reason = " ".join(str(error).split())
            raise ConfigError(
                f"vLLM cannot run this model here (see rollout.gpu_memory_utilization): {reason}"
            ) from error
        after_failure.pop_all()
    return llm
