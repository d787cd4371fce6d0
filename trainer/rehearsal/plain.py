"""Compares the engine with plain transformers in float32, which takes one sequence at a time without fused attention.

The plain model is loaded from the saved policy. So a wrong kernel, wrong packing and wrong saved weights all show here.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

import torch
from torch import Tensor
from transformers import AutoModelForCausalLM

from minrl.core import keys
from minrl.trainer.algorithm.batch import MiniBatch, Sample
from minrl.trainer.config import AlgorithmConfig, TrialConfig
from minrl.trainer.config.choices import Baseline
from minrl.trainer.config.device import on_gpu
from minrl.trainer.config.machine import ADAPTER
from minrl.trainer.parts import Parts
from minrl.trainer.policy.collate import predictors
from minrl.trainer.policy.model import load_tokenizer
from minrl.trainer.rehearsal.job import RehearsalError
from minrl.trainer.rollout import Rollout

TOKENS = 32  # of each response
# Limits by the engine's precision: in nats for a token's log-probability, and as a share of the gradient's norm.
LOGPROB_LIMIT = {torch.float32: 1e-3, torch.bfloat16: 0.1}
GRADIENT_LIMIT = {torch.float32: 0.01, torch.bfloat16: 0.25}
SMALL_GRADIENT = 1e-3  # a model that is sure of its responses has a gradient of mostly rounding


@dataclass(frozen=True)
class Computed:
    """The log-probabilities of some responses, and the norm of the gradient of their mean. It is None with a critic."""

    rollouts: Sequence[Rollout]
    logprobs: Tensor
    gradient_norm: float | None
    dtype: torch.dtype


def by_engine(parts: Parts, samples: Sequence[Rollout]) -> Computed:
    """What the engine computes for the beginnings of these responses. Its weights do not change."""
    rollouts = list(map(_beginning, samples))
    scores, norm = parts.engine.score(rollouts), None
    if parts.config.algorithm.baseline is not Baseline.critic:
        batch = MiniBatch(
            samples=tuple(Sample(index, rollout, advantage=1.0) for index, rollout in enumerate(rollouts)),
            all_lengths=tuple(len(rollout.response_ids) for rollout in rollouts),
        )
        norm = parts.engine.update(batch, scores, AlgorithmConfig(kl_loss_coef=0.0), lr=0.0)[keys.ACTOR_GRAD_NORM]
    return Computed(rollouts, torch.cat(list(scores.logprobs)), norm, parts.dtype)


def _beginning(rollout: Rollout) -> Rollout:
    inserted = tuple(each for each in rollout.inserted if each.at < TOKENS)
    tokens = rollout.response_ids[:TOKENS]
    return replace(rollout, response_ids=tokens, inserted=inserted, logprobs=None, entropies=None, episode=None)


def compare_with_saved(engine: Computed, policy: Path, base: Path, config: TrialConfig) -> dict[str, float]:
    """The differences between the engine and the model in `policy`. Raises `RehearsalError` if they exceed rounding."""
    load_tokenizer(policy, config.model.chat_template_kwargs)
    has_adapter, results = (policy / ADAPTER).is_dir(), []
    if (policy / "config.json").is_file():
        results.append(_plainly(_load(policy).requires_grad_(not has_adapter), engine.rollouts, config))
    if has_adapter:
        from peft import PeftModel  # only here, because only LoRA needs it

        adapted = PeftModel.from_pretrained(_load(base), policy / ADAPTER, is_trainable=True)
        results.append(_plainly(adapted, engine.rollouts, config))
    difference = max((each.logprobs - engine.logprobs).abs().mean().item() for each in results)
    _check("log-probabilities differ", difference, LOGPROB_LIMIT[engine.dtype], "nats a token")
    measured = {"float32_logprob_difference": difference}
    plain_norm = results[-1].gradient_norm
    if engine.gradient_norm is not None and plain_norm is not None:
        share = abs(engine.gradient_norm - plain_norm) / max(plain_norm, SMALL_GRADIENT)
        _check("gradient differs", share, GRADIENT_LIMIT[engine.dtype], "of its norm")
        measured["float32_gradient_difference"] = share
    return measured


def _check(what: str, difference: float, limit: float, unit: str) -> None:
    if not difference <= limit:  # also true for NaN
        raise RehearsalError(
            f"the engine's {what} from plain float32 by {difference:.2g} {unit} (limit {limit:g}): try "
            "engine.attention=sdpa, then engine.dtype=float32, and send us the report"
        )


def _load(folder: Path) -> torch.nn.Module:
    model: torch.nn.Module = AutoModelForCausalLM.from_pretrained(
        folder, dtype=torch.float32, attn_implementation="eager", trust_remote_code=False
    )
    return model


def _plainly(model: torch.nn.Module, rollouts: Sequence[Rollout], config: TrialConfig) -> Computed:
    device = _device_for(model, config)
    model.to(device).eval()
    logprobs = []
    for rollout in rollouts:
        tokens = torch.tensor([rollout.sequence], device=device)
        before = torch.from_numpy(predictors(rollout)).to(device)
        logits = model(input_ids=tokens).logits[0, before] / config.rollout.temperature
        own = logits.log_softmax(-1).gather(-1, tokens[0, before + 1, None])[:, 0]
        if own.requires_grad:
            (own.mean() / len(rollouts)).backward()
        logprobs.append(own.detach().cpu())
    norms = [each.grad.double().norm().item() for each in model.parameters() if each.grad is not None]
    return Computed(rollouts, torch.cat(logprobs), math.hypot(*norms) if norms else None, torch.float32)


def _device_for(model: torch.nn.Module, config: TrialConfig) -> str:
    """The GPU if the weights, their gradients and as much again fit there."""
    needed = 3 * sum(each.numel() * each.element_size() for each in model.parameters())
    return "cuda" if on_gpu(config) and torch.cuda.mem_get_info()[0] > needed else "cpu"
