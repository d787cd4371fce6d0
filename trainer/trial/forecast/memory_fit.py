"""Decides whether a trial fits into the memory of a GPU or of a host, and words the advice if it does not.

Dry runs, the checks before a start and out-of-memory errors all get their advice here.

The engine and the forecast count a pass with the same function, `prompt_sharing.count_stored_tokens`. A model's sizes
come only from its config.
"""

import math
from dataclasses import dataclass, replace

from minrl.config import TrialConfig
from minrl.config.accelerators import Accelerator
from minrl.core.machine_check import format_bytes
from minrl.trainer.models.decoder_shape import DecoderShape
from minrl.trainer.sampling.vllm_sizes import MIN_FULL_RESPONSES
from minrl.trainer.trial.forecast.compute_time import max_concurrent_responses
from minrl.trainer.trial.forecast.fitting import AUTOMATIC_SHARE, Remedy, find_settings_that_fit, with_settings
from minrl.trainer.trial.forecast.memory import (
    GIB,
    MemoryEstimate,
    computes_in_bfloat16,
    estimate_host_bytes,
    estimate_memory,
)
from minrl.trainer.trial.forecast.placement import max_trials_per_gpu, reserved_gpu_share
from minrl.trainer.trial.forecast.recomputation import fit_to_gpu
from minrl.trainer.trial.forecast.scenarios import PROMPT_TOKENS
from minrl.trainer.trial.forecast.shapes import read_decoder_shape

FORECAST_TOLERANCE = 1.25  # a trial whose forecast is up to this multiple of the memory may still fit


@dataclass(frozen=True, slots=True)
class ModelSizes:
    """The sizes of the model, and the length of the longest prompt if it is known.

    later_limit: the most tokens of a response in the named evaluations that take over the trial's vLLM.
    """

    shape: DecoderShape
    longest_prompt: int | None = None
    later_limit: int = 0

    def max_prompt_tokens(self, config: TrialConfig) -> int:
        """The length of the longest prompt in tokens."""
        rollout = config.rollout
        limit = min(rollout.max_prompt_length, max(1, self.shape.max_positions - rollout.max_response_length))
        return limit if self.longest_prompt is None else min(self.longest_prompt, limit)

    def estimate_memory(self, config: TrialConfig, device: Accelerator | None) -> MemoryEstimate:
        return estimate_memory(
            config, self.shape, self.shape.parameters, device, self.max_prompt_tokens(config), self.later_limit
        )

    def estimate_host_bytes(self, config: TrialConfig) -> float:
        return estimate_host_bytes(self.estimate_memory(config, None), self.shape.parameters, config.engine.ranks)


@dataclass(frozen=True, slots=True)
class AvailableGpus:
    """The GPUs that a trial can get. `name` is for messages, as in ``one l4-24gb``. `count` is None if unknown."""

    name: str
    memory_gib: float
    count: int | None = None
    host_bytes: float = math.inf

    @property
    def device(self) -> Accelerator:
        return Accelerator(self.memory_gib, tflops=0, bandwidth=0)  # the GPU may be of a type that is not listed


@dataclass(frozen=True, slots=True)
class Misfit:
    """A trial that needs more memory than it can get.

    is_certain: the error of the forecast cannot explain it. remedies: the overrides of each way that `advice` names.
    """

    problem: str
    advice: str
    is_certain: bool
    remedies: tuple[str, ...]

    def __str__(self) -> str:
        return f"{'does not fit' if self.is_certain else 'may not fit'}: {self.problem}. {self.advice}"


def compute_gpu_share(memory: MemoryEstimate, memory_gib: float) -> float:
    """The share of a GPU's memory, rounded up to ten-thousandths, because Ray counts in these."""
    return math.ceil(memory.needed / GIB / memory_gib * 1e4) / 1e4


def find_gpu_misfit(config: TrialConfig, gpus: AvailableGpus, longest_prompt: int | None = None) -> Misfit | None:
    """None if each rank fits on a whole GPU. Raises `ConfigError` like `read_decoder_shape`.

    Without `longest_prompt`, prompts are as long as the settings allow. That alone makes no misfit certain.
    """
    sizes = ModelSizes(read_decoder_shape(config.model), longest_prompt)
    if _fits_gpu(config, sizes, gpus):  # then it also fits with the settings that it chooses
        return None
    unfitted, config = config, fit_to_gpu(config, gpus.memory_gib)
    if _fits_gpu(config, sizes, gpus):
        return None
    memory = sizes.estimate_memory(config, gpus.device)
    least = replace(sizes, longest_prompt=longest_prompt or PROMPT_TOKENS).estimate_memory(config, gpus.device)
    if not config.rollout.traits.reserves_memory:  # its cache grows only with long responses
        least = replace(least, sampler=0.0)
    weights = sizes.shape.parameters * (2 if computes_in_bfloat16(config) else 4)
    lacks_room_for_weights = config.rollout.traits.reserves_memory and weights > memory.sampler
    is_too_large = compute_gpu_share(memory, gpus.memory_gib) > 1
    problem = (not is_too_large and describe_starved_vllm(config, sizes, gpus)) or _compare_with_gpu(memory, gpus)
    remedies = _find_gpu_remedies(config, sizes, gpus, 1.0)
    texts = [_describe_gpu_remedy(remedy, unfitted, sizes, gpus) for remedy in remedies]
    return Misfit(
        problem,
        _join_remedies(texts, "a larger GPU, more GPUs or a smaller model"),
        lacks_room_for_weights or compute_gpu_share(least, gpus.memory_gib) > FORECAST_TOLERANCE,
        tuple(remedy.overrides for remedy in remedies),
    )


def describe_starved_vllm(config: TrialConfig, sizes: ModelSizes, gpus: AvailableGpus) -> str | None:
    """The problem if `rollout.gpu_memory_utilization` is too small for vLLM to start."""
    share, memory = config.rollout.gpu_memory_utilization, sizes.estimate_memory(config, gpus.device)
    if share is None or _count_vllm_responses(config, sizes, memory) >= 1:
        return None
    return (
        f"rollout.gpu_memory_utilization={share:g} ({memory.sampler / GIB:.0f} GiB of {gpus.name}) has no room for "
        "vLLM's copy of the weights and one response"
    )


def describe_reduced_sharing(config: TrialConfig, sizes: ModelSizes, gpus: AvailableGpus) -> str | None:
    """A warning if a trial needs more of a GPU than `resources.gpus` reserves, so that fewer trials share one."""
    memory, reserved = sizes.estimate_memory(config, gpus.device), reserved_gpu_share(config)
    if (share := compute_gpu_share(memory, gpus.memory_gib)) <= reserved:
        return None
    text = (
        f"{max_trials_per_gpu(reserved)} trials do not fit on one GPU, so minrl runs {max_trials_per_gpu(share)} at a "
        f"time there: {_compare_with_gpu(memory, gpus)}."
    )
    remedies = _find_gpu_remedies(config, sizes, gpus, reserved)
    return f"{text} All fit with {_describe_gpu_remedy(remedies[0], config, sizes, gpus)}" if remedies else text


def find_cpu_misfit(config: TrialConfig, host_bytes: float, longest_prompt: int | None = None) -> Misfit | None:
    """`find_gpu_misfit` for a trial on the CPU, whose ranks all use the host's memory."""
    sizes = ModelSizes(read_decoder_shape(config.model), longest_prompt)
    peak = sizes.estimate_host_bytes
    if peak(config) <= host_bytes:
        return None
    remedies = find_settings_that_fit(config, lambda changed: peak(changed) <= host_bytes, peak, gpus=None)
    texts = [
        f"{remedy.overrides} ({format_bytes(peak(with_settings(config, remedy.settings)))})" for remedy in remedies
    ]
    # Steps on a CPU are often too small to fill a micro-batch or the cache.
    least = replace(sizes.estimate_memory(config, None), activations=0, logits=0, scoring=0, sampler=0, backward=0)
    return Misfit(
        f"a trial needs {format_bytes(peak(config))} of memory, and this machine allows {format_bytes(host_bytes)}",
        _join_remedies(texts, "a larger machine or a smaller model"),
        config.engine.ranks * least.peak > FORECAST_TOLERANCE * host_bytes,
        tuple(remedy.overrides for remedy in remedies),
    )


def _compare_with_gpu(memory: MemoryEstimate, gpus: AvailableGpus) -> str:
    return f"a trial needs {format_bytes(memory.needed)}, and {gpus.name} has {round(gpus.memory_gib, 1):g} GiB"


def _fits_gpu(config: TrialConfig, sizes: ModelSizes, gpus: AvailableGpus) -> bool:
    memory = sizes.estimate_memory(config, gpus.device)
    return compute_gpu_share(memory, gpus.memory_gib) <= 1 and _count_vllm_responses(config, sizes, memory) >= 1


def _count_vllm_responses(config: TrialConfig, sizes: ModelSizes, memory: MemoryEstimate) -> float:
    """The responses that vLLM's share holds next to its weights. Infinite for other samplers, which have no share."""
    if not config.rollout.traits.reserves_memory:
        return math.inf
    return max_concurrent_responses(config, sizes.shape, memory)


def _find_gpu_remedies(config: TrialConfig, sizes: ModelSizes, gpus: AvailableGpus, share: float) -> list[Remedy]:
    """Settings with which the trial needs at most this `share` of a GPU. A given share that starves vLLM is removed."""

    def has_room_for_vllm(changed: TrialConfig) -> bool:
        if changed.rollout.gpu_memory_utilization is None:  # it then takes at least that much
            return True
        return _count_vllm_responses(changed, sizes, sizes.estimate_memory(changed, gpus.device)) >= MIN_FULL_RESPONSES

    def is_usable(changed: TrialConfig) -> bool:
        return sizes.estimate_memory(changed, gpus.device).host <= gpus.host_bytes

    def fits(changed: TrialConfig) -> bool:
        return compute_gpu_share(sizes.estimate_memory(changed, gpus.device), gpus.memory_gib) <= share

    start = {} if has_room_for_vllm(config) else AUTOMATIC_SHARE
    return find_settings_that_fit(
        config, fits, lambda changed: sizes.estimate_memory(changed, gpus.device).peak, gpus.count, is_usable, start
    )


def _describe_gpu_remedy(remedy: Remedy, unfitted: TrialConfig, sizes: ModelSizes, gpus: AvailableGpus) -> str:
    """With the size that a dry run prints once the user has added it. `engine.fit_to_gpu` may then use the room."""
    config = fit_to_gpu(with_settings(unfitted, remedy.settings), gpus.memory_gib)
    memory = sizes.estimate_memory(config, gpus.device)
    host = f", and {format_bytes(sizes.estimate_host_bytes(config))} of host memory" if memory.host else ""
    return f"{remedy.overrides} ({format_bytes(memory.needed)}{host})"


def _join_remedies(remedies: list[str], alternatives: str) -> str:
    return f"It fits with {', or with '.join(remedies)}" if remedies else f"No setting makes it fit: use {alternatives}"
