"""The gradients of one batch: those of each variant by kind of response, and those of length and entropy."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from statistics import fmean

import torch
from torch import Tensor

from minrl.analysis.runs.explanation import ENTROPY, GRADED_RESPONSE_KINDS, LENGTH, RESPONSE_KINDS
from minrl.config import TrialConfig
from minrl.config.choices import Reward
from minrl.core.rollout import Group, Verdict
from minrl.extras.explain.sketch import GradientProjector
from minrl.extras.explain.variants import ExplainedVariant, LossSlopes, SharedBatch


@dataclass(frozen=True)
class VariantGradients:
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

    variants: Mapping[str, VariantGradients]
    probes: Mapping[str, Tensor]
    levels: Mapping[str, float]
    counts: Sequence[int]


def get_response_kind_names(config: TrialConfig) -> tuple[str, ...]:
    return GRADED_RESPONSE_KINDS if config.algorithm.reward is Reward.score else RESPONSE_KINDS


def classify_responses(groups: Sequence[Group], config: TrialConfig) -> list[int]:
    """Returns each response's kind, as an index into `get_response_kind_names`."""
    is_graded = get_response_kind_names(config) == GRADED_RESPONSE_KINDS
    values = [
        (is_graded and group.scores) or [verdict is Verdict.correct for verdict in group.verdicts] for group in groups
    ]
    middle = (min(map(min, values)) + max(map(max, values))) / 2 if is_graded else 0.5
    kinds = []
    for group_values in values:
        if min(group_values) == max(group_values):  # a zero-variance group is of the first or the last kind
            kinds += [3 if value > middle else 0 for value in group_values]
        else:
            kinds += [2 if value > fmean(group_values) else 1 for value in group_values]
    return kinds


def compute_score_function_slopes(groups: Sequence[Group], values: Sequence[float]) -> LossSlopes:
    """Slopes that give the gradient of the mean of `values`, with the others of each group as the baseline."""
    slopes: dict[int, Tensor] = {}
    mean = fmean(values)
    for group in groups:
        group_values = values[len(slopes) : len(slopes) + len(group.rollouts)]
        for rollout, value in zip(group.rollouts, group_values, strict=True):
            baseline = (sum(group_values) - value) / (len(group_values) - 1) if len(group_values) > 1 else mean
            slope = torch.tensor([[(value - baseline) / len(values)], [0.0]])
            slopes[len(slopes)] = slope.expand(2, len(rollout.response_ids))
    return slopes


def build_length_entropy_probes(
    groups: Sequence[Group], entropies: Sequence[Tensor]
) -> tuple[dict[str, LossSlopes], dict[str, float]]:
    """The slopes and values of the mean length, and of the mean entropy of a token, as `rollout/entropy` has it.

    An update changes the entropy in two ways: at the same prefixes, and by making other responses likely.
    """
    lengths = [float(len(per_token)) for per_token in entropies]
    length = fmean(lengths)
    entropy = torch.cat(list(entropies)).mean().item()
    excess_entropy = [(per_token.sum().item() - entropy * len(per_token)) / length for per_token in entropies]
    direct = torch.tensor([[0.0], [1 / sum(lengths)]])
    entropy_slopes = {
        index: slopes + direct for index, slopes in compute_score_function_slopes(groups, excess_entropy).items()
    }
    return {LENGTH: compute_score_function_slopes(groups, lengths), ENTROPY: entropy_slopes}, {
        LENGTH: length,
        ENTROPY: entropy,
    }


def compute_batch_gradients(
    batch: SharedBatch,
    losses: Mapping[str, Sequence[LossSlopes]],
    variants: Mapping[str, ExplainedVariant],
    sketch: GradientProjector,
) -> BatchGradients:
    """Computes the sketched gradients of all variants and probes. `losses` has each variant's loss for each update."""
    groups, config = batch.groups, batch.components.config
    rollouts = [rollout for group in groups for rollout in group.rollouts]
    kinds = classify_responses(groups, config)
    probes, levels = build_length_entropy_probes(groups, batch.score(rollouts).entropies)
    rows = [*probes.values(), *(loss for variant_losses in losses.values() for loss in variant_losses)]
    gradients = torch.zeros(len(rows), len(RESPONSE_KINDS), sketch.width)
    for (kind, _), indices in _group_by_kind_and_mini_batch(groups, kinds, config.trainer.updates_per_step).items():
        used_rows = [number for number, row in enumerate(rows) if not row.keys().isdisjoint(indices)]
        zeros = {index: torch.zeros(2, len(rollouts[index].response_ids)) for index in indices}
        slopes = torch.stack(
            [torch.cat([rows[row].get(index, zeros[index]) for index in indices], dim=1) for row in used_rows]
        )
        gradients[used_rows, kind] += sketch.compute_gradients([rollouts[index] for index in indices], slopes)
    probe_gradients, *variant_gradients = gradients.split([len(probes), *map(len, losses.values())])
    return BatchGradients(
        {
            name: _clip_and_sum_gradients(by_update, variants[name], sketch)
            for name, by_update in zip(losses, variant_gradients, strict=True)
        },
        dict(zip(probes, probe_gradients[..., : sketch.size].sum(1), strict=True)),
        levels,
        [kinds.count(kind) for kind in range(len(RESPONSE_KINDS))],
    )


def _group_by_kind_and_mini_batch(
    groups: Sequence[Group], kinds: Sequence[int], updates: int
) -> dict[tuple[int, int], list[int]]:
    """The responses of one kind in one usual mini-batch. The slopes of all variants have a small basis on them."""
    mini_batch_ids = [number * updates // len(groups) for number, group in enumerate(groups) for _ in group.rollouts]
    blocks = defaultdict(list)
    for index, key in enumerate(zip(kinds, mini_batch_ids, strict=True)):
        blocks[key].append(index)
    return blocks


def _clip_and_sum_gradients(
    by_update: Tensor, variant: ExplainedVariant, sketch: GradientProjector
) -> VariantGradients:
    """Clips each update in `by_update` [updates, kinds, width] like `torch.nn.utils.clip_grad_norm_`, and sums them."""
    factors = (variant.config.optim.grad_clip / (sketch.estimate_norms(by_update.sum(1)) + 1e-6)).clamp(max=1)
    clipped = by_update[..., : sketch.size] * factors[:, None, None]
    scaled = clipped * clipped.new_tensor(variant.lr_scales)[:, None, None]
    return VariantGradients(
        scaled.sum(0), clipped.sum(1).square().sum(0), len(by_update), fmean(variant.lr_scales or [1.0])
    )
