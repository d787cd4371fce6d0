"""Chooses the micro-batches with which a trial recomputes as little as its GPU's memory allows.

A trial chooses for the GPU that it runs on, and a forecast for the one that it plans for. The recorded settings have
only `engine.fit_to_gpu`, so they are the same on every machine.
"""

from collections.abc import Iterator
from dataclasses import replace

from minrl.config import TrialConfig
from minrl.config.accelerators import ACCELERATORS, Accelerator
from minrl.config.schema import FITTED_KEYS
from minrl.core.values import format_scalar
from minrl.trainer.models.decoder_shape import DecoderShape, count_recomputed_layers
from minrl.trainer.sampling.vllm_sizes import SamplingLoad
from minrl.trainer.trial.forecast.fitting import Settings, get_setting, with_settings
from minrl.trainer.trial.forecast.memory import (
    GIB,
    computes_in_bfloat16,
    estimate_memory,
    forecast_vllm_model_bytes,
)
from minrl.trainer.trial.forecast.shapes import has_exact_shape, list_unknown_sizes, read_decoder_shape
from minrl.trainer.trial.forecast.vllm_share import MAX_MEMORY_SHARE, estimate_vllm_needs

MICRO_BATCH_SIZES = (8192, 4096, 3072, 2048)


def fit_to_gpu(config: TrialConfig, memory_gib: float) -> TrialConfig:
    """`config` with the least recomputation that fits a GPU with this much memory, if it has `engine.fit_to_gpu`.

    Its values stay if nothing else fits, or if that is unknown.
    """
    if not config.engine.fit_to_gpu:
        return config
    config = with_settings(config, {"engine.fit_to_gpu": False})
    if not _has_reliable_forecast(config):
        return config
    shape = read_decoder_shape(config.model)
    candidates = [with_settings(config, settings) for settings in _list_candidates(config, shape)]
    candidates.sort(key=lambda candidate: _recomputed_parameters(candidate, shape))
    return next((candidate for candidate in candidates if _fits_with_margin(candidate, shape, memory_gib)), config)


def fit_to_planned_gpu(config: TrialConfig) -> TrialConfig:
    """`fit_to_gpu` for the GPU in `resources.accelerator`."""
    name = config.resources.accelerator
    return config if name is None else fit_to_gpu(config, ACCELERATORS[name].memory_gib)


def format_fitted_settings(config: TrialConfig) -> str:
    """The settings that `fit_to_gpu` chooses, as overrides."""
    return " ".join(f"{key}={format_scalar(get_setting(config, key))}" for key in FITTED_KEYS)


def _has_reliable_forecast(config: TrialConfig) -> bool:
    """Whether the memory forecast is exact enough to choose settings by it.

    In float32, attention on a GPU may store all pairs of tokens, which the forecast does not count.
    """
    knows_models = has_exact_shape(config.model) and not list_unknown_sizes([config.model])
    return config.resources.gpus >= 1 and knows_models and computes_in_bfloat16(config)


def _list_candidates(config: TrialConfig, shape: DecoderShape) -> Iterator[Settings]:
    """Yields the settings to try, those with large micro-batches first.

    Several ranks get only the largest size, because ZeRO communicates for each micro-batch.
    """
    sizes = MICRO_BATCH_SIZES[:1] if config.engine.ranks > 1 else MICRO_BATCH_SIZES
    longest = config.rollout.max_prompt_length + config.rollout.max_response_length
    for size in sizes:
        tokens = max(size, longest)
        for logits in ({"engine.logit_chunk_tokens": tokens}, {}):  # a single chunk is not recomputed
            common = {"engine.micro_batch_tokens": tokens, **logits}
            yield {**common, "engine.gradient_checkpointing": False}
            for stored in range(1, shape.num_layers):
                yield {**common, "engine.gradient_checkpointing": True, "engine.stored_layers": stored}


def _recomputed_parameters(config: TrialConfig, shape: DecoderShape) -> float:
    engine = config.engine
    head = shape.head_parameters if engine.logit_chunk_tokens < engine.micro_batch_tokens else 0
    return head + count_recomputed_layers(engine, shape) / shape.num_layers * shape.body_parameters


def _fits_with_margin(config: TrialConfig, shape: DecoderShape, memory_gib: float) -> bool:
    device = Accelerator(memory_gib, tflops=0, bandwidth=0)  # the GPU may be of a type that is not listed
    prompt_tokens = config.rollout.max_prompt_length
    memory = estimate_memory(config, shape, shape.parameters, device, prompt_tokens)
    if memory.lent:  # these settings do not change the peak of sampling
        memory = replace(memory, sampler=0.0)
    else:  # vLLM takes what is left, but sampling a whole step at once gains more than storing activations
        model, load = forecast_vllm_model_bytes(config, shape), SamplingLoad.of_trial(config, prompt_tokens)
        memory = replace(memory, sampler=estimate_vllm_needs(config, model, load, memory_gib * GIB).usual)
    return memory.needed / GIB <= MAX_MEMORY_SHARE * memory_gib
