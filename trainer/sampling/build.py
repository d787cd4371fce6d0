"""Builds the sampler that a configuration names."""

import logging
from dataclasses import replace
from pathlib import Path

import torch
from transformers import PreTrainedModel

from minrl.config import TrialConfig
from minrl.config.choices import GeneratorBackend
from minrl.config.machine import require_vllm_and_compilers
from minrl.core.errors import ConfigError
from minrl.trainer.models.attention import get_compute_dtype
from minrl.trainer.models.build import load_policy, load_tokenizer
from minrl.trainer.models.cpu_kernels import use_fast_cpu_kernels
from minrl.trainer.models.lora import iter_policy_weights, load_policy_copy
from minrl.trainer.models.lora_files import (
    load_adapted_weights,
    load_unmerged_weights,
    read_saved_adapter_rank,
    read_separate_adapter_rank,
)
from minrl.trainer.sampling import TrainingSampler
from minrl.trainer.sampling.decoding.network import find_unsupported_reason
from minrl.trainer.sampling.native_sampler import NativeSampler
from minrl.trainer.sampling.transformers_sampler import TransformersSampler
from minrl.trainer.sampling.vllm_reuse import close_kept_engine

log = logging.getLogger(__name__)


def build_sampler(
    config: TrialConfig,
    base: Path | str,
    policy: PreTrainedModel | None,
    device: torch.device,
    prompt_tokens: int,
    later_limit: int = 0,
) -> TrainingSampler:
    """The sampler for `rollout.backend` on `device`. It uses `policy` itself, or a copy loaded from `base`.

    vLLM always has its own copy. The others load one if there is no `policy`, because an engine may have sharded its
    weights. `prompt_tokens` is the approximate length of the longest prompts.
    later_limit: the most tokens of a response in the evaluations that will take over the sampler's vLLM.
    """
    tokenizer = load_tokenizer(base, config.model.template_arguments)
    dtype = get_compute_dtype(config.engine, device)
    use_fast_cpu_kernels(dtype, device)
    adapter_rank = 0 if dtype is torch.float32 else config.model.lora_rank  # of adapters that are not merged
    match config.rollout.backend:
        case GeneratorBackend.transformers | GeneratorBackend.native:
            close_kept_engine()
            shared = policy is not None
            model = (policy or load_policy_copy(base, dtype, adapter_rank)).to(device=device)
            if _should_use_native_sampler(config, model):
                return NativeSampler(model, tokenizer, config.rollout, dtype, shared, prompt_tokens)
            return TransformersSampler(model, tokenizer, config.rollout, shared, prompt_tokens)
        case GeneratorBackend.vllm:
            require_vllm_and_compilers(config)
            # Imported here because most runs do not need it, and many machines have no vLLM.
            from minrl.trainer.sampling.vllm_sampler import VllmSampler

            return VllmSampler(base, tokenizer, config, dtype, prompt_tokens, adapter_rank, later_limit)


def read_policy_adapter_rank(policy: str, base: str | None, dtype: torch.dtype) -> int:
    """The rank of the adapters that a saved policy needs in `dtype`. With a `base`, only its adapter is read."""
    return read_saved_adapter_rank(policy, dtype) if base is None else read_separate_adapter_rank(Path(policy), dtype)


def build_saved_model_sampler(
    config: TrialConfig,
    policy: str,
    device: torch.device,
    prompt_tokens: int,
    base: str | None = None,
    later_rank: int = 0,
) -> TrainingSampler:
    """The sampler for the saved model `policy`, or for `base` with its adapter. It samples as the policy's trial did.

    later_rank: the highest rank of the adapters of other policies that will take over the sampler's vLLM.
    """
    dtype = get_compute_dtype(config.engine, device)
    rank, is_vllm = read_policy_adapter_rank(policy, base, dtype), config.rollout.backend is GeneratorBackend.vllm
    with_rank = replace(config, model=replace(config.model, lora_rank=max(rank, later_rank) if is_vllm else rank))
    sampler = build_sampler(with_rank, base or policy, None, device, prompt_tokens)
    try:
        if base is not None:
            sampler.load_weights(load_adapted_weights(Path(policy), base, dtype))
        elif rank:
            sampler.load_weights(load_unmerged_weights(policy, dtype))
        elif is_vllm:  # its engine may have served another policy
            sampler.load_weights(iter_policy_weights(load_policy(policy, dtype)))
    except BaseException:
        sampler.close()
        raise
    return sampler


def _should_use_native_sampler(config: TrialConfig, policy: PreTrainedModel) -> bool:
    """Whether the built-in sampler supports `policy`. If it was requested but cannot be used, this logs a warning."""
    if config.rollout.backend is not GeneratorBackend.native:
        return False
    reason = find_unsupported_reason(policy)
    if reason is not None and config.algorithm.tis_clip is not None:
        raise ConfigError(
            f"rollout.backend=native does not support this model, {reason}, and transformers does not return the "
            "log-probabilities that algorithm.tis_clip needs: set rollout=vllm, or tis_clip=null"
        )
    if reason is not None:
        log.warning("rollout.backend=native does not support this model, %s: transformers samples instead", reason)
    return reason is None
