"""SAPO (arXiv 2511.20347): a sigmoid around the ratio 1 instead of a clip.

A higher temperature makes the sigmoid steeper. Tokens with a negative advantage have the higher one, because lowering
their probability raises that of many other tokens.
"""

import torch
from torch import Tensor

from minrl.trainer.algorithm import LossInputs


def loss(batch: LossInputs, tau_pos: float = 1.0, tau_neg: float = 1.05) -> Tensor:
    """-4/tau * sigmoid(tau * (ratio - 1)) * A"""
    ratio = (batch.logprobs - batch.old_logprobs).exp()
    tau = torch.where(batch.advantages > 0, tau_pos, tau_neg)
    return -4 / tau * torch.sigmoid(tau * (ratio - 1)) * batch.advantages
