"""Converts a trial's configuration to DeepSpeed's, as DeepSpeed documents it."""

import math
from typing import Any

from minrl.config import EngineConfig, OptimConfig
from minrl.config.choices import Offload

# With ZeRO-3, every rank keeps weights of at most this many values complete: norms and biases, but no matrix.
MAX_PERSISTENT_NUMEL = 10_000


def build_deepspeed_config(config: EngineConfig, optim: OptimConfig, bf16: bool) -> dict[str, Any]:
    """DeepSpeed's configuration of one rank.

    Its batch sizes stay 1, because the engine forms micro-batches by tokens and marks the last one itself. DeepSpeed
    cannot clip plain float32 weights without ZeRO, so the engine does that.
    """
    settings: dict[str, Any] = {
        "train_micro_batch_size_per_gpu": 1,
        "gradient_accumulation_steps": 1,
        "gradient_clipping": optim.grad_clip if deepspeed_clips_gradients(config, bf16) else 0.0,
        "zero_optimization": _build_zero_config(config),
        "zero_allow_untested_optimizer": True,  # torch's AdamW works on each element alone, so it can use shards
        "zero_force_ds_cpu_optimizer": False,
        "steps_per_print": None,
    }
    if bf16:
        settings["bf16"] = {"enabled": True}
        # Otherwise the sum over micro-batches, and so the update, would depend on how a mini-batch is split. The same
        # holds between ranks, where ZeRO 2 and 3 add up the gradients of each micro-batch. With offloading,
        # ZeRO 1 and 2 then keep the sum on the GPU.
        settings["data_types"] = {"grad_accum_dtype": "fp32"}
        settings["communication_data_type"] = "fp32"
    return settings


def count_logit_chunks(config: EngineConfig) -> int:
    """The chunks of logits in a full micro-batch."""
    return math.ceil(config.micro_batch_tokens / config.logit_chunk_tokens)


def deepspeed_clips_gradients(config: EngineConfig, bf16: bool) -> bool:
    """Whether DeepSpeed itself calculates and clips the gradient norm, and skips a step if it is not finite."""
    return config.zero_stage > 0 or bf16


def _build_zero_config(config: EngineConfig) -> dict[str, Any]:
    zero: dict[str, Any] = {"stage": config.zero_stage}
    if config.zero_stage == 3:
        zero["stage3_param_persistence_threshold"] = MAX_PERSISTENT_NUMEL
        # This would replace torch's linear function in the whole process, even after the engine is closed.
        zero["memory_efficient_linear"] = False
    # PyTorch rounds each pinned buffer up to a power of two, which can double the host's memory.
    host = {"device": "cpu", "pin_memory": False}
    if config.offload is not Offload.none:
        zero["offload_optimizer"] = host
    if config.offload is Offload.all:
        zero["offload_param"] = host
    return zero
