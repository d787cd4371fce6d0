"""Scales the gradients as Adam does, and estimates with intervals over batches how the updates differ.

Each estimate is a function of a few inner products between batches. Those of two different batches show what the
updates have in common, without their noise. Intervals come from the jackknife, which leaves out one batch at a time.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import product

import numpy as np
import torch
from scipy import stats
from torch import Tensor

from minrl.analysis.runs.explanation import ALL_RESPONSES, COSINE, MINUS_BASELINE, SHARE, SIGNAL, SIZE, UpdateSimilarity
from minrl.analysis.statistics.means import Array
from minrl.extras.explain.batches import BatchGradients

ADAM_EPSILON = 1e-8  # Adam's
MIN_ALIKE_COSINE, SIZE_TOLERANCE, EFFECT_TOLERANCE = 0.98, 0.1, 0.25  # docs/reference/explain.md has the rule
ALPHA, MAX_SIGN_FLIPS = 0.05, 4096


@dataclass(frozen=True)
class JackknifeEstimate:
    """A value with the half width of its 95% interval. Both are NaN if it is not defined."""

    value: float
    half_width: float


def jackknife(statistic: Callable[..., float], *matrices: Array) -> JackknifeEstimate:
    """Estimates a statistic of `matrices`, each [batches, batches], with a leave-one-batch-out interval."""
    count = len(matrices[0])
    with np.errstate(invalid="ignore", divide="ignore"):
        subsets = [np.delete(np.arange(count), omitted) for omitted in range(count)]
        replicates = np.array([statistic(*(matrix[np.ix_(rows, rows)] for matrix in matrices)) for rows in subsets])
        standard_error = np.sqrt((count - 1) * replicates.var())
        return JackknifeEstimate(
            float(statistic(*matrices)), float(stats.t.ppf(1 - ALPHA / 2, count - 1) * standard_error)
        )


def off_diagonal_mean(products: Array) -> float:
    """The mean over pairs of different batches."""
    return float((products.sum() - products.trace()) / (len(products) * (len(products) - 1)))


def diagonal_mean(products: Array) -> np.float64:
    """The mean over single batches. As a NumPy number, it gives NaN in a division of zeros."""
    return np.float64(float(products.trace()) / len(products))


def _compute_inner_products(first: Tensor, second: Tensor) -> Array:
    return np.asarray((first.double() @ second.double().T).numpy())


class AdamUpdates:
    """The steps that one variant would take on each batch, if Adam had seen gradients like these for a long time."""

    def __init__(self, batches: Sequence[BatchGradients], name: str, lr: float) -> None:
        self._batch_gradients = [batch.variants[name] for batch in batches]
        updates = max(1, sum(batch.updates for batch in self._batch_gradients))
        self.squares = sum((batch.squares for batch in self._batch_gradients), torch.tensor(0.0)) / updates
        self.lr_scale = float(np.mean([batch.lr_scale for batch in self._batch_gradients]))
        is_rounding = bool(self.squares.mean().sqrt() < ADAM_EPSILON)  # as that of a KL term at the reference
        self._factors = -lr / (self.squares.sqrt() + ADAM_EPSILON)
        if is_rounding:
            self._factors *= 0

    @property
    def gradients(self) -> Tensor:
        """The gradient of each batch, summed over the kinds of response: [batches, weights]."""
        return torch.stack([batch.by_kind.sum(0) for batch in self._batch_gradients])

    @cached_property
    def whole(self) -> Tensor:
        """The update on each batch, from all kinds of response: [batches, weights]."""
        return self.gradients * self._factors

    def select_kind(self, kind: int) -> Tensor:
        return torch.stack([batch.by_kind[kind] for batch in self._batch_gradients]) * self._factors


def stack_probe_gradients(batches: Sequence[BatchGradients], scale: float) -> dict[str, Tensor]:
    """For each quantity [batches, weights]: the product with an update is its change as a share of its level."""
    levels = {name: float(np.mean([batch.levels[name] for batch in batches])) for name in batches[0].levels}
    return {
        name: torch.stack([batch.probes[name] for batch in batches]) * scale / (levels[name] or np.nan)
        for name in levels
    }


def compare_updates(
    variant: AdamUpdates, baseline: AdamUpdates, probes: Mapping[str, Tensor], kinds: Sequence[str]
) -> Iterator[tuple[str, str, JackknifeEstimate]]:
    """Kind, quantity and estimate: for the whole update, and for the part of each kind of response."""
    variant_gram = _compute_inner_products(variant.whole, variant.whole)
    baseline_gram = _compute_inner_products(baseline.whole, baseline.whole)
    yield (
        ALL_RESPONSES,
        COSINE,
        jackknife(_compute_cosine, _compute_inner_products(variant.whole, baseline.whole), variant_gram, baseline_gram),
    )
    yield (
        ALL_RESPONSES,
        SIZE,
        jackknife(lambda a, b: np.sqrt(diagonal_mean(a) / diagonal_mean(b)), variant_gram, baseline_gram),
    )
    yield ALL_RESPONSES, SIGNAL, jackknife(lambda a: off_diagonal_mean(a) / diagonal_mean(a), variant_gram)
    for name, probe in probes.items():
        yield ALL_RESPONSES, name, estimate_first_order_change(probe, variant.whole)
        yield ALL_RESPONSES, name + MINUS_BASELINE, estimate_first_order_change(probe, variant.whole - baseline.whole)
    for index, kind in enumerate(kinds):
        part = variant.select_kind(index)
        yield (
            kind,
            SHARE,
            jackknife(
                lambda a, b: diagonal_mean(a) / diagonal_mean(b),
                _compute_inner_products(part, variant.whole),
                variant_gram,
            ),
        )
        for name, probe in probes.items():
            yield kind, name, estimate_first_order_change(probe, part)
            yield kind, name + MINUS_BASELINE, estimate_first_order_change(probe, part - baseline.select_kind(index))


def estimate_first_order_change(probe: Tensor, updates: Tensor) -> JackknifeEstimate:
    """The first-order change of a quantity in one step. An update meets only the probes of other batches."""
    return jackknife(off_diagonal_mean, _compute_inner_products(probe, updates))


def _compute_cosine(cross: Array, first: Array, second: Array) -> float:
    return float(diagonal_mean(cross) / np.sqrt(diagonal_mean(first) * diagonal_mean(second)))


def compute_sign_flip_p_value(variant: AdamUpdates, baseline: AdamUpdates) -> float:
    """Tests whether the two variants point in the same direction on average.

    If they do, they can change places in each batch, which flips the sign of their difference. Both get one scale for
    this, because their own scales differ by chance in the same way in all batches.
    """
    squares = sum(updates.squares / updates.squares.mean().clamp(min=1e-30) for updates in (variant, baseline))
    scale = 1 / (torch.as_tensor(squares).sqrt() + ADAM_EPSILON)
    first, second = (torch.nn.functional.normalize(updates.gradients * scale, dim=1) for updates in (variant, baseline))
    products = _compute_inner_products(first - second, first - second)
    if 2 ** (len(products) - 1) <= MAX_SIGN_FLIPS:
        signs = np.array([(1, *flips) for flips in product((1, -1), repeat=len(products) - 1)])
    else:
        signs = np.random.default_rng(0).choice((1, -1), (MAX_SIGN_FLIPS, len(products)))
        signs[0] = 1
    sums = np.einsum("sa,ab,sb->s", signs, products, signs)
    return float(np.mean(sums >= sums[0] - 1e-9))


def classify_similarity(
    estimates: Mapping[str, JackknifeEstimate],
    probe_names: Sequence[str],
    p: float,
    has_unseen: bool,
    is_scaled: bool = False,
) -> UpdateSimilarity:
    """Decides whether a variant's update is like the baseline's.

    Args:
        estimates: Those of the whole update, by quantity.
        is_scaled: Whether a step function has changed the update's size.
    """
    if np.isnan(estimates[COSINE].value):
        return UpdateSimilarity.no_update

    def has_different_effect(name: str) -> bool:
        gap, effect = estimates[name + MINUS_BASELINE], estimates[name]
        return abs(gap.value) - gap.half_width > EFFECT_TOLERANCE * (abs(effect.value) + effect.half_width)

    cosine, size = estimates[COSINE], estimates[SIZE]
    is_near = cosine.value - cosine.half_width >= MIN_ALIKE_COSINE and abs(size.value - 1) <= SIZE_TOLERANCE
    if is_near and not any(map(has_different_effect, probe_names)):
        return UpdateSimilarity.not_shown if has_unseen else UpdateSimilarity.alike
    if is_scaled and abs(size.value - 1) - size.half_width > SIZE_TOLERANCE:
        return UpdateSimilarity.different
    return UpdateSimilarity.different if p <= ALPHA else UpdateSimilarity.unclear
