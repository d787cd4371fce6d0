"""Sums up what a step's loss did to its tokens: the metrics token_weight/*."""

from collections.abc import Callable, Mapping, Sequence
from statistics import fmean, median

import numpy as np
import numpy.typing as npt

from minrl.core import keys
from minrl.core.rollout import Rollout
from minrl.trainer.algorithm.mini_batches import MiniBatch
from minrl.trainer.engines.token_weights import TokenWeights

type _Floats = npt.NDArray[np.floating]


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
        response = np.repeat(np.arange(len(lengths)), lengths)  # of each token
        values, is_trained, _ = map(np.concatenate, zip(*weights.values(), strict=True))
        is_right = np.array([self._is_right(sample.rollout) for sample in samples])[response]
        advantages = np.concatenate(
            [
                np.full(length, sample.advantage)
                if sample.tokens is None
                else sample.tokens.advantages.numpy(force=True)
                for sample, length in zip(samples, lengths, strict=True)
            ]
        )
        has_advantage = advantages != 0
        raising, lowering = np.maximum(values, 0, dtype=float), np.maximum(-values, 0, dtype=float)
        self._sums[keys.WEIGHT_FOR_RIGHT] += raising[is_right].sum().item()
        self._sums[keys.WEIGHT_AGAINST_RIGHT] += lowering[is_right].sum().item()
        self._sums[keys.WEIGHT_FOR_WRONG] += raising[~is_right].sum().item()
        self._sums[keys.WEIGHT_AGAINST_WRONG] += lowering[~is_right].sum().item()
        self._trained += int(is_trained.sum())
        self._with_advantage += int(has_advantage.sum())
        self._blocked += int((has_advantage & ~is_trained).sum())
        counts = has_advantage & is_trained
        ratio = _compare_long_with_short(lengths, response[counts], abs(values[counts]), abs(advantages[counts]))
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
    lengths: Sequence[int], response: npt.NDArray[np.int_], weights: _Floats, advantages: _Floats
) -> float | None:
    """A token's weight per unit of advantage in the longer half of the responses, divided by that in the shorter half.

    The arrays have an entry for each token that counts. None if their responses all have the same length.
    """
    if not len(response):
        return None
    token_lengths = np.array(lengths)[response]
    middle = median(lengths[row] for row in set(response.tolist()))
    is_long = token_lengths > middle if middle < token_lengths.max() else token_lengths >= middle
    if is_long.all():
        return None
    long, short = (weights[half].sum() / advantages[half].sum() for half in (is_long, ~is_long))
    return float(long / short) if short > 0 else None
