"""DPPO (arXiv 2602.04879): limits how far a token's probability moves, instead of its ratio.

A ratio of 1.5 means little for a token of probability 0.01, and much for one of 0.6. The divergence between the two
policies is estimated from the sampled token alone ("binary"), as total variation (tv) or KL divergence (kl).
clip_ratio_low and clip_ratio_high bound this divergence, and clip_ratio_c bounds the ratio.
"""

import torch
from torch import Tensor

from minrl.trainer.algorithm import LossInputs

EPSILON = 1e-8  # keeps 1 - probability above 0


def loss(
    batch: LossInputs,
    clip_ratio_low: float,
    clip_ratio_high: float,
    clip_ratio_c: float | None,
    divergence: str = "tv",
) -> tuple[Tensor, dict[str, Tensor]]:
    """-min(ratio, c).detach() * A * log π where the divergence is below its bound, else 0"""
    with torch.no_grad():
        new, old = batch.logprobs.exp(), batch.old_logprobs.exp()
        moved = {"tv": _total_variation, "kl": _kl}[divergence](batch, new, old)
        bound = torch.where(batch.advantages > 0, clip_ratio_high, clip_ratio_low)
        away = torch.where(batch.advantages > 0, new > old, new < old)  # moving back is never stopped
        kept = (~away | (moved <= bound)).float()
        weight = (batch.logprobs - batch.old_logprobs).exp()
        if clip_ratio_c is not None:
            weight = weight.clamp(max=clip_ratio_c)
    return -weight * kept * batch.advantages * batch.logprobs, {"pg_clipfrac": 1 - kept}


def _total_variation(_batch: LossInputs, new: Tensor, old: Tensor) -> Tensor:
    return (new - old).abs()


def _kl(batch: LossInputs, new: Tensor, old: Tensor) -> Tensor:
    """KL(old || new) of two outcomes: this token, or any other."""
    others = (1 - old) * ((1 - old + EPSILON) / (1 - new + EPSILON)).log()
    return old * (batch.old_logprobs - batch.logprobs) + others
