"""KL-Cov (arXiv 2505.22617, section 4.2): a KL penalty on the tokens that lower the entropy most.

These have the largest covariance of log-probability and advantage over the mini-batch. The ratio is not clipped.
"""

import torch
from torch import Tensor

from minrl.trainer.algorithm import LossInputs, compares_responses


@compares_responses
def loss(batch: LossInputs, share: float = 0.002, penalty: float = 1.0) -> tuple[Tensor, dict[str, Tensor]]:
    """-ratio * A, + penalty * |log ratio| on the share of tokens with the largest covariance"""
    log_ratio = batch.logprobs - batch.old_logprobs
    covariance = covariances(batch)
    number = max(1, int(share * covariance.isfinite().sum()))
    chosen = torch.zeros_like(batch.mask).flatten()
    chosen[covariance.flatten().topk(number).indices] = 1.0
    chosen = chosen.view_as(batch.mask)
    return -batch.advantages * log_ratio.exp() + penalty * chosen * log_ratio.abs(), {"covariance_frac": chosen}


def covariances(batch: LossInputs) -> Tensor:
    """[B, T]: each token's term of the covariance of log-probability and advantage; -inf outside the mask."""
    on_tokens = batch.mask > 0
    logprobs, advantages = batch.logprobs.detach(), batch.advantages
    products = (advantages - advantages[on_tokens].mean()) * (logprobs - logprobs[on_tokens].mean())
    return products.masked_fill(~on_tokens, -torch.inf)
