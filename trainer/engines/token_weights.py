"""Reads each token's weight in an update from the backward pass, for any loss.

The *weight* of a token is minus the derivative of the mini-batch's loss by its log-probability. The update's gradient
is the sum of the tokens' gradients with these weights. So a positive weight makes the token more likely. An entropy
bonus acts on all tokens of the vocabulary, and is not a part of it.
"""

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
import numpy.typing as npt
import torch
from torch import Tensor

ROUNDING = 1e-5  # a weight that is this close to that of the KL loss alone, relative to its size, is equal to it


class TokenWeights(NamedTuple):
    """Of one response, [T] each. is_trained: whether the token has a weight besides that of the KL loss."""

    values: npt.NDArray[np.float32]
    is_trained: npt.NDArray[np.bool_]


class TokenWeightRecorder:
    """Collects the weights of the micro-batches of one mini-batch. It changes no gradient."""

    def __init__(self, lengths: Sequence[int] = ()) -> None:
        self._lengths = lengths
        self._micro_batches: list[tuple[Sequence[int], Tensor, Tensor]] = []

    def watch(self, rows: Sequence[int], logprobs: Tensor, loss: Tensor, kl_loss: Tensor | None) -> None:
        """Call it before the backward pass of `loss`, of which `kl_loss` is a term. logprobs: [B, T], of `rows`."""
        kl_slopes = logprobs.new_zeros(())
        if kl_loss is not None and kl_loss.requires_grad:
            (kl_slopes,) = torch.autograd.grad(kl_loss, logprobs, retain_graph=True)
        scales: list[Tensor] = []  # an engine may multiply the loss before its backward pass
        loss.register_hook(scales.append)
        logprobs.register_hook(lambda slopes: self._micro_batches.append((rows, slopes / scales[0], kl_slopes)))

    def read(self) -> dict[int, TokenWeights]:
        """By row of the mini-batch. Rows that had no backward pass are left out."""
        by_row = {}
        for rows, slopes, kl_slopes in self._micro_batches:
            weights, from_kl = (0 - each.float().cpu().numpy() for each in (slopes, kl_slopes))  # faster to slice
            is_trained = ~np.isclose(weights, from_kl, rtol=ROUNDING, atol=0)
            for row, values, trained in zip(rows, weights, is_trained, strict=True):
                by_row[row] = TokenWeights(values[: self._lengths[row]], trained[: self._lengths[row]])
        return by_row
