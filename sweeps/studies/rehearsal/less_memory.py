"""Settings to try after a rehearsal has run out of memory. None of them changes what a trial computes."""

from __future__ import annotations

from minrl.trainer.config import EngineConfig, RolloutConfig, TrialConfig
from minrl.trainer.config.choices import EngineBackend, GeneratorBackend, Offload
from minrl.trainer.forecast.fitting import Settings

MOST_TOKENS = 16384  # of a micro-batch. A far larger limit may never be reached, so halving it would change nothing


def smaller_settings(config: TrialConfig) -> list[Settings]:
    """Two attempts: one that costs little time, and one that saves as much as possible."""
    engine = config.engine
    rollout = config.rollout
    on_gpu = config.resources.gpus > 0
    attempts: list[Settings] = []
    for divisor, share in ((2, 0.8), (8, 0.6)):
        settings: dict[str, object] = {
            "engine.micro_batch_tokens": max(1, min(engine.micro_batch_tokens, MOST_TOKENS) // divisor),
            "engine.logit_chunk_tokens": max(
                1, min(engine.logit_chunk_tokens, EngineConfig.logit_chunk_tokens) // divisor
            ),
        }
        if not engine.gradient_checkpointing:
            settings["engine.gradient_checkpointing"] = True
        if rollout.backend is GeneratorBackend.vllm and on_gpu:
            settings["rollout.gpu_memory_utilization"] = round(rollout.gpu_memory_utilization * share, 2)
            settings["rollout.sleep"] = True
        else:
            in_flight = min(rollout.max_tokens_in_flight, RolloutConfig.max_tokens_in_flight)
            settings["rollout.max_tokens_in_flight"] = max(1, in_flight // divisor)
        attempts.append(settings)
    if engine.backend is EngineBackend.deepspeed and on_gpu and engine.offload is Offload.none:
        attempts[-1] = {**attempts[-1], "engine.zero_stage": 3, "engine.offload": Offload.optimizer}
    return attempts
