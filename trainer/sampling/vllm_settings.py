"""What a vLLM engine cannot change after its start, and which requests an engine with such settings can serve.

vLLM compiles a model again if its path, its length limit or its number of running responses differs. So the engine
gets the model's architecture without a path, and both numbers are powers of two. Trials of a model then share its
compiled code.
"""

import json
import math
from dataclasses import dataclass
from typing import Any

import torch
from transformers import PreTrainedConfig

from minrl.config import TrialConfig
from minrl.core.errors import ConfigError
from minrl.trainer.models.config_files import has_recurrent_layers
from minrl.trainer.models.loading import build_meta_model, count_cached_values
from minrl.trainer.models.prompt_lengths import get_context_length
from minrl.trainer.sampling.vllm_sizes import (
    RECURRENT_SHARE,
    ModelBytes,
    SamplingLoad,
    compute_vllm_needs,
    divide_vllm_memory,
    round_up_to_power_of_two,
)

MIN_ENGINE_LENGTH = 4096  # tokens. Most trials need no more, and it leaves room for the prompts of any usual benchmark
# vLLM records a CUDA graph for each of these numbers of tokens, and pads a batch to the next one. By default it records
# three times as many, which delays its start.
GRAPH_SIZES = (1, 2, 4, 8, 16, 24, 32, 48, 64, *range(96, 256, 32), *range(256, 1024, 64), *range(1024, 4097, 256))
MAX_PREFILL_GRAPH = 512
MAX_EVALUATION_SHARE = 0.9  # of the available memory, if nothing is trained


@dataclass(frozen=True)
class EngineRequest:
    """What a sampler needs of an engine.

    architecture: from `describe_architecture`. length: the most tokens of a prompt with its response.
    adapter_rank: that of LoRA adapters which are not merged; 0 for none.
    gpu_share: `rollout.gpu_memory_utilization`; None takes any.
    has_temperature: log-probabilities must be those after a temperature other than 1.
    """

    architecture: str
    dtype: torch.dtype
    length: int
    adapter_rank: int
    gpu_share: float | None
    sleeps: bool
    has_temperature: bool


@dataclass(frozen=True)
class EngineSettings:
    """The settings of an engine that was started for `request`. lengths: those of the requests that it serves."""

    request: EngineRequest
    lengths: range
    gpu_share: float
    max_running: int
    cache_bytes: int

    def can_serve(self, request: EngineRequest) -> bool:
        first = self.request
        return (
            (request.architecture, request.dtype, request.has_temperature)
            == (first.architecture, first.dtype, first.has_temperature)
            and request.length in self.lengths
            and request.adapter_rank <= first.adapter_rank
            and request.gpu_share in (None, self.gpu_share)
            and (first.sleeps or not request.sleeps)
        )

    def to_options(self) -> dict[str, Any]:
        """The arguments of `vllm.LLM`, except for the model."""
        request = self.request
        return {
            "runner": "generate",  # rejects a model with another head now, not at the first prompt
            "dtype": str(request.dtype).removeprefix("torch."),
            "max_model_len": self.lengths[-1],
            "generation_config": "vllm",
            "trust_remote_code": False,
            "skip_tokenizer_init": True,
            "language_model_only": True,
            "enable_sleep_mode": request.sleeps,
            "use_tqdm_on_load": False,
            "weight_transfer_config": {"backend": "inproc"},
            "logprobs_mode": "processed_logprobs" if request.has_temperature else "raw_logprobs",
            "gpu_memory_utilization": self.gpu_share,
            "kv_cache_memory_bytes": self.cache_bytes,
            "max_num_seqs": self.max_running,
            # That cache would limit the memory of PyTorch in the whole process, and so also the trainer's.
            "enable_extensible_kv_cache": False,
            "compilation_config": {
                "decode_cudagraph_capture_request_sizes": [size for size in GRAPH_SIZES if size <= self.max_running],
                "prefill_cudagraph_capture_token_sizes": [size for size in GRAPH_SIZES if size <= MAX_PREFILL_GRAPH],
            },
        }


@dataclass(frozen=True)
class GpuMemory:
    """Bytes of a GPU: all, and those that a trial may use."""

    total: int
    available: float


def measure_gpu_memory(config: TrialConfig) -> GpuMemory:
    """A trial may use its share of the GPU, as far as that is free."""
    torch.cuda.empty_cache()
    free, total = torch.cuda.mem_get_info()
    return GpuMemory(total, min(free, total * min(1.0, config.resources.gpus or 1.0)))


def describe_architecture(hf_config: PreTrainedConfig, dtype: torch.dtype) -> str:
    """The text of a config.json that is the same for a model and for all policies that were trained from it."""
    content = json.loads(hf_config.to_json_string())
    content.pop("use_cache", None)
    return json.dumps(content | {"dtype": str(dtype).removeprefix("torch.")}, sort_keys=True)


def choose_engine_settings(
    request: EngineRequest, hf_config: PreTrainedConfig, load: SamplingLoad, gpu: GpuMemory, wanted_length: int
) -> EngineSettings:
    """Raises `ConfigError` if vLLM's share of the GPU is too small.

    A trial has chosen that share next to its trainer. Without one, nothing is trained, so vLLM takes what it needs.
    wanted_length: like `request.length`, but also for the evaluations that will follow.
    """
    model, is_recurrent = _measure_model(hf_config, request.dtype), has_recurrent_layers(hf_config.to_dict())
    share = request.gpu_share
    if share is None and is_recurrent:
        share = RECURRENT_SHARE * gpu.available / gpu.total
    elif share is None:
        share = (
            min(compute_vllm_needs(model, load).fit_into(MAX_EVALUATION_SHARE * gpu.available), gpu.total) / gpu.total
        )
    layout = divide_vllm_memory(model, load, share * gpu.total, is_recurrent)
    if layout.cache_bytes <= 0:
        raise ConfigError(
            f"rollout.gpu_memory_utilization={share:.3g} gives vLLM {share * gpu.total / 2**30:.1f} GiB, and it needs "
            f"{(share * gpu.total - layout.cache_bytes) / 2**30:.1f} GiB and a cache: set it higher, or to null"
        )
    lengths = _choose_lengths(hf_config, request.length, wanted_length, layout.cache_bytes / model.token)
    return EngineSettings(request, lengths, share, layout.max_running, layout.cache_bytes)


def _choose_lengths(hf_config: PreTrainedConfig, needed: int, wanted: int, cached_tokens: float) -> range:
    """vLLM does not start unless its cache holds a sequence of the longest length, with some blocks to spare."""
    shortest, longest = 1, get_context_length(hf_config) or math.inf
    rope = getattr(hf_config.get_text_config(decoder=True), "rope_parameters", None) or {}
    if rope.get("rope_type") == "longrope":  # vLLM chooses between its two sets of factors by the engine's limit
        threshold = rope["original_max_position_embeddings"]
        shortest, longest = (threshold + 1, longest) if needed > threshold else (1, threshold)
    rounded = max(MIN_ENGINE_LENGTH, round_up_to_power_of_two(wanted))
    candidates = (int(min(length, longest)) for length in (rounded, wanted))
    return range(shortest, 1 + next((length for length in candidates if 1.5 * length <= cached_tokens), needed))


def _measure_model(hf_config: PreTrainedConfig, dtype: torch.dtype) -> ModelBytes:
    model = build_meta_model(hf_config)
    parameters = sum(parameter.numel() for parameter in model.parameters() if parameter.requires_grad)
    text = hf_config.get_text_config(decoder=True)
    return ModelBytes.from_sizes(
        parameters, text.hidden_size, text.vocab_size, count_cached_values(model), dtype.itemsize
    )
