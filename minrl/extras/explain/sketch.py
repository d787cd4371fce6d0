"""Gradients on a random sample of the weights, so that memory does not grow with the size of the model."""

from collections.abc import Sequence
from functools import partial

import numpy as np
import torch
from torch import Tensor
from transformers import PreTrainedModel

from minrl.core.rollout import Rollout
from minrl.trainer.engines.forward_backward import MicroBatchRunner
from minrl.trainer.models.lora import trainable_parameters

NUM_NORM_BUCKETS = 16_381  # a prime, so that the pieces of a matrix do not line up with its rows
_RANK_TOLERANCE = 1e-6  # of a unit vector of float32 slopes


class GradientProjector:
    """A linear map from a gradient to a vector: `size` of its entries, followed by sums that keep its norm.

    A few rows of the embeddings can have most of a gradient's norm, so a sample would not show it. For the sums, the
    gradient is cut into pieces, which are added with random signs. scale: the weights that one entry stands for.
    """

    def __init__(self, policy: PreTrainedModel, passes: MicroBatchRunner, size: int, seed: int) -> None:
        self._policy = policy
        self._passes = passes
        self._weights = list(trainable_parameters(policy).values())
        counts = [weight.numel() for weight in self._weights]
        rng = np.random.default_rng(seed)
        total = sum(counts)
        starts = np.cumsum([0, *counts])
        self.size = min(size, total)
        self.scale = total / min(size, total)
        sampled_indices = np.sort(rng.choice(total, self.size, replace=False))
        device = self._weights[0].device
        self._offsets = np.searchsorted(sampled_indices, starts).tolist()
        self._entries = [
            torch.from_numpy(sampled_indices[first:last] - start).to(device)
            for first, last, start in zip(self._offsets, self._offsets[1:], starts, strict=False)
        ]
        self._signs = [
            torch.from_numpy(rng.choice(np.array([-1, 1], np.float32), count // NUM_NORM_BUCKETS + 1)).to(device)
            for count in counts
        ]
        self.width = self.size + NUM_NORM_BUCKETS if self.scale > 1 else self.size
        self._target = torch.zeros(0, device=device)

    def estimate_norms(self, vectors: Tensor) -> Tensor:
        """The norm of the whole gradient behind each vector [..., width]."""
        norms: Tensor = vectors[..., self.size if self.scale > 1 else 0 :].norm(dim=-1)
        return norms

    def compute_gradients(self, rollouts: Sequence[Rollout], slopes: Tensor) -> Tensor:
        """The vectors [rows, width] for rows of slopes [rows, 2, tokens of all rollouts] (`MicroBatchRunner.slopes`).

        Most methods weigh the responses in similar ways. So only a basis of the rows needs backward passes.
        """
        factors, basis = _factorize_low_rank(slopes.flatten(1))
        lengths = [len(rollout.response_ids) for rollout in rollouts]
        weights = [row.view(2, -1).split(lengths, dim=1) for row in basis]
        vectors = torch.zeros(len(basis), self.width, device=self._target.device)
        hooks = [
            weight.register_post_accumulate_grad_hook(partial(self._accumulate_gradient, index))
            for index, weight in enumerate(self._weights)
        ]
        try:
            if weights:
                for number, total in self._passes.iter_weighted_output_sums(self._policy, rollouts, weights):
                    self._target = vectors[number]
                    total.backward(retain_graph=True)
        finally:
            for hook in hooks:
                hook.remove()
        return factors @ vectors.cpu()

    def _accumulate_gradient(self, index: int, weight: Tensor) -> None:
        """Takes one tensor's gradient and frees it, so that no whole gradient ever exists."""
        assert weight.grad is not None
        flat = weight.grad.flatten().float()
        weight.grad = None
        self._target[self._offsets[index] : self._offsets[index + 1]] += flat[self._entries[index]]
        if self.scale > 1:
            signs = self._signs[index]
            sums = self._target[self.size :]
            tail_start = len(flat) // NUM_NORM_BUCKETS * NUM_NORM_BUCKETS
            sums += signs[:-1] @ flat[:tail_start].view(-1, NUM_NORM_BUCKETS)
            sums[: len(flat) - tail_start] += signs[-1] * flat[tail_start:]


def _factorize_low_rank(rows: Tensor) -> tuple[Tensor, Tensor]:
    """Factors and a basis whose product is `rows`, up to the rounding of each row."""
    exact = rows.double()
    units = exact / exact.norm(dim=1, keepdim=True).clamp(min=torch.finfo(torch.float64).tiny)
    _, singular_values, directions = torch.linalg.svd(units, full_matrices=False)
    basis = directions[singular_values > _RANK_TOLERANCE]
    return (exact @ basis.T).float(), basis.float()
