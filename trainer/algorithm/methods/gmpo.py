"""GMPO (arXiv 2507.20673, equation 4): one ratio per response, the geometric mean of its tokens' clipped ratios.

clip_ratio_low and clip_ratio_high bound the logarithm of a token's ratio.
"""

import torch
from torch import Tensor

from minrl.trainer.algorithm import LossInputs


def loss(batch: LossInputs, clip_ratio_low: float, clip_ratio_high: float) -> tuple[Tensor, dict[str, Tensor]]:
    """-A * exp(mean(clip(log ratio))), one loss a response"""
    log_ratio = batch.logprobs - batch.old_logprobs
    bounded = log_ratio.clamp(-clip_ratio_low, clip_ratio_high)
    # The clip counts only where it lowers the objective, as in PPO.
    chosen = torch.where(batch.advantages > 0, torch.minimum(log_ratio, bounded), torch.maximum(log_ratio, bounded))
    lengths = batch.mask.sum(-1)
    ratio = ((chosen * batch.mask).sum(-1) / lengths).exp()
    advantage = (batch.advantages * batch.mask).sum(-1) / lengths
    return -advantage * ratio, {"pg_clipfrac": (chosen != log_ratio).float()}
