"""The gradients of one batch: those of each variant by kind of response, and those of length and entropy."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from statistics import fmean

import torch
from torch import Tensor

from minrl.analysis.runs.explanation import ENTROPY, GRADED_KINDS, KINDS, LENGTH
from minrl.sweeps.studies.explain.sketch import Sketch
from minrl.sweeps.studies.explain.variants import Batch, Loss, Variant
from minrl.trainer.config import TrialConfig
from minrl.trainer.config.choices import Reward
from minrl.trainer.rollout import Group, Verdict


@dataclass(frozen=True)
class Gradients:
    """One variant on one batch, on the sampled weights. All are of clipped gradients.

    by_kind [kinds, weights]: the sum over its updates. squares [weights]: the sum of their squares.
    lr_scale: the mean factor of a step function on the learning rate. `by_kind` includes that of each update.
    """

    by_kind: Tensor
    squares: Tensor
    updates: int
    lr_scale: float = 1.0


@dataclass(frozen=True)
class BatchGradients:
    """One batch. probes: the gradient [weights] of each quantity. levels: their values. counts: responses by kind."""

    variants: Mapping[str, Gradients]
    probes: Mapping[str, Tensor]
    levels: Mapping[str, float]
    counts: Sequence[int]


def kind_names(config: TrialConfig) -> tuple[str, ...]:
    return GRADED_KINDS if config.algorithm.reward is Reward.score else KINDS


def kinds_of(groups: Sequence[Group], config: TrialConfig) -> list[int]:
    """The place of each response's kind in `kind_names`."""
    is_graded = kind_names(config) == GRADED_KINDS
    values = [
        (is_graded and group.scores) or [verdict is Verdict.correct for verdict in group.verdicts] for group in groups
    ]
    middle = (min(map(min, values)) + max(map(max, values))) / 2 if is_graded else 0.5
    kinds = []
    for own in values:
        if min(own) == max(own):  # a zero-variance group is of the first or the last kind
            kinds += [3 if value > middle else 0 for value in own]
        else:
            kinds += [2 if value > fmean(own) else 1 for value in own]
    return kinds


def score_function(groups: Sequence[Group], values: Sequence[float]) -> Loss:
    """Slopes that give the gradient of the mean of `values`, with the others of each group as the baseline."""
    slopes, mean = dict[int, Tensor](), fmean(values)
    for group in groups:
        own = values[len(slopes) : len(slopes) + len(group.rollouts)]
        for rollout, value in zip(group.rollouts, own, strict=True):
            others = (sum(own) - value) / (len(own) - 1) if len(own) > 1 else mean
            slope = torch.tensor([[(value - others) / len(values)], [0.0]])
            slopes[len(slopes)] = slope.expand(2, len(rollout.response_ids))
    return slopes


def probes_of(groups: Sequence[Group], entropies: Sequence[Tensor]) -> tuple[dict[str, Loss], dict[str, float]]:
    """The slopes and values of the mean length, and of the mean entropy of a token, as `rollout/entropy` has it.

    An update changes the entropy in two ways: at the same prefixes, and by making other responses likely.
    """
    lengths = [float(len(each)) for each in entropies]
    length, entropy = fmean(lengths), torch.cat(list(entropies)).mean().item()
    above = [(each.sum().item() - entropy * len(each)) / length for each in entropies]
    direct = torch.tensor([[0.0], [1 / sum(lengths)]])
    of_entropy = {place: slopes + direct for place, slopes in score_function(groups, above).items()}
    return {LENGTH: score_function(groups, lengths), ENTROPY: of_entropy}, {LENGTH: length, ENTROPY: entropy}


def measure(
    batch: Batch, losses: Mapping[str, Sequence[Loss]], variants: Mapping[str, Variant], sketch: Sketch
) -> BatchGradients:
    """losses: of each variant, the loss of each update."""
    groups, config = batch.groups, batch.parts.config
    rollouts = [rollout for group in groups for rollout in group.rollouts]
    kinds = kinds_of(groups, config)
    probes, levels = probes_of(groups, batch.score(rollouts).entropies)
    rows = [*probes.values(), *(loss for own in losses.values() for loss in own)]
    found = torch.zeros(len(rows), len(KINDS), sketch.width)
    for (kind, _), places in _blocks(groups, kinds, config.trainer.updates_per_step).items():
        used = [number for number, row in enumerate(rows) if not row.keys().isdisjoint(places)]
        zeros = {place: torch.zeros(2, len(rollouts[place].response_ids)) for place in places}
        slopes = torch.stack([torch.cat([rows[row].get(it, zeros[it]) for it in places], dim=1) for row in used])
        found[used, kind] += sketch.gradients([rollouts[place] for place in places], slopes)
    of_probes, *of_variants = found.split([len(probes), *map(len, losses.values())])
    return BatchGradients(
        {name: _clipped(own, variants[name], sketch) for name, own in zip(losses, of_variants, strict=True)},
        dict(zip(probes, of_probes[..., : sketch.size].sum(1), strict=True)),
        levels,
        [kinds.count(kind) for kind in range(len(KINDS))],
    )


def _blocks(groups: Sequence[Group], kinds: Sequence[int], updates: int) -> dict[tuple[int, int], list[int]]:
    """The responses of one kind in one usual mini-batch. The slopes of all variants have a small basis on them."""
    minis = [number * updates // len(groups) for number, group in enumerate(groups) for _ in group.rollouts]
    blocks = defaultdict(list)
    for place, key in enumerate(zip(kinds, minis, strict=True)):
        blocks[key].append(place)
    return blocks


def _clipped(by_update: Tensor, variant: Variant, sketch: Sketch) -> Gradients:
    """by_update: [updates, kinds, width]. It clips as `torch.nn.utils.clip_grad_norm_` does."""
    factors = (variant.config.optim.grad_clip / (sketch.norms(by_update.sum(1)) + 1e-6)).clamp(max=1)
    clipped = by_update[..., : sketch.size] * factors[:, None, None]
    scaled = clipped * clipped.new_tensor(variant.lr_scales)[:, None, None]
    return Gradients(scaled.sum(0), clipped.sum(1).square().sum(0), len(by_update), fmean(variant.lr_scales or [1.0]))
