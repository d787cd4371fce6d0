"""Clip-Cov (arXiv 2505.22617, section 4.2): no gradient for a few tokens that would lower the entropy most.

They are drawn at random from the tokens whose covariance of log-probability and advantage lies between two bounds.
"""

import torch
from torch import Tensor

from minrl.trainer.algorithm import LossInputs, compares_responses
from minrl.trainer.algorithm.methods.kl_cov import covariances


@compares_responses
def loss(
    batch: LossInputs,
    clip_ratio_low: float | None,
    clip_ratio_high: float | None,
    share: float = 0.0002,
    lowest: float = 1.0,
    highest: float = 5.0,
) -> tuple[Tensor, dict[str, Tensor]]:
    """-min(ratio * A, clip(ratio) * A), 0 on a random share of the tokens with a large covariance"""
    ratio = (batch.logprobs - batch.old_logprobs).exp()
    bounds = (
        0.0 if clip_ratio_low is None else 1 - clip_ratio_low,
        None if clip_ratio_high is None else 1 + clip_ratio_high,
    )
    plain = -batch.advantages * ratio
    bounded = -batch.advantages * ratio.clamp(*bounds)
    covariance = covariances(batch)
    candidates = ((covariance > lowest) & (covariance < highest) & (bounded <= plain)).flatten().nonzero()[:, 0]
    number = max(1, int(share * batch.mask.sum()))
    kept = torch.ones_like(batch.mask).flatten()
    kept[candidates[torch.randperm(len(candidates))[:number]]] = 0.0
    kept = kept.view_as(batch.mask)
    return torch.maximum(plain, bounded) * kept, {"pg_clipfrac": 1 - kept}
