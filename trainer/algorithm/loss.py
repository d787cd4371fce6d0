"""Policy loss, KL estimators and aggregation: pure functions of tensors, which all algorithms and engines share.

A loss is a weighted sum over tokens. `loss_aggregation_weights` calculates each token's weight once per mini-batch,
from the aggregation mode and its denominator. A micro-batch then only sums its own tokens, so loss and gradient do not
depend on how a mini-batch is split.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import batched

import torch
from torch import Tensor

from minrl.config import AlgorithmConfig
from minrl.config.choices import Denominator, KlLossType, LossAggMode, Ratio
from minrl.trainer.algorithm.custom_loss import CustomLossTerms

KL_BOUND = 10.0  # nats per token, for `KlLossType.k3_bounded`; as in verl's `kl_penalty_forward`
TIE_MARGIN = 1e-5  # smaller margins are rounding: the policy prefers neither response of the pair


@dataclass(frozen=True, slots=True)
class TokenLossTerms:
    """The terms of one micro-batch's tokens, each of shape [B, T]. `clipped` is 1.0 where the clipped term counts.

    `custom` has the totals of what a custom loss logs.
    """

    policy: Tensor
    kl: Tensor
    log_ratio: Tensor
    clipped: Tensor
    custom: Mapping[str, Tensor] = field(default_factory=dict)


def loss_aggregation_weights(
    kept_lengths: Sequence[int], all_lengths: Sequence[int], algorithm: AlgorithmConfig, max_length: int
) -> list[float]:
    """The weight of each token of each kept response in the loss of a mini-batch.

    kept_lengths: tokens of the kept responses. all_lengths: tokens of all responses in the mini-batch, including
    rejected ones, for the denominator `all`. With N responses of lengths T_i in the denominator, the weights are:

    - token_mean: 1 / sum T_i
    - seq_mean_token_mean: 1 / (N T_i)
    - seq_mean_token_sum: 1 / N
    - constant: 1 / (N max_length)
    """
    counted = kept_lengths if algorithm.denominator is Denominator.kept else all_lengths
    match algorithm.loss_agg_mode:
        case LossAggMode.token_mean:
            return [1 / sum(counted)] * len(kept_lengths)
        case LossAggMode.seq_mean_token_mean:
            return [1 / (len(counted) * length) for length in kept_lengths]
        case LossAggMode.seq_mean_token_sum:
            return [1 / len(counted)] * len(kept_lengths)
        case LossAggMode.constant:
            return [1 / (len(counted) * max_length)] * len(kept_lengths)


def compute_token_losses(
    logprobs: Tensor,
    old_logprobs: Tensor,
    ref_logprobs: Tensor | None,
    advantages: Tensor,
    mask: Tensor,
    algorithm: AlgorithmConfig,
    custom: CustomLossTerms | None = None,
) -> TokenLossTerms:
    """Computes the policy loss and the KL term of each token in a micro-batch, before loss aggregation.

    - logprobs, old_logprobs, ref_logprobs, mask: [B, T]; the mask is 1.0 on response tokens
    - advantages: [B], one per response, or [B, T], one per token
    - ref_logprobs may be None if kl_loss_coef is 0; the KL term is then zero
    - custom: the terms of `algorithm.loss`, which replace the built-in policy loss
    """
    assert (custom is None) == (algorithm.loss is None)
    log_ratio = (logprobs - old_logprobs) * mask
    token_advantages = advantages if advantages.dim() == 2 else advantages[:, None]
    if custom is None:
        policy, clipped = _compute_policy_term(logprobs, log_ratio, token_advantages, mask, algorithm)
    else:
        policy, clipped = custom.loss, torch.zeros_like(mask)
    kl = (
        torch.zeros_like(policy)
        if ref_logprobs is None
        else estimate_token_kl(logprobs, ref_logprobs, algorithm.kl_loss_type)
    )
    if algorithm.kl_loss_type is KlLossType.k3_ratio:
        kl = kl * log_ratio.exp()
    custom_totals = {} if custom is None else custom.totals
    return TokenLossTerms(policy=policy, kl=kl, log_ratio=log_ratio.detach(), clipped=clipped, custom=custom_totals)


def compute_dpo_loss(
    logprobs: Tensor, ref_logprobs: Tensor, signs: Tensor, mask: Tensor, beta: float
) -> tuple[Tensor, Tensor]:
    """DPO (arXiv 2305.18290, equation 7): the loss -log sigmoid(margin) of each pair, and the margin, both [B / 2].

    Rows 2i and 2i + 1 are a pair. signs: [B], 1 for the chosen response and -1 for the rejected one. margin = beta *
    (log(pi / ref) of the chosen - log(pi / ref) of the rejected), where a response's log is the sum over its tokens.
    """
    log_ratios = ((logprobs - ref_logprobs) * mask).sum(-1)
    margins = beta * (signs * log_ratios).view(-1, 2).sum(-1)
    return -torch.nn.functional.logsigmoid(margins), margins.detach()


def require_preference_pairs(signs: Sequence[float]) -> None:
    """Raises ValueError if two rows are not one chosen and one rejected response."""
    if len(signs) % 2 or any(first + second for first, second in batched(signs, 2, strict=True)):
        raise ValueError("rows are not pairs of a chosen and a rejected response")


def preference_accuracies(margins: Tensor) -> Tensor:
    """For each pair 1 if the policy prefers the chosen response, 1/2 for a tie, else 0. Same shape as `margins`."""
    return torch.where(margins.abs() <= TIE_MARGIN, 0.5, (margins > 0).to(margins.dtype))


def _compute_policy_term(
    logprobs: Tensor, log_ratio: Tensor, advantages: Tensor, mask: Tensor, algorithm: AlgorithmConfig
) -> tuple[Tensor, Tensor]:
    """The policy loss of each token, and 1.0 where it is clipped, both [B, T].

    The loss is -A log pi without a ratio, and otherwise -min(s A, clip(s) A) with the ratio s. The dual clip bounds it
    for A < 0.
    """
    if algorithm.ratio is Ratio.none:
        return -advantages * logprobs, torch.zeros_like(logprobs)
    if algorithm.ratio is Ratio.sequence:
        log_ratio = _sequence_log_ratio(logprobs, log_ratio, mask)
    ratio = log_ratio.exp()
    loss = -advantages * ratio
    clipped = torch.zeros_like(loss)
    if algorithm.clip_ratio_low is not None and algorithm.clip_ratio_high is not None:
        clipped_loss = -advantages * ratio.clamp(1 - algorithm.clip_ratio_low, 1 + algorithm.clip_ratio_high)
        clipped = (clipped_loss > loss).to(loss.dtype)
        loss = torch.maximum(loss, clipped_loss)
    if algorithm.clip_ratio_c is not None:  # dual clip, arXiv 1912.09729: bounds the loss of very unlikely bad tokens
        ceiling = -advantages * algorithm.clip_ratio_c
        is_dual_clipped = (advantages < 0) & (loss > ceiling)
        clipped = torch.where(is_dual_clipped, torch.ones_like(clipped), clipped)
        loss = torch.where(is_dual_clipped, ceiling, loss)
    return loss, clipped


def truncated_importance_weights(old_logprobs: Tensor, sampler_logprobs: Tensor, clip: float) -> Tensor:
    """Truncated importance sampling: min(pi_old / pi_sampler, clip), a constant factor for a token's policy term.

    old_logprobs: [B, T], from the engine before the first update. sampler_logprobs: [B, T], from the sampler. It
    corrects for tokens that were sampled with different rounding (Yao et al. 2025, "Your efficient RL framework
    secretly brings you off-policy RL training"). The bound keeps the variance finite, but adds a bias.
    """
    return (old_logprobs - sampler_logprobs).exp().clamp(max=clip)


def _sequence_log_ratio(logprobs: Tensor, log_ratio: Tensor, mask: Tensor) -> Tensor:
    """GSPO's log-ratio (arXiv 2507.18071, equation 16).

    Each token has the value of the length-normalised sequence ratio, and its own gradient.
    """
    mean = (log_ratio * mask).sum(-1, keepdim=True) / mask.sum(-1, keepdim=True)
    return logprobs - logprobs.detach() + mean.detach()


def estimate_token_kl(logprobs: Tensor, ref_logprobs: Tensor, estimator: KlLossType) -> Tensor:
    """Schulman's estimators of KL(pi || ref) on tokens sampled from pi, in nats, in the shape of the inputs."""
    log_ratio = ref_logprobs - logprobs
    match estimator:
        case KlLossType.k1:
            return -log_ratio
        case KlLossType.k2:
            return log_ratio.square() / 2
        case KlLossType.k3 | KlLossType.k3_ratio:  # `compute_token_losses` multiplies by the ratio
            return log_ratio.exp() - log_ratio - 1
        case KlLossType.k3_bounded:
            return (log_ratio.exp() - log_ratio - 1).clamp(max=KL_BOUND)
