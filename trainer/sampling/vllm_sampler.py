"""Samples with vLLM in the trial's own process. Weights are copied in memory after every update.

It needs a GPU, and has not run on one yet. The tests run vLLM on a CPU (`tests/vllm_on_cpu.py`), and
`tests/upstream/test_vllm.py` has what this code assumes of vLLM.

vLLM is imported in functions and isolated (`vllm_isolation`), because it changes the process that imports it.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from itertools import product
from pathlib import Path
from typing import TYPE_CHECKING, Any

import torch
from torch import Tensor
from transformers import PretrainedConfig, PreTrainedTokenizerBase

from minrl.config import RolloutConfig
from minrl.config.device import update_peak_gpu_memory
from minrl.config.hub import must_load_from_cache
from minrl.config.sampling import SamplingOptions
from minrl.core.errors import ConfigError, SyncError
from minrl.core.rollout import Continuation, Problem, Rollout
from minrl.core.seeds import derive_seed
from minrl.core.values import join_truncated
from minrl.trainer.models.adapter_weights import LoraAdapter, NamedWeights, pair_with_adapters
from minrl.trainer.models.build import load_hf_config
from minrl.trainer.models.config_files import has_recurrent_layers
from minrl.trainer.models.eos_tokens import decode_response, get_eos_token_ids, read_generation_config
from minrl.trainer.models.prompt_lengths import compute_length_limits, encode_problems, get_context_length
from minrl.trainer.models.saving import resolve_model_folder
from minrl.trainer.sampling import SampledGroups, SampleRequest
from minrl.trainer.sampling.multi_turn.stopping import make_stop_check
from minrl.trainer.sampling.vllm_isolation import VllmIsolation, import_vllm_class
from minrl.trainer.sampling.vllm_limits import (
    MAX_RUNNING,
    MIN_RUNNING,
    check_deterministic_support,
    check_vllm_architecture,
    check_vllm_model_config,
    choose_max_running_responses,
    compute_kv_cache_budget,
    count_weight_bytes,
)
from minrl.trainer.sampling.vllm_stopping import generate_until_stop
from minrl.trainer.sampling.vllm_weights import CHECKED_MODEL_TYPES, WeightFingerprint, release_weights

if TYPE_CHECKING:
    from vllm import SamplingParams

SLEEP_TAGS = ("weights", "kv_cache")  # what sleep mode removes from the GPU, by the names for wake_up


class VllmSampler:
    """Holds its own copy of the policy in `dtype`, loaded from `base` and replaced by `load_weights`.

    Every response has its own seed, derived from the call's seed, its problem's id and its sample index. So a response
    does not depend on the other problems in the batch, and variants with the same seed are paired response by response.

    vLLM takes rollout.gpu_memory_utilization of the GPU's memory. If other trials use the GPU (`shared`), the size of
    the cache is calculated: vLLM would measure the free memory, and fail if another process frees some meanwhile. With
    `same_bits`, a response does not depend on the others in its batch even in rounding, which costs time. `ranks`
    samplers share the responses of a step.

    With an `adapter_rank`, it applies LoRA adapters of that rank without merging them (`vllm_adapters`).

    With `config.sleep`, it has no weights after its start and after `sample`. Wrap it in `WeightReloadingSampler`.

    Raises `ConfigError` if vLLM cannot run the model. `close` ends the engine, and then the process can start another.
    """

    def __init__(
        self,
        base: Path | str,
        tokenizer: PreTrainedTokenizerBase,
        config: RolloutConfig,
        dtype: torch.dtype,
        device: torch.device,
        prompt_tokens: int,
        same_bits: bool = False,
        shared: bool = False,
        adapter_rank: int = 0,
        ranks: int = 1,
        longest_response: int | None = None,
    ) -> None:
        self._tokenizer = tokenizer
        self._config = config
        check_deterministic_support(same_bits)
        self._guest = VllmIsolation(same_bits)
        self._asleep: set[str] = set()
        self._adaptable: set[str] = set()  # names of weights
        self._is_kept_awake = False
        self._keeps_cache = False
        hf_config = load_hf_config(base)
        self._dtype = dtype
        self._vocab_size = hf_config.get_text_config(decoder=True).vocab_size
        self._checks_weights = hf_config.model_type in CHECKED_MODEL_TYPES
        self._eos_ids = get_eos_token_ids(read_generation_config(base, hf_config), hf_config, tokenizer)
        self._length_limits = compute_length_limits(config, get_context_length(hf_config), str(base), prompt_tokens)
        largest = self._length_limits.raised_to(longest_response)
        length = largest.tokens + largest.response_limit(largest.tokens)
        check_vllm_model_config(hf_config.to_dict())
        check_vllm_architecture(hf_config.architectures or ())
        options: dict[str, Any] = {
            "model": str(resolve_model_folder(base) if must_load_from_cache(base) else base),
            "runner": "generate",  # rejects a model with another head now, not at the first prompt
            "dtype": str(dtype).removeprefix("torch."),
            "max_model_len": length,
            "generation_config": "vllm",  # not the model's: top-p or a penalty would bias the samples; its ends count
            "trust_remote_code": False,
            "skip_tokenizer_init": True,
            "enable_sleep_mode": config.sleep,
            "use_tqdm_on_load": False,
            "weight_transfer_config": {"backend": "inproc"},
        }
        if config.temperature != 1:  # log-probabilities after temperature, not before
            options["logprobs_mode"] = "processed_logprobs"
        options |= build_gpu_options(config, hf_config, dtype, torch.cuda.mem_get_info(device)[1], ranks, shared)
        with self._guest():
            import_vllm_class()
            if adapter_rank:
                from minrl.trainer.sampling.vllm_adapters import build_adapter_options, list_adaptable_weights

                self._llm = _start_vllm_engine(options | build_adapter_options(adapter_rank))
                [self._adaptable] = self._llm.apply_model(list_adaptable_weights)
            else:
                self._llm = _start_vllm_engine(options)
            self._sleep()  # the engine is built next and needs the memory

    def sample(
        self, problems: Sequence[Problem], n: int, seed: int, sampling: SamplingOptions | None = None
    ) -> list[list[Rollout]]:
        return self.sample_together([SampleRequest(problems, n, seed, sampling)])[0]

    def sample_together(self, requests: Sequence[SampleRequest]) -> list[SampledGroups]:
        if not any(request.problems for request in requests):  # a rank without a share
            with self._guest():
                self._sleep()
            return [[] for _ in requests]
        if "weights" in self._asleep:
            raise SyncError("vLLM has discarded its weights in its sleep, and was not given them again")
        encoded = [encode_problems(self._tokenizer, self._length_limits, request.problems) for request in requests]
        inputs, params, checks = [], [], []
        for (_, n, seed, sampling), pairs in zip(requests, encoded, strict=True):
            options = sampling or SamplingOptions(self._config.temperature)
            for (problem, prompt), index in product(pairs, range(n)):
                response_seed = derive_seed(seed, problem.id + problem.draw, index)
                inputs.append({"prompt_token_ids": list(prompt)})
                params.append(self._build_sampling_params(response_seed, options, prompt, problem))
                checks.append(make_stop_check(self._tokenizer, problem, options))
        problems = [problem for request in requests for problem in request.problems]
        with self._guest():
            self._wake(*SLEEP_TAGS)
            if not self._keeps_cache:
                # Also without new weights: leftovers of an earlier call would change the last bits of a resumed trial.
                self._llm.reset_prefix_cache()
            self._keeps_cache = self._is_kept_awake
            if any(isinstance(problem, Continuation) and problem.stop_strings for problem in problems):
                outputs = iter(generate_until_stop(self._llm, inputs, params, checks))
            else:
                outputs = (output.outputs[0] for output in self._llm.generate(inputs, params, use_tqdm=False))
            self._sleep()
        return [
            [[self._build_rollout(*pair, index, next(outputs)) for index in range(request.n)] for pair in pairs]
            for request, pairs in zip(requests, encoded, strict=True)
        ]

    def keep_awake(self, is_kept: bool) -> None:
        """Keeps the weights and the prefix cache between the calls of `sample`, until it is called with False."""
        self._is_kept_awake = is_kept
        self._keeps_cache = False
        with self._guest():
            self._sleep()

    def load_weights(self, weights: NamedWeights) -> None:
        """Copies `weights`, in layer order and with tied ones under each of their names.

        Raises `SyncError` if vLLM has other weights afterwards.
        """
        fingerprint = WeightFingerprint(self._dtype)
        adapters: dict[str, LoraAdapter] = {}
        with self._guest():
            self._wake("weights")
            base_weights = fingerprint.record_weights(self._split_off_adapters(weights, adapters))
            self._llm.start_weight_update()
            self._llm.update_weights({"update_info": {"weights": self._guest.iter_with_trainer_groups(base_weights)}})
            self._llm.finish_weight_update()
            differing = self._llm.apply_model(fingerprint.find_mismatched_weights)[0] if self._checks_weights else []
            if self._adaptable:
                from minrl.trainer.sampling.vllm_adapters import find_mismatched_adapters, set_adapters

                self._llm.apply_model(partial(set_adapters, adapters=adapters))
                differing += self._llm.apply_model(partial(find_mismatched_adapters, adapters=adapters))[0]
            self._llm.reset_prefix_cache()
        if differing:
            raise SyncError(
                f"after a copy, vLLM has other weights than the trained policy: {join_truncated(differing, 3)}"
            )

    def _split_off_adapters(
        self, weights: NamedWeights, adapters: dict[str, LoraAdapter]
    ) -> Iterator[tuple[str, Tensor]]:
        """Yields the weights, and puts their adapters into `adapters`. Only float32 can merge an adapter."""
        for name, weight, adapter in pair_with_adapters(weights):
            if adapter is None:
                yield name, weight
            elif name in self._adaptable:
                adapters[name] = adapter
                yield name, weight
            elif self._dtype is torch.float32:
                yield name, weight + adapter.weight_change()
            else:
                raise ConfigError(
                    f"vLLM cannot apply the LoRA adapter of {name} separately, and merging it in bfloat16 would lose "
                    "small updates: set rollout=transformers, or engine.dtype=float32"
                )

    def close(self) -> None:
        """Frees the engine's memory. A second call does nothing."""
        if not hasattr(self, "_llm"):
            return
        with self._guest():
            with suppress(RuntimeError):  # after lack of memory, which is the error to report
                self._wake(*SLEEP_TAGS)  # CUDA's allocator would release sleeping memory a second time
                self._llm.apply_model(release_weights)
            self._llm.llm_engine.engine_core.shutdown()
            del self._llm

    def _build_sampling_params(
        self, seed: int, options: SamplingOptions, prompt: Sequence[int], problem: Problem
    ) -> SamplingParams:
        from vllm import SamplingParams

        needs_logprobs = options.logprobs_of is None or problem.id in options.logprobs_of
        stop_tokens = list(self._eos_ids)
        if isinstance(problem, Continuation):
            stop_tokens += [token for token in problem.stop_tokens if token < self._vocab_size]
        return SamplingParams(
            temperature=options.temperature,
            top_p=options.top_p,
            top_k=0,
            max_tokens=self._length_limits.raised_to(options.max_tokens).max_new_tokens(problem, prompt),
            stop_token_ids=stop_tokens if options.stops else [],
            ignore_eos=not options.stops,
            seed=seed,
            logprobs=0 if needs_logprobs else None,  # 0 is only that of the sampled token
            detokenize=False,
        )

    def _build_rollout(self, problem: Problem, prompt: tuple[int, ...], index: int, output: Any) -> Rollout:
        tokens = tuple(output.token_ids)
        logprobs = None
        if output.logprobs is not None:
            logprobs = tuple(step[token].logprob for token, step in zip(tokens, output.logprobs, strict=True))
        return Rollout(
            problem=problem,
            sample_index=index,
            prompt_ids=prompt,
            response_ids=tokens,
            response=decode_response(self._tokenizer, tokens, self._eos_ids),
            finish_reason=output.finish_reason,
            logprobs=logprobs,
        )

    def _sleep(self) -> None:
        if not self._config.sleep or self._is_kept_awake:
            return
        update_peak_gpu_memory()
        self._wake(*SLEEP_TAGS)  # vLLM cannot fall asleep while a part of it sleeps
        self._llm.sleep(level=2)  # discards the weights, too
        self._asleep = set(SLEEP_TAGS)

    def _wake(self, *parts: str) -> None:
        if self._asleep.intersection(parts):  # vLLM frees torch's cache when it wakes up
            update_peak_gpu_memory()
        for part in parts:
            if part in self._asleep:
                self._llm.wake_up(tags=[part])
                self._asleep.discard(part)


def build_gpu_options(
    config: RolloutConfig, hf_config: PretrainedConfig, dtype: torch.dtype, gpu_bytes: int, ranks: int, shared: bool
) -> dict[str, Any]:
    """How vLLM divides its share of a GPU with `gpu_bytes` of memory, as arguments of its engine."""
    memory, weights = int(gpu_bytes * config.gpu_memory_utilization), count_weight_bytes(hf_config, dtype)
    options: dict[str, Any] = {
        "gpu_memory_utilization": config.gpu_memory_utilization,
        # CUDA graphs up to `max_num_seqs`. On most GPUs, vLLM would decode more than 512 responses without a graph.
        "compilation_config": {"max_decode_cudagraph_capture_requests": MAX_RUNNING},
        # That cache would limit the memory of PyTorch in the whole process, and so also the trainer's.
        "enable_extensible_kv_cache": False,
    }
    running = MIN_RUNNING
    # A recurrent layer needs a block of the cache for each response, and vLLM does not start if it has too few.
    if not has_recurrent_layers(hf_config.to_dict()):
        running = choose_max_running_responses(config, ranks, memory - weights, _kv_bytes_per_token(hf_config, dtype))
        options["max_num_seqs"] = running
    if shared:
        options |= {"kv_cache_memory_bytes": compute_kv_cache_budget(memory, weights, running), "max_num_seqs": running}
    return options


def _start_vllm_engine(options: dict[str, Any]) -> Any:
    """Starts the engine. Errors of vLLM become a one-line `ConfigError`."""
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


def _head_dim(hf_config: PretrainedConfig) -> int:
    return int(getattr(hf_config, "head_dim", None) or hf_config.hidden_size // hf_config.num_attention_heads)


def _kv_bytes_per_token(hf_config: PretrainedConfig, dtype: torch.dtype) -> int:
    """Bytes for the keys and values of one token in all layers."""
    per_layer = getattr(hf_config, "num_key_value_heads", None) or hf_config.num_attention_heads
    num_heads = int(hf_config.num_hidden_layers * per_layer)
    return 2 * num_heads * _head_dim(hf_config) * dtype.itemsize
