"""Reads each token's weight in an update from the backward pass, for any loss.

The *weight* of a token is minus the derivative of the mini-batch's loss by its log-probability. The update's gradient
is the sum of the tokens' gradients with these weights. So a positive weight makes the token more likely. An entropy
bonus acts on all tokens of the vocabulary, and is not a part of it.
"""

from typing import NamedTuple

import numpy as np
import numpy.typing as npt
import torch
from torch import Tensor

from minrl.trainer.algorithm import LossInputs
from minrl.trainer.engines.passes import Pass, read_by_row

ROUNDING = 1e-5  # a weight that is this close to that of the KL loss alone, relative to its size, is equal to it


class TokenWeights(NamedTuple):
    """Of one response, [T] each.

    is_trained: whether the token has a weight besides that of the KL loss.
    ratios: its probability just before the update, divided by that under the policy that sampled it.
    """

    values: npt.NDArray[np.float32]
    is_trained: npt.NDArray[np.bool_]
    ratios: npt.NDArray[np.float32]


class TokenWeightRecorder:
    """Collects the weights of the passes of one mini-batch, on the device. It changes no gradient."""

    def __init__(self) -> None:
        self._passes: list[tuple[Pass, list[Tensor]]] = []

    def watch(self, each: Pass, inputs: LossInputs, loss: Tensor, kl_loss: Tensor | None) -> None:
        """Call it before the backward pass of `loss`, of which `kl_loss` is a term."""
        ratios = (inputs.logprobs.detach() - inputs.old_logprobs).exp()
        from_kl = torch.zeros_like(ratios)
        if kl_loss is not None and kl_loss.requires_grad:
            from_kl = 0 - torch.autograd.grad(kl_loss, inputs.logprobs, retain_graph=True)[0]
        scales: list[Tensor] = []  # an engine may multiply the loss before its backward pass

        def record(slopes: Tensor) -> None:
            weights = 0 - slopes / scales[0]
            is_trained = ~weights.isclose(from_kl, rtol=ROUNDING, atol=0)
            self._passes.append((each, list(map(each.tokens.responses.flatten, (weights, is_trained.float(), ratios)))))

        loss.register_hook(scales.append)
        inputs.logprobs.register_hook(record)

    def read(self) -> dict[int, TokenWeights]:
        """By row of the mini-batch. Rows that had no backward pass are left out."""
        return {
            row: TokenWeights(weights.numpy(), is_trained.numpy() > 0, ratios.numpy())
            for row, (weights, is_trained, ratios) in read_by_row(self._passes).items()
        }
