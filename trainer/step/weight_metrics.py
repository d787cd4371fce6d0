"""Sums up what a step's loss did to its tokens: the metrics token_weight/*."""

from collections.abc import Callable, Mapping, Sequence
from statistics import fmean, median

import torch
from torch import Tensor

from minrl.core import keys
from minrl.core.rollout import Rollout
from minrl.trainer.algorithm.mini_batches import MiniBatch
from minrl.trainer.engines.token_weights import TokenWeights


class WeightSummary:
    """Adds up the token weights of a step's mini-batches. is_right: whether the grader found a response correct."""

    def __init__(self, is_right: Callable[[Rollout], bool]) -> None:
        self._is_right = is_right
        self._sums = dict.fromkeys(keys.WEIGHT_SUMS, 0.0)
        self._updates = self._tokens = self._trained = self._with_advantage = self._blocked = 0
        self._length_ratios: list[float] = []

    def add(self, mini_batch: MiniBatch, weights: Mapping[int, TokenWeights]) -> None:
        """weights: by row. Empty if the mini-batch has no sample to train on."""
        self._updates += 1
        self._tokens += sum(mini_batch.all_lengths)
        if not weights:
            return
        samples = [mini_batch.samples[row] for row in weights]
        lengths = [len(row.values) for row in weights.values()]
        response = torch.repeat_interleave(torch.tensor(lengths))  # of each token
        values, is_trained = map(torch.cat, zip(*weights.values(), strict=True))
        is_right = torch.tensor([self._is_right(sample.rollout) for sample in samples])[response]
        advantages = torch.cat(
            [
                torch.full((length,), sample.advantage) if sample.tokens is None else sample.tokens.advantages.cpu()
                for sample, length in zip(samples, lengths, strict=True)
            ]
        ).abs()
        raising, lowering = values.double().clamp(min=0), -values.double().clamp(max=0)
        self._sums[keys.WEIGHT_FOR_RIGHT] += raising[is_right].sum().item()
        self._sums[keys.WEIGHT_AGAINST_RIGHT] += lowering[is_right].sum().item()
        self._sums[keys.WEIGHT_FOR_WRONG] += raising[~is_right].sum().item()
        self._sums[keys.WEIGHT_AGAINST_WRONG] += lowering[~is_right].sum().item()
        self._trained += int(is_trained.sum())
        self._with_advantage += int((advantages > 0).sum())
        self._blocked += int(((advantages > 0) & ~is_trained).sum())
        counts = (advantages > 0) & is_trained
        ratio = _compare_long_with_short(lengths, response[counts], values[counts].abs(), advantages[counts])
        if ratio is not None:
            self._length_ratios.append(ratio)

    def compute_metrics(self) -> dict[str, float]:
        if not self._tokens:
            return {}
        metrics = {key: total / self._updates for key, total in self._sums.items()}
        metrics[keys.WEIGHT_NONE] = 1 - self._trained / self._tokens
        if self._with_advantage:
            metrics[keys.WEIGHT_BLOCKED] = self._blocked / self._with_advantage
        if self._length_ratios:
            metrics[keys.WEIGHT_LONG_TO_SHORT] = fmean(self._length_ratios)
        return metrics


def _compare_long_with_short(
    lengths: Sequence[int], response: Tensor, weights: Tensor, advantages: Tensor
) -> float | None:
    """A token's weight per unit of advantage in the longer half of the responses, divided by that in the shorter half.

    The tensors have an entry for each token that counts. None if their responses all have the same length.
    """
    if not len(response):
        return None
    token_lengths = torch.tensor(lengths)[response]
    middle = median(lengths[row] for row in response.unique().tolist())
    is_long = token_lengths > middle if middle < token_lengths.max() else token_lengths >= middle
    if is_long.all():
        return None
    long, short = (weights[half].sum() / advantages[half].sum() for half in (is_long, ~is_long))
    return (long / short).item() if short > 0 else None
