"""Builds the sampler that a configuration names."""

import logging
from dataclasses import replace
from pathlib import Path

import torch
from transformers import PreTrainedModel, PreTrainedTokenizerBase

from minrl.config import RolloutConfig, TrialConfig
from minrl.config.choices import GeneratorBackend
from minrl.config.machine import require_vllm_and_compilers
from minrl.trainer.models.attention import get_compute_dtype
from minrl.trainer.models.build import load_hf_config, load_policy, load_tokenizer
from minrl.trainer.models.cpu_kernels import use_fast_cpu_kernels
from minrl.trainer.models.eos_tokens import get_eos_token_ids, read_generation_config
from minrl.trainer.models.lora import iter_policy_weights, load_policy_copy
from minrl.trainer.models.lora_files import (
    load_adapted_weights,
    load_unmerged_weights,
    read_saved_adapter_rank,
    read_separate_adapter_rank,
)
from minrl.trainer.models.prompt_lengths import compute_length_limits, get_context_length
from minrl.trainer.sampling.backend import Backend
from minrl.trainer.sampling.decoding.network import find_unsupported_reason
from minrl.trainer.sampling.native_backend import NativeBackend
from minrl.trainer.sampling.sampler import Sampler
from minrl.trainer.sampling.transformers_backend import TransformersBackend
from minrl.trainer.sampling.vllm_reuse import close_kept_engine

log = logging.getLogger(__name__)


def build_sampler(
    config: TrialConfig,
    base: Path | str,
    policy: PreTrainedModel | None,
    device: torch.device,
    prompt_tokens: int,
    later_limit: int = 0,
) -> Sampler:
    """The sampler for `rollout.backend` on `device`. It uses `policy` itself, or a copy loaded from `base`.

    vLLM always has its own copy, which has no weights until the sampler follows an engine. The others load a copy if
    there is no `policy`, because an engine may have sharded its weights.
    `prompt_tokens` is the approximate length of the longest prompts.
    later_limit: the most tokens of a response in the evaluations that will take over the sampler's vLLM.
    """
    tokenizer, rollout = load_tokenizer(base, config.model.template_arguments), config.rollout
    dtype = get_compute_dtype(config.engine, device)
    use_fast_cpu_kernels(dtype, device)
    adapter_rank = 0 if dtype is torch.float32 else config.model.lora_rank  # of adapters that are not merged
    if rollout.backend is not GeneratorBackend.vllm:
        close_kept_engine()
        model = (policy or load_policy_copy(base, dtype, adapter_rank)).to(device=device)
        return build_model_sampler(model, tokenizer, rollout, dtype, policy is not None, prompt_tokens)
    require_vllm_and_compilers(config)
    # Imported here because most runs do not need it, and many machines have no vLLM.
    from minrl.trainer.sampling.vllm_backend import VllmBackend

    hf_config = load_hf_config(base)
    eos_ids = get_eos_token_ids(read_generation_config(base, hf_config), hf_config, tokenizer)
    limits = compute_length_limits(rollout, get_context_length(hf_config), str(base), prompt_tokens)
    backend = VllmBackend(base, config, dtype, limits, prompt_tokens, adapter_rank, later_limit)
    return Sampler(backend, tokenizer, eos_ids, limits, rollout.temperature)


def build_model_sampler(
    model: PreTrainedModel,
    tokenizer: PreTrainedTokenizerBase,
    rollout: RolloutConfig,
    dtype: torch.dtype,
    is_shared: bool = True,
    prompt_tokens: int = 0,
) -> Sampler:
    """A sampler that computes with `model` itself. Raises `ConfigError` if that has no EOS token."""
    eos_ids = get_eos_token_ids(model.generation_config, model.config, tokenizer)
    name = tokenizer.name_or_path or "the model"
    limits = compute_length_limits(rollout, get_context_length(model.config), name, prompt_tokens)
    backend: Backend = TransformersBackend(model, rollout.max_tokens_in_flight, is_shared)
    if rollout.backend is GeneratorBackend.native:
        if (reason := find_unsupported_reason(model)) is None:
            backend = NativeBackend(model, rollout.max_tokens_in_flight, dtype, is_shared)
        else:
            log.warning("rollout.backend=native does not support this model, %s: transformers samples instead", reason)
    return Sampler(backend, tokenizer, eos_ids, limits, rollout.temperature)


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
) -> Sampler:
    """The sampler for the saved model `policy`, or for `base` with its adapter. It samples as the policy's trial did.

    later_rank: the highest rank of the adapters of other policies that will take over the sampler's vLLM.
    """
    dtype = get_compute_dtype(config.engine, device)
    rank, is_vllm = read_policy_adapter_rank(policy, base, dtype), config.rollout.backend is GeneratorBackend.vllm
    with_rank = replace(config, model=replace(config.model, lora_rank=max(rank, later_rank) if is_vllm else rank))
    sampler = build_sampler(with_rank, base or policy, None, device, prompt_tokens)
    try:
        if base is not None:
            sampler.backend.load_weights(load_adapted_weights(Path(policy), base, dtype))
        elif rank:
            sampler.backend.load_weights(load_unmerged_weights(policy, dtype))
        elif is_vllm:
            sampler.backend.load_weights(iter_policy_weights(load_policy(policy, dtype)))
    except BaseException:
        sampler.close()
        raise
    return sampler
