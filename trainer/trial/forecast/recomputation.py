"""Chooses the micro-batches with which a trial recomputes as little as its GPU's memory allows."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from minrl.trainer.config import TrialConfig
from minrl.trainer.config.accelerators import ACCELERATORS
from minrl.trainer.trial.forecast.estimate import RESERVED_GIB
from minrl.trainer.trial.forecast.fitting import Settings, with_settings
from minrl.trainer.trial.forecast.memory import GIB, computes_in_bfloat16, count_recomputed_layers, estimate_memory
from minrl.trainer.trial.forecast.shapes import has_exact_shape, read_decoder_shape

MAX_MEMORY_SHARE = 0.8  # the rest is a margin, because the forecast has not been compared with a GPU
MICRO_BATCH_SIZES = (8192, 4096, 3072, 2048)
RECOMPUTATION_KEYS = (
    "engine.micro_batch_tokens",
    "engine.logit_chunk_tokens",
    "engine.gradient_checkpointing",
    "engine.stored_layers",
)


def choose_recomputation(configs: Sequence[TrialConfig]) -> Settings:
    """The settings with the least recomputation that fit all `configs`. Empty if none fits, or if that is unknown."""
    if not all(map(_has_reliable_forecast, configs)):
        return {}
    candidates = sorted(
        _list_candidates(configs), key=lambda settings: _recomputed_parameters(with_settings(configs[0], settings))
    )
    for settings in candidates:
        if all(_fits_with_margin(with_settings(config, settings)) for config in configs):
            return settings
    return {}


def _has_reliable_forecast(config: TrialConfig) -> bool:
    """Whether the memory forecast is exact enough to choose settings by it.

    In float32, attention on a GPU may store all pairs of tokens, which the forecast does not count.
    """
    has_whole_gpu = config.resources.accelerator is not None and config.resources.gpus >= 1
    return has_whole_gpu and has_exact_shape(config.model) and computes_in_bfloat16(config)


def _list_candidates(configs: Sequence[TrialConfig]) -> Iterator[Settings]:
    """Yields the settings to try, those with large micro-batches first.

    Several ranks get only the largest size, because ZeRO communicates for each micro-batch.
    """
    sizes = MICRO_BATCH_SIZES[:1] if any(config.engine.ranks > 1 for config in configs) else MICRO_BATCH_SIZES
    longest = max(config.rollout.max_prompt_length + config.rollout.max_response_length for config in configs)
    layers = read_decoder_shape(configs[0].model).num_layers
    for size in sizes:
        tokens = max(size, longest)
        for logits in ({"engine.logit_chunk_tokens": tokens}, {}):  # a single chunk is not recomputed
            common = {"engine.micro_batch_tokens": tokens, **logits}
            yield {**common, "engine.gradient_checkpointing": False}
            for stored in range(1, layers):
                yield {**common, "engine.stored_layers": stored}


def _recomputed_parameters(config: TrialConfig) -> float:
    shape, engine = read_decoder_shape(config.model), config.engine
    head = shape.head_parameters if engine.logit_chunk_tokens < engine.micro_batch_tokens else 0
    return head + count_recomputed_layers(engine, shape) / shape.num_layers * shape.body_parameters


def _fits_with_margin(config: TrialConfig) -> bool:
    shape = read_decoder_shape(config.model)
    device = ACCELERATORS[str(config.resources.accelerator)]
    memory = estimate_memory(config, shape, shape.parameters, device, config.rollout.max_prompt_length)
    if memory.lent:  # these settings do not change the peak of sampling
        memory = replace(memory, sampler=0.0)
    return memory.peak / GIB + RESERVED_GIB <= MAX_MEMORY_SHARE * device.memory_gib
