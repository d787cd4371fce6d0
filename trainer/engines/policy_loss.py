"""The loss of one pass, from the policy's outputs and the values that were packed with its tokens.

Denominators belong to the mini-batch, so the size of micro-batches does not change the result.
"""

import zlib
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager

import torch
from torch import Tensor

from minrl.config import AlgorithmConfig
from minrl.core.rollout import Scores, is_scored
from minrl.trainer.algorithm import LossInputs
from minrl.trainer.algorithm.custom_loss import CustomLossTerms, compute_custom_loss
from minrl.trainer.algorithm.loss import (
    compute_dpo_loss,
    compute_token_losses,
    loss_aggregation_weights,
    preference_accuracies,
    truncated_importance_weights,
)
from minrl.trainer.algorithm.mini_batches import MiniBatch
from minrl.trainer.engines.passes import LossAndSums, ResponseValues

MIN_WEIGHT = 1e-30  # smallest weight to divide by


def list_loss_values(mini: MiniBatch, scores: Scores, algorithm: AlgorithmConfig, max_length: int) -> ResponseValues:
    """What the loss needs to know of each sample, besides the policy's outputs."""
    samples, lengths = mini.samples, mini.kept_lengths
    values: dict[str, Sequence[float] | Sequence[Tensor]] = {
        "weights": loss_aggregation_weights(lengths, mini.all_lengths, algorithm, max_length),
        "advantages": [sample.advantage for sample in samples],
    }
    if any(sample.tokens is not None for sample in samples):
        values["advantages"] = [
            torch.full((length,), sample.advantage) if sample.tokens is None else sample.tokens.advantages
            for sample, length in zip(samples, lengths, strict=True)
        ]
    optional = {
        "old": [scores.logprobs[sample.index] for sample in samples],
        "reference": [scores.ref_logprobs[sample.index] for sample in samples],
    }
    if algorithm.tis_clip is not None or algorithm.loss is not None:
        optional["sampler"] = [torch.tensor(sample.rollout.logprobs or ()) for sample in samples]
        groups = sorted({sample.group for sample in samples})
        values["groups"] = [groups.index(sample.group) for sample in samples]
    for name, rows in optional.items():
        values[name], values[f"has_{name}"] = fill_unscored_rows(rows, lengths), list(map(is_scored, rows))
    return values


def fill_unscored_rows(rows: Sequence[Tensor], lengths: Sequence[int]) -> list[Tensor]:
    return [row if is_scored(row) else torch.zeros(length) for row, length in zip(rows, lengths, strict=True)]


def build_loss_inputs(values: Mapping[str, Tensor], logprobs: Tensor, entropies: Tensor, mask: Tensor) -> LossInputs:
    """All arguments are padded, [B, T]. Where a score was left out, the policy's current one takes its place.

    In a step's first update, that is the old log-probability. Elsewhere the loss does not depend on it.
    """
    old, reference = (values[name].where(values[f"has_{name}"] > 0, logprobs.detach()) for name in ("old", "reference"))
    if "sampler" not in values:
        return LossInputs(logprobs, old, reference, values["advantages"], mask.float(), old, entropies)
    sampler, groups = values["sampler"].where(values["has_sampler"] > 0, old), values["groups"][:, 0].long()
    return LossInputs(logprobs, old, reference, values["advantages"], mask.float(), sampler, entropies, groups)


def compute_policy_loss(inputs: LossInputs, values: Mapping[str, Tensor], algorithm: AlgorithmConfig) -> LossAndSums:
    """These responses' share of the mini-batch's loss, and of the sums for its metrics. values: padded, [B, T]."""
    logprobs, mask, weights = inputs.logprobs, inputs.mask, values["weights"]
    custom = None if algorithm.loss is None else _compute_custom_terms(inputs, values, algorithm)
    terms = compute_token_losses(
        logprobs, inputs.old_logprobs, inputs.ref_logprobs, inputs.advantages, mask, algorithm, custom
    )
    importance, log_ratios = _compute_importance_weights(inputs, algorithm), terms.log_ratio * mask
    sums = {
        "policy": (weights * (terms.policy if importance is None else importance * terms.policy)).sum(),
        "kl": (weights * terms.kl).sum(),
        "entropy": (weights * (inputs.entropies if algorithm.entropy_coeff else inputs.entropies.detach())).sum(),
        "old_minus_new": -log_ratios.sum(),
        "clipped": (terms.clipped * mask).sum(),
        "tokens": mask.sum(),
        "passed": mask.sum(),
        "highest": log_ratios.max(),
        "lowest": log_ratios.min(),
        **terms.custom,
    }
    if importance is not None and algorithm.tis_clip is not None:
        sums["truncated"] = ((importance >= algorithm.tis_clip) * mask).sum()
    if algorithm.dpo_beta is not None:
        signs = inputs.advantages[:, 0]
        losses, margins = compute_dpo_loss(logprobs, inputs.ref_logprobs, signs, mask, algorithm.dpo_beta)
        sums |= {
            "policy": (weights[:, 0].view(-1, 2).sum(1) * losses).sum(),  # 1 / pairs, the sum of the pair's rows
            "margin": margins.sum(),
            "won": preference_accuracies(margins).sum(),
            "pairs": torch.ones_like(margins).sum(),
        }
    return sums["policy"] + algorithm.kl_loss_coef * sums["kl"] - algorithm.entropy_coeff * sums["entropy"], sums


def _compute_importance_weights(inputs: LossInputs, algorithm: AlgorithmConfig) -> Tensor | None:
    if algorithm.tis_clip is None:
        return None
    return truncated_importance_weights(inputs.old_logprobs, inputs.sampler_logprobs, algorithm.tis_clip)


def _compute_custom_terms(
    inputs: LossInputs, values: Mapping[str, Tensor], algorithm: AlgorithmConfig
) -> CustomLossTerms:
    if "custom_losses" not in values:
        return compute_custom_loss(inputs, algorithm)
    losses = values["custom_losses"]
    for name, outputs in (("by_logprobs", inputs.logprobs), ("by_entropies", inputs.entropies)):
        if name in values:
            losses = losses + values[name] * (outputs - outputs.detach())
    return CustomLossTerms(losses, {})


def linearize_custom_loss(
    mini: MiniBatch, inputs: LossInputs, weights: Tensor, algorithm: AlgorithmConfig
) -> tuple[ResponseValues, Mapping[str, Tensor]]:
    """For a loss that compares responses: further values for `compute_policy_loss`, and the sums of its metrics.

    Such a loss needs the `inputs` of the whole mini-batch. These give its slope by each token's outputs, without the
    model. In the passes, a token's term is then its loss plus slope * (output - its value). So the gradient is that of
    the whole loss, however the mini-batch is split into micro-batches and over ranks.
    """
    if (importance := _compute_importance_weights(inputs, algorithm)) is not None:
        weights = weights * importance
    with seed_rng_from_batch(mini):
        terms = compute_custom_loss(inputs, algorithm)
        slopes = torch.autograd.grad(
            (weights * terms.loss).sum(), (inputs.logprobs, inputs.entropies), allow_unused=True
        )
    padded = {"custom_losses": terms.loss.detach()}
    for name, slope in zip(("by_logprobs", "by_entropies"), slopes, strict=True):
        if slope is not None:
            padded[name] = slope / weights.clamp(min=MIN_WEIGHT)
    lengths = mini.kept_lengths
    rows = {name: [row[:size] for row, size in zip(each, lengths, strict=True)] for name, each in padded.items()}
    return rows, terms.totals


@contextmanager
def seed_rng_from_batch(mini: MiniBatch) -> Iterator[None]:
    """Makes the random numbers of a loss the same on each rank, and after resuming."""
    drawn = [(sample.rollout.problem.id, sample.rollout.sample_index, sample.num_tokens) for sample in mini.samples]
    with torch.random.fork_rng(devices=[]):
        torch.manual_seed(zlib.crc32(repr(drawn).encode()))
        yield
