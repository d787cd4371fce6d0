"""Short ways to a sampler of each kind, and to a model's scores in padded rows."""

from dataclasses import replace

import torch

from minrl.config.choices import Dtype, GeneratorBackend
from minrl.trainer.models.build import load_policy
from minrl.trainer.models.head import HeadOptions
from minrl.trainer.models.logprobs import score_tokens
from minrl.trainer.models.lora import iter_policy_weights
from minrl.trainer.sampling.build import build_model_sampler, build_sampler


def padded_scores(model, batch, chunk_tokens, **options):
    """Log-probabilities and entropies, [B, T] each."""
    return tuple(map(batch.responses.pad, score_tokens(model, batch, HeadOptions(chunk_tokens, **options))))


def build_native(model, tokenizer, rollout, dtype=torch.float32, shared=True, prompt_tokens=0):
    rollout = replace(rollout, backend=GeneratorBackend.native)
    return build_model_sampler(model, tokenizer, rollout, dtype, shared, prompt_tokens)


def build_transformers(model, tokenizer, rollout, shared=True, prompt_tokens=0):
    rollout = replace(rollout, backend=GeneratorBackend.transformers)
    return build_model_sampler(model, tokenizer, rollout, torch.float32, shared, prompt_tokens)


def build_vllm(base, config, prompt_tokens):
    """In float32. The folder `base` needs a tokenizer."""
    rollout, engine = (
        replace(config.rollout, backend=GeneratorBackend.vllm),
        replace(config.engine, dtype=Dtype.float32),
    )
    return build_sampler(
        replace(config, rollout=rollout, engine=engine), base, None, torch.device("cpu"), prompt_tokens
    )


def with_weights(sampler, base):
    """vLLM starts without any."""
    sampler.backend.load_weights(iter_policy_weights(load_policy(base, torch.float32)))
    return sampler
